#!/bin/sh
# Lints the TypeScript and JavaScript files.
#
# usage: biome.sh check [--write]
set -eu
cd "$(dirname "$0")/../../.."
tests/clients/typescript/build.sh tools
cd client/typescript
exec ../../build/typescript/package/node_modules/.bin/biome "$@" --error-on-warnings --log-level=error \
	src examples ./*.js ./*.json ../../tests/clients/typescript ../../tests/read_models ../../tests/frameworks/emmett \
	../../examples/courses.mts ../../examples/cinema.mts ../../tests/faults/applications ../../tests/tokens ../../tests/timers \
	../../tests/compat/counter.js ../../tests/tracing ../../tests/declared_tags ../../tests/hosts
