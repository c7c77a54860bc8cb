#!/bin/bash
# apt-sources.sh SUITE DIRECTORY copies this machine's apt sources for its distribution into a
# directory, rewritten for another suite of that distribution. An empty SUITE keeps this machine's.
set -euo pipefail
# shellcheck disable=SC1091
. /etc/os-release
for file in /etc/apt/sources.list /etc/apt/sources.list.d/{debian,ubuntu}.sources; do
  [ ! -s "$file" ] || sed "s/$VERSION_CODENAME/${1:-$VERSION_CODENAME}/g" "$file" >"$2/${file##*/}"
done
