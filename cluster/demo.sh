#!/usr/bin/env bash
# Imports this machine's package log into a three-node cluster, kills the leader during the import, and verifies that
# every node has every event exactly once and in the same order. The cluster keeps running. The previous demo's cluster
# is deleted if its data is unchanged; otherwise it is stopped and kept.
#
# ANNAL_BIN_DIR: directory of annald and annal; ANNAL_DEMO_PORT: base port (default 7000);
# ANNAL_DEMO_SECONDS: duration of the import (default 10).
# In a container, in-container.sh sets DEMO_ENGINE and DEMO_CONTAINER, for the commands that the demo suggests.
set -u -o pipefail

here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
readonly here
readonly local_sh=$here/local.sh
readonly demos=${TMPDIR:-/tmp}/annal-demo-$UID # below it the clusters 1, 2, …
readonly work=$demos/files
readonly port=${ANNAL_DEMO_PORT:-7000}
readonly events_min=200
readonly import_seconds=${ANNAL_DEMO_SECONDS:-10}
readonly engine=${DEMO_ENGINE:-} container=${DEMO_CONTAINER:-}
readonly converge_seconds=60
# Refused by its expectation, so it writes nothing; but only a leader can say so.
readonly probe=(append annal-demo-probe --type probe --data '{}' --expect stream_exists)

bold='' green='' red='' plain=''
if [[ -t 1 && -z ${NO_COLOR:-} ]]; then
	bold=$'\e[1m' green=$'\e[32m' red=$'\e[31m' plain=$'\e[0m'
fi

step() {
	printf '%s%s%s\n' "$bold" "$*" "$plain"
}

fail() {
	printf '%sdemo: %s%s\n' "$red" "$*" "$plain" >&2
	if [[ -d $dir ]]; then
		printf 'Cluster data and logs: %s\nDemo files: %s\n' "$dir" "$work" >&2
	fi
	exit 1
}

milliseconds() {
	local now=${EPOCHREALTIME/[.,]/}
	printf '%s\n' "${now%???}"
}

find_annal() {
	if [[ -n ${ANNAL_BIN_DIR:-} ]]; then
		annal=$ANNAL_BIN_DIR/annal
	elif [[ -x $here/../build/release/annal ]]; then
		annal=$here/../build/release/annal
	else
		annal=$(command -v annal)
	fi
	[[ -x $annal ]] || {
		printf 'demo: annal was not found in build/release or in PATH: run make\n' >&2
		exit 1
	}
}

node_url() {
	printf 'annal://127.0.0.1:%s\n' $((port + $1))
}

# Prints a command as the user must type it. A container's paths are made relative, because Git for Windows' shell
# rewrites absolute ones.
for_user() {
	if [[ -n $container ]]; then
		set -- "$engine" exec "$container" "${@#"$PWD"/}"
	fi
	printf '%s\n' "$*"
}

# ---- the events ----

# Oldest first; rotated logs are dpkg.log.1, dpkg.log.2.gz, …
package_log() {
	local file files=()
	mapfile -t files < <(printf '%s\n' /var/log/dpkg.log* | sort -rV)
	for file in "${files[@]}"; do
		[[ -r $file ]] && zcat -f -- "$file"
	done
}

make_events() {
	package_log | LC_ALL=C awk -f "$here/package-log.awk" >"$work/events.ndjson"
	count=$(wc -l <"$work/events.ndjson")
	origin="this machine's package log"
	if ((count < events_min)); then
		git -C "$here" log --reverse --format='%aI %H %an%x09%s' 2>/dev/null |
			LC_ALL=C awk -v source=git -f "$here/package-log.awk" >"$work/events.ndjson"
		count=$(wc -l <"$work/events.ndjson")
		origin="this repository's history"
	fi
	((count > 0)) || fail "found no sample events in /var/log/dpkg.log or in the git history"
}

# ---- the demo before ----

