#!/bin/bash
# report.sh COMMAND... runs a command and, if it fails, ends the output with a summary of the failed
# stages (see stage.sh). When calls are nested, only the outermost one prints the summary.
set -uo pipefail

[ -z "${FAILED_TESTS:-}" ] || exec "$@"
FAILED_TESTS=$(mktemp)
export FAILED_TESTS
trap 'rm -f "$FAILED_TESTS"' EXIT

"$@" && exit
status=$?
cat "$FAILED_TESTS" >&2
exit $status
