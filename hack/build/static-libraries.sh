#!/bin/bash
# static-libraries.sh prints a comma-separated list of the Debian packages that own the C and C++
# libraries in the static server binary. The list comes from a trial link with $STATIC_LINK, so no
# library is missed.
set -euo pipefail

inputs=$(mktemp)
trap 'rm -f "$inputs"' EXIT
# shellcheck disable=SC2086
"$(dirname "$0")/rocksdb.sh" --check $STATIC_LINK "-Wl,--dependency-file=$inputs" >/dev/null
sed -n 's/\.a:$/.a/p' "$inputs" | sort -u | while read -r library; do
  dpkg-query -S "$(realpath "$library")" 2>/dev/null ||
    { echo "error: the license of $library is unknown, since no Debian package owns it" >&2 && exit 1; }
done | cut -d: -f1 | sort -u | paste -sd,
