#!/bin/bash
# beside.sh BACKGROUND FOREGROUND runs two commands at once. The first gets the processor
# time that the second leaves, but at least about a tenth, or as much as the second with
# NICENESS=0. Its output is shown once the second has ended. The script fails if either of
# them fails.
set -uo pipefail

log=$(mktemp)
end() {
  kill -- "-$background" 2>/dev/null
  rm -f "$log"
}
set -m # its own process group, which can be ended as a whole
nice -n "${NICENESS:-10}" bash -c "$1" >"$log" 2>&1 </dev/null &
background=$!
set +m
trap end EXIT
trap 'exit 130' INT TERM

bash -c "$2" || exit
tail -n +1 -f --pid="$background" "$log" &
wait "$background"
status=$?
wait
exit $status
