#!/bin/bash
# kind-node.sh start|stop NODE starts or stops a node of a kind cluster; stop simulates a power
# failure.
# kind-node.sh exec NODE COMMAND... runs a command inside the node, with this script's standard input.
set -euo pipefail

engine=${KIND_EXPERIMENTAL_PROVIDER:-docker}

case ${1:-} in
start) exec "$engine" start "$2" ;;
stop)
  # A node whose Node object is deleted meanwhile returns with a new pod CIDR. Without the old CNI
  # configuration, it stays NotReady until kindnet has written the new one, so that no pod gets an
  # address that the other nodes do not route.
  "$engine" exec "$2" rm -f /etc/cni/net.d/10-kindnet.conflist
  exec "$engine" kill "$2"
  ;;
exec) exec "$engine" exec --interactive "${@:2}" ;;
*)
  echo "usage: kind-node.sh start|stop NODE, kind-node.sh exec NODE COMMAND..." >&2
  exit 2
  ;;
esac
