#!/bin/sh
# Prints the Debian packages that the build needs. The list is not in the Makefile, so that the container build can
# install it before it copies the sources.
# usage: cluster/build-packages.sh OS_RELEASE_FILE

ID='' VERSION_ID=''
# shellcheck source=/dev/null
[ ! -r "$1" ] || . "$1"

echo gcc binutils esbuild node-d3-array node-d3-scale node-d3-shape node-preact libc6-dev libuv1-dev liblmdb-dev \
	libxxhash-dev libjansson-dev liblz4-dev libmd-dev libssl-dev libzstd-dev zlib1g-dev zstd debian-archive-keyring \
	xz-utils libnghttp2-dev libpcre2-dev libnanopb-dev nanopb
compiler=$(sh "$(dirname "$0")/compiler.sh" "$1")
[ "$compiler" = gcc ] || echo "$compiler"
# Debian 13 is the first to have llhttp, and it renamed msgpack-c's package.
if [ "$ID" = debian ] && [ "${VERSION_ID:-13}" -ge 13 ]; then
	echo libllhttp-dev libmsgpack-c-dev
else
	echo libhttp-parser-dev libmsgpack-dev
fi
# On other systems, debootstrap supplies the address of the Debian mirror from which libraft is fetched.
[ "$ID" = debian ] || echo debootstrap
