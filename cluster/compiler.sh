#!/bin/sh
# Prints the name of the C compiler, which is also that of its package: gcc if it supports C23, and otherwise the newest
# clang that the system offers.
# usage: cluster/compiler.sh OS_RELEASE_FILE [--clang]     --clang prints the clang in any case

if [ "${2-}" != --clang ] && gcc -std=c23 -fsyntax-only -x c - >/dev/null 2>&1 <<'END'; then
#include <stdckdint.h>
enum typed : unsigned char { MEMBER };
constexpr int constant = 1;
const unsigned char embedded[] = {
#embed "/dev/null" if_empty(0)
};
END
	echo gcc
	exit
fi

ID='' VERSION_ID='' VERSION_CODENAME='' DEBIAN_CODENAME='' UBUNTU_CODENAME=''
# shellcheck source=/dev/null
[ ! -r "$1" ] || . "$1"

# The default clang of these systems and their derivatives is older. Version 19 is the first with #embed.
case "$ID $VERSION_ID ${UBUNTU_CODENAME:-${DEBIAN_CODENAME:-$VERSION_CODENAME}}" in
'debian 12 '* | *' bookworm' | *' daedalus')
	# Only the security archive has clang-22, and a system from debootstrap does not use that archive.
	if apt-get indextargets --no-release-info 2>/dev/null | grep -q bookworm-security; then
		echo clang-22
	else
		echo clang-19
	fi
	;;
'debian 13 '*) echo clang-22 ;;
*' noble') echo clang-19 ;;
*) echo clang ;;
esac
