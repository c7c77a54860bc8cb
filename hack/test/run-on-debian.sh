#!/bin/bash
# run-on-debian.sh SUITE checks that `make run` starts a member with the RocksDB engine on a fresh
# Debian system that has only make and Go. The system gets a copy of the sources, and the host's Go
# toolchain and module cache.
set -euo pipefail
cd "$(dirname "$0")/../.."

[ "$(id -u)" = 0 ] || { echo "error: creating a Debian system needs root" >&2 && exit 1; }
work=$(mktemp -d)
trap 'rm -rf --one-file-system "$work"' EXIT
system=$work/system
hack/test/bare-system.sh "$system" "$1" apt,make
mkdir -p "$system"/{src,usr/local/go,root/go/pkg/mod}
git ls-files -z --cached --others --exclude-standard | tar --null --ignore-failed-read -T - -c | tar -x -C "$system/src"
go mod download

cat >"$system/check" <<'EOF_CHECK'
set -euo pipefail
cd /src
! command -v gcc g++ || { echo "error: the test system already has a compiler" >&2 && exit 1; }
# The chroot shares the host's network, where etcd's default ports may be in use.
PORTS='23790 23800' make run > >(tee /run.log) 2>&1 &
until grep -qs 'In another terminal' /run.log; do kill -0 $! && sleep 1 || exit 1; done
bin/metastore ctl --endpoints=127.0.0.1:23790 put greeting hello
[ "$(bin/metastore ctl --endpoints=127.0.0.1:23790 get greeting --print-value-only)" = hello ]
ls /root/.cache/metastore/data/engine/*/CURRENT >/dev/null
bin/metastore version | grep 'RocksDB Version: [0-9]'
EOF_CHECK

# Use new namespaces, so that all mounts and processes are cleaned up on exit.
# shellcheck disable=SC2016 # The inner shell expands the script.
unshare --mount --pid --fork --kill-child bash -euc '
  mount --bind -o ro "$(go env GOROOT)" "$0/usr/local/go"
  mount --bind -o ro "$(go env GOMODCACHE)" "$0/root/go/pkg/mod"
  mount --rbind /dev "$0/dev"
  mount -t proc proc "$0/proc"
  exec chroot "$0" env -i HOME=/root PATH=/usr/local/go/bin:/usr/sbin:/usr/bin bash /check' "$system"
