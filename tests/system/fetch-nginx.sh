#!/bin/sh
# Unpacks the distribution's nginx into a directory, unless nginx is installed. Installing the package would start a
# web server on port 80, which a test suite must not do.
# usage: tests/system/fetch-nginx.sh DIRECTORY      the program is then DIRECTORY/usr/sbin/nginx
set -eu

PATH=$PATH:/usr/sbin:$1/usr/sbin
command -v nginx >/dev/null && exit 0

echo "  FETCH nginx into $1"
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
mkdir -p "$1" "$work/lists/partial"
# Private package lists need no root, and leave the system's lists as they are.
apt() {
	apt-get -qq -o Dir::State::lists="$work/lists" -o Dir::Cache="$work" -o APT::Sandbox::User="$(id -un)" \
		-o Acquire::Languages=none "$@"
}
(cd "$work" && apt update && apt download nginx)
dpkg-deb --extract "$work"/nginx_*.deb "$1"
