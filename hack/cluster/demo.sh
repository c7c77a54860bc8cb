#!/bin/bash
# demo.sh runs three members on Kubernetes. A pod is deleted while a client writes; it
# comes back and catches up. with-cluster.sh provides the environment.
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
    echo "the demo failed; what Kubernetes knows:" >&2
    {
      kube get metastoreclusters,pods,pvc -o wide
      kube get events --sort-by=.lastTimestamp | tail -n 15
      "$KUBECTL" logs -n metastore-system deployment/metastore-operator --tail=8 | cut -c1-600
      for i in $(seq 0 $((members - 1))); do kube logs "$name-$i" --tail=10; done
    } >&2 2>&1 || true
  fi
  remove_all
  jobs -p | xargs -r kill 2>/dev/null || true # port-forwards
  rm -rf "$work"
  exit $status
}
trap finish EXIT

etcdctl() { "$ETCDCTL" --dial-timeout=2s --command-timeout=5s "$@"; }

# write_on ENDPOINTS puts one key after the other until it is ended, and records the
# acknowledged ones.
write_on() {
  local i=0
  while :; do
    i=$((i + 1))
    if etcdctl --endpoints="$1" put "demo/$i" "value $i" >/dev/null 2>>"$work/writer.log"; then
      echo "$i" >>"$work/acknowledged"
    fi
  done
}

acknowledged() { wc -l <"$work/acknowledged"; }

# until_written N waits until N more writes are acknowledged.
until_written() {
  local goal deadline=$((SECONDS + 60))
  goal=$(($(acknowledged) + $1))
  while [ "$(acknowledged)" -lt "$goal" ]; do
    ((SECONDS < deadline)) || { echo "the writer makes no progress:" >&2; tail -n 3 "$work/writer.log" >&2; return 1; }
    sleep 0.2
  done
}

headline "the operator: config/default, with the image built here"
install_operator

headline "a MetaStoreCluster of $members members"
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
until_ready "$name" "$members"
kube get pods -o wide | sed 's/^/       /'

headline "a key, written to one member and read from another"
first=$(address_of "$name-0")
second=$(address_of "$name-1")
say "etcdctl put greeting hello        (member $name-0)"
etcdctl --endpoints="$first" put greeting hello >/dev/null
say "etcdctl get greeting              (member $name-1)"
answer=$(etcdctl --endpoints="$second" get greeting --print-value-only)
say "  $answer"
[ "$answer" = hello ]

headline "a client writes without end"
victim=$name-2
write_on "$first,$second" &
echo $! >"$work/writer.pid"
until_written 20
say "$(acknowledged) writes acknowledged"

headline "pod $victim is deleted while it writes"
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
until_ready "$name" "$members"
until_written 20
kill "$(cat "$work/writer.pid")"
wait "$(cat "$work/writer.pid")" 2>/dev/null || true
rm "$work/writer.pid"
say "the pod is back; $(($(acknowledged) - before)) writes were acknowledged meanwhile, $(acknowledged) in all"

headline "the pod that was away has every one of them"
third=$(address_of "$victim")
# A member answers serializable reads from its own data alone.
last=$(tail -n 1 "$work/acknowledged")
for _ in $(seq 100); do
  [ -z "$(etcdctl --endpoints="$third" get "demo/$last" --consistency=s --print-value-only)" ] || break
  sleep 0.2
done
etcdctl --endpoints="$third" get demo/ --prefix --keys-only --consistency=s | sed -n 's|^demo/||p' | sort >"$work/found"
lost=$(sort "$work/acknowledged" | comm -23 - "$work/found" | wc -l)
say "acknowledged: $(acknowledged), missing on $victim: $lost"
[ "$lost" = 0 ]

headline "status"
kube get metastorecluster "$name" | sed 's/^/       /'
etcdctl --endpoints="$first,$second,$third" endpoint status -w table | # only these of its many columns
  awk -F'│' '/│/ {printf "       %s %s %s %s %s %s\n", $2, $3, $6, $10, $12, $14}'
printf '\nThe demo took %d s.\n' $((SECONDS - begin))