# The number of the newest cluster, 0 when there is none.
newest_demo() {
	local folder newest=0
	for folder in "$demos"/*/; do
		folder=$(basename "$folder")
		[[ $folder =~ ^[0-9]+$ ]] && ((folder > newest)) && newest=$folder
	done
	printf '%s\n' "$newest"
}

# Every node of that cluster has the records that the demo has left there, and no other.
is_as_left() {
	local folder=$1 left nodes node
	left=$(cat "$folder/left-by-demo" 2>/dev/null) || return
	nodes=$("$local_sh" start --dir "$folder" 2>/dev/null) || return
	for node in $(tr , ' ' <<<"${nodes#annal://}"); do
		# It may have been started a moment ago, and not have all yet.
		"$annal" ready --timeout 20000 --url "annal://$node" >/dev/null 2>&1 || return
		[[ $("$annal" digest -o ndjson --url "annal://$node" 2>/dev/null) == "$left" ]] || return
	done
}

# Sets `dir` to a folder that is free. Nothing that somebody has stored is deleted.
make_way() {
	local newest before
	newest=$(newest_demo)
	before=$demos/$newest
	dir=$demos/$((newest + 1))
	[[ -f $before/cluster ]] || return 0
	printf '  The previous demo cluster is in %s\n' "$before"
	if is_as_left "$before"; then
		"$local_sh" stop --dir "$before" || fail "cannot stop the previous demo cluster"
		rm -rf -- "$before"
		printf '  Deleted: it contained only the demo events\n'
		return
	fi
	"$local_sh" stop --dir "$before" || fail "cannot stop the previous demo cluster"
	printf '  Stopped and kept: it may contain your own data\n'
	printf '    To use it again, stop the new cluster and run: %s\n' "$(for_user "$local_sh" start --dir "$before")"
	printf '    To delete it: %s\n' "$(for_user rm -r "$before")"
}

# ---- the storm ----

start_cluster() {
	url=$("$local_sh" start --dir "$dir" --base-port "$port" ${container:+--listen 0.0.0.0 --set allow-plain=yes}) ||
		fail "the cluster did not start. To use other ports: ANNAL_DEMO_PORT=7400 make demo"
}

leader() {
	"$annal" status -o json --url "$url" 2>/dev/null |
		sed -nE 's/.*"leader_id": ?([0-9]+).*/\1/p' | head -n 1
}

kill_leader() {
	local begin
	begin=$(milliseconds)
	until dead=$(leader); [[ $dead =~ ^[1-3]$ ]]; do # on a busy machine they may just choose another one
		(($(milliseconds) - begin < converge_seconds * 1000)) || fail "the cluster has no leader"
	done
	"$local_sh" kill "$dead" --dir "$dir" || fail "cannot kill node $dead"
	begin=$(milliseconds)
	until [[ $("$annal" "${probe[@]}" --url "$url" 2>&1) == *WRONG_EXPECTED_VERSION* ]]; do
		(($(milliseconds) - begin < converge_seconds * 1000)) || fail "no new leader was elected"
	done
	gap=$(($(milliseconds) - begin))
}

import_with_a_killed_leader() {
	local begin importer
	begin=$(milliseconds)
	"$annal" import "$work/events.ndjson" --rate $((count / import_seconds + 1)) --url "$url" \
		>"$work/import.log" 2>&1 &
	importer=$!
	sleep $((import_seconds * 4 / 10))
	kill -0 "$importer" 2>/dev/null || fail "the import ended early: $(tail -n 3 "$work/import.log")"
	kill_leader
	printf '  Killed the leader, node %s, with SIGKILL; writes resumed after %s ms\n' \
		"$dead" "$gap"
	wait "$importer" || fail "the import failed: $(tail -n 3 "$work/import.log")"
	took=$(($(milliseconds) - begin))
}

# ---- the proof ----

digest_of() {
	"$annal" digest -o ndjson --url "$(node_url "$1")" 2>/dev/null
}

wait_until_equal() {
	local begin one two three
	begin=$(milliseconds)
	while true; do
		one=$(digest_of 1) two=$(digest_of 2) three=$(digest_of 3)
		[[ -n $one && $one == "$two" && $two == "$three" ]] && break
		(($(milliseconds) - begin < converge_seconds * 1000)) ||
			fail "the nodes have different digests: 1: $one 2: $two 3: $three"
		sleep 0.1
	done
	digest=$one
	caught_up=$(($(milliseconds) - begin))
}

