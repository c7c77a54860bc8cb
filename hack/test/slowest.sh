#!/bin/bash
# slowest.sh DIRECTORY N prints the N slowest tests recorded in DIRECTORY, which contains gotestsum
# events (*.json) and lines of the form "SECONDS NAME" (*.txt). Tests with subtests are omitted in
# favor of their subtests.
set -euo pipefail

{
  find "$1" -name '*.json' -exec cat {} + |
    sed -nE 's/.*"Action":"(pass|fail)","Package":"([^"]*)","Test":"([^"]*)","Elapsed":([0-9.]+).*/\4 \2 \3/p' |
    sed -E 's|^([^ ]+) [^ ]*/([^/ ]+/[^/ ]+ )|\1 \2|' |
    awk '{name = $2 " " $3; took[name] = $1; parent = name; if (sub("/[^/]*$", "", parent) && parent ~ / /) parents[parent]}
      END {for (name in took) if (!(name in parents)) print took[name], name}'
  find "$1" -name '*.txt' -exec cat {} +
} | sort -rn | head -n "$2" | awk '{printf "  %6.1f s  %s\n", $1, substr($0, length($1) + 2)}'
