#!/usr/bin/env bash
# The figures that README.md and docs/reference/benchmarks.md quote: `make bench-figures` builds, measures and pastes.
#
# Usage: tests/bench/figures.sh measure    on a machine that does nothing else; at most 13 minutes
#        tests/bench/figures.sh paste      put what was measured last into the two pages
#
# Files: tests/bench/results/peers.json (annal beside other stores), build/release/bench.json (annal by itself),
# build/release/boundaries.md (decisions of an application).
set -u -o pipefail

readonly peers=tests/bench/results/peers.json alone=build/release/bench.json boundaries=build/release/boundaries.md
readonly framework=build/frameworks/bin/python
# Each ends in time, and is stopped if it does not.
readonly peers_minutes=9 peers_seconds=545 boundaries_seconds=25 alone_seconds=160
readonly rows="append-1 append-64 append-256 append-4k batch-100 batch-100-packed read-stream-1 read-stream-16 deliver"

measure() {
	export ANNAL_BIN_DIR=$PWD/build/release
	if [[ ! -x $ANNAL_BIN_DIR/annald || ! -x $ANNAL_BIN_DIR/bench/peers/bench-annal ]]; then
		printf 'figures.sh: there is no build: run make bench-figures\n' >&2
		return 1
	fi
	rm -f $alone $boundaries
	PEERS='' ROWS=$rows SECONDS_PER_ROW=2 FILL_STREAMS=2000 MINUTES=$peers_minutes \
		timeout --kill-after=15 $peers_seconds /usr/bin/python3 tests/bench/peers/run.py --json $peers
	timeout --kill-after=5 $boundaries_seconds tests/bench/peers/namespace.py \
		$framework tests/frameworks/bench_boundaries.py 2 | tee $boundaries.new &&
		mv $boundaries.new $boundaries
	timeout --kill-after=5 $alone_seconds tests/bench/peers/namespace.py \
		tests/bench/run.sh --json $alone --seconds 2 --times 4
}

# What did not come to its end stays as it is in the pages, and is named.
paste() {
	local status=0
	tests/bench/peers/table.py --paste docs/reference/benchmarks.md || status=1
	if [[ -s $alone ]]; then
		tests/bench/readme.py $alone || status=1
	else
		printf 'figures.sh: there is no %s\n' $alone >&2 && status=1
	fi
	if [[ -s $boundaries ]]; then
		/usr/bin/python3 tests/bench/page.py docs/reference/benchmarks.md boundaries <$boundaries || status=1
	else
		printf 'figures.sh: there is no %s\n' $boundaries >&2 && status=1
	fi
	return $status
}

cd "$(dirname "$0")/../.." || exit 1
case ${1-} in
measure | paste) "$1" ;;
*)
	printf 'usage: %s measure | paste\n' "$0" >&2
	exit 2
	;;
esac
