#!/bin/bash
# binaries.sh [NAME...] puts the programs that the local Kubernetes and the tests need
# into the cache. If $KUBE_BUNDLE names an archive, it unpacks them from there;
# otherwise it builds them from Go modules. It skips programs that are there already.
# Without names, it gets what the cluster itself needs. `testkube` and `testcontrollers`
# are the parts of `kube` that tests need: they are only built if `kube` is not there.
. "$(dirname "$0")/lib.sh"

# NAME MODULE PACKAGE. Most of their packages are in the product too. With the same
# versions (hack/modules_test.go), flags and tags, these are compiled only once.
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

unpack() {
  say "unpacking ${*} from $(basename "$KUBE_BUNDLE")"
  tar -xJf "$KUBE_BUNDLE" -C "$BIN" "$@"
  local name
  for name in "$@"; do echo bundle >"$BIN/.$name.stamp"; done
}

# show_progress TOTAL counts the packages that the compiler names.
show_progress() {
  local total=$1 count=0 shown=$SECONDS line
  while read -r line; do
    case $line in
    *[[:space:]]*) echo "         $line" ;; # not a package: an error of the compiler, or a download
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
  # Only tests run test*: without optimization their own packages compile in two thirds
  # of the time. The others are in the product too, and so they are compiled already.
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
  if [[ $name == test* ]] && { [ -n "${KUBE_BUNDLE:-}" ] || is_there kube hack/cluster/kubernetes/src/kube; }; then name=kube; fi
  read -r _ module package < <(grep "^$name " <<<"$catalogue") || die "no such program: $name"
  is_there "$name" "$module" || [[ " ${missing[*]:-} " == *" $name $module "* ]] || missing+=("$name $module $package")
done

if [ ${#missing[@]} -gt 0 ]; then
  if [ -n "${KUBE_BUNDLE:-}" ]; then
    [ -e "$KUBE_BUNDLE" ] || die "KUBE_BUNDLE=$KUBE_BUNDLE is not there; unset it to build from Go modules"
    "$REPO_DIR/hack/build/apt.sh" xz-utils
    unpack "${missing[@]%% *}"
  else
    command -v go >/dev/null || die "Go is not installed, or not on PATH"
    export CGO_ENABLED=0
    say "building from Go modules, once: ${missing[*]%% *}"
    i=0
    for entry in "${missing[@]}"; do
      i=$((i + 1))
      say "$i of ${#missing[@]}: ${entry%% *}"
      # shellcheck disable=SC2086
      (build $entry)
    done
  fi
fi

# This is the folder for envtest's KUBEBUILDER_ASSETS. kube runs the component whose
# name it is called by.
kube=kube controllers=kube
is_there kube hack/cluster/kubernetes/src/kube || kube=testkube controllers=testcontrollers
for name in kube-apiserver kube-scheduler kubectl; do ln -sfn "../bin/$kube" "$ASSETS/$name"; done
ln -sfn "../bin/$controllers" "$ASSETS/kube-controller-manager"
ln -sfn ../bin/etcd "$ASSETS/etcd"
