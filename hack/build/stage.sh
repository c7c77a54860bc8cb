#!/bin/bash
# stage.sh NAME COMMAND... prints the stage's name, runs the command, and prints its duration. If
# tests fail, it repeats gotestsum's failure summary, which report.sh defers to the end of the
# output. If TEST_TIMES is set to a directory, gotestsum writes the test durations there for
# slowest.sh.
set -uo pipefail

name=$1
shift
[ -z "${TEST_TIMES:-}" ] || export GOTESTSUM_JSONFILE_TIMING_EVENTS=$TEST_TIMES/$$.json
events=$(mktemp)
export GOTESTSUM_JSONFILE=$events
trap 'rm -f "$events"' EXIT

echo "==> $name"
"$@"
status=$?
if [ $status = 0 ]; then
  echo "    done in $SECONDS s: $name"
  exit
fi
echo "    FAILED after $SECONDS s: $name" >&2
{
  echo "FAILED: $name"
  if [ -s "$events" ]; then
    GOTESTSUM_JSONFILE='' GOTESTSUM_JSONFILE_TIMING_EVENTS='' "$METASTORE_CACHE/tools/gotestsum" \
      --format none --hide-summary skipped --raw-command -- cat "$events" | tail -n 200
    echo 'To run a single test: make test-one PACKAGE=./DIRECTORY TEST=NAME'
  fi
} >>"${FAILED_TESTS:-/dev/stderr}"
exit $status
