#!/bin/bash
# rocksdb-versions.sh VERSION... runs the RocksDB engine tests against each version, and then checks
# that these versions and the installed one can open each other's databases. RocksDB 7.8 comes from
# Debian 12 and the others from conda-forge; downloads are cached. `make test-rocksdb-versions`
# calls this script.
set -euo pipefail
cd "$(dirname "$0")/../.."

# fetch VERSION PREFIX installs a version into a prefix.
fetch() {
  if [[ $1 == 7.8* ]]; then
    [ -e "$2.debs" ] || hack/build/debs.sh "$2.debs" bookworm "$(go env GOHOSTARCH)" librocksdb-dev librocksdb7.8
    mkdir -p "$2"
    ln -sfn "$2.debs/usr/lib/$(uname -m)-linux-gnu" "$2/lib"
    ln -sfn "$2.debs/usr/include" "$2/include"
    return
  fi
  command -v micromamba >/dev/null || { echo "error: micromamba is required to get RocksDB $1 from conda-forge" >&2 && exit 1; }
  echo "downloading RocksDB $1 from conda-forge"
  micromamba create --quiet --yes --prefix "$2" --override-channels --channel conda-forge "rocksdb=$1"
}

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
package=server/store/engine/rocksdb

# compile NAME builds the test binary against the RocksDB in $ROCKSDB_PREFIX, or the installed one.
compile() {
  hack/build/stage.sh "build: the engine's tests with RocksDB $(hack/build/rocksdb.sh --check)" \
    hack/build/rocksdb.sh go test -c -vet=off -tags "$ROCKSDB_TAGS" -o "$work/$1" "./$package"
}

installed=$(hack/build/rocksdb.sh --check)
compile "$installed"
for version in "$@"; do
  if [[ $installed. == "$version".* ]]; then
    version=$installed
  else
    prefix=$METASTORE_CACHE/rocksdb/$version
    [ -e "$prefix/include/rocksdb/c.h" ] || fetch "$version" "$prefix"
    ROCKSDB_PREFIX=$prefix compile "$version"
  fi
  hack/build/stage.sh "test: the engine with RocksDB $version" env -C "$package" "$work/$version" -test.timeout=20m
done
hack/build/stage.sh 'test: upgrade and rollback between RocksDB versions' \
  "$work/$installed" -test.v -test.run='^TestUpgradeAndRollback$' -versions.binaries="$(printf '%s\n' "$work"/* | paste -sd,)"
