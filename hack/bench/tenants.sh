#!/bin/bash
# tenants.sh runs the control planes of small Kubernetes clusters, each on a keyspace of one cluster, and
# one more on an etcd of its own. It measures what the stores need while each control plane has a client.
# Then things happen to the first four, and to a member, while the clients of the others go on writing.
# with-cluster.sh provides the environment.
set -euo pipefail
cd "$(dirname "$0")/../.."

namespace=metastore-tenants
tenants=${TENANTS:-10}
measured=${MEASURE:-30} # seconds
steps=11
first_quiet=5 # nothing happens to this tenant, or to those after it
((tenants >= first_quiet)) || { echo "error: TENANTS is $tenants; the demo needs $first_quiet or more" >&2; exit 1; }
work=$(mktemp -d)
. hack/cluster/on-cluster.sh

finish() {
  local status=$?
  jobs -p | xargs -r kill 2>/dev/null || true # the clients
  [ ! -e "$work/forwards" ] || xargs kill <"$work/forwards" 2>/dev/null || true
  if [ $status -ne 0 ]; then
    echo "the demo failed; what Kubernetes knows:" >&2
    {
      kube get metastoreclusters,metastorekeyspaces,metastorebackups,metastorerestores,pods -o wide
      kube get events --sort-by=.lastTimestamp | tail -n 15
    } >&2 2>&1 || true
  fi
  remove_all
  rm -rf "$work"
  exit $status
}
trap finish EXIT

# control_plane NAME prints a new service account key, and the sample with another name and the image that is there.
control_plane() {
  openssl genrsa 2048 2>/dev/null | kube create secret generic "$1-service-account" --from-file=sa.key=/dev/stdin --dry-run=client -o yaml
  echo ---
  sed "s/blue/$1/g; s|image: .*|image: $KUBE_IMAGE|" config/samples/keyspace_apiserver.yaml
}

until_served() {
  local name
  for name in "$@"; do
    kube rollout status "deployment/$name" --timeout=240s >/dev/null
    say "$name serves"
  done
}

# usage POD:PORT prints the memory in MiB and the processor time in seconds of a store.
usage() {
  kube get --raw "/api/v1/namespaces/$namespace/pods/$1/proxy/metrics" |
    awk '$1 == "process_resident_memory_bytes" {m = $2} $1 == "process_cpu_seconds_total" {c = $2} END {printf "%.1f %.3f\n", m / 1048576, c}'
}

# eventually WHAT COMMAND... repeats a command until it succeeds, for two minutes at most.
eventually() {
  local what=$1 deadline=$((SECONDS + 120))
  shift
  until "$@"; do
    ((SECONDS < deadline)) || { echo "this did not happen in time: $what" >&2; return 1; }
    sleep 0.5
  done
}

# as_admin are the arguments of curl for all API servers. Those have certificates of their own making.
as_admin=(--silent --insecure --noproxy '*' --max-time 30 -H 'Authorization: Bearer change-me' -H 'Content-Type: application/json')

# maps NAME prints the URL of the ConfigMaps of a control plane whose client was started.
maps() { echo "https://$(<"$work/$1.address")/api/v1/namespaces/default/configmaps"; }

# new_map BYTES prints a ConfigMap of this size, for which the API server chooses a name.
new_map() { printf '{"metadata":{"generateName":"map-"},"data":{"value":"%*s"}}' "$1" ''; }

# start_client NAME makes one ConfigMap a second in a control plane, over one connection. The file
# NAME.writes gets a line for each, with the HTTP status and the seconds that it took.
start_client() {
  address_of "$(kube get pods -l "control-plane=$1" -o 'jsonpath={.items[0].metadata.name}')" 6443 >"$work/$1.address"
  curl "${as_admin[@]}" --rate 1/s -d "$(new_map 500)" -o /dev/null -w '%{stderr}%{http_code} %{time_total}\n' \
    "$(maps "$1")?n=[1-100000]" 2>"$work/$1.writes" &
  echo $! >"$work/$1.pid"
}

# remove_control_plane NAME ends a control plane and its client.
remove_control_plane() {
  kill "$(<"$work/$1.pid")"
  wait "$(<"$work/$1.pid")" 2>/dev/null || true
  kube delete deployment "$1" --wait=false >/dev/null
}

# written NAME counts the writes that have succeeded.
written() { grep -c '^201 ' "$work/$1.writes" || true; }
written_more() { (($(written "$1") > $2)); }

