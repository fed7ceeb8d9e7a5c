#!/bin/sh
# Sets annal's version in every file that states it.
# usage: cluster/packaging/set-version.sh MAJOR.MINOR.PATCH[-dev]
set -eu
cd -P "$(dirname "$0")/../.."

number='(0|[1-9][0-9]?)'
if [ $# -ne 1 ] || ! echo "$1" | grep -qxE "$number\.$number\.$number(-dev)?"; then
	echo "usage: $0 VERSION, such as 4.5.6 or 4.6.0-dev; each number must be below 100" >&2
	exit 2
fi
version=$1
encoded=$(echo "$version" | awk -F '[.-]' '{ print $1 * 10000 + $2 * 100 + $3 }')

# replace BEFORE VALUE FILE...: replaces the version or number that follows the pattern BEFORE.
replace() {
	before=$1 value=$2
	shift 2
	for file in "$@"; do
		grep -qE "${before}[0-9]" "$file" || {
			echo "$0: cannot find the version in $file" >&2
			exit 1
		}
		sed -i -E "s|($before)[0-9]+(\.[0-9]+)*([-.]dev0?)?|\1$value|g" "$file"
	done
}

replace '^#define ANNAL_VERSION +"' "$version" client/c/annal.h
replace '^#define ANNAL_VERSION_NUMBER ' "$encoded" client/c/annal.h
replace '^__version__ = "' "$(echo "$version" | sed 's/-dev/.dev0/')" client/python/annal/__init__.py
replace '^  "version": "' "$version" package.json client/typescript/package.json
replace '^(app)?[Vv]ersion: ' "$version" cluster/packaging/chart/Chart.yaml
replace 'localhost/annal:' "$version" cluster/packaging/containers/compose.yaml \
	cluster/packaging/containers/kubernetes.yaml docs/operations/containers.md
echo "the version is now $version"
