#!/bin/sh
# Runs a make target in a container. The Makefile uses this script on a system that cannot build annal.
#
# usage: cluster/in-container.sh demo | failover | test | image
#   CONTAINER_ENGINE   the engine (default: docker, or else podman, whichever is running)
#   BASE_IMAGE         a Debian 12 or 13 image to build in (default: the Containerfile's)
#   ANNAL_DEMO_PORT    the demo's base port (default 7000)
#   ARGS               the options of `make failover`
# Exit codes: 0 success; 2 invalid usage; otherwise the target or the engine failed.
#
# It must work with a POSIX shell and the tools of macOS. Nothing is mounted, so it also works with an engine in a virtual
# machine, and under SELinux.
set -eu
cd "$(dirname "$0")/.."

readonly CONTAINERFILE=cluster/packaging/containers/Containerfile DEMO=annal-demo LABEL=annal.sources
# Git for Windows' shell would rewrite the container's paths.
export MSYS_NO_PATHCONV=1 MSYS2_ARG_CONV_EXCL='*'

die() {
	printf '%s\n' "$@" >&2
	exit 1
}

# Sets `engine` to the first engine that responds.
find_engine() {
	problems=
	for engine in ${CONTAINER_ENGINE:-docker podman}; do
		command -v "$engine" >/dev/null || continue
		problem=$("$engine" info 2>&1 >/dev/null) && return
		problems="$problems
\`$engine info\` failed: $problem"
	done
	[ -z "$problems" ] ||
		die "\`make $goal\` needs a running container engine on this system. Start Docker, or run \`podman machine start\`.$problems"
	[ -z "${CONTAINER_ENGINE-}" ] || die "CONTAINER_ENGINE=$CONTAINER_ENGINE is not installed. Install it, or unset the variable."
	die "This system cannot build annal, so \`make $goal\` runs in a container. Install Docker or Podman, and run it again:" \
		"  macOS, Windows   Docker Desktop or Podman Desktop" \
		"  Fedora, RHEL     sudo dnf install podman" \
		"  other Linux      the package podman or docker" \
		"To build without a container, see \"Build on another distribution\" in docs/reference/deployment.md."
}

# Prints a checksum of what goes into an image. Git's own files are left out, because even `git status` changes them.
checksum_sources() {
	{
		echo "${BASE_IMAGE-}"
		find . \( -name build -o -path ./.git -o -path ./client/typescript/dist -o -name __pycache__ -o -name node_modules \
			-o -name '*.egg-info' -o -name .DS_Store \) -prune -o -type f -exec cksum {} +
	} | LC_ALL=C sort | cksum | tr ' ' -
}

# build OPTION...: builds the Containerfile. Podman's default format would drop the health check.
build() {
	BUILDAH_FORMAT=docker "$engine" build --file $CONTAINERFILE ${BASE_IMAGE:+--build-arg "BASE=$BASE_IMAGE"} "$@" . ||
		die "The image could not be built. The build downloads Debian's image and packages, so it needs a network connection."
}

# Sets `image` to an image that has the goal's programs, built from the current sources.
prepare_image() {
	image=localhost/annal-$goal sources=$(checksum_sources)
	if [ "$("$engine" image inspect --format "{{index .Config.Labels \"$LABEL\"}}" "$image" 2>/dev/null)" = "$sources" ]; then
		echo "Reusing the image $image."
		return
	fi
	echo "Building the image $image, which takes several minutes the first time."
	build --target commands --build-arg "GOAL=$goal" --label "$LABEL=$sources" --tag "$image"
}

# The clusters are kept in a volume, so that the next demo finds and keeps any events that a user has added.
run_demo() {
	port=${ANNAL_DEMO_PORT:-7000}
	case $port in
	[1-9][0-9][0-9][0-9] | [1-6][0-9][0-9][0-9][0-9]) ;;
	*) die "ANNAL_DEMO_PORT must be a port number from 1024, such as 7400, not '$port'" ;;
	esac
	prepare_image
	if label=$("$engine" container inspect --format "{{index .Config.Labels \"$LABEL\"}}" $DEMO 2>/dev/null); then
		case $label in
		[0-9]*) "$engine" rm --force $DEMO >/dev/null ;;
		*) die "Another container has the name $DEMO. Rename it with: $engine rename $DEMO NEW-NAME" ;;
		esac
	fi
	ports=$((port + 1))-$((port + 3))
	# As the first process, bash collects the nodes that have exited.
	if ! "$engine" run --detach --name $DEMO --publish "127.0.0.1:$ports:$ports" \
		--volume $DEMO:/annal/build/demo --env TMPDIR=/annal/build/demo \
		--env "ANNAL_URL=annal://127.0.0.1:$((port + 1)),127.0.0.1:$((port + 2)),127.0.0.1:$((port + 3))" \
		"$image" bash -c 'trap exit TERM; sleep infinity & wait' >/dev/null; then
		"$engine" rm --force $DEMO >/dev/null 2>&1 || true
		die "The container did not start. If the ports $ports are in use, choose others: ANNAL_DEMO_PORT=7400 make demo"
	fi
	"$engine" exec --env "ANNAL_DEMO_PORT=$port" --env "ANNAL_DEMO_SECONDS=${ANNAL_DEMO_SECONDS:-10}" \
		--env "DEMO_ENGINE=$engine" --env DEMO_CONTAINER=$DEMO $DEMO cluster/demo.sh ||
		die "These paths are in the container. Look around: $engine exec -it $DEMO bash" "Remove it: $engine rm --force $DEMO"
}

# Runs a test in a new container, which is kept only if the test fails.
run_test() {
	prepare_image
	container=annal-$goal-$$
	# A signal to the engine would reach only make, and not the processes that it waits for.
	trap '"$engine" rm --force "$container" >/dev/null 2>&1; exit 130' HUP INT TERM
	"$engine" run --name "$container" --env PYTHONUNBUFFERED=1 --env "ARGS=${ARGS-}" "$image" make --no-print-directory "$goal" &
	wait $! || die "To copy a log that is named above from the container, run: $engine cp $container:PATH ." "Remove it: $engine rm $container"
	"$engine" rm "$container" >/dev/null
}

build_release_image() {
	version=$(sed -n 's/^#define ANNAL_VERSION  *"\(.*\)"$/\1/p' client/c/annal.h)
	build --tag "localhost/annal:$version" --tag localhost/annal:latest
	echo "localhost/annal:$version"
}

goal=${1-}
case $goal in
demo) action=run_demo ;;
failover | test) action=run_test ;;
image) action=build_release_image ;;
*)
	sed -n '4,8s/^# //p' cluster/in-container.sh >&2
	exit 2
	;;
esac
find_engine
echo "This system cannot build annal, so \`make $goal\` runs in a container, with $engine."
$action
