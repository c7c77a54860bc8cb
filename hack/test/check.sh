#!/bin/bash
# check.sh format | scripts | tidy MODULE... | generated PATH...
# Runs the checks of `make verify` that need more than one command.
set -euo pipefail
cd "$(dirname "$0")/../.."

# tracked PATTERN... prints the matching files in the working tree, including untracked ones.
tracked() { git ls-files --cached --others --exclude-standard -- "$@" | sort -u | while read -r f; do [ ! -e "$f" ] || echo "$f"; done; }

check_format() {
  local changed
  changed=$(tracked '*.go' | xargs gofmt -l)
  [ -z "$changed" ] || { printf 'gofmt would change:\n%s\n' "$changed"; return 1; }
}

# shell_scripts prints the files that are named *.sh or start with a shell's shebang line.
shell_scripts() {
  tracked '*.sh'
  git grep --untracked -InE '^#!.*[/ ](ba)?sh( |$)' -- ':!*.sh' | sed -n 's/:1:#!.*//p'
}

check_scripts() { shell_scripts | xargs shellcheck; }

check_tidy() {
  local module
  for module in "$@"; do
    (cd "$module" && go mod tidy -diff) || { echo "in $module: run go mod tidy"; return 1; }
  done
}

fingerprint() { find "$@" -type f -print0 2>/dev/null | sort -z | xargs -0 sha256sum; }

# check_generated leaves the regenerated files in place, so that they can be committed.
check_generated() {
  local before after
  before=$(fingerprint "$@" || true)
  make generate
  after=$(fingerprint "$@")
  [ "$before" = "$after" ] || {
    echo "these files were out of date and have been regenerated; commit them:"
    diff <(echo "$before") <(echo "$after") | awk '/^[<>]/ {print "  " $3}' | sort -u
    return 1
  }
}

what=${1:-}
shift || true
case $what in
format | scripts | tidy | generated) "check_$what" "$@" ;;
*)
  echo "usage: check.sh format | scripts | tidy MODULE... | generated PATH..." >&2
  exit 2
  ;;
esac
