#!/bin/bash
# report.sh COMMAND... runs a command. If it fails, the last lines say what failed in
# its stages, see stage.sh. Inside another report.sh, only the outer one prints them.
set -uo pipefail

[ -z "${FAILED_TESTS:-}" ] || exec "$@"
FAILED_TESTS=$(mktemp)
export FAILED_TESTS
trap 'rm -f "$FAILED_TESTS"' EXIT

"$@" && exit
status=$?
cat "$FAILED_TESTS" >&2
exit $status
