#!/bin/sh
# Collects the artifacts that `make release` has built, with a list of the bundled libraries and a file of checksums.
# usage: cluster/packaging/release.sh VERSION CONTAINER_ENGINE IMAGE OUTPUT_DIRECTORY
set -eu
cd -P "$(dirname "$0")/../.."
version=$1 engine=$2 image=$3 into=$4
machine=$(uname -m)

rm -rf "$into"
mkdir -p "$into"
xargs cp -t "$into" <build/packages/debs
tarball=build/packages/annal-$version-$machine-linux.tar.gz
cp "$tarball" "build/typescript/user/annal-client-$version.tgz" "$into"
# The wheel's name contains the commit, so build/packages may also hold older wheels.
tests/versions/python cluster/packaging/build_wheel.py "$tarball" "$into" >/dev/null
cluster/packaging/client_wheel.sh "$into"
$engine save --output "$into/annal-$version-$machine-image.tar" "$image:$version"
cluster/packaging/chart.sh package "$version" "$into"
cluster/packaging/source.sh "$version" "$into"
# With this file, the release can be rebuilt without a mirror of Debian 12.
cp build/libraft/libraft-dev_*.deb "$into"

{
	printf '# In the Debian packages\n'
	cluster/packaging/notices.sh --versions
	printf '\n# In the tarball and the wheel\n'
	cluster/packaging/notices.sh --versions --static
	printf '\n# In the image\n'
	cat build/image/root/usr/share/doc/annal/LIBRARIES
} >"$into/LIBRARIES-$machine"

cd "$into"
sums=$(sha256sum -- *)
echo "$sums" | tee "SHA256SUMS-$machine"
