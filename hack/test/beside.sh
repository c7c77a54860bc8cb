#!/bin/bash
# beside.sh [-n NICENESS] BACKGROUND FOREGROUND runs two commands concurrently. BACKGROUND runs at a
# lower priority: it gets the idle CPU time, but at the default niceness of 10 at least about a tenth.
# Its output is shown after FOREGROUND exits. The script fails if either command fails.
set -uo pipefail

niceness=10
if [ "$1" = -n ]; then
  niceness=$2
  shift 2
fi

log=$(mktemp)
cleanup() {
  kill -- "-$background" 2>/dev/null
  rm -f "$log"
}
set -m # use a separate process group, so that the whole job can be killed
nice -n "$niceness" bash -c "$1" >"$log" 2>&1 </dev/null &
background=$!
set +m
trap cleanup EXIT
trap 'exit 130' INT TERM

bash -c "$2" || exit
tail -n +1 -f --pid="$background" "$log" &
wait "$background"
status=$?
wait
exit $status
