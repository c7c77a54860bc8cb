#!/bin/bash
# objects.sh creates and deletes the Kubernetes objects of one run of with-cluster.sh. The cluster may
# be the user's, so only a label with the run's ID proves that an object is ours; its name does not.
#
#   create RUN_ID   apply the manifest on standard input, unless any of its objects exists
#   delete RUN_ID   delete the run's namespaces, and then its operator and CRDs
set -euo pipefail

die() { echo "error: $*" >&2; exit 1; }
[[ $# = 2 && $1 =~ ^(create|delete)$ && -n $2 ]] || die "usage: objects.sh create|delete RUN_ID"
run_id=$2
label=metastore.test/run=$run_id
kubectl=${KUBECTL:-kubectl}

create() {
  local manifest existing
  manifest=$("$kubectl" label --local -f - "$label" -o json)
  existing=$("$kubectl" get -f - --ignore-not-found -o name <<<"$manifest")
  [ -z "$existing" ] || die "refusing to take over objects that the cluster already has: ${existing//$'\n'/, }"
  # With a field manager per run, the second of two concurrent runs gets a conflict on the label.
  "$kubectl" apply --server-side --field-manager="run-$run_id" -f - <<<"$manifest" >/dev/null
}

delete() {
  local crds crd left
  # The operator has to outlive the custom resources, to remove their finalizers.
  "$kubectl" delete namespaces -l "$label,kubernetes.io/metadata.name!=metastore-system" --timeout=5m >/dev/null
  crds=$("$kubectl" get crds -l "$label" -o name)
  for crd in $crds; do
    left=$("$kubectl" get "${crd#*/}" --all-namespaces -o name)
    [ -z "$left" ] || die "keeping the operator and the CRDs, because this run did not create ${left//$'\n'/, }"
  done
  "$kubectl" delete namespaces,clusterrolebindings,clusterroles,crds -l "$label" --wait=false >/dev/null
}

"$1"
