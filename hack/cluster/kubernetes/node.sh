#!/bin/bash
# node.sh controls a node of the local Kubernetes cluster. N is a number or a node name (node1).
#
#   start N        start kubelet, containerd and kube-proxy in the node's own namespaces
#   stop N         simulate a power failure: cut the network and kill all processes, but keep the disk
#   exec N CMD...  run a command inside the node
. "$(dirname "$0")/lib.sh"

usage() { die "usage: node.sh start|stop N, node.sh exec N COMMAND..."; }
[ $# -ge 2 ] || usage
action=$1 n=${2#node}
shift 2
[[ $n =~ ^[1-9]$ ]] || die "node $n: want 1 to 9"

# cgroup_dirs prints the node's cgroup directories. They are under this process's cgroup in each
# cgroup v1 hierarchy, or under the root with cgroup v2.
cgroup_dirs() {
  if [ "$(stat -fc %T /sys/fs/cgroup)" = cgroup2fs ]; then
    echo "/sys/fs/cgroup/$NET_PREFIX-node$n"
    return
  fi
  local controller path dir
  while IFS=: read -r _ controller path; do
    dir=/sys/fs/cgroup/${controller#name=}${path%/}
    [ -z "$controller" ] || [ ! -d "$dir" ] || echo "$dir/$NET_PREFIX-node$n"
  done </proc/self/cgroup
}

# enter_cgroups moves this shell, and thus its future children, into the node's cgroups.
enter_cgroups() {
  local dir parent
  for dir in $(cgroup_dirs); do
    mkdir -p "$dir"
    parent=$(dirname "$dir")
    if [ -e "$dir/cgroup.clone_children" ] && [ -e "$dir/cpuset.cpus" ]; then
      cat "$parent/cpuset.cpus" >"$dir/cpuset.cpus"
      cat "$parent/cpuset.mems" >"$dir/cpuset.mems"
      echo 1 >"$dir/cgroup.clone_children"
    fi
    echo $BASHPID >"$dir/cgroup.procs"
  done
}

leftover_cgroups() { find /sys/fs/cgroup -type d -name "$NET_PREFIX-node$n" 2>/dev/null; }

remove_cgroups() {
  local dir
  for dir in $(leftover_cgroups); do
    find "$dir" -depth -type d -exec rmdir {} + 2>/dev/null || true
  done
  [ -z "$(leftover_cgroups)" ]
}

start() {
  if node_init_pid "$n" >/dev/null; then return; fi
  stop # clean up after an earlier run
  mkdir -p "$STATE/log"
  "$KUBE_DIR/network.sh" plug "$n"
  (
    enter_cgroups
    exec setsid nsenter --net="/run/netns/$(node_netns "$n")" \
      unshare --mount --uts --ipc --cgroup --pid --fork --kill-child bash "$KUBE_DIR/node-init.sh" "$n"
  ) >"$STATE/log/node$n.log" 2>&1 </dev/null 9>&- &
  LOG_HINT=$STATE/log/node$n.log wait_for 60 "node$n to start" node_init_pid "$n"
  "$KUBE_DIR/network.sh" services
}

stop() {
  "$KUBE_DIR/network.sh" unplug "$n"
  wait_for 30 "the cgroups of node$n to become empty" remove_cgroups
}

case $action in
start) start ;;
stop) stop ;;
exec)
  pid=$(node_init_pid "$n") || die "node$n is not running"
  exec nsenter -t "$pid" -m -u -i -n -p -C "$@"
  ;;
*) usage ;;
esac
