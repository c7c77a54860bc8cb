#!/bin/bash
# test.sh [SCENARIO...] runs the commands of docs/install/kubeadm.md with the real kubeadm, on three
# nodes of the local Kubernetes cluster. `make test-kubeadm` calls this script.
#
#   lifecycle   create a cluster on MetaStore, join, restore, renew, upgrade, reset
#   conversion  create one node on etcd, change its image, join
#   migration   create a cluster on etcd, migrate it while a client writes, reset, join, upgrade, go back
#
# KUBEADM_BIN is a directory with kubeadm, kubelet, kubectl and the statically linked control plane
# binaries. Without it, they are downloaded from conda-forge. KEEP=1 leaves the nodes running.
set -euo pipefail
here=$(dirname "$0")
export KUBE_INSTANCE=${KUBE_INSTANCE:-kubeadm} NODES=3
. "$here/../kubernetes/lib.sh"
need_root
# A second run would tear down the nodes of the first. The nodes do not inherit the lock.
[ -n "${KUBEADM_LOCKED:-}" ] || KUBEADM_LOCKED=1 exec flock --close "/run/metastore-$KUBE_INSTANCE.lock" "$0" "$@"

if [ -z "${KUBEADM_BIN:-}" ]; then
  version=1.34.3
  prefix=$(dirname "$KUBE_CACHE")/kubeadm/$version
  KUBEADM_BIN=$prefix/bin
  if [ ! -x "$KUBEADM_BIN/kubeadm" ]; then
    command -v micromamba >/dev/null || die "install micromamba, or set KUBEADM_BIN to the directory of Kubernetes' server binaries"
    micromamba create --quiet --yes --prefix "$prefix" --override-channels --channel conda-forge kubernetes-{server,client}=$version
  fi
fi
KUBEADM_BIN=$(realpath "$KUBEADM_BIN")
"$REPO_DIR/hack/build/apt.sh" curl procps
"$KUBE_DIR/binaries.sh" etcd etcdutl
. "$here/lib.sh"
. "$here/checks.sh"

# create REPOSITORY TAG
create() {
  say "kubeadm init $KUBERNETES_VERSION"
  write_config "$1" "$2"
  run_block 1 'Create a cluster' 2
  save_credentials
  # kubeadm upgrade requires the CoreDNS addon, but its pods would need kube-proxy.
  logged on 1 kubectl --kubeconfig=/etc/kubernetes/admin.conf -n kube-system scale deployment coredns --replicas=0
  join_command=$(grep -B2 -e '--control-plane --certificate-key' "$LOG")
}

join() {
  say "kubeadm join on node$1"
  run_script "$1" "$join_command"
}

renew() {
  say 'kubeadm certs renew'
  local n serial pid
  for n in 1 2 3; do
    serial=$(served_serial $n 2379) pid=$(on $n pgrep -f '^etcd ')
    run_block $n 'Renew the certificates' 1
    wait_for 60 "node$n to present its new server certificate" serves_file $n 2379 server.crt
    wait_for 60 "node$n to present its new peer certificate" serves_file $n 2380 peer.crt
    [ "$(served_serial $n 2379)" != "$serial" ] || die "the certificate of node$n was not renewed"
    same "the member's PID on node$n" "$(on $n pgrep -f '^etcd ')" "$pid"
  done
}

restore() {
  say "restore with etcd's etcdutl"
  local n
  run_block 1 'Back up and restore' 1
  logged ctl 1 put after-the-backup 1
  for n in 2 3; do cp "$STATE/node1/backup.db" "$STATE/node$n"; done
  for n in 1 2 3; do run_block $n 'Back up and restore' 2; done
  for n in 1 2 3; do run_block $n 'Back up and restore' 3; done
  verify "$ETCD_IMAGE" 1 2 3
  for n in 1 2 3; do same "the write after the backup on node$n" "$(ctl $n get after-the-backup)" ''; done
}

# copy_programs copies the programs out of a running container without following links, as Kubespray does.
copy_programs() {
  # shellcheck disable=SC2016 # The node's shell expands the script.
  run_script 1 'mkdir copied && cp -P /proc/$(pgrep -f "^etcd ")/root/usr/local/bin/etcd* copied
    copied/etcd -version && copied/etcdctl version && copied/etcdutl version'
}

