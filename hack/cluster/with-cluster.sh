#!/bin/bash
# with-cluster.sh COMMAND... runs COMMAND against a real Kubernetes cluster that has both images
# from dist/ loaded, and tears the cluster down afterwards. It creates a kind cluster if Docker is
# running, and otherwise the local cluster of hack/cluster/kubernetes.
#
# Options, set in the environment:
#   CLUSTER      kind or local overrides that choice. kubeconfig uses the current context of
#                $KUBECONFIG instead, and afterwards deletes only this run's objects. That cluster
#                must not have MetaStore's CRDs, and must be able to pull SERVER_IMAGE and
#                OPERATOR_IMAGE.
#   MORE_IMAGES  additional image archives to load
#   KEEP=1       leaves the cluster running
#   REACH        forward makes a run on the local cluster reach pods as it would on kind
#   VOLUMES      how many volumes to create in advance on each node of the local cluster
#   STORE        a server binary; the local control plane uses three members of it instead of etcd.
#                After COMMAND exits, the members must have equal hashes and no alarms.
#
# COMMAND receives these environment variables:
#   KUBECONFIG, KUBECTL, ETCDCTL
#   RUN_ID       identifies this run; COMMAND passes it to objects.sh to create objects
#   REACH        "direct" if pod and Service IPs are routable, "forward" if port-forwarding is needed
#   NODE_SH      a script that accepts "start|stop NODE" and "exec NODE COMMAND..."; empty if the
#                nodes are not managed by this script
set -euo pipefail
cd "$(dirname "$0")/../.."
repo=$PWD
cache=${METASTORE_CACHE:-${HOME:-/root}/.cache/metastore}
RUN_ID=$(od -An -N6 -tx1 /dev/urandom | tr -d ' \n')
export RUN_ID
kind_name=metastore-$RUN_ID
run_kubeconfig=$cache/$RUN_ID.kubeconfig
# started is set once this run may have created something that it has to tear down.
started=
read -ra images <<<"dist/metastore.tar dist/metastore-operator.tar ${MORE_IMAGES:-}"

