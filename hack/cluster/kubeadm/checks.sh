# shellcheck shell=bash
# The kubeadm suite's writer, and the checks that follow each step.

PKI=/etc/kubernetes/pki/etcd

# api N PATH [CURL_FLAG...] sends a request to node N's kube-apiserver as the administrator.
api() {
  in_control curl --silent --show-error --fail-with-body --noproxy '*' --max-time 60 --cacert "$STATE/node1/kubernetes/pki/ca.crt" \
    --cert "$STATE/admin.pem" "${@:3}" "https://$(address "$1"):6443$2"
}

save_credentials() {
  sed -n 's/^ *client-\(certificate\|key\)-data: //p' "$STATE/node1/kubernetes/super-admin.conf" | base64 -d >"$STATE/admin.pem"
}

# write N NAME creates a ConfigMap through node N, and records it if the write is acknowledged.
write() {
  local response
  response=$(api "$1" /api/v1/namespaces/default/configmaps --header 'Content-Type: application/json' \
    --data "{\"metadata\": {\"name\": \"written-$2\"}, \"data\": {\"value\": \"$2\"}}") || {
    local status=$?
    echo "$response"
    return $status
  }
  echo "written-$2=$2" >>"$STATE/acknowledged"
}

# writer writes until $STATE/stop exists. Like a load balancer, it takes turns among the API servers
# that are ready, and tries another only if that one has shut down since. It never repeats a request.
writer() {
  local turn=0 n status response
  until [ -e "$STATE/stop" ] || [ ! -d "$STATE" ]; do
    sleep 0.1
    n=$((++turn % 3 + 1)) status=0
    api $n /readyz --max-time 2 >/dev/null 2>&1 || continue
    response=$(write $n "$(date +%s%N)" 2>&1) || status=$?
    # kube-apiserver refuses such a request before it reaches a handler, and asks clients to retry.
    [[ $response != *'"message":"apiserver is shutting down"'* ]] || continue
    case $status in
    0) date +%s%3N >>"$STATE/write-times" ;;
    7 | 35) ;; # the TCP or TLS handshake failed, so the request was not sent
    *) echo "$(date +%T) node$n: $response" >>"$STATE/failed-writes" ;;
    esac
  done
}

start_writer() {
  rm -f "$STATE/stop" "$STATE/write-times"
  writer &
  writer_pid=$!
  wait_for 60 'the first write' test -s "$STATE/write-times"
}

# A longer time without an acknowledged write counts as downtime.
MAX_GAP_MILLIS=10000

stop_writer() {
  touch "$STATE/stop"
  wait "$writer_pid"
  [ ! -e "$STATE/failed-writes" ] || die "writes failed: $(cat "$STATE/failed-writes")"
  local gap
  gap=$(date +%s%3N | cat "$STATE/write-times" - | awk 'NR > 1 && $1 - last > max { max = $1 - last } { last = $1 } END { print max }')
  say "$(wc -l <"$STATE/write-times") writes, none failed, at most $gap ms apart"
  ((gap <= MAX_GAP_MILLIS)) || die "no write succeeded for $gap ms"
}

# ctl N ARG... runs etcdctl against node N's member.
ctl() {
  on "$1" metastore ctl --cacert=$PKI/ca.crt --cert=$PKI/healthcheck-client.crt --key=$PKI/healthcheck-client.key \
    --endpoints=https://127.0.0.1:2379 --command-timeout=30s "${@:2}"
}

# same DESCRIPTION GOT WANT
same() { [ "$2" = "$3" ] || die "$1: got \"$2\", want \"$3\""; }

# running_images N prints the image of each running container on node N that has the command etcd.
running_images() {
  local pid id
  for pid in $(on "$1" pgrep -f '^etcd '); do
    id=$(on "$1" ctr -n k8s.io tasks list | awk -v pid="$pid" '$2 == pid { print $1 }')
    on "$1" ctr -n k8s.io containers info "$id" | sed -n 's/.*"io.kubernetes.cri.image-name": "\([^"]*\)".*/\1/p'
  done
}

# verify IMAGE NODE... checks that exactly these nodes are voting members, with kubeadm's names and
# URLs, that they run the image, and that each has every acknowledged write.
verify() {
  local image=$1 n members acknowledged revision stored hashes=()
  shift
  members=$(for n in "$@"; do echo "started, node$n, https://$(address "$n"):2380, https://$(address "$n"):2379, false"; done)
  for n in "$@"; do
    LOG_HINT=$STATE/node$n/log/kubelet.log wait_for 240 "kube-apiserver on node$n" api "$n" /readyz
    logged write "$n" "node$n-$(date +%s%N)"
  done
  acknowledged=$(sort "$STATE/acknowledged") # the writer may still be running
  revision=$(ctl 1 get / --write-out fields | sed -n 's/^"Revision" : //p')
  for n in "$@"; do
    same "members according to node$n" "$(ctl "$n" member list | cut -d' ' -f2- | sort)" "$members"
    same "image on node$n" "$(running_images "$n")" "$image"
    same "alarms on node$n" "$(ctl "$n" alarm list)" ''
    stored=$(on "$n" kubectl --kubeconfig=/etc/kubernetes/admin.conf --server="https://$(address "$n"):6443" get configmaps \
      -o jsonpath='{range .items[*]}{.metadata.name}={.data.value}{"\n"}{end}')
    same "writes lost on node$n" "$(comm -23 <(echo "$acknowledged") <(sort <<<"$stored"))" ''
    hashes+=("$(ctl "$n" endpoint hashkv --rev "$revision" | cut -d, -f2)")
  done
  same "different hashes at revision $revision" "$(printf '%s\n' "${hashes[@]}" | sort -u | grep -c .)" 1
  say "  ok: $# members on $image, with equal hashes and all $(wc -l <<<"$acknowledged") writes"
}

# served_serial N PORT prints the serial number of the certificate that node N's member presents.
served_serial() {
  on "$1" openssl s_client -connect "$(address "$1"):$2" -cert $PKI/peer.crt -key $PKI/peer.key </dev/null 2>/dev/null |
    openssl x509 -noout -serial
}

serves_file() { [ "$(served_serial "$1" "$2")" = "$(on "$1" openssl x509 -noout -serial -in "$PKI/$3")" ]; }
