#!/bin/bash
# release-check.sh DIRECTORY checks that the release in DIRECTORY is reproducible: a build from a
# copy of the sources, with a different path and file times, must be byte-identical. It also checks
# that the charts render, the binaries start and the checksums match.
set -euo pipefail
cd "$(dirname "$0")/../.."

first=$(cd "$1" && pwd)
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

(cd "$first" && sha256sum --quiet -c SHA256SUMS)
helm=${METASTORE_CACHE:-${HOME:-/root}/.cache/metastore}/kubernetes/bin/helm
for chart in "$first"/chart-*.tgz; do "$helm" template x "$chart" >/dev/null; done
"$first/metastore-$VERSION-linux-amd64" --version | grep -F "$VERSION"
"$first/metastore-operator-$VERSION-linux-amd64" --help >/dev/null

export SOURCE_DATE_EPOCH=${SOURCE_DATE_EPOCH:-$(git log -1 --format=%ct)}
mkdir -p "$work/elsewhere"
git ls-files -z --cached --others --exclude-standard | xargs -0 cp --parents -t "$work/elsewhere"
SIGNING_KEY='' "$work/elsewhere/hack/release/release.sh" "$work/second"
diff "$first/SHA256SUMS" "$work/second/SHA256SUMS" || { echo "error: the release is not reproducible: the rebuild has different checksums" >&2; exit 1; }
echo "both builds are identical:"
cat "$first/SHA256SUMS"