# lose_data MESSAGE starts the first node on an empty data directory, expects its member to exit with
# the message, and then starts it on its data again.
lose_data() {
  say 'start node1 without its data'
  local manifest=/etc/kubernetes/manifests/etcd.yaml
  logged on 1 sed -i 's|path: /var/lib/etcd$|&-empty|' $manifest
  wait_for 120 "node1's member to exit" on 1 grep -rq "metastore: .*$1" /var/log/pods
  logged on 1 sed -i 's|/var/lib/etcd-empty|/var/lib/etcd|' $manifest
  wait_for 120 "node1's member to return" ctl 1 endpoint health
}

runs_image() { [ "$(running_images "$1")" = "$2" ] && ctl "$1" endpoint health; }

upgrade() {
  say 'kubeadm upgrade'
  TAG=$NEXT_TAG run_block 1 'Upgrade the image' 1
  run_block 1 'Upgrade the image' 2
  run_block 2 'Upgrade the image' 3
  run_block 3 'Upgrade the image' 3
  run_block 1 'Upgrade the image' 4
}

reset() {
  say "kubeadm reset on node$1"
  run_block "$1" 'Remove a node' 1
  logged on 1 kubectl --kubeconfig=/etc/kubernetes/admin.conf delete node "node$1"
  same "files in the data directory of node$1" "$(on "$1" ls -A /var/lib/etcd)" ''
}

# migration_step HEADING NODE... runs a step of the migration on one node after another. $BLOCK selects
# a code block other than the step's first.
migration_step() {
  say "migration: $1"
  local n script
  script=$(block "$1" "${BLOCK:-1}")
  for n in "${@:2}"; do run_script "$n" "$script"; done
}

# expect_failure MESSAGE COMMAND... runs a command on the first node, where it must fail with the message.
expect_failure() {
  local output
  if output=$(on 1 env WAIT_SECONDS=10 "${@:2}" 2>&1); then die "not refused: ${*:2}"; fi
  [[ $output = *"$1"* ]] || die "not refused with \"$1\": ${*:2}: $output"
}

# expect_refusal STEP MESSAGE runs a step of the migration script out of order.
expect_refusal() { expect_failure "$2" kubeadm-migrate.sh "$1"; }

# expect_refused_manifests STEP EDIT MESSAGE runs a step on edited manifests, which the kubelet does not see.
expect_refused_manifests() {
  # shellcheck disable=SC2016 # The node's shell expands the script.
  expect_failure "$3" unshare --mount bash -ec 'cd; rm -rf edited; cp -r $0 edited; mount --bind edited $0; cd $0
    eval "$2"; kubeadm-migrate.sh "$1" "$IMAGE"' /etc/kubernetes/manifests "$1" "$2"
}

# abandon_migration moves one API server to the replica, and then goes back to etcd.
abandon_migration() {
  migration_step '1. Start MetaStore' 1 2 3
  migration_step '2. Replicate etcd' 1
  migration_step '3. Move the API servers' 3
  migration_step 'Go back to etcd' 3
  BLOCK=2 migration_step 'Go back to etcd' 1 2 3
}

# refuse_take_over checks that take-over stops nothing while another member hangs.
refuse_take_over() {
  logged on 3 pkill -STOP -f '^etcd '
  expect_refusal take-over 'would lose the quorum'
  logged on 3 pkill -CONT -f '^etcd '
  local n
  for n in 1 2 3; do wait_for 60 "kube-apiserver on node$n" api $n /readyz; done
}

