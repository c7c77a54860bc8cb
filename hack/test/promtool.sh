#!/bin/bash
# promtool.sh FILE extracts promtool from Debian's prometheus package into FILE. The package is not
# installed, because that would start a Prometheus server.
set -euo pipefail
file=$1

if command -v promtool >/dev/null; then
  ln -sfn "$(command -v promtool)" "$file"
  exit 0
fi
command -v apt-get >/dev/null || { echo "error: please install promtool, which is part of Prometheus"; exit 1; }
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"
log=$(apt-get download prometheus 2>&1) || {
  apt-get update -qq >/dev/null 2>&1 || true
  log=$(apt-get download prometheus 2>&1) || { echo "$log"; echo "error: could not download the prometheus package, which contains promtool"; exit 1; }
}
dpkg-deb -x prometheus_*.deb .
mkdir -p "$(dirname "$file")"
mv usr/bin/promtool "$file"
