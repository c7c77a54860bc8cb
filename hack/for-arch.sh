#!/bin/bash
# for-arch.sh ARCH COMMAND... runs a command that builds for amd64 or arm64, on a machine of
# either kind. To build for the other kind, it installs a compiler, and keeps Debian's
# libraries for it in the cache.
set -euo pipefail

arch=$1
shift
case $arch in
  amd64) machine=x86_64 compiler=x86-64-linux-gnu ;;
  arm64) machine=aarch64 compiler=aarch64-linux-gnu ;;
  *) echo "error: ARCH is '$arch'; amd64 and arm64 are possible" >&2 && exit 1 ;;
esac
export GOARCH=$arch
[ "$(uname -m)" != "$machine" ] || exec "$@"

"$(dirname "$0")/apt.sh" "g++-$compiler"
root=${METASTORE_CACHE:-$HOME/.cache/metastore}/libraries/$arch
[ -e "$root" ] || "$(dirname "$0")/debs.sh" "$root" '' "$arch" librocksdb-dev libsnappy-dev liblz4-dev libzstd-dev libbz2-dev zlib1g-dev

triplet=${compiler/x86-64/x86_64}
export CC=$triplet-gcc CXX=$triplet-g++ CGO_CFLAGS="-O2 -g -I$root/usr/include" CGO_CXXFLAGS="-O2 -g -I$root/usr/include"
export CGO_LDFLAGS="-L$root/usr/lib/$triplet ${CGO_LDFLAGS:-}"
exec "$@"