# until_written NAME... waits until each of these clients has written once more.
until_written() {
  local name before=() i=0
  for name in "$@"; do before+=("$(written "$name")"); done
  for name in "$@"; do
    eventually "$name takes a write" written_more "$name" "${before[i]}"
    i=$((i + 1))
  done
}

# new_writes prints the lines that the clients of the quiet tenants have added since the last call.
new_writes() {
  local i lines
  for i in "${!quiet[@]}"; do
    lines=$(wc -l <"$work/${quiet[i]}.writes")
    awk -v from="${reported[i]:-0}" -v to="$lines" 'NR > from && NR <= to' "$work/${quiet[i]}.writes"
    reported[i]=$lines
  done
}

# others_went_on [may-fail] says what became of the writes of the quiet tenants during a step. It fails if
# one of them did, unless they may.
others_went_on() {
  until_written "${quiet[@]}"
  new_writes >"$work/step"
  awk -v n="${#quiet[@]}" -v may_fail="${1:-}" '
    $1 != 201 {failed++}
    $2 > slowest {slowest = $2}
    END {
      printf "       %d others went on: %d writes, %d failed, the slowest took %.2f s\n", n, NR, failed, slowest
      exit (failed && !may_fail)
    }' "$work/step"
}

# status_of CURL-ARGUMENT... prints the HTTP status of a request, and answers STATUS ... compares it.
status_of() { curl "${as_admin[@]}" -o /dev/null -w '%{http_code}' "$@" || true; }
answers() { [ "$(status_of "${@:2}")" = "$1" ]; }

# is_full NAME writes 100 kB, and succeeds if the store has no room for them.
is_full() { [[ $(new_map 100000 | curl "${as_admin[@]}" -d @- "$(maps "$1")") == *'database space exceeded'* ]]; }

set_spec() { kube patch metastorekeyspace "$1" --type=merge -p "{\"spec\":$2}" >/dev/null; }

# container_of POD prints the ID of a member's container, and runs_another POD ID says that it has a new one.
container_of() { kube get pod "$1" --ignore-not-found -o 'jsonpath={.status.containerStatuses[0].containerID}'; }
runs_another() {
  local now
  now=$(container_of "$1")
  [ -n "$now" ] && [ "$now" != "$2" ]
}

# kill_member POD ends a member as a crash does. On nodes that are not ours, it deletes the pod without grace.
kill_member() {
  local id
  id=$(container_of "$1")
  [ -n "${id#*://}" ] # an empty ID would match every process
  if [ -n "$NODE_SH" ]; then
    # shellcheck disable=SC2016
    "$NODE_SH" exec "$(kube get pod "$1" -o 'jsonpath={.spec.nodeName}')" sh -euc \
      'for p in /proc/[0-9]*; do if grep -qs "$0" "$p/cgroup"; then kill -KILL "${p#/proc/}" || true; fi; done' "${id#*://}"
  else
    kube delete pod "$1" --grace-period=0 --force >/dev/null 2>&1
  fi
  eventually "$1 starts again" runs_another "$1" "$id"
}

headline "the operator: config/default, with the image built here"
install_operator

headline "a cluster for tenants: config/samples/keyspace.yaml"
awk '/^---/ {exit} {print}' config/samples/keyspace.yaml | sed "s|^spec:|spec:\n  image: $SERVER_IMAGE\n  imagePullPolicy: IfNotPresent|" >"$work/cluster.yaml"
kube apply -f "$work/cluster.yaml" >/dev/null
until_ready tenants 3

headline "$tenants control planes, each with a keyspace of its own"
names=()
for i in $(seq "$tenants"); do
  names+=("tenant-$i")
  {
    printf 'apiVersion: metastore.io/v1alpha1\nkind: MetaStoreKeyspace\nmetadata: {name: tenant-%s}\nspec: {clusterRef: {name: tenants}}\n---\n' "$i"
    control_plane "tenant-$i"
  } | kube apply -f - >/dev/null
done
until_served "${names[@]}"
kube get metastorekeyspaces | sed 's/^/       /'

