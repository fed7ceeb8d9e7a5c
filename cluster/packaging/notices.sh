#!/bin/sh
# Prints the license notices of the third-party code inside the programs: libraft, msgpack-c, libmd, nanopb, the web UI's
# JavaScript libraries, and any further libraries that the caller links statically.
# usage: cluster/packaging/notices.sh [PACKAGE...]      Debian development packages of those further libraries
set -eu
cd -P "$(dirname "$0")/../.."
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

# The bundler knows which libraries the web UI imports, directly or not.
NODE_PATH=/usr/share/nodejs esbuild node/http/page/src/main.tsx --bundle --main-fields=module,main --log-level=error \
	--outfile="$work/page.js" --metafile="$work/inputs.json"
grep -o '/usr/share/nodejs/[^"]*' "$work/inputs.json" | sort -u | xargs dpkg-query --search >"$work/owners"
web_packages=$(cut -d: -f1 "$work/owners" | sort -u)

for package in libraft-dev libmsgpack-c-dev libmd-dev libnanopb-dev "$@" $web_packages; do
	case $package in # the alternatives on Debian 12
	libmsgpack-c-dev) [ -e "/usr/share/doc/$package/copyright" ] || package=libmsgpack-dev ;;
	libllhttp-dev) [ -e "/usr/share/doc/$package/copyright" ] || package=libhttp-parser-dev ;;
	esac
	text=/usr/share/doc/$package/copyright
	[ "$package" = libraft-dev ] && [ -e build/libraft/copyright ] && text=build/libraft/copyright
	printf '==== %s ====\n\n' "${package%-dev}"
	cat "$text"
	echo
done >"$work/notices"
cat "$work/notices"

# Debian's notices refer to common licenses by path. The LGPL version 3 of libraft also incorporates the GPL.
{
	printf '%s\n' LGPL-3 GPL-3
	sed -n 's|.*/usr/share/common-licenses/\([A-Za-z0-9.-]*[A-Za-z0-9]\).*|\1|p' "$work/notices"
} | sort -u | while read -r license; do
	printf '==== %s ====\n\n' "$license"
	cat "/usr/share/common-licenses/$license"
	echo
done
