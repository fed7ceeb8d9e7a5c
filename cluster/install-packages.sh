#!/bin/sh
# Installs those of the given Debian packages that are missing, with sudo when not run as root.
# Exit codes: 0 all are installed; otherwise the installation failed.
set -eu

if [ $# -eq 0 ] || [ "$1" = --help ]; then
	echo "usage: $0 PACKAGE..."
	exit 0
fi

# With `make ANY_SYSTEM=yes`, the user supplies the dependencies.
[ -z "${ANY_SYSTEM-}" ] || exit 0

states=$(dpkg-query -W -f ' ${Package}=${db:Status-Status} ' "$@" 2>/dev/null || true)
missing=
for package in "$@"; do
	case $states in
	*" ${package%:*}=installed "*) ;;
	*) missing="$missing $package" ;;
	esac
done
[ -n "$missing" ] || exit 0

as_root=
if [ "$(id -u)" -ne 0 ]; then
	if ! command -v sudo >/dev/null; then
		echo "missing packages:$missing" >&2
		echo "install them as root: apt-get install$missing" >&2
		exit 1
	fi
	as_root=sudo
fi
echo "installing$missing"
$as_root apt-get update -qq
# shellcheck disable=SC2086 # a list of words on purpose
$as_root env DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends $missing >/dev/null
