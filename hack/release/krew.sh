#!/bin/bash
# krew.sh ARCHIVE... prints the krew manifest of the kubectl plugin. The archives must be named
# kubectl-metastore-VERSION-OS-ARCH.tar.gz, and are published under RELEASE_URL.
set -euo pipefail

cat <<EOF
apiVersion: krew.googlecontainertools.github.com/v1alpha2
kind: Plugin
metadata:
  name: metastore
spec:
  version: v$VERSION
  homepage: https://metastore.io
  shortDescription: Inspect and operate MetaStore clusters
  description: |
    Shows the status of a MetaStoreCluster and what to do next. It also backs up,
    restores, recovers a lost quorum, prints logs, runs the commands of
    etcdctl, and writes support bundles.
  platforms:
EOF
for archive in "$@"; do
  name=$(basename "$archive")
  platform=${name#"kubectl-metastore-$VERSION-"}
  IFS=-. read -r os arch _ <<<"$platform"
  suffix=
  [ "$os" != windows ] || suffix=.exe
  cat <<EOF
  - selector:
      matchLabels: {os: $os, arch: $arch}
    uri: $RELEASE_URL/$name
    sha256: $(sha256sum <"$archive" | cut -d' ' -f1)
    bin: kubectl-metastore$suffix
EOF
done
