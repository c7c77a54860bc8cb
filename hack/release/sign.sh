#!/bin/bash
# sign.sh DIRECTORY KEY signs a release with a GPG key. It signs SHA256SUMS, which covers every
# other file, and writes a Helm provenance file for each chart.
set -euo pipefail

command -v gpg >/dev/null || "$(dirname "$0")/../build/apt.sh" gpg gpg-agent
cd "$1"
sign() { gpg --yes --quiet --armor --digest-algo SHA512 --local-user "$key" "$@"; }
key=$2

sign --detach-sign --output SHA256SUMS.asc SHA256SUMS
for chart in chart-*.tgz; do
  sum=$(sha256sum <"$chart" | cut -d' ' -f1)
  {
    tar -xzOf "$chart" --wildcards --no-wildcards-match-slash '*/Chart.yaml'
    # A chart pulled from a registry has no "chart-" prefix, so list both file names.
    printf '\n...\nfiles:\n  %s: sha256:%s\n  %s: sha256:%s\n' "$chart" "$sum" "${chart#chart-}" "$sum"
  } | sign --clearsign --output "$chart.prov"
done
