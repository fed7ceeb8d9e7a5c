#!/bin/sh
# Installs a package from conda-forge into a directory, for programs that Debian lacks or has in an older version.
# usage: tests/versions/fetch.sh DIRECTORY NAME=VERSION
set -eu
cd "$(dirname "$0")/../.."
directory=$(realpath -m "$1") package=$2

# Installations share a package cache, so they run one at a time.
mkdir -p build/runtimes
exec 8>build/runtimes/conda.lock
flock 8

if command -v micromamba >/dev/null; then
	exec micromamba create --quiet --yes --prefix "$directory" --override-channels --channel conda-forge "$package"
fi
rattler=build/runtimes/rattler
if [ ! -e $rattler/.complete ]; then
	cluster/install-packages.sh python3-venv ca-certificates
	/usr/bin/python3 -m venv --clear $rattler
	$rattler/bin/pip install --quiet --no-compile py-rattler==0.30.2
	touch $rattler/.complete
fi
exec $rattler/bin/python tests/runbooks/fetch_conda_package.py "$directory" "$package"
