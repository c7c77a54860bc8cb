#!/bin/bash
# e2e.sh runs the compiled suite bin/e2e.test in the environment that with-cluster.sh provides.
set -euo pipefail
cd "$(dirname "$0")/../../e2e"

cache=${METASTORE_CACHE:-${HOME:-/root}/.cache/metastore}
export HELM=$cache/kubernetes/bin/helm S3_SERVER=$cache/tools/versitygw
export RELEASE=$PWD/../dist/release-here
export METASTORE_E2E=1 E2E_LOGS=${E2E_LOGS:-$PWD/../dist/e2e-logs} E2E_SLOWEST=$PWD/../dist/e2e-slowest
rm -rf ../dist/e2e-logs "$E2E_SLOWEST" # a directory that the user names in E2E_LOGS is not ours to delete
plain=()
[ -t 1 ] || plain=(--no-color)
# Specs mostly wait for pods, so five parallel processes work well even on two cores.
exec "$cache/tools/ginkgo" --procs="${E2E_PROCS:-5}" --timeout 55m -v --poll-progress-after 3m "${plain[@]}" \
  ${E2E_FOCUS:+--focus "$E2E_FOCUS"} ../bin/e2e.test
