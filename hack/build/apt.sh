#!/bin/bash
# apt.sh PACKAGE... installs the Debian packages that are missing. On a system without apt, it lists
# the packages and succeeds, because they may have been installed in another way.
set -euo pipefail

command -v apt-get >/dev/null || { echo "note: assuming that the equivalents of these Debian packages are installed: $*" >&2 && exit; }

missing=()
for package in "$@"; do
  dpkg-query -W -f '${db:Status-Status}' "$package" 2>/dev/null | grep -qx installed || missing+=("$package")
done
[ ${#missing[@]} -gt 0 ] || exit 0

as_root=()
[ "$(id -u)" = 0 ] || as_root=(sudo)
[ "$(id -u)" = 0 ] || command -v sudo >/dev/null || { echo "error: apt-get needs root or sudo to install: ${missing[*]}" >&2 && exit 1; }
# Without --no-remove, apt-get resolves a conflict by removing the user's package, such as Docker for containerd.
install() { "${as_root[@]}" env DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-remove --no-install-recommends "${missing[@]}"; }

echo "installing with apt-get: ${missing[*]}"
log=$(mktemp)
trap 'rm -f "$log"' EXIT
if ! install >"$log" 2>&1; then
  "${as_root[@]}" apt-get update -qq >>"$log" 2>&1 || true
  install >>"$log" 2>&1 || {
    tail -n 5 "$log" >&2
    echo "error: apt-get could not install: ${missing[*]}" >&2
    exit 1
  }
fi
