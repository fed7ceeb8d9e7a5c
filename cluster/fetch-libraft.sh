#!/bin/sh
# Downloads Debian 12's libraft 0.15.0 into a directory, for systems that have another version or none.
# apt uses private package lists and checks Debian's signature. This needs no root and does not change the system.
#
# usage: cluster/fetch-libraft.sh DIRECTORY     creates DIRECTORY/include/raft.h and DIRECTORY/lib/libraft.a
# DEBIAN_MIRROR=URL: the mirror to use instead of the one that cluster/debian-mirror.sh finds.
# Exit codes: 0 success, 1 failure, with the reason on stderr.
set -eu

readonly SUITE=bookworm VERSION=0.15.0

die() {
	echo "libraft: $1" >&2
	exit 1
}

if [ $# -ne 1 ] || [ "$1" = --help ]; then
	sed -n '2,7s/^# \{0,1\}//p' "$0"
	exit 0
fi

for program in apt-get dpkg-deb; do
	command -v "$program" >/dev/null ||
		die "version $VERSION comes from Debian $SUITE, and this system has no $program.
Build annal on Debian or Ubuntu, or install libraft $VERSION with its header yourself"
done

keyring=/usr/share/keyrings/debian-archive-keyring.gpg
[ -r "$keyring" ] || die "$keyring is missing; it is needed to check Debian's signature.
As root: apt-get install debian-archive-keyring"

mirror=$("$(dirname "$0")/debian-mirror.sh")
[ -n "$mirror" ] || die "version $VERSION comes from Debian $SUITE, but this system knows no Debian mirror.
Run make deps-build, or specify a mirror: DEBIAN_MIRROR=http://HOST/debian make"

folder=$1
work=$folder.new
rm -rf "$work"
mkdir -p "$work/lists/partial" "$work/cache/archives/partial" "$work/package"
work=$(cd "$work" && pwd)
trap 'rm -rf "$work"' EXIT
echo "deb [signed-by=$keyring] $mirror $SUITE main" >"$work/sources"

# As root apt would else download as a user who may not write here.
apt() {
	apt-get -qq -o Dir::Etc::sourcelist="$work/sources" -o Dir::Etc::sourceparts=/dev/null \
		-o Dir::Etc::preferences=/dev/null -o Dir::Etc::preferencesparts=/dev/null \
		-o Dir::State::lists="$work/lists" -o Dir::Cache="$work/cache" \
		-o APT::Sandbox::User="$(id -un)" -o APT::Update::Error-Mode=any \
		-o Acquire::Languages=none "$@"
}

echo "  FETCH libraft $VERSION from Debian $SUITE into $folder"
if ! (cd "$work" && apt update && apt download "libraft-dev=$VERSION*") >"$work/log" 2>&1; then
	cat "$work/log" >&2
	die "cannot download version $VERSION from $mirror: check the network connection.
If the mirror no longer has $SUITE, specify an archive mirror: DEBIAN_MIRROR=http://HOST/debian make"
fi
dpkg-deb -x "$work"/libraft-dev_*.deb "$work/package"
rm -rf "$folder"
mkdir -p "$folder/lib"
mv "$work/package/usr/include" "$folder/include"
mv "$work"/package/usr/lib/*/libraft.a "$folder/lib"
mv "$work/package/usr/share/doc/libraft-dev/copyright" "$folder/"