migrate() {
  expect_refusal replicate 'run the step start'
  expect_refused_manifests start 'cp kube-apiserver.yaml{,.bak}' kube-apiserver.yaml.bak
  migration_step '1. Start MetaStore' 1 1 2 3 # each step can be repeated
  expect_refusal move-apiserver 'run the step replicate'
  migration_step '2. Replicate etcd' 1 1
  expect_refusal promote 'run the step move-apiserver'
  migration_step '3. Move the API servers' 1 2
  expect_refusal promote 'node3 still uses etcd'
  migration_step '3. Move the API servers' 3
  expect_refusal stop-etcd 'run the step promote'
  expect_refusal remove-replica 'run the step return-apiserver'
  migration_step '4. Promote MetaStore' 1 1
  # Going back would now delete the only current data.
  expect_refusal return-apiserver 'etcd is not healthy'
  logged ctl 1 alarm disarm
  expect_refusal return-apiserver 'etcd is stale'
  expect_refusal take-over 'run the step stop-etcd'
  migration_step '5. Stop etcd' 1 1 2 3
  stop_writer
  refuse_take_over
  start_writer
  migration_step "6. Take over etcd's place" 1 1
  expect_refusal record-image 'run the step take-over on every node'
  expect_refusal remove-replica 'past the step stop-etcd'
  migration_step "6. Take over etcd's place" 2 3
  migration_step '7. Record the image' 1
}

# go_back restores a snapshot of MetaStore into etcd.
go_back() {
  say 'go back to etcd'
  local n
  run_block 1 'Back up and restore' 1
  for n in 2 3; do cp "$STATE/node1/backup.db" "$STATE/node$n"; done
  for n in 1 2 3; do run_block $n 'Back up and restore' 2; done
  for n in 1 2 3; do run_block $n 'Go back after the promotion' 1; done
  for n in 1 2 3; do run_block $n 'Back up and restore' 3; done
}

lifecycle() {
  create "$REGISTRY" "$TAG"
  verify "$ETCD_IMAGE" 1
  join 2
  verify "$ETCD_IMAGE" 1 2
  join 3
  verify "$ETCD_IMAGE" 1 2 3
  copy_programs
  restore # before renew, after which kube-apiserver drops its next connection to a kubelet
  lose_data 'was bootstrapped again'
  verify "$ETCD_IMAGE" 1 2 3
  renew
  verify "$ETCD_IMAGE" 1 2 3
  upgrade
  verify "$REGISTRY/etcd:$NEXT_TAG" 1 2 3
  reset 3
  verify "$REGISTRY/etcd:$NEXT_TAG" 1 2
}

conversion() {
  create metastore.test "$UPSTREAM_TAG"
  verify "metastore.test/etcd:$UPSTREAM_TAG" 1
  expect_refused_manifests convert 'sed -i s/--snapshot-count=.*/--enable-v2/ etcd.yaml' '--enable-v2 has been removed'
  say 'change the image'
  run_block 1 'Migrate a single node' 1
  wait_for 120 'the new image' runs_image 1 "$ETCD_IMAGE"
  verify "$ETCD_IMAGE" 1
  join 2
  verify "$ETCD_IMAGE" 1 2
}

migration() {
  create metastore.test "$UPSTREAM_TAG"
  join 2
  join 3
  verify "metastore.test/etcd:$UPSTREAM_TAG" 1 2 3
  start_writer
  abandon_migration
  verify "metastore.test/etcd:$UPSTREAM_TAG" 1 2 3
  migrate
  stop_writer
  verify "$ETCD_IMAGE" 1 2 3
  lose_data 'is empty, but member'
  verify "$ETCD_IMAGE" 1 2 3
  reset 3
  verify "$ETCD_IMAGE" 1 2
  join 3
  verify "$ETCD_IMAGE" 1 2 3
  upgrade
  verify "$REGISTRY/etcd:$NEXT_TAG" 1 2 3
  go_back
  verify "metastore.test/etcd:$UPSTREAM_TAG" 1 2 3
}

# finish stops the nodes. After a failure, it first saves their logs.
finish() {
  local status=$? logs=$REPO_DIR/dist/kubeadm-logs.tar.gz
  [ ! -d "$STATE" ] || touch "$STATE/stop"
  wait
  if [ $status != 0 ] && (cd "$STATE" && tar -czf "$logs" log node?/log || [ $? = 1 ]); then echo "logs: $logs" >&2; fi
  [ "${KEEP:-}" = 1 ] || "$KUBE_DIR/cluster.sh" down
}

[ $# -gt 0 ] || set -- lifecycle conversion migration
trap finish EXIT
for scenario in "$@"; do
  [[ $scenario =~ ^(lifecycle|conversion|migration)$ ]] || die "unknown scenario: $scenario"
  say "scenario: $scenario"
  start_machines
  "$scenario"
done
say "passed: $*"
