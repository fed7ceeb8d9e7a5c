#!/bin/sh
# Installs Emmett and the TypeScript client in build/emmett, as a user would, and compiles the example there.
set -eu
cd "$(dirname "$0")/../../.."
here=$PWD/tests/frameworks/emmett
into=$PWD/build/emmett
tools=$PWD/build/typescript/package/node_modules
tests/clients/typescript/build.sh

mkdir -p "$into"
package=$(echo "$PWD"/build/typescript/user/annal-client-*.tgz)
if [ ! -e "$into/.complete" ] || [ -n "$(find "$package" -newer "$into/.complete")" ]; then
	echo "  FETCH Emmett into build/emmett"
	rm -rf "$into/node_modules" "$into/package.json"
	printf '{"private": true}\n' >"$into/package.json"
	(cd "$into" && npm install --prefer-offline --no-audit --no-fund --no-update-notifier --loglevel=error \
		--no-package-lock "$package" @event-driven-io/emmett@0.42.5 >&2)
	touch "$into/.complete"
fi

cp examples/cinema.mts "$into/cinema.mts"
(cd "$into" && "$tools/.bin/tsc" --strict --skipLibCheck --target es2022 --module nodenext --types node \
	--typeRoots "$tools/@types" cinema.mts)
cp "$here"/*js "$into/"
