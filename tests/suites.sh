# shellcheck shell=bash
# Runs test suites and counts their tests. Source this file from the repository's root, then call suites_begin, suite
# for each suite (several may run at once), and suites_end.

# A suite hangs if it prints nothing for this long, not counting the time in which it waits for a CPU. It is then
# stopped, so that the other results are still reported. The second limit stops an endless loop that keeps printing.
SILENT_SECONDS=${SILENT_SECONDS:-900}
ENDLESS=4h
export PYTHONUNBUFFERED=1
# The tests start hundreds of interpreters, each of which would compile the same modules again.
unset PYTHONDONTWRITEBYTECODE

# Every new node fills its log segments with zeros, and syncs them. Suites that start many nodes put this before their
# command, to keep their files in memory if there is room.
in_memory=()
# shellcheck disable=SC2034 # used by the scripts that source this file
if [ -z "${TMPDIR-}" ] && grep -qsP '^\S+ /dev/shm tmpfs rw(?!\S*noexec)' /proc/mounts &&
	(($(df --output=avail -BG /dev/shm | tr -dc 0-9) >= 6)); then
	in_memory=(env TMPDIR=/dev/shm)
fi

# Prints the idle and the total time of all CPUs, in clock ticks.
cpu_ticks() {
	awk '{ printf "%.0f %.0f\n", $5 + $6, $2 + $3 + $4 + $5 + $6 + $7 + $8 + $9; exit }' /proc/stat
}

# idle_percent TICKS: prints how idle the CPUs have been since cpu_ticks printed TICKS.
idle_percent() {
	echo "$1 $(cpu_ticks)" | awk '{ print int(100 * ($3 - $1) / ($4 - $2 + 1)) }'
}

# suites_begin DIRECTORY [SUITE...]: empties the log directory. If suites are named, `suite` skips all others.
suites_begin() {
	logs=$1
	shift
	only=$*
	ticks_at_begin=$(cpu_ticks)
	rm -rf "$logs"
	mkdir -p "$logs"
}

# count LOG STATUS: prints "PASSED FAILED SKIPPED", from the summary lines of the test runners in the log.
count() {
	awk -v status="$2" '
		function field(name) {
			return match($0, "[( ]" name "=[0-9]+") ? substr($0, RSTART + length(name) + 2) + 0 : 0
		}
		/^\[ +OK +\] / { ok++ }
		/^\[  FAILED  \] [A-Za-z_0-9]+$/ && !seen[$0]++ { bad++ } # cmocka prints each failure twice
		/^\[  SKIPPED \] [A-Za-z_0-9]+$/ && !seen[$0]++ || /^SKIP: / { skipped++ }
		/^(OK|FAILED) \(/ { n = field("skipped"); skipped += n; ok -= n } # unittest includes them in "Ran"
		/^Ran [0-9]+ .*tests? (in|with) / || /^checked [0-9]+ / { ok += $2 }
		/^FAILED \(/ { n = field("failures") + field("errors"); bad += n; ok -= n }
		/^fail-loops: [0-9]+ tried, [0-9]+ defects$/ { bad += $4; if ($4 == 0) ok += $2 }
		END {
			# The exit status decides, whatever the suite printed.
			if (status != 0 && bad == 0) bad = 1
			if (ok <= 0) ok = (status == 0 && skipped == 0)
			print ok + 0, bad + 0, skipped + 0
		}' "$1"
}

# suite NAME COMMAND...: runs the command with its output in NAME.log. Prints one line, and the end of the log on failure.
# Returns 1 if a test failed.
suite() {
	local name=$1 log=$logs/$1.log start=$SECONDS status=0 ok bad skipped pid watchdog
	shift
	[ -z "$only" ] || [[ " $only " == *" $name "* ]] || return 0
	: >"$log"
	timeout --verbose --kill-after=20 "$ENDLESS" "$@" >>"$log" 2>&1 &
	pid=$!
	/usr/bin/python3 tests/watchdog.py "$pid" "$log" "$SILENT_SECONDS" &
	watchdog=$!
	wait "$pid" || status=$?
	# After a timeout, the watchdog may still be stopping processes.
	[ "$status" -eq 124 ] || kill "$watchdog" 2>/dev/null
	wait "$watchdog" 2>/dev/null
	read -r ok bad skipped < <(count "$log" "$status")
	echo "$ok $bad" >"$logs/$name.result"
	{
		printf '%-30s %5d passed %3d failed %3d skipped  %4d s\n' "$name" "$ok" "$bad" "$skipped" $((SECONDS - start))
		if [ "$status" -ne 0 ]; then
			echo "---- the end of $log:"
			tail -n 40 "$log"
			echo "----"
		fi
	} >"$logs/$name.line"
	cat "$logs/$name.line"
	[ "$bad" -eq 0 ]
}

# suites_end: lists the failed tests, and prints and stores (in `summary`) the totals. Returns 1 if any test failed.
suites_end() {
	local result name ok bad passed=0 failed=0
	for result in "$logs"/*.result; do
		name=$(basename "$result" .result)
		read -r ok bad <"$result"
		passed=$((passed + ok)) failed=$((failed + bad))
		[ "$bad" -eq 0 ] && continue
		{
			grep -hE '^(FAIL|ERROR): |^\[  FAILED  \] [A-Za-z_0-9]+$|: error: |^make.*\*\*\*' "$logs/$name.log" ||
				echo "see $logs/$name.log"
		} | head -n 12 | sed "s/^/$name: /"
	done
	echo "$logs: $SECONDS s, with the CPUs $(idle_percent "$ticks_at_begin")% idle"
	echo "$passed passed, $failed failed" | tee "$logs/summary"
	[ "$failed" -eq 0 ]
}
