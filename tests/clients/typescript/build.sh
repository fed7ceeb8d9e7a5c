#!/bin/sh
# Builds the TypeScript client in build/typescript/package and installs it as a user would, from the packed tarball, in
# build/typescript/user. What npm brings stays there until package.json asks for something else. `build.sh tools` brings
# only that.
set -eu
cd "$(dirname "$0")/../../.."
source=$PWD/client/typescript
package=$PWD/build/typescript/package
user=$PWD/build/typescript/user
mkdir -p "$package" "$user"
npm() { command npm --no-audit --no-fund --no-update-notifier --loglevel=error "$@"; }

if ! cmp -s "$source/package.json" "$package/node_modules/.of"; then
	echo "  FETCH what the TypeScript client is built with"
	cp "$source/package.json" "$source/.npmrc" "$package/"
	(cd "$package" && npm install --ignore-scripts >&2)
	cp "$source/package.json" "$package/node_modules/.of"
	rm -f "$user/.complete"
fi
[ "${1-}" = tools ] && exit
if [ ! -e "$user/.complete" ] || [ -n "$(find "$source" -newer "$user/.complete" -type f)" ]; then
	echo "  TSC   client/typescript"
	rm -rf "$package/src" "$package/dist" "$package/examples" "$user"/annal-client-*.tgz
	cp -r "$source/src" "$source/examples" "$source"/tsconfig*.json "$source/mark-modules.js" "$source/inline-worker.js" "$source/README.md" "$source/LICENSE" "$package/"
	(cd "$package" && npm run --silent build && npm pack --ignore-scripts --pack-destination "$user" >/dev/null)
	cd "$user"
	rm -rf package-lock.json node_modules/.package-lock.json node_modules/@annal
	printf '{"private": true}\n' >package.json
	# The package is built with TypeScript 7, but must also work in projects that use TypeScript 5.
	npm install --prefer-offline ./annal-client-*.tgz typescript@5.9.3 >&2
	touch .complete
fi
