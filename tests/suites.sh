# shellcheck shell=bash
# Runs test suites and counts their tests. Source this file from the repository's root, then call suites_begin, suite
# for each suite (several may run at once), and suites_end.

# A suite that hangs is stopped after this time, so that the other results are still reported.
LIMIT_SECONDS=1500

# suites_begin DIRECTORY [SUITE...]: empties the log directory. If suites are named, `suite` skips all others.
suites_begin() {
	logs=$1
	shift
	only=$*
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
suite() {
	local name=$1 log=$logs/$1.log start=$SECONDS status=0 ok bad skipped
	shift
	[ -z "$only" ] || [[ " $only " == *" $name "* ]] || return 0
	timeout --kill-after=20 "$LIMIT_SECONDS" "$@" >"$log" 2>&1 || status=$?
	[ "$status" -eq 124 ] && echo "stopped after $LIMIT_SECONDS s: a test hangs" >>"$log"
	read -r ok bad skipped < <(count "$log" "$status")
	echo "$ok $bad" >"$logs/$name.result"
	{
		printf '%-12s %5d passed %3d failed %3d skipped  %4d s\n' "$name" "$ok" "$bad" "$skipped" $((SECONDS - start))
		if [ "$status" -ne 0 ]; then
			echo "---- the end of $log:"
			tail -n 40 "$log"
			echo "----"
		fi
	} >"$logs/$name.line"
	cat "$logs/$name.line"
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
	echo "$passed passed, $failed failed" | tee "$logs/summary"
	[ "$failed" -eq 0 ]
}
