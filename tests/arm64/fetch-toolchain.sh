#!/bin/sh
# Unpacks Debian's binutils for arm64 and the arm64 libraries into a directory. Installing them instead would add
# an architecture to the system and remove gcc-multilib.
#
# usage: tests/arm64/fetch-toolchain.sh DIRECTORY CLANG LIBRARY_PACKAGE...
# Creates DIRECTORY/sysroot with the libraries, and cc, ld, ar and objcopy in DIRECTORY/bin. cc calls CLANG, because
# Debian's cross GCC is too old for C23.
set -eu
mkdir -p "$1"
into=$(cd "$1" && pwd)
clang=$2
shift 2
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

# apt ARCHITECTURE ARGUMENT...: runs apt-get with private package lists, as if nothing were installed.
apt() {
	architecture=$1
	shift
	mkdir -p "$work/$architecture/lists/partial" "$work/$architecture/archives/partial"
	(cd "$work/$architecture/archives" && apt-get -qq -o APT::Architecture="$architecture" \
		-o APT::Architectures="$architecture" -o Dir::State::lists="$work/$architecture/lists" \
		-o Dir::State::status=/dev/null -o Dir::Cache="$work/$architecture" -o Debug::NoLocking=true \
		-o APT::Sandbox::User="$(id -un)" -o Acquire::Languages=none "$@")
}

# unpack ARCHITECTURE DIRECTORY
unpack() {
	mkdir -p "$2/usr/lib"
	ln -s usr/lib "$2/lib"
	for package in "$work/$1"/archives/*.deb; do
		dpkg-deb --fsys-tarfile "$package" | tar -x -C "$2" --no-same-owner --keep-directory-symlink
	done
	# An absolute link would lead to this system's file.
	find "$2" -type l -lname '/*' | while read -r link; do
		ln -sfn "$2$(readlink "$link")" "$link"
	done
}

echo "  FETCH the cross tools and the arm64 libraries into $into"
rm -rf "${into:?}/bin" "$into/compiler" "$into/sysroot"
# clang links the startup files and libgcc of Debian's own GCC.
version=$(/usr/bin/gcc -dumpversion)
apt amd64 update
apt amd64 download binutils-aarch64-linux-gnu
unpack amd64 "$into/compiler"
apt arm64 update
apt arm64 install --download-only --no-install-recommends "libgcc-$version-dev" "$@"
unpack arm64 "$into/sysroot"

# wrap NAME COMMAND: writes a script that runs the shell command with the script's arguments.
wrap() {
	printf '#!/bin/sh\n%s "$@"\n' "$2" >"$into/bin/$1"
	chmod +x "$into/bin/$1"
}

mkdir "$into/bin"
wrap cc "exec $clang --target=aarch64-linux-gnu --sysroot='$into/sysroot' --gcc-toolchain='$into/sysroot/usr' -B'$into/bin'"
for tool in ld ar objcopy; do
	wrap $tool "LD_LIBRARY_PATH='$into/compiler/usr/lib/x86_64-linux-gnu' exec '$into/compiler/usr/bin/aarch64-linux-gnu-$tool'"
done
