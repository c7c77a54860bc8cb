#!/bin/bash
# static-libraries.sh prints the Debian packages that own the C and C++ libraries in a static server,
# separated by commas. It asks the linker, with the flags in $STATIC_LINK, so that it misses none.
set -euo pipefail

inputs=$(mktemp)
trap 'rm -f "$inputs"' EXIT
# shellcheck disable=SC2086
"$(dirname "$0")/rocksdb.sh" --check $STATIC_LINK "-Wl,--dependency-file=$inputs" >/dev/null
sed -n 's/\.a:$/.a/p' "$inputs" | sort -u | while read -r library; do
  dpkg-query -S "$(realpath "$library")" 2>/dev/null ||
    { echo "error: the license of $library is unknown, since no Debian package owns it" >&2 && exit 1; }
done | cut -d: -f1 | sort -u | paste -sd,
