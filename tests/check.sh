#!/bin/bash
# Runs the routine test suites. Prints a line for each suite, the end of each failed suite's log, and then
# `N passed, N failed`.
#
# usage: tests/check.sh [SUITE...]     (default: all)    Exit codes: 0 all passed, 1 otherwise.
set -u
cd "$(dirname "$0")/.." || exit 1

# shellcheck source=tests/suites.sh
. tests/suites.sh

suites_begin build/check "$@"
run=(make --no-print-directory)

# Every new node fills its log segments with zeros, and syncs them. The suites that start hundreds of nodes keep
# their files in memory if there is room; unit, failover, model and fail-loops always use the disk.
in_memory=()
if [ -z "${TMPDIR-}" ] && grep -qsP '^\S+ /dev/shm tmpfs rw(?!\S*noexec)' /proc/mounts &&
	(($(df --output=avail -BG /dev/shm | tr -dc 0-9) >= 6)); then
	in_memory=(env TMPDIR=/dev/shm)
fi

# Compilers, linters and simulators spend up to a fifth of their time in malloc and page faults. This gives them huge
# pages and larger caches. Real nodes keep the defaults, because tests measure their memory.
fast_malloc=(env GLIBC_TUNABLES=glibc.malloc.hugetlb=1:glibc.malloc.tcache_count=1000:glibc.malloc.top_pad=16777216)

# Everything that two suites need is made first, so that no two of them write the same file.
suite tools "${run[@]}" deps &
! command -v npm >/dev/null || suite typescript tests/clients/typescript/build.sh &
# The tests start hundreds of interpreters, which do not write bytecode themselves.
/usr/bin/python3 -m compileall -qq client/python/annal tests/system
# Compiling here also keeps the compilers from competing with tests that have timeouts.
suite build "${fast_malloc[@]}" "${run[@]}" -j2 test-programs
wait

# These suites mostly wait for nodes. The sequences take about equally long.
suite system "${in_memory[@]}" "${run[@]}" system TESTS='--jobs 6' &
{
	suite clients "${in_memory[@]}" "${run[@]}" check-clients
	suite model "${run[@]}" model ARGS='--seed 1 --only jump_clock absence restart late_erasure'
	suite fail-loops "${run[@]}" fail-loops SAMPLE=60
} &
{
	suite failover "${run[@]}" failover
	suite compat "${in_memory[@]}" "${run[@]}" compat
} &
suite unit "${run[@]}" -k -j3 --output-sync unit &

# These only compute, and use the CPU time that is left. Each ends with work that fills two cores.
suite lint "${fast_malloc[@]}" nice -n 19 "${run[@]}" lint &
suite simulator "${fast_malloc[@]}" nice -n 19 "${run[@]}" -j2 sim-check &
wait

suites_end
