#!/bin/bash
# control-plane.sh starts the datastore, kube-apiserver, kube-controller-manager and kube-scheduler
# in the control plane's network namespace. The datastore is a single etcd member. If STORE is set
# to a server binary that accepts etcd's flags, three members of that server are used instead.
. "$(dirname "$0")/lib.sh"

pki=$STATE/pki
export GOGC=300 # trade memory for CPU: the API server spends much of its time in garbage collection
mkdir -p "$STATE/log"

if [ -z "${STORE:-}" ]; then
  # Skip fsync, because a test cluster does not need to survive a host crash.
  start_in_control etcd env "${FRUGAL_GO[@]}" "$BIN/etcd" --data-dir "$STATE/etcd" --unsafe-no-fsync --log-level warn \
    --listen-client-urls "$(store_client 1)" --advertise-client-urls "$(store_client 1)" --listen-peer-urls "$(store_peer 1)"
  members=1
else
  members=$STORE_MEMBERS
  initial=
  for n in $(seq 1 "$members"); do initial+=${initial:+,}store$n=$(store_peer "$n"); done
  for n in $(seq 1 "$members"); do
    start_in_control "store$n" "$STORE" --name "store$n" --data-dir "$STATE/store$n" \
      --listen-client-urls "$(store_client "$n")" --advertise-client-urls "$(store_client "$n")" \
      --listen-peer-urls "$(store_peer "$n")" --initial-advertise-peer-urls "$(store_peer "$n")" --initial-cluster "$initial"
  done
fi

start_in_control kube-apiserver "$BIN/kube" kube-apiserver --etcd-servers="$(store_clients "$members")" \
  --advertise-address=$NODE_NET.1 --secure-port=6443 --service-cluster-ip-range=$SERVICE_NET.0.0/16 \
  --tls-cert-file="$pki/apiserver.crt" --tls-private-key-file="$pki/apiserver.key" --client-ca-file="$pki/ca.crt" \
  --authorization-mode=Node,RBAC --enable-admission-plugins=NodeRestriction --allow-privileged=true --profiling=false \
  --service-account-issuer=https://kubernetes.default.svc.cluster.local \
  --service-account-key-file="$pki/sa.pub" --service-account-signing-key-file="$pki/sa.key" \
  --kubelet-client-certificate="$pki/apiserver-kubelet-client.crt" --kubelet-client-key="$pki/apiserver-kubelet-client.key" \
  --kubelet-preferred-address-types=InternalIP \
  --requestheader-client-ca-file="$pki/ca.crt" --requestheader-allowed-names=front-proxy-client \
  --requestheader-username-headers=X-Remote-User --requestheader-group-headers=X-Remote-Group \
  --requestheader-extra-headers-prefix=X-Remote-Extra- \
  --proxy-client-cert-file="$pki/front-proxy.crt" --proxy-client-key-file="$pki/front-proxy.key"

LOG_HINT=$STATE/log/kube-apiserver.log wait_for 120 "kube-apiserver to be ready" kubectl get --raw /readyz

"$KUBE_DIR/controller-manager.sh"
start_in_control kube-scheduler env "${FRUGAL_GO[@]}" "$BIN/kube" kube-scheduler --kubeconfig="$pki/scheduler.conf" \
  --leader-elect=false --bind-address=127.0.0.1 --profiling=false
