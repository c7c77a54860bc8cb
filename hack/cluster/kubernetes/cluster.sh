#!/bin/bash
# cluster.sh runs a real Kubernetes cluster on this machine, without Docker.
#
#   up                 start the cluster (NODES=3), after removing leftovers of an earlier run
#   machines           like up, but start only containerd on each node, for kubeadm
#   down               stop the cluster and remove its state; safe to call at any time
#   load FILE.tar...   load images into every node
#   volumes N          create N volumes of 1Gi on each node, which bind without being provisioned
#   node start|stop N  power a node on or off; node exec N COMMAND... runs a command on it
#   kubectl ARG...     run kubectl as the cluster administrator
#   run COMMAND...     run a command with KUBECONFIG set and routes to pods, Services and nodes
#   store              check that the $STORE members of the control plane have equal hashes
#                      and no alarms
#   config             print the path of the administrator's kubeconfig
. "$(dirname "$0")/lib.sh"

packages='containernetworking-plugins iptables nftables conntrack iproute2 busybox-static openssl'
# Debian's container runtime would conflict with, or restart, one that was installed in another way.
for name in containerd runc; do command -v $name >/dev/null || packages+=" $name"; done

# system_images builds the images that every node runs, unless they are up to date.
system_images() {
  mkdir -p "$IMAGES"
  local tools=$KUBE_CACHE/tools
  (cd "$REPO_DIR" && CGO_ENABLED=0 go build -tags netgo,osusergo -o "$tools/" ./hack/build/mkimage ./hack/cluster/kubernetes/pause)
  image() { # NAME FLAGS...; the last argument is SOURCE:DESTINATION
    local name=$1 source=${*: -1}
    shift
    [ "$IMAGES/$name.tar" -nt "${source%%:*}" ] || "$tools/mkimage" -o "$IMAGES/$name.tar" -t "metastore.test/$name:1" "$@"
  }
  local applet links=()
  for applet in sh mkdir rm cat ls sleep; do links+=(-link "/bin/$applet=/bin/busybox"); done
  image pause -entrypoint /pause "$tools/pause:/pause"
  image busybox "${links[@]}" -cmd sh "$(command -v busybox):/bin/busybox"
  image coredns -entrypoint /coredns "$BIN/coredns:/coredns"
  image local-path-provisioner -entrypoint /local-path-provisioner "$BIN/local-path-provisioner:/local-path-provisioner"
}

prepare() {
  need_root
  # shellcheck disable=SC2086
  "$REPO_DIR/hack/build/apt.sh" $packages
  "$KUBE_DIR/binaries.sh" kube etcd etcdctl coredns local-path-provisioner
  down
  system_images
  mkdir -p "$STATE"
  "$KUBE_DIR/network.sh" control
}

machines() {
  prepare
  touch "$STATE/machines-only"
  on_each "$(seq 1 "$NODES")" start_node
  local n
  for n in $(seq 1 "$NODES"); do
    LOG_HINT=$STATE/log/node$n.log wait_for 120 "containerd on node$n" "$KUBE_DIR/node.sh" exec "$n" test -e "$STATE/node$n/booted"
  done
}

up() {
  prepare
  "$KUBE_DIR/pki.sh"
  say "starting the control plane of Kubernetes v$KUBE_VERSION"
  "$KUBE_DIR/control-plane.sh"
  say "starting $NODES nodes"
  local n
  on_each "$(seq 1 "$NODES")" start_node
  for n in $(seq 1 "$NODES"); do
    LOG_HINT=$STATE/log/node$n-kubelet.log wait_for 120 "node$n to register" kubectl get node "node$n"
  done
  kubectl apply -f "$KUBE_DIR/manifests/" >"$STATE/log/manifests.log"
  kubectl wait --for=condition=Ready nodes --all --timeout=180s >/dev/null
  say "nodes are Ready; waiting for DNS"
  kubectl -n kube-system rollout status daemonset/coredns --timeout=180s >/dev/null
  say "Kubernetes is up: $NODES nodes"
}

down() {
  need_root
  command -v ip >/dev/null || return 0 # no cluster can be running without iproute2
  local n
  for n in $(seq 1 9); do
    [ ! -e "/run/netns/$(node_netns "$n")" ] || "$KUBE_DIR/node.sh" stop "$n"
  done
  delete_netns "$NET_PREFIX"
  rm -rf "$STATE"
}

start_node() { "$KUBE_DIR/node.sh" start "$1"; }

load() {
  on_each "$(running_nodes)" load_into "$@"
}

load_into() {
  local n=$1 file
  shift
  for file in "$@"; do
    "$KUBE_DIR/node.sh" exec "$n" ctr -n k8s.io images import "$(realpath "$file")" >/dev/null
  done
}

# The provisioner runs one pod to create a volume and another to delete it, which costs more than the
# pod that uses the volume. The scheduler prefers volumes that exist, so the provisioner is left with
# larger PVCs and other storage classes.
volumes() {
  local n i
  for n in $(running_nodes); do
    for i in $(seq 1 "$1"); do
      install -d -m 0777 "$STATE/node$n/volumes/ready-$i"
      sed "s/NODE/node$n/; s/INDEX/$i/" "$KUBE_DIR/ready-volume.yaml"
    done
  done | kubectl create -f - >/dev/null
}

# on_each NUMBERS COMMAND ARG... runs COMMAND NUMBER ARG... for all nodes in parallel.
on_each() {
  local n pid pids=() numbers=$1 command=$2
  shift 2
  for n in $numbers; do
    "$command" "$n" "$@" &
    pids+=($!)
  done
  for pid in "${pids[@]}"; do wait "$pid"; done
}

store_ctl() { in_control "$BIN/etcdctl" --endpoints "$(store_clients "$STORE_MEMBERS")" "$@"; }

# store_hashes REVISION prints each member's HashKV at that revision.
store_hashes() { store_ctl endpoint hashkv --rev "$1" | cut -d, -f2; }

store() {
  [ -n "${STORE:-}" ] || die "STORE is not set: this control plane uses etcd"
  store_ctl endpoint status --write-out table
  local revision alarms
  revision=$(store_ctl get / --limit 1 --write-out fields | sed -n 's/^"Revision" : //p')
  store_hashes "$revision" >"$STATE/store-hashes"
  [[ $(wc -l <"$STATE/store-hashes") == "$STORE_MEMBERS" && $(sort -u "$STATE/store-hashes" | wc -l) == 1 ]] ||
    die "the control plane's datastore members have different hashes at revision $revision: $(paste -sd' ' "$STATE/store-hashes")"
  alarms=$(store_ctl alarm list)
  [ -z "$alarms" ] || die "the control plane's datastore has raised an alarm: $alarms"
  say "the control plane's $STORE_MEMBERS datastore members have the same hash at revision $revision"
}

verb=${1:-}
[ $# -eq 0 ] || shift
case $verb in
up) up ;;
machines) machines ;;
down) down ;;
load) load "$@" ;;
volumes) volumes "$@" ;;
node) exec "$KUBE_DIR/node.sh" "$@" ;;
kubectl) kubectl "$@" ;;
run) in_control env KUBECONFIG="$ADMIN_CONFIG" "$@" ;;
store) store ;;
config) echo "$ADMIN_CONFIG" ;;
*)
  sed -n '2,/^\./{/^#/s/^# \{0,1\}//p}' "$0"
  exit 2
  ;;
esac
