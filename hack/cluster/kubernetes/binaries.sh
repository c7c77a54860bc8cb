#!/bin/bash
# binaries.sh [NAME...] caches the binaries that the local Kubernetes cluster and the tests need. It
# unpacks them from the archive in $KUBE_BUNDLE if that is set, and otherwise builds them from Go
# modules. Binaries that are already cached are skipped. Without arguments, it provides the binaries
# of the cluster itself. `testkube` and `testcontrollers` are the subsets of `kube` that tests need,
# and are only built if `kube` is not cached.
. "$(dirname "$0")/lib.sh"

# Each line is NAME MODULE PACKAGE. These binaries share most dependencies with MetaStore. Using the
# same versions (see hack/modules_test.go), flags and tags compiles those only once.
catalogue='
kube                    hack/cluster/kubernetes/src/kube    .
testkube                hack/cluster/kubernetes/src/kube    ./testkube
testcontrollers         hack/cluster/kubernetes/src/kube    ./testcontrollers
kubectl                 hack/cluster/kubernetes/src/kube    k8s.io/kubernetes/cmd/kubectl
etcd                    .                           go.etcd.io/etcd/server/v3
etcdctl                 .                           go.etcd.io/etcd/etcdctl/v3
etcdutl                 .                           go.etcd.io/etcd/etcdutl/v3
coredns                 hack/cluster/kubernetes/src/addons  ./coredns
local-path-provisioner  hack/cluster/kubernetes/src/addons  github.com/rancher/local-path-provisioner
helm                    hack/cluster/kubernetes/src/addons  helm.sh/helm/v4/cmd/helm
'
tags=netgo,osusergo

version_flags() {
  local package
  for package in k8s.io/component-base/version k8s.io/client-go/pkg/version; do
    printf -- '-X %s.gitVersion=v%s -X %s.gitMajor=%s -X %s.gitMinor=%s -X %s.gitTreeState=clean -X %s.buildDate=2026-01-01T00:00:00Z ' \
      $package $KUBE_VERSION $package "${KUBE_VERSION%%.*}" $package "$(cut -d. -f2 <<<$KUBE_VERSION)" $package $package
  done
}

# unpack NAME... unpacks the whole bundle, which takes no longer than one binary, and requires the names.
unpack() {
  say "unpacking $(basename "$KUBE_BUNDLE")"
  local name names
  names=$(tar -xvJf "$KUBE_BUNDLE" -C "$BIN")
  for name in $names; do echo bundle >"$BIN/.$name.stamp"; done
  for name in "$@"; do grep -qx "$name" <<<"$names" || die "KUBE_BUNDLE=$KUBE_BUNDLE does not contain $name"; done
}

# show_progress TOTAL counts the packages that `go build -v` prints, and reports progress
# periodically.
show_progress() {
  local total=$1 count=0 shown=$SECONDS line
  while read -r line; do
    case $line in
    *[[:space:]]*) echo "         $line" ;; # not a package: a compiler error or a download message
    *) count=$((count + 1)) ;;
    esac
    if ((SECONDS - shown >= 15)); then
      say "  $count packages compiled (of at most $total)"
      shown=$SECONDS
    fi
  done
}

build() {
  local name=$1 module=$2 package=$3 flags='-s -w' total
  case $name in kube | testkube | kubectl) flags="$flags $(version_flags)" ;; esac
  cd "$REPO_DIR/$module"
  total=$(go list -deps -tags $tags "$package" | wc -l)
  # The test* binaries only run in tests, so disable optimization for the Kubernetes packages, which
  # saves a third of the compile time. The other packages are shared with MetaStore and already
  # compiled.
  local compile=()
  [[ $name != test* ]] || compile=(-gcflags 'k8s.io/kubernetes/...=-N -l -dwarf=false')
  go build -v -tags $tags ${compile[@]+"${compile[@]}"} -ldflags "$flags" -o "$BIN/$name.new" "$package" 2>&1 | show_progress "$total"
  mv "$BIN/$name.new" "$BIN/$name"
  stamp "$module" >"$BIN/.$name.stamp"
}

wanted=("$@")
[ $# -gt 0 ] || wanted=(kube etcd etcdctl coredns local-path-provisioner)

mkdir -p "$BIN" "$ASSETS"
exec 8>"$KUBE_CACHE/binaries.lock"
! command -v flock >/dev/null || flock -n 8 || { say "waiting for another build into $KUBE_CACHE"; flock 8; }

missing=()
for name in "${wanted[@]}"; do
  if [[ $name == test* ]] && { [ -n "${KUBE_BUNDLE:-}" ] || is_cached kube hack/cluster/kubernetes/src/kube; }; then name=kube; fi
  read -r _ module package < <(grep "^$name " <<<"$catalogue") || die "unknown binary: $name"
  is_cached "$name" "$module" || [[ " ${missing[*]:-} " == *" $name $module "* ]] || missing+=("$name $module $package")
done

if [ ${#missing[@]} -gt 0 ]; then
  if [ -n "${KUBE_BUNDLE:-}" ]; then
    [ -e "$KUBE_BUNDLE" ] || die "KUBE_BUNDLE=$KUBE_BUNDLE does not exist; unset it to build from Go modules"
    "$REPO_DIR/hack/build/apt.sh" xz-utils
    unpack "${missing[@]%% *}"
  else
    command -v go >/dev/null || die "Go is not installed, or not on PATH"
    export CGO_ENABLED=0
    say "building from Go modules (first run only): ${missing[*]%% *}"
    i=0
    for entry in "${missing[@]}"; do
      i=$((i + 1))
      say "$i of ${#missing[@]}: ${entry%% *}"
      # shellcheck disable=SC2086
      (build $entry)
    done
  fi
fi

# Populate the directory for envtest's KUBEBUILDER_ASSETS. kube is a multi-call binary that selects
# the component by the name it is invoked with.
kube=kube controllers=kube
is_cached kube hack/cluster/kubernetes/src/kube || kube=testkube controllers=testcontrollers
for name in kube-apiserver kube-scheduler kubectl; do ln -sfn "../bin/$kube" "$ASSETS/$name"; done
ln -sfn "../bin/$controllers" "$ASSETS/kube-controller-manager"
ln -sfn ../bin/etcd "$ASSETS/etcd"
