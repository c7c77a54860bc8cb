#!/bin/bash
# with-cluster.sh COMMAND... runs COMMAND against a real Kubernetes cluster that has both images
# from dist/ loaded, and tears the cluster down afterwards. It uses the first of these:
#   1. the cluster in $KUBECONFIG, if set. It must be able to pull SERVER_IMAGE and OPERATOR_IMAGE,
#      and is not torn down.
#   2. a kind cluster, if Docker is running.
#   3. the local cluster of hack/cluster/kubernetes.
#
# Options, set in the environment:
#   CLUSTER      kubeconfig, kind or local; overrides the choice above
#   MORE_IMAGES  additional image archives to load
#   KEEP=1       leaves the cluster running
#   STORE        a server binary; the local control plane uses three members of it instead of etcd.
#                After COMMAND exits, the members must have equal hashes and no alarms.
#
# COMMAND receives these environment variables:
#   KUBECONFIG, KUBECTL, ETCDCTL
#   REACH        "direct" if pod and Service IPs are routable, "forward" if port-forwarding is needed
#   NODE_SH      a script that accepts "start|stop NODE" and "exec NODE COMMAND..."; empty if the
#                nodes are not managed by this script
set -euo pipefail
cd "$(dirname "$0")/../.."
repo=$PWD
cache=${METASTORE_CACHE:-${HOME:-/root}/.cache/metastore}
kind_name=metastore
read -ra images <<<"dist/metastore.tar dist/metastore-operator.tar ${MORE_IMAGES:-}"

die() { echo "error: $*" >&2; exit 1; }
[ $# -gt 0 ] || die "usage: with-cluster.sh COMMAND..."
[ -n "${SERVER_IMAGE:-}" ] && [ -n "${OPERATOR_IMAGE:-}" ] || die "SERVER_IMAGE and OPERATOR_IMAGE are not set; run make demo or make e2e"

docker_is_running() { command -v docker >/dev/null && timeout 10 docker info >/dev/null 2>&1; }

choose() {
  if [ -n "${CLUSTER:-}" ]; then
    echo "$CLUSTER"
  elif [ -n "${KUBECONFIG:-}" ]; then
    echo kubeconfig
  elif docker_is_running; then
    echo kind
  else
    echo local
  fi
}

use_kubectl_from_path() {
  KUBECTL=$(command -v kubectl) || { hack/cluster/kubernetes/binaries.sh kubectl; KUBECTL=$cache/kubernetes/bin/kubectl; }
}

kubeconfig_up() {
  [ -n "${KUBECONFIG:-}" ] || die "CLUSTER=kubeconfig but KUBECONFIG is not set"
  use_kubectl_from_path
  "$KUBECTL" version >/dev/null || die "the cluster in KUBECONFIG=$KUBECONFIG is not reachable"
  export KUBECONFIG REACH=forward NODE_SH=
}
kubeconfig_down() { :; }
kubeconfig_hint() { echo "export KUBECONFIG=$KUBECONFIG"; }

kind_up() {
  KIND=$(command -v kind) || {
    KIND=$cache/tools/kind
    hack/build/stage.sh 'tools: kind' go build -C hack/tools -o "$KIND" sigs.k8s.io/kind
  }
  use_kubectl_from_path
  export KUBECONFIG=$cache/kind.kubeconfig REACH=forward NODE_SH=$repo/hack/cluster/kind-node.sh
  kind_down
  hack/build/stage.sh 'kind: create the cluster' "$KIND" create cluster --quiet --name $kind_name --config hack/cluster/kind.yaml --kubeconfig "$KUBECONFIG" --wait 180s
  hack/build/stage.sh 'kind: load the images' "$KIND" load image-archive --name $kind_name "${images[@]}"
}
kind_down() { "$KIND" delete cluster --quiet --name $kind_name --kubeconfig "$KUBECONFIG"; }
kind_hint() { echo "export KUBECONFIG=$KUBECONFIG"; }

local_up() {
  [ "$(id -u)" = 0 ] || die "the local Kubernetes cluster requires root; otherwise, start Docker or set KUBECONFIG"
  exec 9>/run/metastore-local.lock # held until this script exits; child processes close the descriptor
  flock -n 9 || { echo "waiting for another run that uses the local Kubernetes cluster"; flock 9; }
  hack/cluster/kubernetes/cluster.sh up
  hack/cluster/kubernetes/cluster.sh load "${images[@]}"
  KUBECTL=$cache/kubernetes/assets/kubectl
  export REACH=direct NODE_SH=$repo/hack/cluster/kubernetes/node.sh
}
local_down() { hack/cluster/kubernetes/cluster.sh down; }
local_hint() { echo "hack/cluster/kubernetes/cluster.sh kubectl get pods    (hack/cluster/kubernetes/cluster.sh down stops the cluster)"; }

child=
clean_up() {
  local status=$?
  trap - EXIT INT TERM
  [ -z "$child" ] || { kill "$child" && wait "$child"; } 2>/dev/null || true
  if [ "${KEEP:-}" = 1 ]; then
    echo "left running (KEEP=1):"
    "${kind}_hint"
  elif [ "$kind" != kubeconfig ]; then
    echo "tearing down the Kubernetes cluster ($kind)"
    "${kind}_down" || status=1
  fi
  exit $status
}

kind=$(choose)
case $kind in kubeconfig | kind | local) ;; *) die "CLUSTER=$kind: want kubeconfig, kind or local" ;; esac
hack/cluster/kubernetes/binaries.sh etcdctl
export ETCDCTL=$cache/kubernetes/bin/etcdctl
trap clean_up EXIT
trap 'exit 130' INT
trap 'exit 143' TERM

echo "==> Kubernetes: $kind"
"${kind}_up"
export KUBECTL

wrapper=()
[ "$kind" != local ] || wrapper=(hack/cluster/kubernetes/cluster.sh run)
"${wrapper[@]}" "$@" 9>&- &
child=$!
status=0
wait "$child" || status=$?
child=
[ "$kind" != local ] || [ -z "${STORE:-}" ] || hack/cluster/kubernetes/cluster.sh store || status=1
exit $status
