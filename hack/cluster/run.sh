#!/bin/bash
# run.sh MEMBER DATA_DIR runs one of three members on this machine: 1 begins a cluster,
# 2 and 3 join it. `make run` calls it. A member goes on with the data in its data dir.
set -euo pipefail
cd "$(dirname "$0")/../.."

member=$1
data=$(mkdir -p "$2" && cd "$2" && pwd -P)
metastore=${METASTORE:-$PWD/bin/metastore}
read -ra ports <<<"${PORTS:-2379 2380 22379 22380 32379 32380}" # two ports for each member: one for clients, one for members

fail() { echo "error: $*" >&2; exit 1; }
[[ $member =~ ^[123]$ ]] || fail "MEMBER=$member is not valid: 1, 2 or 3 is allowed"
client=http://127.0.0.1:${ports[$((member * 2 - 2))]}
peer=http://127.0.0.1:${ports[$((member * 2 - 1))]}
first=http://127.0.0.1:${ports[0]}
first_peer=http://127.0.0.1:${ports[1]}
[ "$member" = 1 ] || data=$data-$member

for url in "$client" "$peer"; do
  ! (: <>"/dev/tcp/127.0.0.1/${url##*:}") 2>/dev/null || fail "port ${url##*:} is in use; does member $member run already?"
done

# ctl URL ARGUMENTS... runs metastore ctl on the member at URL.
ctl() { ETCDCTL_ENDPOINTS=$1 "$metastore" ctl "${@:2}"; }
show() { printf '+ %s\n' "$*"; }

server=("$metastore" --name="member-$member" --data-dir="$data"
  --listen-client-urls="$client" --advertise-client-urls="$client"
  --listen-peer-urls="$peer" --initial-advertise-peer-urls="$peer")
if [ "$member" = 1 ]; then
  server+=(--initial-cluster="member-1=$peer")
else
  server+=(--initial-cluster="member-1=$first_peer,member-$member=$peer" --initial-cluster-state=existing)
  if [ ! -e "$data/MARKER" ]; then
    members=$(ctl "$first" --command-timeout=2s member list 2>/dev/null) || fail "member $member joins the first one, which does not answer on $first; start that with: make run"
    if [[ $members != *"$peer,"* ]]; then
      add=(member add "member-$member" --peer-urls="$peer")
      show "$metastore" ctl "${add[@]}"
      # A member that has just joined has to be connected for a while first.
      for try in {1..40}; do
        ! error=$(ctl "$first" "${add[@]}" 2>&1 >/dev/null) || break
        [[ $error == *unhealthy* && $try -lt 40 ]] || fail "$error"
        sleep 0.5
      done
    fi
  fi
  show "${server[@]}"
fi
mkdir -p "$data"

# A data directory keeps its engine, also after RocksDB has been installed or removed.
engine=$(sed -n 's/.*"engine": *"\([a-z]*\)".*/\1/p' "$data/MARKER" 2>/dev/null || true)
if [[ $("$metastore" version) == *'RocksDB Version: none'* ]]; then
  [ "$engine" != rocksdb ] || fail "$data holds data of the RocksDB engine, which this build lacks; install RocksDB, or choose another DATA_DIR"
  engine=memory
elif [ "$engine" = memory ]; then
  echo "note: $data holds data of the memory engine; for the RocksDB engine, choose another DATA_DIR"
fi
engine=${ETCD_STORAGE_ENGINE:-${engine:-rocksdb}}

# hints waits until the member answers, and then prints the next steps.
hints() {
  until ctl "$client" --command-timeout=1s endpoint health >/dev/null 2>&1; do
    kill -0 $$ 2>/dev/null || return 0
    sleep 0.2
  done
  printf '\nMember %s serves on %s with the %s engine; Ctrl-C stops it.\nIts data is in %s, its log in %s.log.\n' "$member" "$client" "$engine" "$data" "$data"
  if [ "$member" != 1 ]; then
    printf 'More than half of the members have to run: of two both, of three any two.\n'
    printf '\nIn another terminal:\n  %q ctl --endpoints=%s get greeting\n' "$metastore" "${client#http://}"
    return 0
  fi
  local make folder=''
  printf -v make 'make -C %q run' "$PWD"
  [ "$data" -ef "${METASTORE_CACHE:-$HOME/.cache/metastore}/data" ] || printf -v folder ' DATA_DIR=%q' "$data"
  printf '\nIn another terminal:\n'
  printf '  %q ctl %s\n' "$metastore" 'put greeting hello' "$metastore" 'get greeting' "$metastore" 'watch greeting'
  printf '  %s MEMBER=%s%s\n' "$make" 2 "$folder" "$make" 3 "$folder"
}
hints &
ETCD_STORAGE_ENGINE=$engine exec "${server[@]}" --log-outputs="$data.log"
