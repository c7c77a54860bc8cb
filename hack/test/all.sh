#!/bin/bash
# all.sh COMMAND... runs each shell command, even if an earlier one fails. It ends with the duration
# and result of each, the slowest tests, and the failed tests. It fails if any command fails.
set -uo pipefail
cd "$(dirname "$0")/../.." || exit

# hack/build/stage.sh writes the test durations and the failures here.
TEST_TIMES=$PWD/dist/test-times
rm -rf "$TEST_TIMES"
mkdir -p "$TEST_TIMES"
FAILED_TESTS=$(mktemp)
export TEST_TIMES FAILED_TESTS
trap 'rm -f "$FAILED_TESTS"' EXIT

report=()
failed=0
for command in "$@"; do
  began=$SECONDS
  echo "### $command (at $SECONDS s)"
  if bash -c "$command"; then
    report+=("$command: passed in $((SECONDS - began)) s")
  else
    report+=("$command: FAILED after $((SECONDS - began)) s")
    failed=1
  fi
done

if [ "$failed" = 1 ] && [ -d dist/e2e-logs ]; then
  echo "### the last lines of the logs of failed specs"
  find dist/e2e-logs -type f | sort | while read -r file; do
    echo "--- $file"
    tail -n 25 "$file"
  done
fi
[ ! -e dist/e2e-slowest ] || sed -n 's/^slowest: \([0-9.]*\)s /\1 /p' dist/e2e-slowest >"$TEST_TIMES/e2e.txt"
echo "### the ten slowest tests (for more: hack/test/slowest.sh dist/test-times N):"
hack/test/slowest.sh "$TEST_TIMES" 10
echo "### ran in $SECONDS s:"
printf '  %s\n' "${report[@]}"
cat "$FAILED_TESTS"
exit $failed
