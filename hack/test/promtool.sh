#!/bin/bash
# promtool.sh FILE gets promtool, Prometheus' tool for rules, out of Debian's package.
# It does not install the package, which would start a server.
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
  log=$(apt-get download prometheus 2>&1) || { echo "$log"; echo "error: the package prometheus, which has promtool, cannot be downloaded"; exit 1; }
}
dpkg-deb -x prometheus_*.deb .
mkdir -p "$(dirname "$file")"
mv usr/bin/promtool "$file"
