#!/bin/sh
# Unpacks Debian 12's build of libraft 0.15.0 into a directory. The package must have the SHA-256 that this script records.
# This needs no root and does not change the system.
#
# usage: cluster/fetch-libraft.sh DIRECTORY [CPU]
# Creates DIRECTORY/include/raft.h and DIRECTORY/lib/libraft.a, for the CPU that `uname -m` prints unless CPU is given.
# The package comes from the first of these sources:
#   LIBRAFT_FILE=FILE     a local copy; no other source is tried then
#   apt                   from DEBIAN_MIRROR=URL, or from the mirror that cluster/debian-mirror.sh finds
#   LIBRAFT_URL=URL       a copy that curl downloads
#   curl                  from that mirror, on a system without apt
# LIBRAFT_SHA256=SUM replaces the recorded checksum, for example on another CPU.
# Exit codes: 0 success, 1 failure, with the reason on stderr.
set -eu

readonly SUITE=bookworm VERSION=0.15.0-1 KEYRING=/usr/share/keyrings/debian-archive-keyring.gpg

die() {
	echo "libraft: $1" >&2
	exit 1
}

if [ $# -eq 0 ] || [ "$1" = --help ]; then
	sed -n '2,13s/^# \{0,1\}//p' "$0"
	exit 0
fi

case ${2:-$(uname -m)} in
x86_64) architecture=amd64 sum=d0883ccee61281e1f406dcef1a6a296d6bd80f81abd725d24c704d7950ed4fcc ;;
aarch64) architecture=arm64 sum=f9e6468465f90365b1039ea780ac4cd4705db83d708b58006afba1c9d4b4d305 ;;
*) architecture=$(dpkg --print-architecture 2>/dev/null || uname -m) sum='' ;;
esac
sum=${LIBRAFT_SHA256:-$sum}
name=libraft-dev_${VERSION}_$architecture.deb
[ -n "$sum" ] || die "no checksum is recorded for $name; set LIBRAFT_SHA256"

directory=$1
mirror=$("$(dirname "$0")/debian-mirror.sh")
path=pool/main/r/raft/$name
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

# verify SOURCE: checks the package in $work.
verify() {
	found=$(sha256sum <"$work/$name" | cut -d' ' -f1)
	[ "$found" != "$sum" ] || return 0
	echo "libraft: the package from $1 has SHA-256 $found; expected $sum" >&2
	return 1
}

# Uses private package lists. As root, apt would otherwise download as a user who may not write here.
private_apt() {
	apt-get -qq -o Dir::Etc::sourcelist="$work/sources" -o Dir::Etc::sourceparts=/dev/null \
		-o Dir::Etc::preferences=/dev/null -o Dir::Etc::preferencesparts=/dev/null \
		-o Dir::State::lists="$work/lists" -o Dir::Cache="$work/cache" \
		-o APT::Sandbox::User="$(id -un)" -o APT::Update::Error-Mode=any \
		-o APT::Architecture="$architecture" -o APT::Architectures="$architecture" \
		-o Acquire::Languages=none "$@" >&2
}

from_apt() {
	command -v apt-get >/dev/null && [ -r "$KEYRING" ] && [ -n "$mirror" ] || return 1
	mkdir -p "$work/lists/partial" "$work/cache/archives/partial"
	echo "deb [signed-by=$KEYRING] $mirror $SUITE main" >"$work/sources"
	(cd "$work" && private_apt update && private_apt download "libraft-dev=$VERSION") && verify "$mirror"
}

# from_url URL SOURCE: downloads the package, unless the URL is empty. Messages call it SOURCE.
from_url() {
	[ -n "$1" ] && curl --fail --silent --show-error --location --connect-timeout 30 --output "$work/$name" "$1" && verify "$2"
}

echo "  FETCH $name into $directory"
if [ -n "${LIBRAFT_FILE-}" ]; then
	{ cp "$LIBRAFT_FILE" "$work/$name" && verify "$LIBRAFT_FILE"; } || die "LIBRAFT_FILE must be a copy of $name"
else
	from_apt || from_url "${LIBRAFT_URL-}" LIBRAFT_URL || from_url "${mirror:+${mirror%/}/$path}" "$mirror" ||
		die "cannot download $name with apt or curl. Every Debian mirror has it, as
  $path
Choose a mirror from https://www.debian.org/mirror/list, and add one of these to the make command:
  DEBIAN_MIRROR=http://HOST/debian   to download the file from there
  LIBRAFT_FILE=FILE                  if you have saved the file yourself, in any directory
  LIBRAFT_URL=URL                    to download another copy"
fi

(cd "$work" && ar x "$name" data.tar.xz && tar --no-same-owner -xf data.tar.xz) || die "cannot unpack $name; install ar, tar and xz"
mkdir -p "$directory/lib" "$directory/include"
cp "$work"/usr/lib/*/libraft.a "$directory/lib"
cp "$work/$name" "$work/usr/share/doc/libraft-dev/copyright" "$directory"
cp -R "$work/usr/include/raft" "$directory/include"
# The Makefile takes this header as the sign that the directory is complete.
cp "$work/usr/include/raft.h" "$directory/include/raft.h.new"
mv "$directory/include/raft.h.new" "$directory/include/raft.h"
