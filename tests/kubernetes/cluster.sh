#!/bin/bash
# A private Kubernetes cluster with three machines and annal's image. Requires root, and `make kubernetes-tools`.
#
# usage: tests/kubernetes/cluster.sh run COMMAND...    start a cluster, run the command in it, and remove the cluster
#        tests/kubernetes/cluster.sh exec COMMAND...   run a command in the cluster that is running
#        tests/kubernetes/cluster.sh stop              remove the cluster that is running
#
# The cluster has its own network, mount and PID namespaces, so it has no route out and ends with its first process.
set -euo pipefail
root=$(realpath "$(dirname "$0")/../..")
tools=$root/build/kubernetes
state=$tools/state
version=$(sed -nE 's/^#define ANNAL_VERSION +"(.*)"$/\1/p' "$root/client/c/annal.h")
path=$(printf '%s:' "$tools"/*/bin "$root/build/servers/usr/bin" "$root/build/packages/linked")/usr/sbin:/usr/bin:/sbin:/bin
# The caller's proxies and Kubernetes credentials stay outside.
environment=(env -i "PATH=$path" "HOME=$state" "TERM=${TERM:-dumb}" LANG=C.UTF-8 "KUBECONFIG=$state/kubeconfig"
	"IMAGE=localhost/annal:$version" "CLUSTER_STATE=$state" "CLUSTER_LOGS=$tools/logs")

fail() {
	echo "$0: $*" >&2
	exit 1
}

# Prints the process ID of the running cluster's first process.
first_process() {
	if [ ! -e "$state/owner" ] || flock --nonblock "$tools/lock" true; then
		fail "no cluster is running; start one with 'make kubernetes-cluster'"
	fi
	pgrep --parent "$(cat "$state/owner")"
}

# Lists the control groups of containerd's containers, children first.
control_groups() {
	find /sys/fs/cgroup -depth -type d \( -name k8s.io -o -path '*/k8s.io/*' \)
}

remove_cluster() {
	local first
	trap '' INT TERM HUP
	if first=$(pgrep --parent "$owner"); then kill -KILL "$first"; fi
	wait
	# A group that another cluster is using cannot be removed.
	control_groups | grep -vxFf "$state/control-groups" | xargs -r rmdir || true
	rm -rf "$state"
}

[ "$(id -u)" = 0 ] || fail "run this script as root, or with sudo"
case ${1-}:${2+command} in
run:command)
	exec 9>"$tools/lock"
	flock --nonblock 9 || fail "a cluster is already running; remove it with '$0 stop'"
	rm -rf "$state" "$tools/logs"
	mkdir -m 700 "$state"
	install -d -o "$(stat -c %u "$tools")" "$tools/logs"
	control_groups >"$state/control-groups"
	"${environment[@]}" setpriv --pdeathsig KILL unshare --net --mount --ipc --pid --mount-proc --kill-child \
		"$root/tests/kubernetes/control-plane.sh" "${@:2}" <&0 &
	owner=$!
	trap remove_cluster EXIT
	echo "$owner" >"$state/owner"
	wait "$owner"
	;;
exec:command)
	first=$(first_process)
	[ -e "$state/ready" ] || fail "the cluster is still starting"
	exec nsenter --target "$first" --net --mount --ipc --pid env --chdir "$PWD" "${environment[@]}" "${@:2}"
	;;
stop:)
	first=$(first_process)
	kill "$first"
	flock "$tools/lock" true
	;;
*) fail "expected 'run COMMAND...', 'exec COMMAND...' or 'stop'" ;;
esac
