#!/bin/bash
# released.sh COMMIT DIRECTORY builds the server, operator and charts of a released version into
# DIRECTORY, for the upgrade tests. It skips the parts that already exist. Build tags and flags come
# from the environment.
#
# `released.sh COMMIT DIRECTORY server` builds only the server.
set -euo pipefail
commit=$1 dir=$2 what=${3:-all}
root=$(cd "$(dirname "$0")/../.." && pwd)

wanted=("$dir/metastore")
[ "$what" = server ] || wanted+=("$dir/metastore-operator" "$dir/charts/metastore")
missing=0
for f in "${wanted[@]}"; do [ -e "$f" ] || missing=1; done
[ $missing = 1 ] || exit 0
git -C "$root" cat-file -e "$commit^{commit}" 2>/dev/null ||
  { echo "error: the version to upgrade from is commit $commit, and this clone does not have it; run: git fetch --unshallow"; exit 1; }
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
git -C "$root" archive "$commit" | tar -x -C "$work"
mkdir -p "$dir"
cd "$work"
if [ ! -e "$dir/metastore" ]; then
  go build -buildvcs=false -tags "$ROCKSDB_TAGS" -ldflags "$STATIC_FLAGS" -o metastore ./server/cmd/metastore
  mv metastore "$dir/"
fi
[ "$what" != server ] || exit 0
if [ ! -e "$dir/metastore-operator" ]; then
  CGO_ENABLED=0 go build -buildvcs=false -tags "$GO_TAGS" -ldflags '-s -w' -o metastore-operator ./operator/cmd/operator
  mv metastore-operator "$dir/"
fi
[ -e "$dir/charts/metastore" ] || cp -r charts "$dir/charts"
