#!/bin/bash
# fuzz.sh FUZZTIME [PATTERN] sequentially fuzzes each target whose name or package matches PATTERN,
# and prints how long each ran. FUZZTIME is a duration or a number of inputs, such as 60s or 5000x.
# The corpus is cached, so that the next run continues from it.
# Failing inputs are written to the package's testdata/fuzz, where `go test` runs them from then on.
# FUZZ_BLIND=1 builds without coverage instrumentation, which takes a tenth of the time and suits
# short runs.
set -uo pipefail
cd "$(dirname "$0")/../.." || exit 1

fuzztime=$1
pattern=${2:-.}
corpus=$METASTORE_CACHE/fuzz
bin=$(mktemp -d)
trap 'rm -rf "$bin"' EXIT

instrument=(-fuzz=Fuzz)
[ "${FUZZ_BLIND:-0}" = 0 ] || instrument=()

targets=0 total_ms=0 failed=()
for dir in $(grep -rlE '^func Fuzz' --include='*_test.go' server | xargs -n1 dirname | sort -u); do
  names=$(grep -hoE '^func Fuzz\w+' "$dir"/*_test.go | cut -c 6- | sort)
  matching=$(for n in $names; do grep -qE "$pattern" <<<"$dir $n" && echo "$n"; done)
  [ -n "$matching" ] || continue
  test=$bin/$(tr / - <<<"$dir").test
  go test -c ${instrument[@]+"${instrument[@]}"} -tags "$GO_TAGS" -o "$test" "./$dir" || exit 1
  for name in $matching; do
    start_ns=$(date +%s%N)
    out=$(cd "$dir" && "$test" -test.run='^$' -test.fuzz="^$name\$" -test.fuzztime="$fuzztime" -test.fuzzminimizetime=100x -test.fuzzcachedir="$corpus/$dir" -test.parallel="${FUZZ_PARALLEL:-1}" 2>&1)
    status=$?
    elapsed_ms=$((($(date +%s%N) - start_ns) / 1000000))
    total_ms=$((total_ms + elapsed_ms)) targets=$((targets + 1))
    execs=$(grep -oE 'execs: [0-9]+' <<<"$out" | tail -1)
    interesting=$(grep -oE 'total: [0-9]+' <<<"$out" | tail -1)
    printf '%-26s %-22s %6d.%01d s  %s, corpus %s\n' "$dir" "$name" $((elapsed_ms / 1000)) $((elapsed_ms % 1000 / 100)) "${execs:-execs: 0}" "${interesting#total: }"
    # Ignore the spurious "context deadline exceeded" failure that can occur when the fuzz time
    # expires.
    if [ $status != 0 ] && { grep -q 'Failing input' <<<"$out" || ! grep -q '^ *context deadline exceeded$' <<<"$out"; }; then
      failed+=("$dir $name")
      echo "$out" | tail -n 40
    elif [ "${execs:-execs: 0}" = 'execs: 0' ]; then
      failed+=("$dir $name: ran no input in $fuzztime")
    fi
  done
done
[ $targets -gt 0 ] || { echo "error: no fuzz target matches $pattern"; exit 1; }
printf 'fuzzed %d targets for %d.%01d minutes in total, %d failed\n' $targets $((total_ms / 60000)) $((total_ms % 60000 / 6000)) ${#failed[@]}
[ ${#failed[@]} = 0 ] || { printf '  failed: %s\n' "${failed[@]}"; exit 1; }
