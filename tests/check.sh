#!/bin/bash
# The routine test suites: build, lint, unit tests, fuzz corpora, simulator, real processes.
# One line for each suite when it has ended, the log of what failed, and at the end `N passed, N failed`.
# What mostly waits (the system tests) runs beside what mostly computes, and goes first when it wakes.
#
# usage: tests/check.sh [SUITE...]     (default: all of them)    Exit codes: 0 all passed, 1 not.
set -u
cd "$(dirname "$0")/.." || exit 1

# shellcheck source=tests/suites.sh
. tests/suites.sh

suites_begin build/check "$@"
run=(make --no-print-directory)

suite build "${run[@]}" -j2 all
{
	suite system "${run[@]}" system TESTS='--jobs 3'
	suite clients "${run[@]}" check-clients
} &
{
	suite lint nice "${run[@]}" lint
	suite compat "${run[@]}" compat
} &
{
	suite failover "${run[@]}" failover
	suite model "${run[@]}" model-check
} &
suite unit "${run[@]}" -k -j3 --output-sync unit
# These mind no time: they take what processes that wait for each other leave.
suite fuzz-replay nice "${run[@]}" -j2 fuzz-replay
suite simulator nice "${run[@]}" -j2 sim-check
suite fail-loops "${run[@]}" fail-check
wait

suites_end
