#!/bin/bash
# azurite.sh DIRECTORY installs Azurite, the emulator of Azure Blob Storage, with the versions in
# hack/test/azurite. The packages' installation scripts are not run.
set -euo pipefail
cd "$(dirname "$0")/../.."

# A new checkout makes the lock file newer without changing it.
if [ -e "$1/installed" ] && cmp -s hack/test/azurite/package-lock.json "$1/package-lock.json"; then
  exec touch "$1/installed"
fi
command -v npm >/dev/null || {
  echo 'error: npm is not installed, or not on PATH; the tests of Azure backups need it (https://nodejs.org)' >&2
  exit 1
}
mkdir -p "$1"
rm -f "$1/installed"
cp hack/test/azurite/package.json hack/test/azurite/package-lock.json "$1"
npm ci --prefix "$1" --ignore-scripts --no-audit --no-fund --no-update-notifier --prefer-offline --loglevel=error
touch "$1/installed"
