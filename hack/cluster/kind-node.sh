#!/bin/bash
# kind-node.sh start|stop NODE starts or stops a node of a kind cluster; stop simulates a power
# failure.
# kind-node.sh exec NODE COMMAND... runs a command inside the node.
set -euo pipefail

case ${1:-} in
start) exec docker start "$2" ;;
stop) exec docker kill "$2" ;;
exec) exec docker "$@" ;;
*)
  echo "usage: kind-node.sh start|stop NODE, kind-node.sh exec NODE COMMAND..." >&2
  exit 2
  ;;
esac
