#!/bin/bash
# Runs make targets as test suites, a few at a time and in the given order. Prints a line when a suite starts and when
# it ends, and `N passed, N failed` at the end. `make check-integration` calls this script.
#
# usage: tests/integration/run.sh 'SETUP_TARGET...' SUITE...     Exit codes: 0 all passed, 1 otherwise.
# IN_MEMORY names the targets whose temporary files may be kept in memory.
set -u -o pipefail
cd "$(dirname "$0")/../.." || exit 1
JOBS=${JOBS:-3} # the suites wait about as much as they compute

# run.sh --suite TARGET[.PART]: makes the target, and fails if unittest or `node --test` reports a skipped test in its log.
if [ "$1" = --suite ]; then
	IFS=. read -r target part <<<"$2"
	make --no-print-directory "$target" ${part:+"PART=$part"} || exit
	grep -qE '^OK \(.*skipped=|^(#|ℹ) skipped [1-9]' "build/integration/$2.log" || exit 0
	echo "ERROR: tests were skipped, which integration suites must not do"
	exit 1
fi

# shellcheck source=tests/suites.sh
. tests/suites.sh
read -ra setup <<<"$1"
shift

# wait_for_idle_cpu SUITE: returns when the CPUs have been 40% idle for ten seconds, or another worker has the suite.
wait_for_idle_cpu() {
	local ticks
	while [ ! -e "$logs/$1.taken" ]; do
		ticks=$(cpu_ticks)
		sleep 10
		(($(idle_percent "$ticks") < 40)) || return 0
	done
}

# work WAIT SUITE...: runs each suite that no other worker has taken, after calling WAIT with its name.
work() {
	local name place
	for name in "${@:2}"; do
		"$1" "$name"
		mkdir "$logs/$name.taken" 2>/dev/null || continue
		echo "$name started, log: $logs/$name.log"
		place=()
		[[ " ${IN_MEMORY-} " != *" ${name%%.*} "* ]] || place=("${in_memory[@]}")
		suite "$name" "${place[@]}" "$0" --suite "$name"
	done
}

# A suite cannot prompt for a password, so sudo asks now.
[ "$(id -u)" = 0 ] || [[ ! " $* " =~ \ check-(packages|containers|entry-points|full-disks|runbooks|second-site|sniffer)\  ]] || sudo true

suites_begin build/integration
echo "setup started, log: $logs/setup.log"
suite setup tests/fast-malloc.sh make --no-print-directory -k -j"$(nproc)" "${setup[@]}"
for ((job = 0; job < JOBS; job++)); do
	work true "$@" &
done
# Up to two more suites run when the others mostly wait.
if ((JOBS > 1 && $# > JOBS)); then
	work wait_for_idle_cpu "$@" &
	work wait_for_idle_cpu "$@" &
fi
wait
rmdir "$logs"/*.taken
suites_end
