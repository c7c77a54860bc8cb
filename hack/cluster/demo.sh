#!/bin/bash
# demo.sh runs a three-member cluster on Kubernetes, deletes a pod while a client writes, and shows
# that the recreated pod catches up. with-cluster.sh provides the environment.
set -euo pipefail
cd "$(dirname "$0")/../.."

namespace=metastore-demo
name=demo
members=3
steps=7
work=$(mktemp -d)
: >"$work/acknowledged"
. hack/cluster/on-cluster.sh

finish() {
  local status=$?
  [ ! -e "$work/writer.pid" ] || kill "$(cat "$work/writer.pid")" 2>/dev/null || true
  if [ $status -ne 0 ]; then
    echo "the demo failed; diagnostics from Kubernetes:" >&2
    {
      kube get metastoreclusters,pods,pvc -o wide
      kube get events --sort-by=.lastTimestamp | tail -n 15
      "$KUBECTL" logs -n metastore-system deployment/metastore-operator --tail=8 | cut -c1-600
      for i in $(seq 0 $((members - 1))); do kube logs "$name-$i" --tail=10; done
    } >&2 2>&1 || true
  fi
  [ ! -e "$work/forwards" ] || xargs kill <"$work/forwards" 2>/dev/null || true
  rm -rf "$work"
  exit $status
}
trap finish EXIT

etcdctl() { "$ETCDCTL" --dial-timeout=2s --command-timeout=5s "$@"; }

# write_loop ENDPOINTS puts keys sequentially until it is killed, and records the acknowledged
# writes.
write_loop() {
  local i=0
  while :; do
    i=$((i + 1))
    if etcdctl --endpoints="$1" put "demo/$i" "value $i" >/dev/null 2>>"$work/writer.log"; then
      echo "$i" >>"$work/acknowledged"
    fi
  done
}

acknowledged() { wc -l <"$work/acknowledged"; }

# wait_for_writes N waits until N more writes are acknowledged.
wait_for_writes() {
  local goal deadline=$((SECONDS + 60))
  goal=$(($(acknowledged) + $1))
  while [ "$(acknowledged)" -lt "$goal" ]; do
    ((SECONDS < deadline)) || { echo "the writer is stalled:" >&2; tail -n 3 "$work/writer.log" >&2; return 1; }
    sleep 0.2
  done
}

headline "Installing the operator from config/default with the locally built image"
install_operator

headline "Creating a MetaStoreCluster with $members members"
cat >"$work/cluster.yaml" <<EOF
apiVersion: metastore.io/v1alpha1
kind: MetaStoreCluster
metadata:
  name: $name
spec:
  replicas: $members
  image: $SERVER_IMAGE
  imagePullPolicy: IfNotPresent
  engine: RocksDB
  storage:
    size: 1Gi
EOF
sed 's/^/       /' "$work/cluster.yaml"
kube apply -f "$work/cluster.yaml" >/dev/null
wait_until_ready "$name" "$members"
kube get pods -o wide | sed 's/^/       /'

headline "Writing a key to one member and reading it from another"
first=$(address_of "$name-0")
second=$(address_of "$name-1")
say "etcdctl put greeting hello        (member $name-0)"
etcdctl --endpoints="$first" put greeting hello >/dev/null
say "etcdctl get greeting              (member $name-1)"
value=$(etcdctl --endpoints="$second" get greeting --print-value-only)
say "  $value"
[ "$value" = hello ]

headline "Starting a client that writes continuously"
victim=$name-2
write_loop "$first,$second" &
echo $! >"$work/writer.pid"
wait_for_writes 20
say "$(acknowledged) writes acknowledged"

headline "Deleting pod $victim while the client writes"
before=$(acknowledged)
old=$(kube get pod "$victim" -o jsonpath='{.metadata.uid}')
kube delete pod "$victim" --wait=false >/dev/null
for _ in $(seq 600); do
  uid=$(kube get pod "$victim" -o jsonpath='{.metadata.uid}' --ignore-not-found)
  [ -z "$uid" ] || [ "$uid" = "$old" ] || break
  sleep 0.2
done
[ "$uid" != "$old" ]
kube wait --for=condition=Ready "pod/$victim" --timeout=120s >/dev/null
wait_until_ready "$name" "$members"
wait_for_writes 20
kill "$(cat "$work/writer.pid")"
wait "$(cat "$work/writer.pid")" 2>/dev/null || true
rm "$work/writer.pid"
say "the pod is back; $(($(acknowledged) - before)) writes were acknowledged in the meantime, $(acknowledged) in total"

headline "Checking that the recreated pod has every acknowledged write"
third=$(address_of "$victim")
# A serializable read is served from the member's local data, so it shows what this member has.
last=$(tail -n 1 "$work/acknowledged")
for _ in $(seq 100); do
  [ -z "$(etcdctl --endpoints="$third" get "demo/$last" --consistency=s --print-value-only)" ] || break
  sleep 0.2
done
etcdctl --endpoints="$third" get demo/ --prefix --keys-only --consistency=s | sed -n 's|^demo/||p' | sort >"$work/found"
lost=$(sort "$work/acknowledged" | comm -23 - "$work/found" | wc -l)
say "acknowledged: $(acknowledged), missing on $victim: $lost"
[ "$lost" = 0 ]

headline "Showing the cluster status"
kube get metastorecluster "$name" | sed 's/^/       /'
etcdctl --endpoints="$first,$second,$third" endpoint status -w table | # show only the main columns
  awk -F'│' '/│/ {printf "       %s %s %s %s %s %s\n", $2, $3, $6, $10, $12, $14}'
printf '\nThe demo took %d s.\n' $((SECONDS - begin))
