#!/bin/bash
# tenants.sh runs several small Kubernetes control planes, each on its own keyspace of one MetaStore
# cluster, and one more on a dedicated etcd. It measures the resource usage of both datastores with
# one client per control plane. It then disrupts the first four tenants and a member, while the
# clients of the other tenants keep writing. with-cluster.sh provides the environment.
set -euo pipefail
cd "$(dirname "$0")/../.."

namespace=metastore-tenants
tenants=${TENANTS:-10}
measured=${MEASURE:-30} # seconds
steps=11
first_quiet=5 # this tenant and all later ones are never disrupted
((tenants >= first_quiet)) || { echo "error: TENANTS is $tenants; the demo needs $first_quiet or more" >&2; exit 1; }
work=$(mktemp -d)
. hack/cluster/on-cluster.sh

finish() {
  local status=$?
  jobs -p | xargs -r kill 2>/dev/null || true # the clients
  [ ! -e "$work/forwards" ] || xargs kill <"$work/forwards" 2>/dev/null || true
  if [ $status -ne 0 ]; then
    echo "the demo failed; diagnostics from Kubernetes:" >&2
    {
      kube get metastoreclusters,metastorekeyspaces,metastorebackups,metastorerestores,pods -o wide
      kube get events --sort-by=.lastTimestamp | tail -n 15
    } >&2 2>&1 || true
  fi
  rm -rf "$work"
  exit $status
}
trap finish EXIT

# control_plane NAME prints a Secret with a new service account key, and the sample control plane
# with its name and image replaced.
control_plane() {
  openssl genrsa 2048 2>/dev/null | kube create secret generic "$1-service-account" --from-file=sa.key=/dev/stdin --dry-run=client -o yaml
  echo ---
  sed "s/blue/$1/g; s|image: .*|image: $KUBE_IMAGE|" config/samples/keyspace_apiserver.yaml
}

wait_for_rollout() {
  local name
  for name in "$@"; do
    kube rollout status "deployment/$name" --timeout=240s >/dev/null
    say "$name is ready"
  done
}

# usage POD:PORT prints a datastore's resident memory in MiB and its CPU time in seconds.
usage() {
  kube get --raw "/api/v1/namespaces/$namespace/pods/$1/proxy/metrics" |
    awk '$1 == "process_resident_memory_bytes" {m = $2} $1 == "process_cpu_seconds_total" {c = $2} END {printf "%.1f %.3f\n", m / 1048576, c}'
}

# eventually DESCRIPTION COMMAND... retries a command until it succeeds, for at most two minutes.
eventually() {
  local what=$1 deadline=$((SECONDS + 120))
  shift
  until "$@"; do
    ((SECONDS < deadline)) || { echo "timed out waiting until $what" >&2; return 1; }
    sleep 0.5
  done
}

# as_admin holds the curl arguments for all API servers, which use self-signed certificates.
as_admin=(--silent --insecure --noproxy '*' --max-time 30 -H 'Authorization: Bearer change-me' -H 'Content-Type: application/json')

# configmaps_url NAME prints the ConfigMaps URL of a control plane. start_client must have run
# first.
configmaps_url() { echo "https://$(<"$work/$1.address")/api/v1/namespaces/default/configmaps"; }

# new_configmap BYTES prints a ConfigMap with a value of that size and a generated name.
new_configmap() { printf '{"metadata":{"generateName":"map-"},"data":{"value":"%*s"}}' "$1" ''; }

# start_client NAME creates one ConfigMap per second in a control plane, over one connection. It
# appends the HTTP status and latency in seconds of each request to NAME.writes.
start_client() {
  address_of "$(kube get pods -l "control-plane=$1" -o 'jsonpath={.items[0].metadata.name}')" 6443 >"$work/$1.address"
  curl "${as_admin[@]}" --rate 1/s -d "$(new_configmap 500)" -o /dev/null -w '%{stderr}%{http_code} %{time_total}\n' \
    "$(configmaps_url "$1")?n=[1-100000]" 2>"$work/$1.writes" &
  echo $! >"$work/$1.pid"
}

