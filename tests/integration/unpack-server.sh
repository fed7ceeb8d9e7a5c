#!/bin/sh
# Unpacks a server's Debian package into build/servers, unless the package is installed. Installing it would start a
# system service, which a test suite must not do. Only the libraries that the server needs are installed.
# usage: tests/integration/unpack-server.sh postgresql|pgbouncer|prometheus...
set -eu
cd "$(dirname "$0")/../.."
into=$PWD/build/servers
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

# Private package lists need no root, and leave the system's lists as they are.
apt() {
	program=$1
	shift
	"$program" -qq -o Dir::State::lists="$work/lists" -o Dir::Cache="$work" -o APT::Sandbox::User="$(id -un)" \
		-o Acquire::Languages=none "$@"
}

dependencies() {
	apt apt-cache -q=0 depends "$@" | sed -n 's/^  Depends: \([a-z].*\)/\1/p'
}

for server in "$@"; do
	[ "$(dpkg-query -W -f '${db:Status-Status}' "$server" 2>/dev/null)" != installed ] || continue
	[ ! -e "$into/.$server" ] || continue
	echo "  FETCH $server into build/servers"
	mkdir -p "$into" "$work/$server"
	[ -d "$work/lists" ] || { mkdir -p "$work/lists/partial" && apt apt-get update; }
	packages=$server
	if [ "$server" = postgresql ]; then # an empty package that depends on the current version
		version=$(dependencies postgresql | sed -n 's/^postgresql-\([0-9][0-9]*\)$/\1/p')
		packages="postgresql-$version postgresql-client-$version"
	elif [ "$server" = prometheus ]; then # since Debian 13, promtool has its own package
		packages="prometheus $(dependencies prometheus | grep -x promtool || true)"
	fi
	# shellcheck disable=SC2046,SC2086 # lists of packages
	cluster/install-packages.sh tzdata $(dependencies $packages | grep '^lib' | grep -v '^libjs-' | sort -u)
	# shellcheck disable=SC2086
	(cd "$work/$server" && apt apt-get download $packages)
	for package in "$work/$server"/*.deb; do
		dpkg-deb --extract "$package" "$into"
	done
	touch "$into/.$server"
done
