#!/bin/bash
# apt-sources.sh SUITE DIRECTORY copies the host's Debian or Ubuntu apt sources into DIRECTORY,
# rewritten to use SUITE. An empty SUITE means the host's suite.
set -euo pipefail
# shellcheck disable=SC1091
. /etc/os-release
for file in /etc/apt/sources.list /etc/apt/sources.list.d/{debian,ubuntu}.sources; do
  [ ! -s "$file" ] || sed "s/$VERSION_CODENAME/${1:-$VERSION_CODENAME}/g" "$file" >"$2/${file##*/}"
done
