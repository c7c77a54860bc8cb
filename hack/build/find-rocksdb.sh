#!/bin/bash
# find-rocksdb.sh prints the version of RocksDB that builds will use, and installs RocksDB with
# apt-get if it is missing. If no version is usable, it prints one line of advice and fails.
#
#   find-rocksdb.sh --or-none                print "none" instead of failing
#   find-rocksdb.sh --static LDFLAG...       require the libraries for a static link with these flags
#   find-rocksdb.sh --or-dynamic LDFLAG...   like --static, for a caller that falls back to dynamic linking
set -eo pipefail
here=$(dirname "$0")

mode=$1
[ $# = 0 ] || shift
check() { "$here/rocksdb.sh" --check "$@" 2>&1; }

result=$(check "$@") && echo "$result" && exit
if [ -z "$ROCKSDB_PREFIX" ] && command -v apt-get >/dev/null; then
  if failure=$("$here/apt.sh" g++ librocksdb-dev libsnappy-dev liblz4-dev libzstd-dev libbz2-dev zlib1g-dev 3>&2 2>&1 >&3); then
    result=$(check "$@") && echo "$result" && exit
  else
    result="$result, and ${failure##*error: }"
  fi
fi

advice='install a C++20 compiler and RocksDB 7.8 or newer (apt-get install g++ librocksdb-dev; dnf install gcc-c++ rocksdb-devel; brew install rocksdb), or set ROCKSDB_PREFIX'
case $mode in
--or-none) echo "note: continuing with the memory engine only: $result; for the RocksDB engine, $advice" >&2 && echo none ;;
--or-dynamic) echo 'note: linking RocksDB dynamically, since static libraries are missing' >&2 && exit 1 ;;
--static) echo "error: images and releases link RocksDB statically, but $result; build them on Debian or with the Dockerfile" >&2 && exit 1 ;;
*) echo "error: $result; $advice" >&2 && exit 1 ;;
esac