ids_of() {
	LC_ALL=C grep -oE '"id": ?"[0-9a-f-]{32,36}"' "$1" | cut -d'"' -f4 | tr -d -
}

read_every_node() {
	local node
	for node in 1 2 3; do
		"$annal" read --all -o ndjson --url "$(node_url "$node")" >"$work/node-$node.ndjson" ||
			fail "cannot read from node $node"
		ids_of "$work/node-$node.ndjson" >"$work/node-$node.ids"
		cmp -s "$work/node-1.ndjson" "$work/node-$node.ndjson" ||
			fail "nodes 1 and $node have different events: compare $work/node-*.ndjson"
	done
}

prove() {
	local stored distinct
	read_every_node
	stored=$(wc -l <"$work/node-1.ids")
	distinct=$(sort -u "$work/node-1.ids" | wc -l)
	((stored == distinct)) || fail "$((stored - distinct)) events are stored twice"
	cmp -s <(sort "$work/node-1.ids") <(ids_of "$work/events.ndjson" | sort) ||
		fail "$count events were imported, but $stored are stored: compare $work/*.ids"
	((stored == count)) || fail "$count events were imported, but $stored are stored"
}

import_again() {
	"$annal" import "$work/events.ndjson" --url "$url" >"$work/again.log" 2>&1 ||
		fail "the second import failed: $(tail -n 3 "$work/again.log")"
	[[ $(digest_of 1) == "$digest" ]] || fail "the second import changed the log"
}

row() {
	printf '  %-44s %s\n' "$1" "$2"
}

report() {
	printf '\n'
	row "events from $origin" "$count"
	row "events per second (limited by --rate)" $((count * 1000 / took))
	row "write outage after SIGKILL" "$gap ms"
	row "killed node caught up within" "$caught_up ms"
	row "read from nodes 1, 2, 3" "the same $count events, each once, in the same order"
	row "second import" "no duplicates"
	row "digest on every node" "${digest//[{\"\}]/}"
	printf '%sOK: no acknowledged event was lost.%s\n\n' "$green" "$plain"
	printf 'The cluster is still running. Web UI: http://127.0.0.1:%s/\nTry:\n' $((port + 1))
	printf '  export ANNAL_URL=%s\n' "$url"
	printf '  %s\n' "$(for_user "$annal" status)" "$(for_user "$annal" read "$(example_stream)")"
	printf '  %s\n' "$(for_user "$annal" tail --all --after end)"
	printf 'KurrentDB clients: kurrentdb://%s?tls=false\n' "${url#annal://}"
	printf 'Kill a node:       %s\n' "$(for_user "$local_sh" kill 1 --dir "$dir")"
	printf 'Restart it:        %s\n' "$(for_user "$local_sh" start --dir "$dir")"
	printf 'Stop the cluster:  %s\n' "$(for_user "$local_sh" stop --dir "$dir")"
	[[ -n $container ]] || return 0
	printf 'Stop the container and free its ports:  %s rm --force %s\n' "$engine" "$container"
	printf 'Then, to delete the data:               %s volume rm %s\n' "$engine" "$container"
}

example_stream() {
	sed -nE '1s/.*"stream": ?"([^"]*)".*/\1/p' "$work/events.ndjson"
}

main() {
	local annal='' dir='' url='' origin='' count=0 dead='' gap=0 took=1 caught_up=0 digest=''
	find_annal
	mkdir -p "$work" || exit 1
	step "1. Start a three-node cluster"
	make_way
	start_cluster
	printf '  Cluster directory: %s\n' "$dir"
	make_events
	step "2. Import $count events from $origin over $import_seconds seconds, and kill the leader midway"
	import_with_a_killed_leader
	step "3. Restart node $dead"
	"$local_sh" restart "$dead" --dir "$dir" || fail "node $dead did not restart"
	wait_until_equal
	step "4. Read all events from every node and compare them"
	prove
	step "5. Import the same events again"
	import_again
	printf '%s\n' "$digest" >"$dir/left-by-demo"
	report
}

main "$@"
