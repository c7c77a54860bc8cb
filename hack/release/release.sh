#!/bin/bash
# release.sh DIRECTORY builds all release artifacts into DIRECTORY: binaries, images, packages, the
# kubectl plugin, charts, manifest, licenses, SBOM, checksums and signatures. `make release` calls
# it with the version, image names and build flags in the environment. SIGNING_KEY is the GPG key to
# sign with; without it, nothing is signed.
#
# `release.sh DIRECTORY here` builds for the host platform only. It does not use -trimpath, so that
# it shares Go's build cache with other builds.
#
# Releases are reproducible for a given commit, Go version, compiler and libraries: paths are
# trimmed, timestamps are set to the commit time, and files are owned by root.
set -euo pipefail
cd "$(dirname "$0")/../.."

out=$1
export LC_ALL=C TZ=UTC
if [ "${2:-}" = here ]; then
  export GOFLAGS="${GOFLAGS:-} -buildvcs=false -mod=readonly"
  architectures=("$(go env GOHOSTARCH)")
  platforms=("linux-${architectures[0]}")
else
  export GOFLAGS='-buildvcs=false -mod=readonly -trimpath'
  architectures=(amd64 arm64)
  platforms=({linux,darwin}-{amd64,arm64} windows-amd64)
fi
# Outside a git checkout there is no commit time, so fall back to the current time.
export SOURCE_DATE_EPOCH=${SOURCE_DATE_EPOCH:-$(git log -1 --format=%ct 2>/dev/null || date +%s)}
umask 022

hack/generate/version.sh --check

rm -rf "$out"
mkdir -p "$out"
out=$(cd "$out" && pwd)
binaries=()
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

go build -tags "$GO_TAGS" -o "$work/" ./hack/build/mkimage ./hack/release/sbom
cp -r hack/build/image "$work/image"
chmod -R u=rwX,go=rX "$work/image"
for arch in "${architectures[@]}"; do
  echo "building the server, operator, images and Debian package for $arch"
  server=$out/metastore-$VERSION-linux-$arch
  operator=$out/metastore-operator-$VERSION-linux-$arch
  hack/build/rocksdb.sh hack/build/for-arch.sh "$arch" go build -tags "$ROCKSDB_TAGS" -ldflags "-buildid= $STATIC_FLAGS" -o "$server" ./server/cmd/metastore
  env CGO_ENABLED=0 GOARCH="$arch" go build -tags "$GO_TAGS" -ldflags '-buildid= -s -w' -o "$operator" ./operator/cmd/operator
  hack/release/licenses.sh "$work/licenses/server" "$server"
  hack/release/licenses.sh "$work/licenses/operator" "$operator"
  "$work/mkimage" -o "$out/metastore-$VERSION-image-$arch.tar" -t "$SERVER_IMAGE" -user 65532:65532 -entrypoint /metastore -link /usr/local/bin/metastore=/metastore "$server:/metastore" "$work/image:/" "$work/licenses/server:/licenses"
  # shellcheck disable=SC2086
  "$work/mkimage" -o "$out/metastore-etcd-$VERSION-image-$arch.tar" -t "$ETCD_IMAGE" $ETCD_IMAGE_FLAGS "$server:/metastore" "$work/image:/" "$work/licenses/server:/licenses"
  "$work/mkimage" -o "$out/metastore-operator-$VERSION-image-$arch.tar" -t "$OPERATOR_IMAGE" -user 65532:65532 -entrypoint /metastore-operator "$operator:/metastore-operator" "$work/image:/" "$work/licenses/operator:/licenses"
  hack/release/deb.sh "$server" "$work/licenses/server" "$arch" "$out/metastore_${VERSION}_$arch.deb"
  binaries+=("$server" "$operator")
done

# pack ARGUMENT... writes a reproducible .tar.gz to stdout, with the commit time as its timestamps.
pack() { tar --sort=name --mtime="@$SOURCE_DATE_EPOCH" --owner=0 --group=0 --numeric-owner --mode=u=rwX,go=rX -c "$@" | gzip -n; }

hack/release/licenses.sh "$work/licenses/all" "${binaries[@]}"
pack -C "$work/licenses/all" LICENSE THIRD_PARTY_LICENSES >"$out/metastore-$VERSION-licenses.tar.gz"

for platform in "${platforms[@]}"; do
  echo "building the kubectl plugin for $platform"
  # Keep the build ID: without one, the binary would lack the UUID that macOS requires.
  env CGO_ENABLED=0 GOOS="${platform%-*}" GOARCH="${platform#*-}" go build -tags "$GO_TAGS" -ldflags '-s -w' -o "$work/$platform/" ./operator/cmd/kubectl-metastore
  plugin=$(ls "$work/$platform") # the name ends in .exe on Windows
  hack/release/licenses.sh "$work/$platform" "$work/$platform/$plugin"
  pack -C "$work/$platform" LICENSE THIRD_PARTY_LICENSES "$plugin" >"$out/kubectl-metastore-$VERSION-$platform.tar.gz"
  binaries+=("$work/$platform/$plugin")
done
hack/release/krew.sh "$out"/kubectl-metastore-*.tar.gz >"$out/krew-metastore-$VERSION.yaml"

# The archives are equivalent to those of `helm package`.
for chart in metastore metastore-cluster; do
  pack -C charts "$chart" >"$out/chart-$chart-$VERSION.tgz"
done
install -m 755 config/kubeadm/kubeadm-migrate.sh "$out/"
hack/release/manifest.sh "$out/metastore-$VERSION.yaml"
# linked prints the Debian packages that own the statically linked libraries.
linked() {
  for library in rocksdb snappy z bz2 lz4 zstd stdc++ gcc gcc_eh m c; do
    file=$("${CXX:-g++}" -print-file-name="lib$library.a")
    [ ! -e "$file" ] || dpkg-query -S "$(realpath "$file")" | cut -d: -f1
  done
  [ -z "${CROSS_LIBRARIES:-}" ] || ls "$CROSS_LIBRARIES"/packages/*.deb # cross-compilation libraries
}
export -f linked
packages=$(for arch in "${architectures[@]}"; do hack/build/for-arch.sh "$arch" bash -c linked; done | sort -u | paste -sd,)
"$work/sbom" -o "$out/metastore-$VERSION.cdx.json" -version "$VERSION" -debian "$packages" "${binaries[@]}"
(cd "$out" && sha256sum -- * >"$work/SHA256SUMS" && mv "$work/SHA256SUMS" .)
if [ -n "${SIGNING_KEY:-}" ]; then
  hack/release/sign.sh "$out" "$SIGNING_KEY"
elif [ "${2:-}" != here ]; then
  echo "warning: this release is not signed; set SIGNING_KEY to a GPG key to sign it" >&2
fi
