#!/bin/sh
# Installs packages from conda-forge into a directory. Debian has only one version of Python and of Node.js.
# usage: tests/versions/fetch.sh PYTHON DIRECTORY NAME=VERSION...
set -eu
cd "$(dirname "$0")/../.."
python=$1 directory=$2
shift 2
if command -v micromamba >/dev/null; then
	exec micromamba create --quiet --yes --prefix "$directory" --override-channels --channel conda-forge "$@"
fi
rattler=build/runtimes/rattler
if [ ! -e $rattler/.complete ]; then
	"$python" -m venv --clear $rattler
	$rattler/bin/pip install --quiet --no-compile py-rattler==0.30.0
	touch $rattler/.complete
fi
exec $rattler/bin/python tests/runbooks/fetch_conda_package.py "$directory" "$@"
