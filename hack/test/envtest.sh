#!/bin/bash
# envtest.sh DIRECTORY fills a directory for KUBEBUILDER_ASSETS with links to the binaries that the
# operator's tests run. Each binary comes from the first source that has it:
#
#   1. the directory in $KUBEBUILDER_ASSETS
#   2. the local Kubernetes of hack/cluster/kubernetes, if it is built or $KUBE_BUNDLE is set
#   3. conda-forge, if micromamba is installed
#   4. setup-envtest, which has no kube-controller-manager
#   5. a build from Go modules, which takes several minutes
# shellcheck source=hack/cluster/kubernetes/lib.sh
. "$(dirname "$0")/../cluster/kubernetes/lib.sh"

CONDA_KUBE_VERSION=1.34
SETUP_ENVTEST=sigs.k8s.io/controller-runtime/tools/setup-envtest@v0.25.3

out=$1
missing=' kube-apiserver kube-controller-manager kubectl etcd '
is_missing() { [[ $missing == *" $1 "* ]]; }

# link FILE NAME symlinks a binary, unless an earlier source provided it. A correct link is left
# untouched, because another test run may be using it.
link() {
  is_missing "$2" && [ -x "$1" ] || return 0
  [ "$out/$2" -ef "$1" ] || ln -sfn "$1" "$out/$2"
  missing=${missing/ $2 / }
}

link_all() {
  local name
  for name in $missing; do link "$1/$name" "$name"; done
}

from_conda() {
  local prefix=$KUBE_CACHE/conda-$CONDA_KUBE_VERSION
  if [ ! -e "$prefix/complete" ]; then
    command -v micromamba >/dev/null || return 0
    say "downloading Kubernetes $CONDA_KUBE_VERSION from conda-forge"
    rm -rf "$prefix"
    micromamba create --quiet --yes --prefix "$prefix" --override-channels --channel conda-forge \
      "kubernetes-server=$CONDA_KUBE_VERSION" "kubernetes-client=$CONDA_KUBE_VERSION" || { say "conda-forge is not available" && return; }
    touch "$prefix/complete"
  fi
  link_all "$prefix/bin"
}

from_setup_envtest() {
  local tool directory use=(use "${KUBE_VERSION%.*}.x" --bin-dir "$KUBE_CACHE/setup-envtest" --print path)
  PATH=$PATH:$KUBE_CACHE/tools
  if ! tool=$(command -v setup-envtest); then
    say "building setup-envtest"
    GOBIN=$KUBE_CACHE/tools CGO_ENABLED=0 go install -tags netgo,osusergo $SETUP_ENVTEST || return 0
    tool=$KUBE_CACHE/tools/setup-envtest
  fi
  if ! directory=$("$tool" "${use[@]}" --installed-only 2>/dev/null); then
    # After a fallback to source 5, do not wait for the same download in every run.
    [ ! -x "$BIN/testkube" ] || return 0
    say "downloading Kubernetes ${KUBE_VERSION%.*} with setup-envtest"
    directory=$("$tool" "${use[@]}") || { say "setup-envtest could not download it" && return; }
  fi
  link_all "$directory"
}

# from_modules BINARY NAME... builds or unpacks BINARY and links it as each NAME that is still
# missing.
from_modules() {
  local binary=$1 name
  for name in "${@:2}"; do
    is_missing "$name" || continue
    "$KUBE_DIR/binaries.sh" "$binary"
    link "$BIN/$binary" "$name"
  done
}

mkdir -p "$out"
if [ -n "${KUBEBUILDER_ASSETS:-}" ]; then
  [ -d "$KUBEBUILDER_ASSETS" ] || die "KUBEBUILDER_ASSETS=$KUBEBUILDER_ASSETS is not a directory; unset it to download the binaries"
  link_all "$(cd "$KUBEBUILDER_ASSETS" && pwd)"
fi
if [ -n "${KUBE_BUNDLE:-}" ] || is_cached kube hack/cluster/kubernetes/src/kube; then from_modules kube kube-apiserver kube-controller-manager kubectl; fi
if is_missing kube-apiserver || is_missing kube-controller-manager; then from_conda; fi
if is_missing kube-apiserver; then from_setup_envtest; fi
from_modules testkube kube-apiserver kubectl
from_modules testcontrollers kube-controller-manager
from_modules etcd etcd
