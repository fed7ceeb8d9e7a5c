#!/bin/sh
# Lints the web UI's sources and checks their types: `lint.sh check [--write]`. `lint.sh tools` only installs the tools.
set -eu
cd "$(dirname "$0")/../.."
page=$PWD/node/http/page
tools=$PWD/build/page-tools
mkdir -p "$tools"
if ! cmp -s "$page/package.json" "$tools/node_modules/.of"; then
	cp "$page/package.json" "$tools/"
	(cd "$tools" && npm install --ignore-scripts --no-audit --no-fund --no-package-lock --loglevel=error >&2)
	cp "$page/package.json" "$tools/node_modules/.of"
fi
[ "${1-}" = tools ] && exit
(cd "$page" && "$tools/node_modules/.bin/biome" "$@" --error-on-warnings --log-level=error .)
# Types are looked for beside the sources, or above them.
cp "$page/tsconfig.json" "$tools/"
ln -sfn "$page/src" "$tools/src"
(cd "$tools" && node_modules/.bin/tsc --preserveSymlinks)