# remove_control_plane NAME stops a control plane and its client.
remove_control_plane() {
  kill "$(<"$work/$1.pid")"
  wait "$(<"$work/$1.pid")" 2>/dev/null || true
  kube delete deployment "$1" --wait=false >/dev/null
}

# written NAME prints the number of successful writes.
written() { grep -c '^201 ' "$work/$1.writes" || true; }
written_more() { (($(written "$1") > $2)); }

# wait_for_writes NAME... waits until each client has completed another write.
wait_for_writes() {
  local name before=() i=0
  for name in "$@"; do before+=("$(written "$name")"); done
  for name in "$@"; do
    eventually "$name accepts a write" written_more "$name" "${before[i]}"
    i=$((i + 1))
  done
}

# new_writes prints the lines that the quiet tenants' clients have logged since the last call.
new_writes() {
  local i lines
  for i in "${!quiet[@]}"; do
    lines=$(wc -l <"$work/${quiet[i]}.writes")
    awk -v from="${reported[i]:-0}" -v to="$lines" 'NR > from && NR <= to' "$work/${quiet[i]}.writes"
    reported[i]=$lines
  done
}

# check_quiet_tenants [may-fail] summarizes the quiet tenants' writes during the last step. It fails
# if any write failed, unless may-fail is given.
check_quiet_tenants() {
  wait_for_writes "${quiet[@]}"
  new_writes >"$work/step"
  awk -v n="${#quiet[@]}" -v may_fail="${1:-}" '
    $1 != 201 {failed++}
    $2 > slowest {slowest = $2}
    END {
      printf "       %d other tenants kept writing: %d writes, %d failed, the slowest took %.2f s\n", n, NR, failed, slowest
      exit (failed && !may_fail)
    }' "$work/step"
}

# status_of CURL-ARGUMENT... prints the HTTP status of a request.
# has_status STATUS CURL-ARGUMENT... succeeds if the request returns STATUS.
status_of() { curl "${as_admin[@]}" -o /dev/null -w '%{http_code}' "$@" || true; }
has_status() { [ "$(status_of "${@:2}")" = "$1" ]; }

# is_full NAME writes 100 kB, and succeeds if the write is rejected because the quota is exceeded.
is_full() { [[ $(new_configmap 100000 | curl "${as_admin[@]}" -d @- "$(configmaps_url "$1")") == *'database space exceeded'* ]]; }

set_spec() { kube patch metastorekeyspace "$1" --type=merge -p "{\"spec\":$2}" >/dev/null; }

# container_of POD prints the ID of a member's container.
# has_restarted POD ID succeeds if the pod runs a container other than ID.
container_of() { kube get pod "$1" --ignore-not-found -o 'jsonpath={.status.containerStatuses[0].containerID}'; }
has_restarted() {
  local now
  now=$(container_of "$1")
  [ -n "$now" ] && [ "$now" != "$2" ]
}

# kill_member POD simulates a crash with SIGKILL. Without access to the nodes, it force-deletes the
# pod.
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
  eventually "$1 restarts" has_restarted "$1" "$id"
}

headline "Installing the operator from config/default with the locally built image"
install_operator

headline "Creating a multi-tenant cluster from config/samples/keyspace.yaml"
awk '/^---/ {exit} {print}' config/samples/keyspace.yaml | sed "s|^spec:|spec:\n  image: $SERVER_IMAGE\n  imagePullPolicy: IfNotPresent|" >"$work/cluster.yaml"
kube apply -f "$work/cluster.yaml" >/dev/null
wait_until_ready tenants 3

headline "Starting $tenants control planes, each with its own keyspace"
names=()
for i in $(seq "$tenants"); do
  names+=("tenant-$i")
  {
    printf 'apiVersion: metastore.io/v1alpha1\nkind: MetaStoreKeyspace\nmetadata: {name: tenant-%s}\nspec: {clusterRef: {name: tenants}}\n---\n' "$i"
    control_plane "tenant-$i"
  } | kube apply -f - >/dev/null
