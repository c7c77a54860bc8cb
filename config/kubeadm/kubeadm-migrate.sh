#!/bin/bash
# kubeadm-migrate.sh replaces the stacked etcd of a kubeadm cluster with MetaStore. Run it as root on
# the control plane nodes, one step after another, as docs/install/kubeadm.md describes. Each step can
# be repeated.
set -euo pipefail

usage() {
  cat <<EOT
Usage: $0 STEP

Migrate a running cluster with three control plane nodes:
  start IMAGE        1. on every node: start MetaStore next to etcd
  replicate          2. on one node: copy etcd's data, and follow its changes
  move-apiserver     3. on one node at a time: point kube-apiserver at MetaStore
  promote            4. on one node: make MetaStore the primary, and fence etcd
  stop-etcd          5. on every node: stop etcd, and set its data aside
  take-over          6. on one node at a time: give MetaStore etcd's ports and manifest
  record-image       7. on one node: record this node's image in kubeadm's configuration

Go back to etcd, before step 4:
  return-apiserver   on one node at a time: point kube-apiserver at etcd
  remove-replica     on every node: stop MetaStore, and delete its data

Migrate a cluster with one control plane node:
  convert IMAGE      change the image, and let the member convert etcd's data; then run record-image

IMAGE is REGISTRY/etcd:TAG. WAIT_SECONDS limits each wait (default 600).
EOT
}

MANIFESTS=/etc/kubernetes/manifests
PKI=/etc/kubernetes/pki/etcd
DATA=/var/lib/etcd
# SAVED has the original manifests, and what a later step needs to know from an earlier one.
SAVED=/etc/kubernetes/before-metastore
ETCD_DATA_ASIDE=/var/lib/etcd-before-metastore
WAIT_SECONDS=${WAIT_SECONDS:-600}

# MetaStore runs on etcd's ports plus 100 until it takes over.
ETCD=https://127.0.0.1:2379
REPLICA=https://127.0.0.1:2479
TLS=("--cacert=$PKI/ca.crt" "--cert=$PKI/healthcheck-client.crt" "--key=$PKI/healthcheck-client.key")

# The user's shell may be set up for another cluster.
export KUBECONFIG=/etc/kubernetes/admin.conf
unset "${!METASTORE_@}" "${!ETCDCTL_@}"

say() { echo "==> $*"; }

die() {
  echo "error: $*" >&2
  exit 1
}

# wait_for DESCRIPTION COMMAND... repeats a command until it succeeds.
wait_for() {
  local description=$1 deadline=$((SECONDS + WAIT_SECONDS)) output
  shift
  say "waiting for $description"
  until output=$("$@" 2>&1); do
    ((SECONDS < deadline)) || die "gave up waiting for $description; fix the cause, and repeat the step: $output"
    sleep 1
  done
}

# ctl ENDPOINTS ARGUMENT... runs an etcdctl command.
ctl() { metastore ctl "${TLS[@]}" --endpoints="$1" "${@:2}"; }

# members ENDPOINT [FLAG] prints a line for each member: ID,STATUS,NAME,PEER_URL,CLIENT_URL,IS_LEARNER.
members() { ctl "$1" member list "${@:2}" | tr -d ' '; }

is_healthy() { ctl "$1" endpoint health; }

has_exited() { ! pgrep -f "$1"; }

