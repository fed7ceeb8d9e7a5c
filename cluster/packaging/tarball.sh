#!/bin/sh
# Creates an archive of the programs, manual pages and unit files. The programs need this system's glibc or a newer one.
# usage: cluster/packaging/tarball.sh VERSION PROGRAM_DIRECTORY OUTPUT_DIRECTORY
set -eu
cd -P "$(dirname "$0")/../.."
version=$1 programs=$2 into=$3
name=annal-$version-$(uname -m)-linux
tree=$into/$name

rm -rf "$tree"
mkdir -p "$tree/bin" "$tree/man" "$tree/systemd"
install -s "$programs/annald" "$programs/annal" "$tree/bin"
cluster/packaging/man.sh "$programs" "$tree/man"
cp cluster/packaging/annald.conf cluster/packaging/annal.bash cluster/nginx.conf LICENSE "$tree"
cp cluster/packaging/tarball.md "$tree/README.md"
for unit in annald.service annal-backup.service annal-backup.timer annal-backup-follow.service; do
	sed 's|@PREFIX@|/usr/local|' "cluster/$unit" >"$tree/systemd/$unit"
done
cluster/packaging/notices.sh --static >"$tree/THIRD-PARTY"
tar --owner=0 --group=0 --sort=name -C "$into" -czf "$into/$name.tar.gz" "$name"
rm -rf "$tree"
echo "$into/$name.tar.gz"
