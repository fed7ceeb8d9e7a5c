#!/bin/sh
# Unpacks Debian's cross compiler for arm64 and the arm64 libraries into a directory. Installing them instead would add
# an architecture to the system and remove gcc-multilib.
#
# usage: tests/arm64/fetch-toolchain.sh DIRECTORY LIBRARY_PACKAGE...
# Creates DIRECTORY/sysroot with the libraries, and gcc, ld, ar and objcopy in DIRECTORY/bin.
set -eu
mkdir -p "$1"
into=$(cd "$1" && pwd)
shift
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

echo "  FETCH the cross compiler and the arm64 libraries into $into"
rm -rf "${into:?}/bin" "$into/compiler" "$into/sysroot"
# Debian has no cross compiler for the version of a gcc that was installed by hand.
version=$(/usr/bin/gcc -dumpversion)
apt amd64 update
apt amd64 download "gcc-$version-aarch64-linux-gnu" "cpp-$version-aarch64-linux-gnu" binutils-aarch64-linux-gnu \
	"libgcc-$version-dev-arm64-cross"
unpack amd64 "$into/compiler"
apt arm64 update
apt arm64 install --download-only --no-install-recommends "$@"
unpack arm64 "$into/sysroot"

# wrap NAME PROGRAM [OPTION]
wrap() {
	printf '#!/bin/sh\nLD_LIBRARY_PATH="%s" exec "%s"%s "$@"\n' "$into/compiler/usr/lib/x86_64-linux-gnu" \
		"$into/compiler/usr/bin/aarch64-linux-gnu-$2" "${3:+ \"$3\"}" >"$into/bin/$1"
	chmod +x "$into/bin/$1"
}

mkdir "$into/bin"
wrap gcc "gcc-$version" "--sysroot=$into/sysroot"
for tool in ld ar objcopy; do
	wrap $tool $tool
done