local_kubectl() { kubectl --server=https://127.0.0.1:6443 --tls-server-name=kubernetes --request-timeout=20s "$@"; }

is_apiserver_ready() { local_kubectl get --raw=/readyz; }

image_of() { sed -n 's/^ *image: //p' "$1"; }

# stop_pod NAME PROCESS_PATTERN removes a static pod.
stop_pod() {
  rm -f "$MANIFESTS/$1.yaml"
  wait_for "$1 to exit" has_exited "$2"
}

stop_apiserver() { stop_pod kube-apiserver '^kube-apiserver '; }
stop_replica() { stop_pod metastore '^etcd .*:2480'; }

# start_pod NAME MANIFEST_TEXT writes a static pod. The kubelet never sees half of the file, and ignores
# names that start with a dot.
start_pod() {
  (umask 077 && echo "$2" >"$MANIFESTS/.$1.new")
  mv "$MANIFESTS/.$1.new" "$MANIFESTS/$1.yaml"
}

# start_apiserver PORT starts the original kube-apiserver with the store on that port.
start_apiserver() {
  local manifest
  manifest=$(sed "/--etcd-servers/s/:2379/:$1/g" "$SAVED/kube-apiserver.yaml")
  start_pod kube-apiserver "$manifest"
  wait_for 'kube-apiserver to be ready' is_apiserver_ready
}

# with_image IMAGE FILE prints etcd's manifest with another image. It renames the two flags that
# kubeadm sets for etcd 3.5, which MetaStore rejects.
with_image() {
  sed -e "s|image: .*|image: $1|" \
    -e 's/--experimental-initial-corrupt-check=/--feature-gates=InitialCorruptCheck=/' \
    -e 's/--experimental-watch-progress-notify-interval/--watch-progress-notify-interval/' "$2"
}

require_image() {
  [[ $1 =~ ^[[:alnum:]._:/-]+/etcd:[0-9.]+-metastore\.[[:alnum:]._-]+$ ]] ||
    die "the image is '$1', but must be REGISTRY/etcd:TAG with MetaStore's own tag," \
      'such as registry.example.org/etcd:3.7.3-metastore.1.2.3'
}

# save_manifests checks that MetaStore can replace etcd's pod, and saves the original manifests.
save_manifests() {
  local copies flags
  [[ $(image_of $MANIFESTS/etcd.yaml) != *-metastore.* ]] || die 'this node already runs MetaStore'
  copies=$(grep -dskip -lE '^  name: (etcd|kube-apiserver)$' $MANIFESTS/* | grep -vE '/(etcd|kube-apiserver)\.yaml$' || true)
  [ -z "$copies" ] || die "the kubelet would keep running this copy of a manifest, so move it out of $MANIFESTS: $copies"
  mapfile -t flags < <(with_image - $MANIFESTS/etcd.yaml | sed -n 's/^ *- \(--.*\)/\1/p')
  env -i PATH="$PATH" metastore "${flags[@]}" --version >/dev/null ||
    die "correct these flags in $MANIFESTS/etcd.yaml, and repeat the step"
  rm -rf $SAVED
  mkdir $SAVED
  cp $MANIFESTS/etcd.yaml $MANIFESTS/kube-apiserver.yaml $SAVED
}

# replica_phase prints the phase that the local member reports, such as FOLLOWING.
replica_phase() {
  metastore replica status --json "${TLS[@]}" --endpoints=$REPLICA | sed -n 's/.*"phase":"REPLICA_\([A-Z]*\)".*/\1/p'
}

require_started() { [ -s "$SAVED/image" ] || die "run the step start on this node first"; }

require_etcd_not_stopped() { [ ! -e "$ETCD_DATA_ASIDE" ] || die "this node is past the step stop-etcd: $ETCD_DATA_ASIDE exists"; }

# require_current_etcd fails once etcd is stale. A promotion fences it, which makes it unhealthy until
# somebody disarms the alarm, so the replica is asked too, if it still runs.
require_current_etcd() {
  require_started
  require_etcd_not_stopped
  is_healthy $ETCD || die "etcd is not healthy, so nothing was changed; if the promotion has fenced it, repeat the step promote"
  [[ $(replica_phase 2>/dev/null) != PROMOT* ]] ||
    die 'MetaStore is promoted and etcd is stale, so nothing was changed; repeat the step promote'
}

step_start() {
  local image=$1 etcd_members cluster manifest
  require_image "$image"
  require_etcd_not_stopped
  grep -qe "--data-dir=$DATA\$" $MANIFESTS/etcd.yaml || die "this script needs etcd's data in $DATA"
  etcd_members=$(members $ETCD)
  (($(wc -l <<<"$etcd_members") >= 3)) ||
    die "etcd has fewer than three members; add control plane nodes, or use the step convert for a single one"
  [ -e $MANIFESTS/metastore.yaml ] || save_manifests
  echo "$image" >$SAVED/image
  cluster=$(cut -d, -f3,4 <<<"$etcd_members" | tr , = | paste -sd,)
  manifest=$(with_image '<image>' $SAVED/etcd.yaml | sed -E \
    -e 's/(name|component): etcd$/\1: metastore/' \
    -e "s|--initial-cluster=.*|--initial-cluster=$cluster|" \
    -e '/--initial-cluster-state=/d' \
    -e 's|--data-dir=.*|&/metastore|' \
    -e 's/(:|port: |Port: )23(79|80|81)([,"]|$)/\124\2\3/g' \
    -e "s|<image>|$image|")
  start_pod metastore "$manifest"
  say 'Done. After all nodes, run: replicate'
}

step_replicate() {
  local sources
  require_started
  sources=$(members $ETCD | cut -d, -f5 | paste -sd,)
  wait_for 'all members to start, and to agree on their feature level' metastore upgrade finish "${TLS[@]}" --endpoints=$REPLICA
  metastore replica start "${TLS[@]}" --endpoints=$REPLICA --source-endpoints="$sources" \
    --source-cacert=$PKI/ca.crt --source-cert=$PKI/healthcheck-client.crt --source-key=$PKI/healthcheck-client.key
  say 'Done. On one node at a time, run: move-apiserver'
}

step_move_apiserver() {
  local phase
  require_started
  require_etcd_not_stopped
  wait_for MetaStore is_healthy $REPLICA
  phase=$(replica_phase)
  [[ $phase =~ ^(FOLLOWING|PROMOTING|PROMOTED)$ ]] ||
    die "MetaStore does not have etcd's data yet; run the step replicate first"
  stop_apiserver
  start_apiserver 2479
  say 'Done. After all nodes, run: promote'
}

require_moved_apiserver() {
  grep -qe '--etcd-servers=.*:2479' $MANIFESTS/kube-apiserver.yaml || die 'run the step move-apiserver on every node first'
}

# have_all_apiservers_moved reads the mirror pods, which can lag behind the manifests by a minute.
have_all_apiservers_moved() {
  local pods list
  pods=$(local_kubectl -n kube-system get pods -l component=kube-apiserver \
    -o jsonpath='{range .items[*]}{.spec.nodeName} {.spec.containers[0].command}{"\n"}{end}') || return
  list=$(members $REPLICA) || return
  if grep -ve '--etcd-servers=[^"]*:2479' <<<"$pods" | sed 's/ .*/ still uses etcd/' | grep .; then return 1; fi
  (($(wc -l <<<"$pods") >= $(wc -l <<<"$list"))) || { echo "a node has no kube-apiserver pod" && return 1; }
}

step_promote() {
  local phase
  require_started
  require_moved_apiserver
  phase=$(replica_phase)
  [[ $phase = PROMOT* ]] || wait_for 'the step move-apiserver to finish on every node' have_all_apiservers_moved
  metastore replica promote "${TLS[@]}" --endpoints=$REPLICA
  say 'Done. On every node, run: stop-etcd'
}

step_stop_etcd() {
  local phase
  require_started
  if [ ! -e $ETCD_DATA_ASIDE ]; then
    phase=$(replica_phase) || die "this node's MetaStore does not respond, so nothing was changed"
    [ "$phase" = PROMOTED ] || die 'MetaStore is not promoted, so etcd is still needed; run the step promote first'
    require_moved_apiserver
    stop_pod etcd '^etcd .*:2380'
    mv -T $DATA/member $ETCD_DATA_ASIDE
  fi
  say 'Done. After all nodes, run on one node at a time: take-over'
}

# update_peer_url gives the member etcd's peer URL in the cluster, and saves the membership. The member
# still runs, so the rest of take-over needs no quorum, and can be repeated whatever the other nodes do.
update_peer_url() {
  local list peer_url id
  peer_url=$(sed -n 's/.*--initial-advertise-peer-urls=//p' $SAVED/etcd.yaml)
  list=$(members $REPLICA --consistency=s) || die "this node's MetaStore does not respond, so nothing was changed"
  if [[ $list != *",$peer_url,"* ]]; then
    ctl $REPLICA endpoint health --cluster ||
      die 'a member is not healthy, so stopping this one would lose the quorum; wait for it, or remove it, and repeat the step'
    id=$(ctl $REPLICA endpoint status | cut -d, -f2 | tr -d ' ')
    stop_apiserver
    ctl $REPLICA member update "$id" --peer-urls="$peer_url"
  fi
  echo "$list" >$SAVED/members
}

step_take_over() {
  local cluster manifest
  require_started
  [ -e $ETCD_DATA_ASIDE ] || die 'run the step stop-etcd on every node first'
  [ -s $SAVED/members ] || update_peer_url
  cluster=$(cut -d, -f3,4 $SAVED/members | sed 's/,/=/; s/:2480$/:2380/' | paste -sd,)
  # The manifest lists all members, so that a node that loses its data cannot found a second cluster.
  manifest=$(with_image "$(<$SAVED/image)" $SAVED/etcd.yaml | sed -E \
    -e '/--initial-cluster-state=/d' \
    -e "s|(.*)--initial-cluster=.*|\1--initial-cluster=$cluster\n\1--initial-cluster-state=existing|")

  stop_apiserver
  stop_replica
  if [ -d $DATA/metastore ]; then
    find $DATA/metastore -mindepth 1 -maxdepth 1 -exec mv -t $DATA {} +
    rmdir $DATA/metastore
  fi
  start_pod etcd "$manifest"
  wait_for MetaStore is_healthy $ETCD
  start_apiserver 2379
  say 'Done. After all nodes, run: record-image'
}

step_record_image() {
  local image list
  image=$(image_of $MANIFESTS/etcd.yaml)
  [[ $image = *-metastore.* ]] || die "this node's image is $image, which is not MetaStore's; run the step take-over or convert first"
  wait_for 'kube-apiserver to be ready' is_apiserver_ready
  list=$(members $ETCD)
  [[ $list != *:2480,* ]] || die "run the step take-over on every node first; the members are: $list"
  mkdir -p $SAVED
  kubectl -n kube-system get configmap kubeadm-config -o jsonpath='{.data.ClusterConfiguration}' >$SAVED/cluster.yaml
  kubectl patch --local -f $SAVED/cluster.yaml --type=merge -o yaml >$SAVED/new-cluster.yaml \
    -p "{\"etcd\": {\"local\": {\"imageRepository\": \"${image%/etcd:*}\", \"imageTag\": \"${image##*:}\"}}}"
  kubeadm init phase upload-config kubeadm --config $SAVED/new-cluster.yaml
  say "The migration is complete. When you no longer need them, delete $SAVED and $ETCD_DATA_ASIDE."
}

step_return_apiserver() {
  require_current_etcd
  stop_apiserver
  start_apiserver 2379
  say 'Done. After all nodes, run on every node: remove-replica'
}

step_remove_replica() {
  require_current_etcd
  grep -qe '--etcd-servers=.*:2379' $MANIFESTS/kube-apiserver.yaml || die 'run the step return-apiserver on every node first'
  stop_replica
  rm -rf $DATA/metastore
  rm -r $SAVED
  say 'Done. This node is as it was before the migration.'
}

step_convert() {
  local manifest list
  require_image "$1"
  if [[ $(image_of $MANIFESTS/etcd.yaml) != *-metastore.* ]]; then
    list=$(members $ETCD)
    (($(wc -l <<<"$list") == 1)) || die 'etcd has several members; use the step start instead'
    save_manifests
  fi
  manifest=$(with_image "$1" $MANIFESTS/etcd.yaml)
  start_pod etcd "$manifest"
  wait_for 'MetaStore to convert the data' metastore upgrade status "${TLS[@]}" --endpoints=$ETCD
  say 'Done. Run: record-image'
}

case ${1:-}/$# in
start/2 | convert/2) ;;
replicate/1 | move-apiserver/1 | promote/1 | stop-etcd/1 | take-over/1 | record-image/1) ;;
return-apiserver/1 | remove-replica/1) ;;
-h/* | --help/*) usage && exit ;;
*) usage >&2 && exit 2 ;;
esac
[ "$(id -u)" = 0 ] || die 'run this script as root'
[ -d $PKI ] || die "this is not a kubeadm control plane node with a stacked etcd: $PKI is missing"
for program in metastore kubectl kubeadm pgrep; do
  command -v $program >/dev/null || die "$program is not installed, or not on PATH"
done
"step_${1//-/_}" "${@:2}"
