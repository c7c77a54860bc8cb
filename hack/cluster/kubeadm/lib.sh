# shellcheck shell=bash disable=SC2034
# Helpers of the kubeadm suite: machines, images, and the commands of the manual's page.

SUITE_DIR=$REPO_DIR/hack/cluster/kubeadm
PAGE=$REPO_DIR/docs/install/kubeadm.md
REGISTRY=${ETCD_IMAGE%/etcd:*}
TAG=${ETCD_IMAGE##*:}
# The upgrade's image has the same binary, and a tag that sorts after $TAG.
NEXT_TAG=$TAG.1
# SOURCE_ETCD is the statically linked etcd that the migration starts from.
SOURCE_ETCD=${SOURCE_ETCD:-$BIN/etcd}
UPSTREAM_TAG=$("$SOURCE_ETCD" --version | sed -n 's/^etcd Version: //p')-0
KUBERNETES_VERSION=$("$KUBEADM_BIN/kubeadm" version -o short)
LOG=$STATE/log/commands.log

address() { echo "$NODE_NET.1$1"; }

# on N COMMAND... runs a command on node N, with the variables that the page asks its reader to set.
on() {
  local n=$1
  shift
  "$KUBE_DIR/node.sh" exec "$n" env -i PATH="$STATE/bin:/usr/sbin:/usr/bin:/sbin:/bin" HOME="$STATE/node$n" \
    NODE="node$n" MEMBERS="node1=https://$(address 1):2380,node2=https://$(address 2):2380,node3=https://$(address 3):2380" \
    IMAGE="$ETCD_IMAGE" REGISTRY="$REGISTRY" TAG="$TAG" KUBERNETES_VERSION="$KUBERNETES_VERSION" "$@"
}

# logged COMMAND... appends the command's output to $LOG, and prints its end if the command fails.
logged() {
  say "+ $*" >>"$LOG"
  "$@" >>"$LOG" 2>&1 || { tail -n 30 "$LOG" >&2 && die "the last command above failed"; }
}

# block HEADING N prints the Nth code block under a heading of the page.
block() {
  awk -v heading="$1" -v want="$2" '
    /^```/ { inside = !inside; if (inside && section == heading) count++; next }
    !inside && sub(/^#+ /, "") { section = $0 }
    inside && section == heading && count == want { print; found = 1 }
    END { exit !found }' "$PAGE" || die "$PAGE has no code block $2 under \"$1\""
}

# run_script NODE SCRIPT runs shell commands on a node, and stops at the first that fails.
run_script() { logged on "$1" timeout 900 bash -euo pipefail -c "cd; $2"; }

# run_block NODE HEADING N runs a code block of the page on a node.
run_block() {
  local script
  script=$(block "$2" "$3")
  run_script "$1" "$script"
}

# write_config REPOSITORY TAG writes node 1's kubeadm configuration. The etcd settings are the page's.
write_config() {
  {
    grep -v -e '^auth' -e '^tls' "$STATE/node1/kubelet.yaml"
    echo 'fileCheckFrequency: 2s'
    echo ---
    block 'Create a cluster' 1 | sed -e "s|imageRepository: .*|imageRepository: $1|" -e "s|imageTag: .*|imageTag: $2|" \
      -e "s|controlPlaneEndpoint: .*|controlPlaneEndpoint: $(address 1):6443|"
    cat <<EOF
kubernetesVersion: $KUBERNETES_VERSION
imageRepository: metastore.test
proxy: {disabled: true}
EOF
  } >"$STATE/node1/kubeadm.yaml"
}

# start_machines starts three nodes that have kubeadm, the kubelet and all images, but no cluster.
start_machines() {
  "$KUBE_DIR/cluster.sh" machines
  mkdir "$STATE/bin" "$STATE/images"
  ln -s "$KUBEADM_BIN"/{kubeadm,kubelet,kubectl} "$REPO_DIR/bin/metastore" "$BIN/etcdutl" "$STATE/bin/"
  ln -s "$REPO_DIR/config/kubeadm/kubeadm-migrate.sh" "$STATE/bin/"
  ln -s "$SUITE_DIR/systemctl.sh" "$STATE/bin/systemctl"
  local name n images loader mkimage=$KUBE_CACHE/tools/mkimage
  # conda-forge's binaries are position-independent: they need the dynamic loader, but no libraries.
  loader=$(ldd /bin/sh | grep -o '/lib[^ ]*/ld-[^ ]*')
  for name in kube-apiserver kube-controller-manager kube-scheduler; do
    "$mkimage" -o "$STATE/images/$name.tar" -t "metastore.test/$name:$KUBERNETES_VERSION" \
      "$(realpath "$loader"):$loader" "$KUBEADM_BIN/$name:/usr/local/bin/$name"
  done
  "$mkimage" -o "$STATE/images/etcd.tar" -t "metastore.test/etcd:$UPSTREAM_TAG" "$SOURCE_ETCD:/usr/local/bin/etcd"
  "$mkimage" -o "$STATE/images/next.tar" -t "$REGISTRY/etcd:$NEXT_TAG" -link /usr/local/bin/etcd=/metastore \
    -link /usr/local/bin/etcdctl=/metastore "$REPO_DIR/bin/metastore:/metastore"
  "$KUBE_DIR/cluster.sh" load "$STATE"/images/*.tar "$REPO_DIR/dist/metastore-etcd.tar"
  rm -r "$STATE/images"
  { echo '127.0.0.1 localhost' && for n in 1 2 3; do echo "$(address $n) node$n"; done; } >"$STATE/hosts"
  images=$(on 1 kubeadm config images list --kubernetes-version "$KUBERNETES_VERSION" --image-repository metastore.test)
  for n in 1 2 3; do
    logged on $n mount --bind "$STATE/hosts" /etc/hosts
    logged on $n mount --bind "$STATE/node$n/resolv.conf" /etc/resolv.conf
    for name in pause coredns; do
      logged on $n ctr -n k8s.io images tag "metastore.test/$name:1" "$(grep "/$name:" <<<"$images")"
    done
  done
}
