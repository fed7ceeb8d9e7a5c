#!/bin/bash
# Runs the image `annal`: one node, and the three of the compose file.
# In a network of its own, since they have their usual ports:
#   unshare --net tests/packages/containers.sh IMAGE       as root, with podman, podman-compose, iptables and curl
set -eu -o pipefail
image=$1
here=$(cd "$(dirname "$0")" && pwd)
files=$here/../../cluster/packaging/containers
work=$(mktemp -d)
event='{"stream": "Order-1", "events": [{"type": "Placed"}]}'

clean() {
	cd "$work"
	podman-compose -p annaltest down -v || true
	podman rm -f -v annal-test || true
	cd / && rm -rf "$work"
} >/dev/null 2>&1
trap clean EXIT

fail() {
	echo "FAILED: $*" >&2
	exit 1
}

# wait_for ADDRESS: until it would take an append
wait_for() {
	for _ in $(seq 120); do
		! curl --silent --fail --output "$work/ready" "http://$1/readyz?write" || return 0
		sleep 0.5
	done
	fail "$1 is not ready"
}

append() { curl --silent --show-error --fail --max-time 20 "http://$1/v1/append" -d "$event"; }

ip link set lo up
cp "$files/compose.yaml" "$work"
cd "$work"

podman run --detach --name annal-test --network host "$image" >/dev/null
wait_for 127.0.0.1:7001
append 127.0.0.1:7001 | grep -q '"version":1' || fail "one node: the first event"
podman healthcheck run annal-test || fail "the health check"
podman stop annal-test >/dev/null
podman start annal-test >/dev/null
wait_for 127.0.0.1:7001
append 127.0.0.1:7001 | grep -q '"version":2' || fail "one node: its events after a restart"
podman rm -f -v annal-test >/dev/null
echo "one node works"

podman run --rm --user 0 --volume "$work:/key" "$image" --make-cluster-key /key/cluster.key >/dev/null 2>&1
chown 701 cluster.key
podman run --detach --name annal-test --network host --volume "$work/cluster.key:/etc/annal/cluster.key:ro" \
	--env ANNAL_CLUSTER_KEY_FILE=/etc/annal/cluster.key "$image" >/dev/null
wait_for 127.0.0.1:7001
podman healthcheck run annal-test || fail "the health check where clients encrypt"
podman exec annal-test sh -c 'annal append Order-1 --type Placed --url "$(annald --print-connection)"' >/dev/null ||
	fail "an append with the cluster key"
podman rm -f -v annal-test >/dev/null
echo "a node with a cluster key works"

sed -i "s|image: annal|image: $image|" compose.yaml
podman-compose -p annaltest up -d >compose.log 2>&1 || { cat compose.log; fail "podman-compose"; }
wait_for 127.0.0.1:7001
append 127.0.0.1:7001 >/dev/null
podman kill annaltest_annal-2_1 >/dev/null
append 127.0.0.1:7001 | grep -q '"version":2' || fail "compose: an append after a node was killed"
podman-compose -p annaltest down -v >>compose.log 2>&1
echo "the nodes of compose.yaml work"