die() { echo "error: $*" >&2; exit 1; }
[ $# -gt 0 ] || die "usage: with-cluster.sh COMMAND..."
[[ -n ${SERVER_IMAGE:-} && -n ${OPERATOR_IMAGE:-} ]] || die "SERVER_IMAGE and OPERATOR_IMAGE are not set; run make demo or make e2e"

docker_is_running() { command -v docker >/dev/null && timeout 10 docker info >/dev/null 2>&1; }

choose() {
  if [ -n "${CLUSTER:-}" ]; then
    echo "$CLUSTER"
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
  # Use a copy, so that switching contexts in another terminal does not redirect this run.
  (umask 077 && "$KUBECTL" config view --minify --flatten >"$run_kubeconfig")
  export KUBECONFIG=$run_kubeconfig REACH=forward NODE_SH=
  local context crds
  context=$("$KUBECTL" config current-context)
  crds=$("$KUBECTL" get crds -o name) || die "cannot list the CRDs of context $context"
  ! grep -q '\.metastore\.io$' <<<"$crds" ||
    die "context $context already has MetaStore's CRDs; omit CLUSTER=kubeconfig to use a temporary cluster"
  echo "using context $context"
  started=1
}
kubeconfig_down() { hack/cluster/objects.sh delete "$RUN_ID"; }
kubeconfig_hint() {
  printf 'export KUBECONFIG=%q\n# To remove it: KUBECTL=%q %q delete %s\n' "$KUBECONFIG" "$KUBECTL" "$repo/hack/cluster/objects.sh" "$RUN_ID"
}

# use_kind takes kind from PATH, unless it is older than 0.24. Those versions load only the first of
# several image archives, and their Kubernetes is older than the operator supports.
use_kind() {
  local too_old='^kind v0\.(1?[0-9]|2[0-3])\.'
  if ! KIND=$(command -v kind) || [[ $("$KIND" version) =~ $too_old ]]; then
    KIND=$cache/tools/kind
    hack/build/stage.sh 'tools: kind' go build -C hack/tools -o "$KIND" sigs.k8s.io/kind
  fi
}

# All nodes share the inotify limits of one user. With the usual default of 128 instances, kubelets
# and kube-proxies fail with "too many open files". The values are those that kind recommends:
# https://kind.sigs.k8s.io/docs/user/known-issues/#pod-errors-due-to-too-many-open-files
check_inotify_limits() {
  local kernel instances watches
  # The limits of this host do not apply to a daemon in a virtual machine.
  kernel=$(timeout 10 docker info --format '{{.KernelVersion}}' 2>/dev/null) || kernel=
  [[ -z $kernel || $kernel = "$(uname -r)" ]] || return 0
  instances=$(cat /proc/sys/fs/inotify/max_user_instances 2>/dev/null) || return 0
  watches=$(cat /proc/sys/fs/inotify/max_user_watches)
  # The default for watches grows with the host's memory, so a lower value may be enough.
  ((watches >= 524288)) ||
    echo "warning: if pods fail with \"too many open files\", run: sudo sysctl fs.inotify.max_user_watches=524288" >&2
  ((instances >= 512)) ||
    die "$instances inotify instances are too few for five nodes; run: sudo sysctl fs.inotify.max_user_instances=512"
}

# kind's --wait covers only the control plane, and succeeds after a timeout. The e2e suite chooses its
# nodes by their taints, which outlast the NotReady condition by a few seconds.
await_kind_cluster() {
  local names nodes taints deadline=$((SECONDS + 180))
  names=$("$KIND" get nodes --name "$kind_name")
  read -ra nodes <<<"${names//$'\n'/ }"
  until taints=$("$KUBECTL" get nodes "${nodes[@]}" -o 'jsonpath={..taints[*].key}' 2>&1) &&
    [[ $taints != *node.kubernetes.io/* ]]; do
    ((SECONDS < deadline)) || { "$KUBECTL" get nodes,pods -A >&2; die "kind's nodes are not ready: $taints"; }
    sleep 0.5
  done
  "$KUBECTL" wait --for=condition=Ready nodes --all --timeout=180s >/dev/null
  # The Deployments are CoreDNS and the volume provisioner.
  "$KUBECTL" wait --for=condition=Available deployments --all --all-namespaces --timeout=180s >/dev/null
}

# These commands do without --quiet, because it also suppresses kind's errors.
kind_up() {
  check_inotify_limits
  use_kind
  use_kubectl_from_path
  export KUBECONFIG=$run_kubeconfig REACH=forward NODE_SH=$repo/hack/cluster/kind-node.sh
  started=1
  hack/build/stage.sh 'kind: create the cluster' \
    "$KIND" create cluster --name "$kind_name" --config hack/cluster/kind.yaml --kubeconfig "$KUBECONFIG"
  hack/build/stage.sh 'kind: load the images' "$KIND" load image-archive --name "$kind_name" "${images[@]}"
  echo "waiting for the nodes, DNS and the volume provisioner"
  await_kind_cluster
}
kind_down() { "$KIND" delete cluster --name "$kind_name" --kubeconfig "$KUBECONFIG"; }
kind_hint() { printf 'export KUBECONFIG=%q\n# To remove it: %q delete cluster --name %s\n' "$KUBECONFIG" "$KIND" "$kind_name"; }

local_up() {
  [ "$(id -u)" = 0 ] || die "the local Kubernetes cluster requires root; otherwise, start Docker, or pass CLUSTER=kubeconfig to use a test cluster of your own"
  exec 9>/run/metastore-local.lock # held until this script exits; child processes close the descriptor
  flock -n 9 || { echo "waiting for another run that uses the local Kubernetes cluster"; flock 9; }
  started=1
  hack/cluster/kubernetes/cluster.sh up
  hack/cluster/kubernetes/cluster.sh load "${images[@]}"
  [ -z "${VOLUMES:-}" ] || hack/cluster/kubernetes/cluster.sh volumes "$VOLUMES"
  KUBECTL=$cache/kubernetes/assets/kubectl
  [ "${REACH:-}" = forward ] || REACH=direct
  export REACH NODE_SH=$repo/hack/cluster/kubernetes/node.sh
}
local_down() { hack/cluster/kubernetes/cluster.sh down; }
local_hint() { echo "hack/cluster/kubernetes/cluster.sh kubectl get pods    (hack/cluster/kubernetes/cluster.sh down stops the cluster)"; }

child=
clean_up() {
  local status=$?
  trap - EXIT INT TERM
  [ -z "$child" ] || { kill "$child" && wait "$child"; } 2>/dev/null || true
  if [ -n "$started" ]; then
    [ "${KEEP:-}" != 1 ] || { echo "left running (KEEP=1):"; "${kind}_hint"; exit "$status"; }
    echo "removing what this run created ($kind)"
    "${kind}_down" || { echo "left running:"; "${kind}_hint"; exit 1; }
  fi
  rm -f "$run_kubeconfig"
  exit "$status"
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
exit "$status"
