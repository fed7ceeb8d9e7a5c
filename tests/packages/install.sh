#!/bin/bash
# Creates a minimal Debian system in a temporary directory, and tests the tarball and the packages in it (run.sh).
# Mounts, processes and ports are in private namespaces, so the host's services are not affected.
# usage: tests/packages/install.sh SUITE TARBALL DEB...       as root
set -eu -o pipefail
here=$(cd "$(dirname "$0")" && pwd)

if [ "$1" != --inside ]; then
	root=$(mktemp -d "${TMPDIR:-/tmp}/annal-$1-XXXXXX")
	trap 'rm -rf --one-file-system "$root"' EXIT
	unshare --mount --pid --fork --kill-child --mount-proc "$0" --inside "$root" "$@"
	exit
fi
root=$2 suite=$3 tarball=$4
shift 4
clean_environment=(/usr/bin/env -i HOME=/root PATH=/usr/sbin:/usr/bin:/sbin:/bin LANG=C.UTF-8)

# Prints the command's output only if it fails.
quietly() {
	"$@" >"$root/step.log" 2>&1 || { tail -n 30 "$root/step.log"; echo "FAILED: $*"; exit 1; }
}

in_root() {
	chroot "$root" "${clean_environment[@]}" "$@"
}

mirror=$("$here/../../cluster/debian-mirror.sh")
[ -n "$mirror" ] || { echo "this system knows no Debian mirror: set DEBIAN_MIRROR" >&2; exit 1; }
echo "$suite: creating a minimal system from $mirror"
mount -t tmpfs -o mode=755 annal-test "$root" # dpkg syncs after every file
quietly debootstrap --variant=minbase "$suite" "$root" "$mirror"
mount -t proc proc "$root/proc"
mount --rbind /dev "$root/dev"
cp /etc/resolv.conf /etc/hosts "$root/etc/"
apt-config dump | { grep -i '^Acquire::https\?::Proxy' || true; } >"$root/etc/apt/apt.conf.d/proxy"
cp "$@" "$here/run.sh" "$root/root/"

echo "$suite: running the tarball's programs before any library is installed"
tar -xf "$tarball" -C "$root/opt" --strip-components 1
in_root /opt/bin/annald --version
in_root /opt/bin/annal --version

echo "$suite: installing the packages"
quietly in_root sh -c 'apt-get update -qq && apt-get install -y -qq --no-install-recommends /root/*.deb'
"${CC:-cc}" -I"$root/usr/include" "$here/../../examples/orders.c" "$root"/usr/lib/*/libannal.so -o "$root/root/example"

# The nodes use their default ports, so they get a private network.
unshare --net sh -c 'ip link set lo up; exec "$@"' - chroot "$root" "${clean_environment[@]}" bash /root/run.sh
echo "$suite: the packages work"
