#!/bin/bash
# The simulators' share of `make check`.
#
# usage: check.sh raft SIM          the guarded cluster is clean, the unguarded one is not, each row of the guard is missed
#        check.sh whole SIM_WHOLE   whole nodes and clients hold
#        check.sh regressions SIM_WHOLE   the seeds that once failed hold; part of `make check-long`
# The first two: a seed gives the same run twice, another one another.       Exit codes: 0 all held, 1 not.
set -u
what=$1 sim=$2
here=$(dirname "$0")
failed=0 passed=0

# expect DESCRIPTION COMMAND...: count it, and show the end of what a failure said.
expect() {
	local what=$1 output
	shift
	if output=$("$@" 2>&1); then
		passed=$((passed + 1))
		echo "ok      $what"
	else
		failed=$((failed + 1))
		echo "FAILED  $what"
		echo "$output" | tail -n 40 | sed 's/^/        /'
	fi
}

# same_twice SEED ARGUMENTS...
same_twice() {
	local first second
	first=$("$sim" --one "$@") || return 1
	second=$("$sim" --one "$@") || return 1
	printf '%s\n%s\n' "$first" "$second"
	[ "$first" = "$second" ]
}

# other_seed_differs SEED OTHER ARGUMENTS...
other_seed_differs() {
	local seed=$1 other=$2
	shift 2
	[ "$("$sim" --one "$seed" "$@" | sed 's/.*trace hash//')" != \
		"$("$sim" --one "$other" "$@" | sed 's/.*trace hash//')" ]
}

# ---- libraft with the guard ----

# Without the row, a seed from `first` on fails, mostly that one: runs take another course when the code changes.
# With the row it holds.
row_is_missed() {
	local row=$1 nodes=$2 first=$3 output failed form=()
	eval "form=(--nodes $nodes $4)" # quoted as a shell has it: names of faults have blanks
	output=$("$sim" "${form[@]}" --rows "all-$row" --seeds "$first-$((first + 99))" --jobs 1 --expect-violation 2>&1)
	failed=$(sed -n 's/^seed \([0-9]*\),.*/\1/p' <<<"$output" | head -n 1)
	[ -n "$failed" ] || { echo "$output"; return 1; }
	"$sim" "${form[@]}" --one "$failed"
}

# A failing seed, made smaller: the command that is printed fails in the same way, with fewer strikes.
shrinks() {
	local row=$1 seed=$2 nodes=$3 output again
	output=$("$sim" --shrink "$seed" --nodes "$nodes" --seconds 8 --rows "all-$row") || return 1
	echo "$output"
	again=$(sed -n 's/^ *again: [^ ]* //p' <<<"$output")
	eval "set -- $again" # quoted by the simulator: names of faults have blanks
	output=$("$sim" "$@" --expect-violation) || return 1
	tail -n 3 <<<"$output"
	[ "$(grep -c 'nemesis, strike' <<<"$output")" -le 3 ]
}

check_raft() {
	local line form row nodes first
	expect "without the guard, 10 seeds do not" "$sim" --seeds 10001-10010 --rows none --expect-violation
	while IFS='|' read -r line form; do
		read -r row nodes first <<<"$line"
		[[ $row == \#* || -z $row ]] && continue
		expect "without row $row, a cluster fails" row_is_missed "$row" "$nodes" "$first" "$form"
	done <"$here/regressions"
	expect "a failing seed is made smaller" shrinks clamp 10001 3
	expect "a seed of 3 nodes runs the same way twice" same_twice 10007 --nodes 3
	expect "a seed of 5 nodes runs the same way twice" same_twice 10008 --nodes 5
	expect "another seed is another run" other_seed_differs 10001 10002 --nodes 3
	# These use all cores, so they come last.
	expect "30 seeds of 3 and of 5 nodes hold" "$sim" --seeds 10001-10030
	expect "4 seeds hold while stored events gain tags" "$sim" --seeds 10001-10004 --tags
	expect "a cluster that grows while a disk stalls has one leader" \
		"$sim" --seeds 33001-33040 --nodes 3 --faults 'grown cluster' --load 1/4
}

# ---- whole nodes ----

first_seed_is_random() {
	local first second
	first=$("$sim" --count 1 --seconds 1 --faults none | sed -n 1p)
	second=$("$sim" --count 1 --seconds 1 --faults none | sed -n 1p)
	printf '%s\n%s\n' "$first" "$second"
	[[ $first == seeds* && $first != "$second" ]]
}

check_regressions() {
	local nodes seed cause
	while read -r nodes seed cause; do
		[[ $nodes == [0-9]* ]] && expect "seed $seed, $nodes nodes: ${cause%% (*}" \
			"$sim" --one "$seed" --nodes "$nodes"
	done <"$here/whole/regressions"
}

check_whole() {
	expect "12 seeds of whole nodes hold, and call every method that changes state" "$sim" --seeds 1-12 --seconds 5
	expect "12 seeds of a single node hold" "$sim" --seeds 1-12 --seconds 5 --nodes 1
	expect "one wrong clock has no effect while a voter is down" \
		"$sim" --seeds 1-4 --seconds 1 --nodes 3 --faults 'wrong clocks while a voter is down'
	expect "large appends on slow links cause no election" \
		"$sim" --seeds 1-4 --nodes 3 --faults 'large appends on slow links'
	expect "work moves away from a sick node" "$sim" --seeds 1-4 --nodes 3 --faults 'sick nodes'
	expect "a reverted follower is repaired, and no impostor serves clients" \
		"$sim" --seeds 1-4 --faults 'copied and emptied disks'
	expect "a seed of 3 nodes runs the same way twice" same_twice 21 --seconds 2
	expect "a seed of 5 nodes runs the same way twice" same_twice 22 --seconds 2
	expect "another seed is another run" other_seed_differs 11 13 --seconds 1
	expect "without --seeds, the first seed differs between runs" first_seed_is_random
}

"check_$what"
echo "checked $((passed + failed)) promises of the simulator ($what), $failed failed"
[ "$failed" -eq 0 ]
