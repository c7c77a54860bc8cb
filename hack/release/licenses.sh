#!/bin/bash
# licenses.sh DIRECTORY BINARY... copies MetaStore's LICENSE into DIRECTORY, and writes the licenses
# of the binaries' dependencies to THIRD_PARTY_LICENSES. A binary that uses cgo is assumed to be the
# statically linked server.
set -euo pipefail
cd "$(dirname "$0")/../.."

packages=
if [[ $(go version -m "${@:2}") == *CGO_ENABLED=1* ]]; then packages=$(hack/build/static-libraries.sh); fi
install -d -m 755 "$1"
install -m 644 LICENSE "$1"
go run -tags netgo,osusergo ./hack/release/licenses -o "$1/THIRD_PARTY_LICENSES" -debian "$packages" "${@:2}"
chmod 644 "$1/THIRD_PARTY_LICENSES"
