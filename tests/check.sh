#!/bin/bash
# Runs the routine test suites. Prints a line for each suite, the end of each failed suite's log, and then
# `N passed, N failed`.
#
# usage: tests/check.sh [SUITE...]     (default: all)    Exit codes: 0 all passed, 1 otherwise.
# With STOP_EARLY=yes, a lint or build error ends the run. AFTER_TEST=yes leaves out the tests of `make test`.
set -u
cd "$(dirname "$0")/.." || exit 1

# shellcheck source=tests/suites.sh
. tests/suites.sh

suites_begin build/check "$@"
run=(make --no-print-directory)

stop_early() {
	[ -n "${STOP_EARLY-}" ] || return 0
	suites_end
	exit 1
}

# Everything that two suites need is made first, so that no two of them write the same file.
echo "installing the test tools, linting and building; the logs are in $logs"
suite tools "${run[@]}" deps &
suite typescript tests/clients/typescript/build.sh &
# Some tests start interpreters that do not write bytecode themselves.
tests/versions/python -m compileall -qq client/python/annal tests/system
wait
suite lint tests/fast-malloc.sh "${run[@]}" lint || stop_early
# Compiling here also keeps the compilers from competing with tests that have timeouts.
suite build tests/fast-malloc.sh "${run[@]}" -j"$(nproc)" test-programs || stop_early

# The simulator only computes, and uses the CPU time that is left.
suite simulator tests/fast-malloc.sh nice -n 19 "${run[@]}" -j"$(nproc)" sim-check &

# These suites mostly wait for nodes. Unit, failover, model and fail-loops always use the disk.
(
	suite system "${in_memory[@]}" "${run[@]}" system-rest &
	{
		suite clients "${in_memory[@]}" "${run[@]}" check-clients
		suite model "${run[@]}" model ARGS='--seed 1 --only jump_clock absence restart late_erasure'
		suite failover "${run[@]}" failover ARGS='--seed 1'
	} &
	suite compat "${in_memory[@]}" "${run[@]}" compat &
	{
		# The suite's watchdog replaces the time limit of each program.
		suite unit "${run[@]}" -k -j3 --output-sync unit-rest UNIT_SECONDS=0
		suite fail-loops "${run[@]}" fail-loops SAMPLE=60
		suite sweep "${in_memory[@]}" "${run[@]}" sweep SAMPLE=300
	} &
	wait
)
touch "$logs/nodes-done" # .ci/run waits for this
wait

suites_end
