#!/bin/bash
# golangci-lint.sh VERSION PREFIX installs PREFIX/bin/golangci-lint: conda-forge's build if micromamba
# is installed, and otherwise a build from source.
set -euo pipefail
version=$1 prefix=$2

rm -rf "$prefix"
if command -v micromamba >/dev/null; then
  micromamba create --quiet --yes --prefix "$prefix" --override-channels --channel conda-forge "golangci-lint=$version" && exit
  echo "conda-forge is not available"
fi
echo "building it from source takes about 3 minutes on two cores"
GOBIN=$prefix/bin go install -tags netgo,osusergo -ldflags '-s -w' "github.com/golangci/golangci-lint/v2/cmd/golangci-lint@v$version"