done
wait_for_rollout "${names[@]}"
kube get metastorekeyspaces | sed 's/^/       /'

headline "Starting one control plane with a dedicated etcd"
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
wait_for_rollout own-etcd

headline "Measuring for $measured seconds, with one write per second to each control plane"
for name in "${names[@]}" own-etcd; do start_client "$name"; done
sleep 15 # until the API servers have settled
stores=(tenants-0:2381 tenants-1:2381 tenants-2:2381 etcd:2379)
for s in "${stores[@]}"; do usage "$s"; done >"$work/before"
sleep "$measured"
for s in "${stores[@]}"; do usage "$s"; done >"$work/after"
wait_for_writes "${names[@]}" own-etcd
say "$(cat "$work"/*.writes | grep -c '^201 ') objects were written; the results are printed at the end"
remove_control_plane own-etcd
quiet=("${names[@]:first_quiet-1}")
reported=()
new_writes >/dev/null

headline "Flooding tenant-1 with writes for 10 seconds"
timeout 10 curl "${as_admin[@]}" --no-progress-meter --parallel --parallel-max 10 -d "$(new_configmap 10000)" -o /dev/null \
  -w '%{stderr}%{http_code} %{time_total}\n' "$(configmaps_url tenant-1)?n=[1-1000000]" 2>"$work/flood.writes" || true
say "tenant-1 accepted $(written flood) objects of 10 kB each"
written_more flood 0
check_quiet_tenants

headline "Exhausting the quota of tenant-2, and then raising it"
set_spec tenant-2 '{"quota":"1Mi"}'
eventually "tenant-2 is full" is_full tenant-2
say "with a quota of 1Mi, the API server returns: database space exceeded"
set_spec tenant-2 '{"quota":"256Mi"}'
eventually "tenant-2 accepts writes again" has_status 201 -d "$(new_configmap 100000)" "$(configmaps_url tenant-2)"
say "with a quota of 256Mi, writes succeed again"
check_quiet_tenants

headline "Restoring tenant-3 from a backup while its API server is running"
has_status 201 -d '{"metadata":{"name":"precious"}}' "$(configmaps_url tenant-3)"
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
has_status 200 -X DELETE "$(configmaps_url tenant-3)/precious"
say "the backup is complete; the ConfigMap 'precious' was deleted afterwards"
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
eventually "the ConfigMap is back" has_status 200 "$(configmaps_url tenant-3)/precious"
say "the restore is complete, and the ConfigMap is back"
check_quiet_tenants

headline "Deleting tenant-4 and its data"
remove_control_plane tenant-4
set_spec tenant-4 '{"deletionPolicy":"Delete"}'
kube wait --for=jsonpath='{.metadata.finalizers[0]}'=metastore.io/keyspace metastorekeyspace/tenant-4 --timeout=60s >/dev/null
kube delete metastorekeyspace tenant-4 --timeout=120s | sed 's/^/       /'
check_quiet_tenants

headline "Killing the leader"
leader=$(kube get metastorecluster tenants -o 'jsonpath={.status.leader}')
kill_member "$leader"
kube wait --for=condition=Ready "pod/$leader" --timeout=120s >/dev/null
say "$leader is back"
check_quiet_tenants may-fail # writes that were in flight on the leader may fail

headline "Datastore resource usage per control plane, at one write per second"
paste "$work/before" "$work/after" | awk -v n="$tenants" -v seconds="$measured" '
  NR < 4 {memory += $3 / 3; cpu += ($4 - $2) / 3}
  NR == 4 {
    printf "       %-28s %10s %14s\n", "", "memory", "CPU"
    printf "       %-28s %6.1f MiB %12.2f %%\n", "member, per tenant (of " n ")", memory / n, cpu / n / seconds * 100
    printf "       %-28s %6.1f MiB %12.2f %%\n", "dedicated etcd", $3, ($4 - $2) / seconds * 100
  }'
printf '\nThe demo took %d s.\n' $((SECONDS - begin))
