# shellcheck shell=bash disable=SC2034
# Settings and helpers shared by the scripts of the local Kubernetes cluster. All state is stored
# under $KUBE_CACHE, and all processes run in network namespaces whose names start with $NET_PREFIX,
# so that the scripts can find them again.
#
#   namespace mskube    the control plane, the bridge, and test clients
#   namespace mskubeN   node N, with its own mount, pid, uts, ipc and cgroup namespaces

set -euo pipefail

KUBE_DIR=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
REPO_DIR=$(cd "$KUBE_DIR/../../.." && pwd)
KUBE_CACHE=${METASTORE_CACHE:-${HOME:-/root}/.cache/metastore}/kubernetes
BIN=$KUBE_CACHE/bin
ASSETS=$KUBE_CACHE/assets
IMAGES=$KUBE_CACHE/images
# Clusters with different values of $KUBE_INSTANCE can run at the same time.
STATE=$KUBE_CACHE/state${KUBE_INSTANCE:+-$KUBE_INSTANCE}

NODES=${NODES:-3}
KUBE_VERSION=1.37.2
NET_PREFIX=mskube${KUBE_INSTANCE:+-$KUBE_INSTANCE}
NODE_NET=172.30.0    # .1 is the control plane, .1N is node N
POD_NET=10.244       # node N has POD_NET.N.0/24
SERVICE_NET=10.96    # a /16
ADMIN_CONFIG=$STATE/pki/admin.conf
STORE_MEMBERS=3      # used only if $STORE is set

# All components share a few CPUs. With one thread each, they spend less CPU time looking for work,
# and with a larger heap, less on garbage collection.
FRUGAL_GO=(GOMAXPROCS=1 GOGC=300)

say() { printf '[%4ds] %s\n' "$SECONDS" "$*"; }

die() {
  printf 'error: %s\n' "$*" >&2
  exit 1
}

# stamp MODULE prints a hash of the module's sources and dependency versions. For the root module
# only go.mod is hashed, because the binaries built from it have their sources in other modules.
stamp() {
  local files='find . -type f'
  [ "$1" != . ] || files='echo go.mod'
  (cd "$REPO_DIR/$1" && $files | LC_ALL=C sort | xargs cksum) | cksum | tr ' ' -
}

# is_cached NAME MODULE succeeds if the binary is in the cache and up to date.
is_cached() { [ -x "$BIN/$1" ] && grep -qx -e "$(stamp "$2")" -e bundle "$BIN/.$1.stamp" 2>/dev/null; }

# in_control runs a command in the control plane's network namespace, where pods, Services and nodes
# are reachable.
in_control() { nsenter --net="/run/netns/$NET_PREFIX" "$@"; }

# start_in_control NAME COMMAND... runs a command there in its own session. The process is killed
# when the namespace is deleted.
start_in_control() {
  local log=$STATE/log/$1.log
  shift
  setsid nsenter --net="/run/netns/$NET_PREFIX" "$@" >"$log" 2>&1 </dev/null 9>&- &
}

kubectl() { in_control env KUBECONFIG="$ADMIN_CONFIG" "$BIN/kube" kubectl "$@"; }

# store_client N and store_peer N print the client and peer URL of member N of the control plane's
# datastore. store_clients N prints the client URLs of members 1 to N.
store_client() { echo "http://127.0.0.1:$((2369 + 10 * $1))"; }
store_peer() { echo "http://127.0.0.1:$((2370 + 10 * $1))"; }
store_clients() {
  local n urls=
  for n in $(seq 1 "$1"); do urls+=${urls:+,}$(store_client "$n"); done
  echo "$urls"
}

# wait_for SECONDS DESCRIPTION COMMAND... retries the command until it succeeds. On timeout, it
# prints the end of the log file in $LOG_HINT, if any, and exits.
wait_for() {
  local deadline=$((SECONDS + $1)) what=$2
  shift 2
  until "$@" >/dev/null 2>&1; do
    if ((SECONDS >= deadline)); then
      [ -n "${LOG_HINT:-}" ] && [ -e "$LOG_HINT" ] && tail -n 15 "$LOG_HINT" >&2
      die "timed out waiting for $what${LOG_HINT:+ (log: $LOG_HINT)}"
    fi
    sleep 0.2
  done
}

node_netns() { echo "$NET_PREFIX$1"; }

# netns_pids NAME prints the PIDs of the processes in a network namespace.
netns_pids() { ip netns pids "$1" 2>/dev/null || true; }

no_pids_in() { [ -z "$(netns_pids "$1")" ]; }

# delete_netns NAME kills every process in the namespace, and then deletes the namespace.
delete_netns() {
  [ -e "/run/netns/$1" ] || return 0
  local pids
  pids=$(netns_pids "$1")
  # shellcheck disable=SC2086
  [ -z "$pids" ] || kill -KILL $pids 2>/dev/null || true
  wait_for 30 "the processes in namespace $1 to exit" no_pids_in "$1"
  ip netns del "$1"
}

# node_init_pid N prints the host PID of the node's init process.
node_init_pid() {
  local pid
  for pid in $(netns_pids "$(node_netns "$1")"); do
    if grep -qE '^NSpid:[[:space:]]+[0-9]+[[:space:]]+1$' "/proc/$pid/status" 2>/dev/null; then
      echo "$pid"
      return
    fi
  done
  return 1
}

running_nodes() {
  local n
  for n in $(seq 1 9); do
    node_init_pid "$n" >/dev/null && echo "$n"
  done
  return 0
}

need_root() { [ "$(id -u)" = 0 ] || die "the local Kubernetes cluster requires root; otherwise, use kind with Docker or pass CLUSTER=kubeconfig"; }
