#!/bin/bash
# stage.sh NAME COMMAND... says that a stage begins, runs it, and says how long it took.
# If a stage fails, its last lines name the tests that failed, what they saw, and the
# commands that run them alone; under report.sh they come at the very end. If TEST_TIMES
# names a folder, gotestsum writes the time of each test there, for hack/test/slowest.sh.
set -uo pipefail

name=$1
shift
[ -z "${TEST_TIMES:-}" ] || export GOTESTSUM_JSONFILE_TIMING_EVENTS=$TEST_TIMES/$$.json
GOTESTSUM_JSONFILE=$(mktemp)
export GOTESTSUM_JSONFILE
trap 'rm -f "$GOTESTSUM_JSONFILE"' EXIT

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
  [ ! -s "$GOTESTSUM_JSONFILE" ] || (cd "$(dirname "$0")/.." && go run ./failures "$GOTESTSUM_JSONFILE")
} >>"${FAILED_TESTS:-/dev/stderr}"
exit $status
