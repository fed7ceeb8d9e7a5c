#!/bin/sh
# Builds the Python client's own wheel, which is the one for PyPI, and checks its metadata.
# usage: cluster/packaging/client_wheel.sh OUTPUT_DIRECTORY
set -eu
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

# setuptools writes into the source directory, so it gets a copy.
cp -rL "$(dirname "$0")/../../client/python" "$work/source"
rm -rf "$work/source/build"
"$(dirname "$0")/../../tests/versions/python" -m venv "$work/tools"
"$work/tools/bin/pip" install --quiet --no-compile 'twine>=7'
"$work/tools/bin/pip" wheel --quiet --no-deps --wheel-dir "$work/wheel" "$work/source"
"$work/tools/bin/twine" check --strict "$work"/wheel/*.whl
cp "$work"/wheel/*.whl "$1"
