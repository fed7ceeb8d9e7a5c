#!/bin/sh
# Builds the Debian packages from the working tree, without the files that git ignores.
# usage: cluster/packaging/deb.sh VERSION OUTPUT_DIRECTORY
set -eu
cd -P "$(dirname "$0")/../.."
version=$1
mkdir -p "$2"
into=$(cd "$2" && pwd)
tree=$into/source/annal-$version

rm -rf "$into/source"
mkdir -p "$tree"
git ls-files --cached --others --exclude-standard -z | xargs -0 cp --parents -t "$tree" 2>/dev/null ||
	[ -f "$tree/Makefile" ]
cp -r cluster/packaging/debian "$tree/debian"
cp -r --parents build/libraft "$tree"
commit=$(git rev-parse --short=7 HEAD 2>/dev/null || echo unknown)
cat >"$tree/debian/changelog" <<END
annal ($version) unstable; urgency=medium

  * Built from commit $commit.

 -- annal <annal@localhost>  $(date -R)
END

echo "  DEB   annal $version"
if ! (cd "$tree" && ANNAL_COMMIT=$commit DEB_BUILD_OPTIONS="nocheck noautodbgsym ${DEB_BUILD_OPTIONS-}" dpkg-buildpackage -b -us -uc) >"$into/deb.log" 2>&1; then
	tail -30 "$into/deb.log" >&2
	echo "deb: the build failed; see $into/deb.log" >&2
	exit 1
fi
mv "$into"/source/*.deb "$into/"
rm -rf "$into/source"
printf '%s\n' "$into"/*_"$version"_*.deb | tee "$into/debs"
