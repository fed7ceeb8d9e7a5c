#!/bin/sh
# Checks the dashboard against the TypeScript types that Grafana publishes on npm.
set -eu
cd "$(dirname "$0")/../.."
tools=$PWD/build/grafana-tools
mkdir -p "$tools"
if ! cmp -s tests/monitoring/package.json "$tools/node_modules/.of"; then
	cp tests/monitoring/package.json "$tools/"
	(cd "$tools" && npm install --ignore-scripts --no-audit --no-fund --no-package-lock --loglevel=error >&2)
	cp tests/monitoring/package.json "$tools/node_modules/.of"
fi
cat tests/monitoring/dashboard.ts cluster/monitoring/dashboard.json >"$tools/dashboard.ts"
cd "$tools"
node_modules/.bin/tsc --noEmit --strict --skipLibCheck --module preserve --moduleResolution bundler dashboard.ts
echo "monitoring: the dashboard matches Grafana's types"
