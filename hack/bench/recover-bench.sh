#!/bin/bash
# recover-bench.sh MEGABYTES... fills a member with that much data in 1 KiB values, and archives and
# backs it up. It then deletes one key, and compares recovering that key with a full restore from
# the same source: wall time, peak RSS, and the bytes written to disk. SCRATCH= selects the working
# directory.
set -euo pipefail
cd "$(dirname "$0")/../.."
metastore=$PWD/bin/metastore
work=$(mktemp -d "${SCRATCH:-/tmp}/metastore-recover-bench-XXXXXX")
cd "$work"
processes=()
stop_all() {
  [ ${#processes[@]} = 0 ] || { kill "${processes[@]}" && wait "${processes[@]}"; } 2>/dev/null || true
  processes=()
}
trap 'stop_all; rm -rf "$work"' EXIT
client=127.0.0.1:23791
# Another server on this port would receive the benchmark's writes.
! (: <>"/dev/tcp/${client/://}") 2>/dev/null || { echo "error: $client is in use" >&2; exit 1; }
export METASTORE_ENDPOINTS=http://$client

# await COMMAND... repeats a command until it succeeds.
await() {
  local deadline=$((SECONDS + 300))
  until "$@" >await.log 2>&1; do
    ((SECONDS < deadline)) || { cat await.log >&2; exit 1; }
    sleep 1
  done
}

# measure LABEL ARGUMENT... runs metastore, and prints a row of the table.
measure() {
  local label=$1
  shift
  /usr/bin/time -o time.log -f '%e %M %O' "$metastore" "$@" >command.log 2>&1 || { cat command.log >&2; exit 1; }
  awk -v label="$label" '{printf "%-40s %6.1f s %6d MiB RSS %6d MiB written\n", label, $1, $2 / 1024, $3 / 2048}' time.log
}

is_archived() { "$metastore" history the-key --from=. --name=archive | grep ' delete'; }

for megabytes in "$@"; do
  rm -rf data archive backup
  "$metastore" --data-dir=data --quota-backend-bytes=8Gi --listen-client-urls="$METASTORE_ENDPOINTS" \
    --advertise-client-urls="$METASTORE_ENDPOINTS" --listen-peer-urls=http://127.0.0.1:0 >server.log 2>&1 &
  processes+=($!)
  await "$metastore" ctl put the-key value
  keys=$((megabytes * 1000))
  "$metastore" bench put --sequential --key-space=$keys --count=$keys --value-size=1Ki --duration=10m --in-flight=256 --quiet >/dev/null
  "$metastore" backup take backup --to=. --scratch=. >take.log 2>&1
  "$metastore" backup follow archive --to=. --every=1s >follow.log 2>&1 &
  processes+=($!)
  await "$metastore" history the-key --from=. --name=archive
  "$metastore" ctl del the-key >/dev/null
  await is_archived
  for source in archive backup; do
    measure "$megabytes MB, one key from the $source" recover the-key --from=. --name=$source --scratch=. --apply
    "$metastore" ctl del the-key | grep -qx 1 || { echo "error: the key was not recovered" >&2; exit 1; }
  done
  stop_all
  measure "$megabytes MB, full restore of the archive" backup restore archive --from=. --until=latest --data-dir=restored
  rm -rf restored
  measure "$megabytes MB, full restore of the backup" backup restore backup --from=. --data-dir=restored
  rm -rf restored
done
