#!/bin/bash
# rocksdb.sh COMMAND... runs a command with the cgo flags that compile and link against RocksDB.
# It looks for RocksDB in $ROCKSDB_PREFIX, then queries pkg-config and Homebrew, and otherwise relies
# on the compiler's default paths. $ROCKSDB_LDFLAGS adds linker flags.
#
#   rocksdb.sh --check [LDFLAG...]   print the version, or fail and print why RocksDB is not usable
#
# This script must work with bash 3.2, which macOS ships.
set -eo pipefail

shim=$(cd "$(dirname "$0")/../../server/store/engine/rocksdb/include" && pwd)
read -ra compiler <<<"${CXX:-$(go env CXX)}"

prefix=$ROCKSDB_PREFIX include='' lib=''
if [ -z "$prefix" ] && pkg-config --exists rocksdb 2>/dev/null; then
  # pkg-config prints no flag for a directory that the compiler searches anyway.
  [ -z "$(pkg-config --cflags-only-I rocksdb | tr -d ' ')" ] || include=$(pkg-config --variable=includedir rocksdb | tr -d '"')
  [ -z "$(pkg-config --libs-only-L rocksdb | tr -d ' ')" ] || lib=$(pkg-config --variable=libdir rocksdb | tr -d '"')
elif [ -z "$prefix" ] && command -v brew >/dev/null && [ -d "$(brew --prefix)/opt/rocksdb" ]; then
  prefix=$(brew --prefix)/opt/rocksdb
fi
if [ -n "$prefix" ]; then
  [[ $prefix == /* ]] || prefix=$PWD/$prefix # cgo compiles in the directory of each package
  include=$prefix/include lib=$prefix/lib
  for file in "$prefix"/{lib64,"lib/$(uname -m)-linux-gnu"}/librocksdb.*; do
    [ ! -e "$file" ] || lib=${file%/*}
  done
fi
cppflags=("-I$shim" ${include:+"-I$include"})

unusable() { echo "$*" >&2 && exit 1; }
command -v "${compiler[0]}" >/dev/null || unusable "no C++ compiler (${compiler[0]}) is installed"
[ -z "$include" ] || [ -e "$include/rocksdb/version.h" ] || unusable "RocksDB's headers are not in $include"
version=$(printf '#include "rocksdb/version.h"\nROCKSDB_MAJOR ROCKSDB_MINOR ROCKSDB_PATCH\n' |
  "${compiler[@]}" "${cppflags[@]}" -E -P -x c++ - 2>/dev/null | grep . | tail -n 1) || unusable "RocksDB's headers are not installed"
read -r major minor patch <<<"$version"
version=$major.$minor.$patch
((major * 100 + minor >= 708)) || unusable "RocksDB $version is too old (7.8 or newer is required)"

has_library() {
  local file=$lib/$1
  [ -n "$lib" ] || file=$("${compiler[@]}" "-print-file-name=$1")
  [ -e "$file" ]
}
ldflags=(${lib:+"-L$lib" "-Wl,-rpath,$lib"} -lrocksdb)
if has_library librocksdb.so || has_library librocksdb.dylib; then
  : # a shared library records its own dependencies
elif has_library librocksdb.a; then
  ldflags+=(-lsnappy -lz -lbz2 -llz4 -lzstd)
elif [ -n "$lib" ]; then
  # The linker would fall back to the system's library, which may not match these headers.
  unusable "RocksDB's library is not in $lib"
fi
read -ra extra <<<"$ROCKSDB_LDFLAGS"
ldflags+=("${extra[@]}" -lstdc++ -lm -ldl -lpthread)

if [ "$1" = --check ]; then
  work=$(mktemp -d)
  trap 'rm -rf "$work"' EXIT
  printf '#include "rocksdb/c.h"\nint main() { return !rocksdb_options_create(); }\n' >"$work/probe.cc"
  "${compiler[@]}" -std=c++20 "${cppflags[@]}" -o "$work/probe" "$work/probe.cc" "${ldflags[@]}" "${@:2}" >"$work/log" 2>&1 ||
    unusable "RocksDB $version does not link with ${compiler[0]} ($(grep -E 'undefined|cannot find|not found|error' "$work/log" | head -n 1))"
  echo "$version"
  exit
fi

# Go's build cache ignores changes to headers, so put their version and checksum into the flags.
cppflags+=("-DMETASTORE_ROCKSDB_HEADERS=$version-$(cksum <"$shim/rocksdb/c.h" | cut -d' ' -f1)")
export CGO_ENABLED=1
CGO_CPPFLAGS="$(printf "'%s' " "${cppflags[@]}")$CGO_CPPFLAGS" CGO_LDFLAGS="$(printf "'%s' " "${ldflags[@]}")$CGO_LDFLAGS" exec env "$@"
