#!/bin/bash
# for-arch.sh ARCH COMMAND... runs a build command that targets amd64 or arm64. If ARCH differs from
# the host's architecture, it installs a cross-compiler and caches Debian's libraries for ARCH.
set -euo pipefail

arch=$1
shift
case $arch in
  amd64) compiler=x86-64-linux-gnu ;;
  arm64) compiler=aarch64-linux-gnu ;;
  *) echo "error: unsupported ARCH '$arch': must be amd64 or arm64" >&2 && exit 1 ;;
esac
export GOARCH=$arch
[ "$(go env GOHOSTARCH)" != "$arch" ] || exec "$@"

[[ ${CGO_LDFLAGS:-} != *-rpath* ]] || # set by rocksdb.sh for a RocksDB outside the default paths
  { echo "error: a build for $arch links Debian's RocksDB, but ROCKSDB_PREFIX or pkg-config selects another one" >&2 && exit 1; }

"$(dirname "$0")/apt.sh" "g++-$compiler"
# shellcheck disable=SC1091
root=${METASTORE_CACHE:-$HOME/.cache/metastore}/libraries/$(. /etc/os-release && echo "$VERSION_CODENAME")/$arch
export CROSS_LIBRARIES=$root
[ -e "$root" ] || "$(dirname "$0")/debs.sh" "$root" '' "$arch" librocksdb-dev libsnappy-dev liblz4-dev libzstd-dev libbz2-dev zlib1g-dev

triplet=${compiler/x86-64/x86_64}
export CC=$triplet-gcc CXX=$triplet-g++ CGO_CFLAGS="-O2 -g -I$root/usr/include" CGO_CXXFLAGS="-O2 -g -I$root/usr/include"
export CGO_LDFLAGS="-L$root/usr/lib/$triplet ${CGO_LDFLAGS:-}"
exec "$@"
