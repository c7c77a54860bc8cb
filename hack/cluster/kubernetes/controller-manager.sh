#!/bin/bash
# controller-manager.sh [FLAG...] starts or restarts kube-controller-manager, with additional flags.
. "$(dirname "$0")/lib.sh"

pki=$STATE/pki
for pid in $(netns_pids "$NET_PREFIX"); do
  grep -qaxz kube-controller-manager "/proc/$pid/cmdline" 2>/dev/null || continue
  kill -KILL "$pid"
  wait_for 30 "kube-controller-manager to exit" test ! -e "/proc/$pid/exe"
done

start_in_control kube-controller-manager env "${FRUGAL_GO[@]}" "$BIN/kube" kube-controller-manager \
  --kubeconfig="$pki/controller-manager.conf" --leader-elect=false --use-service-account-credentials --service-account-private-key-file="$pki/sa.key" \
  --root-ca-file="$pki/ca.crt" --cluster-signing-cert-file="$pki/ca.crt" --cluster-signing-key-file="$pki/ca.key" \
  --node-monitor-grace-period=20s --bind-address=127.0.0.1 --profiling=false "$@"
