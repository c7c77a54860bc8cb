#!/bin/bash
# debs.sh DIRECTORY SUITE ARCH PACKAGE... unpacks packages of any Debian suite and architecture into
# a new directory, without installing them. It uses the host's mirrors, and keeps the .deb files in
# DIRECTORY/packages. An empty SUITE means the host's suite.
set -euo pipefail
directory=$1 suite=$2 arch=$3
shift 3

command -v apt-get >/dev/null || { echo "error: apt-get is required to download $* for $arch" >&2 && exit 1; }
mkdir -p "$(dirname "$directory")"
new=$(mktemp -d "$directory.XXXXXX")
trap 'rm -rf "$new"' EXIT
mkdir -p "$new"/apt/{lists/partial,archives/partial,sources} "$new/packages"
"$(dirname "$0")/apt-sources.sh" "$suite" "$new/apt/sources"
apt=(apt-get -qq -o "APT::Architecture=$arch" -o "APT::Architectures=$arch" -o APT::Sandbox::User=root
  -o Dir::Etc::SourceList=/dev/null -o "Dir::Etc::SourceParts=$new/apt/sources"
  -o "Dir::State=$new/apt" -o Dir::State::status=/dev/null -o "Dir::Cache=$new/apt")
echo "downloading for ${suite:+$suite/}$arch: $*" >&2
(cd "$new/packages" && "${apt[@]}" update && "${apt[@]}" download "$@") >&2 ||
  { echo "error: apt-get could not download for ${suite:+$suite/}$arch: $*" >&2 && exit 1; }
for package in "$new"/packages/*.deb; do dpkg-deb -x "$package" "$new"; done
rm -rf "$new/apt"
chmod 755 "$new"
mv -T "$new" "$directory"
