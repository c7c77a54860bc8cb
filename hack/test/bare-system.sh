#!/bin/bash
# bare-system.sh DIRECTORY SUITE PACKAGE,... creates a minimal Debian root file system without a
# compiler, from the host's mirrors. An empty SUITE means the host's suite.
set -euo pipefail
cd "$(dirname "$0")/../.."

hack/build/apt.sh mmdebstrap
# shellcheck disable=SC1091
suite=${2:-$(. /etc/os-release && echo "$VERSION_CODENAME")}
sources=$(mktemp -d)
trap 'rm -rf "$sources"' EXIT
hack/build/apt-sources.sh "$suite" "$sources"
rm -rf "$1.new"
mkdir -p "$(dirname "$1")"
mmdebstrap --quiet --variant=essential --include="$3" "$suite" "$1.new" "$sources"/*
echo '127.0.0.1 localhost' >"$1.new/etc/hosts"
echo localhost >"$1.new/etc/hostname"
touch "$1.new" # make compares this timestamp
rm -rf "$1"
mv -T "$1.new" "$1"
