#!/bin/sh
# Provides the project's Python, with the test packages, or its Node.js in build/runtimes/NAME/bin. It uses the system's
# program if that has the required version, and otherwise fetches one from conda-forge.
# usage: tests/versions/install.sh python|node
set -eu
cd -P "$(dirname "$0")/../.."
name=${1-}
directory=$PWD/build/runtimes/$name
fetched=$directory-conda

install_python() {
	# The caller's settings are meant for the tests, not for pip.
	unset PYTHONPATH PYTHONWARNINGS
	base=python$version
	if ! "$base" -c 'import ensurepip' 2>/dev/null; then
		tests/versions/fetch.sh "$fetched" "python=$version"
		base=$fetched/bin/python
	fi
	"$base" -m venv "$directory"
	"$directory/bin/pip" install --quiet --disable-pip-version-check --requirement tests/versions/requirements.txt
}

install_node() {
	# The real program, because a version manager's shim would find the link below in PATH and call itself.
	base=$(node -p "process.versions.node.startsWith('$version.') ? path.dirname(process.execPath) : ''" 2>/dev/null) || base=
	if [ -z "$base" ] || [ ! -x "$base/npm" ]; then
		tests/versions/fetch.sh "$fetched" "nodejs=$version"
		base=$fetched/bin
	fi
	mkdir -p "$directory/bin"
	ln -s "$base/node" "$base/npm" "$base/npx" "$directory/bin"
}

case $name in
python)
	read -r version <.python-version
	contents="$version $(cat tests/versions/requirements.txt)"
	;;
node) version=26 contents=$version ;;
*)
	echo "usage: $0 python|node" >&2
	exit 1
	;;
esac

is_installed() { [ -x "$directory/bin/$name" ] && [ "$(cat "$directory/.complete" 2>/dev/null)" = "$contents" ]; }

! is_installed || exit 0
mkdir -p build/runtimes
exec 9>"$directory.lock"
flock 9
! is_installed || exit 0
echo "  FETCH $name $version into build/runtimes/$name" >&2
rm -rf "$directory" "$fetched"
"install_$name" </dev/null >&2
echo "$contents" >"$directory/.complete"
