# on-cluster.sh contains the helpers that the demos share. A demo sources it after setting
# $namespace, $steps and $work (a temporary directory). with-cluster.sh provides the environment.
# shellcheck shell=bash disable=SC2154
: "${RUN_ID:?is not set; run this script through make}"
begin=$SECONDS
step=0
headline() {
  step=$((step + 1))
  printf '\n[%3ds] %d/%d %s\n' $((SECONDS - begin)) $step "$steps" "$*"
}
say() { printf '       %s\n' "$*"; }
kube() { "$KUBECTL" -n "$namespace" "$@"; }

# install_operator applies config/default with the locally built image, and creates the namespace.
# with-cluster.sh removes both.
install_operator() {
  mkdir "$work/kustomize"
  cat >"$work/kustomize/kustomization.yaml" <<EOF
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources: ["$(realpath --relative-to="$work/kustomize" config/default)"]
images: [{name: metastore.io/metastore-operator, newName: "${OPERATOR_IMAGE%:*}", newTag: "${OPERATOR_IMAGE##*:}"}]
EOF
  "$KUBECTL" kustomize "$work/kustomize" >"$work/operator.yaml"
  printf -- '---\n{apiVersion: v1, kind: Namespace, metadata: {name: %s}}\n' "$namespace" >>"$work/operator.yaml"
  hack/cluster/objects.sh create "$RUN_ID" <"$work/operator.yaml"
  "$KUBECTL" wait --for=condition=Established crd/metastoreclusters.metastore.io --timeout=60s >/dev/null
}

# address_of POD [PORT] prints an address at which the host can reach a pod's port (by default, the
# client port). If pod IPs are not routable, each call starts a new port-forward and appends its PID
# to $work/forwards.
address_of() {
  local port=${2:-2379}
  if [ "$REACH" = direct ]; then
    echo "$(kube get pod "$1" -o jsonpath='{.status.podIP}'):$port"
    return
  fi
  : >"$work/forward-$1" # the loop below must not read the address of an earlier call
  "$KUBECTL" -n "$namespace" port-forward "pod/$1" ":$port" >"$work/forward-$1" 2>&1 &
  echo $! >>"$work/forwards"
  local line
  for _ in $(seq 100); do
    line=$(sed -n 's/^Forwarding from \(127[^ ]*\) .*/\1/p' "$work/forward-$1")
    [ -n "$line" ] && echo "$line" && return
    sleep 0.1
  done
  cat "$work/forward-$1" >&2
  return 1
}

# wait_until_ready CLUSTER MEMBERS waits until the operator reports the cluster as Ready, and prints
# each status change.
wait_until_ready() {
  local deadline=$((SECONDS + 150)) seen='' now
  while :; do
    now=$(kube get metastorecluster "$1" -o 'jsonpath={.status.conditions[?(@.type=="Ready")].status}: {.status.readyReplicas} of {.spec.replicas} pods ready {.status.operation.type} {.status.operation.step}' 2>/dev/null) || now='not found yet'
    [ "$now" = "$seen" ] || { say "$now"; seen=$now; }
    [[ $now != "True: $2 of $2 "* ]] || return 0
    ((SECONDS < deadline)) || { echo "timed out waiting for cluster $1 to become ready" >&2; return 1; }
    sleep 0.5
  done
}
