#!/bin/bash
# The short test run of `make test`. It needs neither Git nor any tool from outside Debian.
# Exit codes: 0 all passed, 1 otherwise.
set -u
cd "$(dirname "$0")/.." || exit 1

# shellcheck source=tests/suites.sh
. tests/suites.sh

suites_begin build/test
run=(make --no-print-directory)

echo "building annal and its tests; the logs are in $logs"
if suite build tests/fast-malloc.sh "${run[@]}" -j"$(nproc)" short-programs; then
	echo "testing storage, Raft, the client library, a real cluster and failover"
	suite unit "${run[@]}" -k -j3 --output-sync unit-short UNIT_SECONDS=0 &
	suite cluster "${in_memory[@]}" "${run[@]}" system-short
	suite failover "${run[@]}" failover ARGS='--seed 2 --seconds 20'
	wait
fi
suites_end
