#!/bin/sh
# Prints the license notices of the third-party code inside the programs: libraft, msgpack-c, libmd, nanopb, the web UI's
# JavaScript libraries, and any further Debian packages that the caller includes.
# usage: cluster/packaging/notices.sh [--versions] [--static] [PACKAGE...]
#   --versions   prints only each package's name and version
#   --static     adds the libraries that the tarball's programs link statically
set -eu
cd -P "$(dirname "$0")/../.."
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

versions=
if [ "${1-}" = --versions ]; then
	versions=yes
	shift
fi
if [ "${1-}" = --static ]; then
	shift
	set -- libuv1-dev libllhttp-dev libnghttp2-dev libpcre2-dev liblmdb-dev liblz4-dev libjansson-dev libxxhash-dev \
		libzstd-dev zlib1g-dev "$@"
fi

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
	if [ -n "$versions" ]; then
		case $package in
		libraft-dev) version=$(dpkg-deb --field build/libraft/libraft-dev_*.deb Version) ;;
		*) version=$(dpkg-query --show --showformat '${Version}\n' "$package") ;;
		esac
		echo "${package%-dev} $version" | head -n 1
		continue
	fi
	text=/usr/share/doc/$package/copyright
	[ "$package" != libraft-dev ] || text=build/libraft/copyright
	printf '==== %s ====\n\n' "${package%-dev}"
	cat "$text"
	echo
done >"$work/notices"
cat "$work/notices"
[ -z "$versions" ] || exit 0

# Debian's notices refer to common licenses by path. The LGPL version 3 of libraft also incorporates the GPL.
{
	printf '%s\n' LGPL-3 GPL-3
	sed -n 's|.*/usr/share/common-licenses/\([A-Za-z0-9.-]*[A-Za-z0-9]\).*|\1|p' "$work/notices"
} | sort -u | while read -r license; do
	printf '==== %s ====\n\n' "$license"
	cat "/usr/share/common-licenses/$license"
	echo
done
