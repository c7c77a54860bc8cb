#!/bin/bash
# run.sh MEMBER DATA_DIR runs one of three local members: member 1 bootstraps a cluster, and members
# 2 and 3 join it. A restarted member reuses its data directory. `make run` calls this script.
set -euo pipefail
cd "$(dirname "$0")/../.."

member=$1
data=$(mkdir -p "$2" && cd "$2" && pwd -P)
metastore=${METASTORE:-$PWD/bin/metastore}
read -ra ports <<<"${PORTS:-2379 2380 22379 22380 32379 32380}" # a client port and a peer port per member

fail() { echo "error: $*" >&2; exit 1; }
[[ $member =~ ^[123]$ ]] || fail "invalid MEMBER=$member: must be 1, 2 or 3"
client=http://127.0.0.1:${ports[$((member * 2 - 2))]}
peer=http://127.0.0.1:${ports[$((member * 2 - 1))]}
first=http://127.0.0.1:${ports[0]}
first_peer=http://127.0.0.1:${ports[1]}
[ "$member" = 1 ] || data=$data-$member

# These settings would make the member use the files or the peers of another installation.
for name in ETCD_CONFIG_FILE ETCD_WAL_DIR ETCD_DISCOVERY_SRV ETCD_DISCOVERY_ENDPOINTS; do
  [ -z "${!name:-}" ] || fail "$name is set; unset it, or run $metastore yourself"
done

# The user's ETCDCTL_* variables are meant for another cluster, so neither this script nor the
# commands that it suggests may use them.
clean_env=
for name in ${!ETCDCTL_*}; do
  clean_env="${clean_env:-env }-u $name "
  unset "$name"
done

for url in "$client" "$peer"; do
  ! (: <>"/dev/tcp/127.0.0.1/${url##*:}") 2>/dev/null || fail "port ${url##*:} is in use; is member $member already running?"
done

# ctl URL ARGUMENTS... runs metastore ctl against the member at URL.
ctl() { ETCDCTL_ENDPOINTS=$1 "$metastore" ctl "${@:2}"; }
# suggest ARGUMENTS prints a metastore ctl command for this member.
suggest() {
  local flag=" --endpoints=${client#http://}"
  [ "$client" != http://127.0.0.1:2379 ] || flag=
  printf '  %s%q ctl %s%s\n' "$clean_env" "$metastore" "$1" "$flag"
}
show() { printf '+ %s\n' "$*"; }

server=("$metastore" --name="member-$member" --data-dir="$data"
  --listen-client-urls="$client" --advertise-client-urls="$client"
  --listen-peer-urls="$peer" --initial-advertise-peer-urls="$peer")
if [ "$member" = 1 ]; then
  server+=(--initial-cluster="member-1=$peer")
else
  server+=(--initial-cluster="member-1=$first_peer,member-$member=$peer" --initial-cluster-state=existing)
  if [ ! -e "$data/MARKER" ]; then
    members=$(ctl "$first" --command-timeout=2s member list 2>/dev/null) || fail "member $member cannot join, because member 1 is not responding on $first; start it with: make run"
    # Adding a voter to someone else's single member would take its quorum.
    [[ $members == *", member-1, $first_peer,"* ]] || fail "member $member cannot join, because make run did not start the server on $first"
    if [[ $members != *"$peer,"* ]]; then
      add=(member add "member-$member" --peer-urls="$peer")
      show "$metastore" ctl "${add[@]}"
      # The cluster is considered unhealthy, and rejects new members, until the previously added
      # member has been connected for a while.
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

# A data directory keeps its storage engine, even if RocksDB is installed or removed later.
engine=$(sed -n 's/.*"engine": *"\([a-z]*\)".*/\1/p' "$data/MARKER" 2>/dev/null || true)
if [[ $("$metastore" version) == *'RocksDB Version: none'* ]]; then
  [ "$engine" != rocksdb ] || fail "$data was created with the RocksDB engine, which this build does not include; install RocksDB, or choose another DATA_DIR"
  engine=memory
elif [ "$engine" = memory ]; then
  echo "note: $data was created with the memory engine; to use the RocksDB engine, choose another DATA_DIR"
fi
engine=${ETCD_STORAGE_ENGINE:-${engine:-rocksdb}}

# hints waits until the member is healthy, and then prints the next steps.
hints() {
  until ctl "$client" --command-timeout=1s endpoint health >/dev/null 2>&1; do
    kill -0 $$ 2>/dev/null || return 0
    sleep 0.2
  done
  printf '\nMember %s is serving on %s with the %s engine. Press Ctrl-C to stop it.\nData directory: %s\nLog file: %s.log\n' "$member" "$client" "$engine" "$data" "$data"
  if [ "$member" != 1 ]; then
    printf 'The cluster needs a quorum: both members of two, or any two of three.\n'
    printf '\nIn another terminal:\n'
    suggest 'get greeting'
    return 0
  fi
  local make data_dir_arg=''
  printf -v make 'make -C %q run' "$PWD"
  [ "$data" -ef "${METASTORE_CACHE:-$HOME/.cache/metastore}/data" ] || printf -v data_dir_arg ' DATA_DIR=%q' "$data"
  printf '\nIn another terminal:\n'
  suggest 'put greeting hello'
  suggest 'get greeting'
  suggest 'watch greeting'
  printf '  %s MEMBER=%s%s\n' "$make" 2 "$data_dir_arg" "$make" 3 "$data_dir_arg"
}
hints &
ETCD_QUOTA_PROTECTION=${ETCD_QUOTA_PROTECTION:-true} ETCD_STORAGE_ENGINE=$engine exec "${server[@]}" --log-outputs="$data.log"
