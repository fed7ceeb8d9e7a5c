#!/bin/bash
# Builds an image with the project's Containerfile, and imports it on every machine. Run it inside the test cluster.
# usage: load-image.sh NAME DIRECTORY [INSTRUCTION]     DIRECTORY/image is the output of cluster/packaging/image.sh
set -euo pipefail
name=$1 files=$(realpath "$2")
work=$(mktemp -d -p "$CLUSTER_STATE")
trap 'rm -rf "$work"' EXIT

echo "loading the image $name"
cat "$(dirname "$0")/../../cluster/packaging/containers/Containerfile" - <<<"${3-}" >"$work/Containerfile"
# Podman's storage and locks disappear with this mount namespace.
unshare --mount bash -es "$name" "$files" "$work" <<'END'
for directory in /run /var/lib /var/cache /dev/shm; do mount -t tmpfs tmpfs $directory; done
podman="podman --storage-driver vfs --cgroup-manager cgroupfs --events-backend none --runtime runc"
$podman build --quiet --layers=false --format docker --build-context "build=$2" --tag "$1" "$3" >/dev/null
$podman save --quiet --output "$3/image.tar" "$1"
END
for machine in "$CLUSTER_STATE"/machine-*.pid; do
	nsenter --target "$(cat "$machine")" --mount ctr --namespace k8s.io images import "$work/image.tar" >/dev/null
done