headline "one control plane with an etcd of its own"
kube apply -f - >/dev/null <<EOF
apiVersion: v1
kind: Pod
metadata: {name: etcd, labels: {app: etcd}}
spec:
  containers:
  - name: etcd
    image: $KUBE_IMAGE
    command: [etcd, --data-dir=/tmp/etcd, --listen-client-urls=http://0.0.0.0:2379, --advertise-client-urls=http://etcd:2379]
---
apiVersion: v1
kind: Service
metadata: {name: etcd}
spec: {selector: {app: etcd}, ports: [{port: 2379}]}
EOF
control_plane own-etcd | sed '/--etcd-.*file=/d; s|--etcd-servers=.*|--etcd-servers=http://etcd:2379|' |
  sed 's/own-etcd-keyspace/tenant-1-keyspace/' | kube apply -f - >/dev/null
until_served own-etcd

headline "$measured seconds in which a client of each control plane writes once a second"
for name in "${names[@]}" own-etcd; do start_client "$name"; done
sleep 15 # until the API servers have settled
stores=(tenants-0:2381 tenants-1:2381 tenants-2:2381 etcd:2379)
for s in "${stores[@]}"; do usage "$s"; done >"$work/before"
sleep "$measured"
for s in "${stores[@]}"; do usage "$s"; done >"$work/after"
until_written "${names[@]}" own-etcd
say "$(cat "$work"/*.writes | grep -c '^201 ') objects were written; the table is at the end"
remove_control_plane own-etcd
quiet=("${names[@]:first_quiet-1}")
reported=()
new_writes >/dev/null

headline "tenant-1 is flooded for 10 seconds"
timeout 10 curl "${as_admin[@]}" --no-progress-meter --parallel --parallel-max 10 -d "$(new_map 10000)" -o /dev/null \
  -w '%{stderr}%{http_code} %{time_total}\n' "$(maps tenant-1)?n=[1-1000000]" 2>"$work/flood.writes" || true
say "it took $(written flood) objects of 10 kB"
written_more flood 0
others_went_on

headline "tenant-2 is full, until its quota grows"
set_spec tenant-2 '{"quota":"1Mi"}'
eventually "tenant-2 is full" is_full tenant-2
say "with a quota of 1Mi, its API server says: database space exceeded"
set_spec tenant-2 '{"quota":"256Mi"}'
eventually "tenant-2 has room again" answers 201 -d "$(new_map 100000)" "$(maps tenant-2)"
say "with 256Mi, it writes again"
others_went_on

headline "tenant-3 is restored from a backup, while its API server runs"
answers 201 -d '{"metadata":{"name":"precious"}}' "$(maps tenant-3)"
kube apply -f - >/dev/null <<EOF
apiVersion: metastore.io/v1alpha1
kind: MetaStoreBackup
metadata: {name: yesterday}
spec:
  keyspaceRef: {name: tenant-3}
  destination:
    pvc: {claimName: backups, create: {size: 1Gi}}
EOF
kube wait --for=condition=Complete metastorebackup/yesterday --timeout=180s >/dev/null
answers 200 -X DELETE "$(maps tenant-3)/precious"
say "the backup is complete; then somebody deletes the ConfigMap precious"
kube apply -f - >/dev/null <<EOF
apiVersion: metastore.io/v1alpha1
kind: MetaStoreRestore
metadata: {name: back}
spec:
  mode: Keyspace
  keyspaceName: tenant-3
  confirmKeyspaceName: tenant-3
  source:
    backupRef: {name: yesterday}
EOF
kube wait --for=condition=Complete metastorerestore/back --timeout=180s >/dev/null
eventually "the ConfigMap is back" answers 200 "$(maps tenant-3)/precious"
say "the restore is complete, and the ConfigMap is back"
others_went_on

headline "tenant-4 is deleted with its data"
remove_control_plane tenant-4
set_spec tenant-4 '{"deletionPolicy":"Delete"}'
kube wait --for=jsonpath='{.metadata.finalizers[0]}'=metastore.io/keyspace metastorekeyspace/tenant-4 --timeout=60s >/dev/null
kube delete metastorekeyspace tenant-4 --timeout=120s | sed 's/^/       /'
others_went_on

headline "the leading member is killed"
leader=$(kube get metastorecluster tenants -o 'jsonpath={.status.leader}')
kill_member "$leader"
kube wait --for=condition=Ready "pod/$leader" --timeout=120s >/dev/null
say "$leader is back"
others_went_on may-fail # the writes that it had not answered

headline "what the stores need for each control plane with a write a second"
paste "$work/before" "$work/after" | awk -v n="$tenants" -v seconds="$measured" '
  NR < 4 {memory += $3 / 3; cpu += ($4 - $2) / 3}
  NR == 4 {
    printf "       %-28s %10s %14s\n", "", "memory", "of a processor"
    printf "       %-28s %6.1f MiB %12.2f %%\n", "a member, for each of " n, memory / n, cpu / n / seconds * 100
    printf "       %-28s %6.1f MiB %12.2f %%\n", "an etcd of its own", $3, ($4 - $2) / seconds * 100
  }'
printf '\nThe demo took %d s.\n' $((SECONDS - begin))
