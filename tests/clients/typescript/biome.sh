#!/bin/sh
# Lints what is written in TypeScript and JavaScript: `biome.sh check [--write]`. Without npm, or
# a network to fetch the linter from, it says so, and all is well.
set -eu
cd "$(dirname "$0")/../../.."
if ! command -v npm >/dev/null; then
	echo "lint: TypeScript is left out, there is no npm"
	exit
fi
tests/clients/typescript/build.sh tools || {
	echo "lint: TypeScript is left out, its linter could not be fetched"
	exit
}
cd client/typescript
exec ../../build/typescript/package/node_modules/.bin/biome "$@" --error-on-warnings --log-level=error \
	src examples ./*.js ./*.json ../../tests/clients/typescript ../../tests/read_models ../../tests/frameworks/emmett \
	../../examples/courses.ts ../../examples/cinema.ts ../../tests/faults/applications ../../tests/tokens ../../tests/timers \
	../../tests/compat/moved ../../tests/tracing ../../tests/declared_tags ../../tests/hosts
