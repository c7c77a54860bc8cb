#!/bin/bash
# released.sh COMMIT FOLDER builds a released version in a folder, for tests of upgrades: the
# server, the operator and the charts. It skips the parts that are already there. Build tags
# and flags come from the environment.
#
# released.sh COMMIT FOLDER server builds the server only.
set -euo pipefail
commit=$1 folder=$2 what=${3:-all}
root=$(cd "$(dirname "$0")/../.." && pwd)

wanted=("$folder/metastore")
[ "$what" = server ] || wanted+=("$folder/metastore-operator" "$folder/charts/metastore")
missing=0
for f in "${wanted[@]}"; do [ -e "$f" ] || missing=1; done
[ $missing = 1 ] || exit 0
git -C "$root" cat-file -e "$commit^{commit}" 2>/dev/null ||
  { echo "error: the version to upgrade from is commit $commit, and this clone does not have it; run: git fetch --unshallow"; exit 1; }
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
git -C "$root" archive "$commit" | tar -x -C "$work"
mkdir -p "$folder"
cd "$work"
if [ ! -e "$folder/metastore" ]; then
  go build -buildvcs=false -tags "$ROCKSDB_TAGS" -ldflags "$STATIC_FLAGS" -o metastore ./server/cmd/metastore
  mv metastore "$folder/"
fi
[ "$what" != server ] || exit 0
if [ ! -e "$folder/metastore-operator" ]; then
  CGO_ENABLED=0 go build -buildvcs=false -tags "$GO_TAGS" -ldflags '-s -w' -o metastore-operator ./operator/cmd/operator
  mv metastore-operator "$folder/"
fi
[ -e "$folder/charts/metastore" ] || cp -r charts "$folder/charts"
