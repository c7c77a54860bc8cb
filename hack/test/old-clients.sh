#!/bin/bash
# old-clients.sh SERVER ENGINE... builds the smoke test hack/test/oldclients/walk with older
# versions of etcd's Go client, each in its own module. It runs those builds, the current client and
# two Python clients against a member with each engine.
set -euo pipefail
cd "$(dirname "$0")/../.."

server=$1
shift
go build -o bin/oldclients ./hack/test/oldclients
go build -o bin/walk ./hack/test/oldclients/walk
clients=("Go $(go list -m -f '{{.Version}}' go.etcd.io/etcd/client/v3)=bin/walk")
for module in hack/test/oldclients/v3.*; do
  version=${module##*/}
  build=$METASTORE_CACHE/oldclients/$version
  mkdir -p "$build"
  cp "$module/go.mod" "$module/go.sum" hack/test/oldclients/walk/main.go "$build/"
  # Before v3.5 (the test uses 3.4.16), the client was part of the server's module.
  [ "$version" != v3.4 ] || sed -i 's#go.etcd.io/etcd/client/v3#go.etcd.io/etcd/clientv3#' "$build/main.go"
  go build -C "$build" -o walk .
  clients+=("Go $version=$build/walk")
done

# The Python clients are Debian packages, so they need Debian's /usr/bin/python3.
hack/build/apt.sh python3-etcd3 python3-etcd3gw
for name in etcd3 etcd3gw; do
  version=$(dpkg-query -W -f '${Version}' "python3-$name")
  clients+=("Python $name ${version%-*}=/usr/bin/python3 hack/test/oldclients/${name}_walk.py")
done

for engine in "$@"; do
  bin/oldclients -server "$server" -engine "$engine" "${clients[@]}"
done
