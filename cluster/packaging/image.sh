#!/bin/sh
# Collects the files of the container image: the programs, this system's glibc and OpenSSL, and a few of its tools.
# The Containerfile copies OUTPUT_DIRECTORY/root and OUTPUT_DIRECTORY/volume.
# usage: cluster/packaging/image.sh PROGRAM_DIRECTORY OUTPUT_DIRECTORY
set -eu
umask 022
cd -P "$(dirname "$0")/../.."
programs=$1 into=$2
root=$into/root
documents=$root/usr/share/doc/annal

rm -rf "$into"
mkdir -p "$into/volume" "$root/bin" "$root/usr/bin" "$root/etc/annal" "$root/tmp" "$documents"
chmod 1777 "$root/tmp"
install -s "$programs/annald" "$programs/annal" "$root/usr/bin"
install /bin/bash "$root/bin"
ln -s bash "$root/bin/sh"
# Health checks for KurrentDB run curl. `kubectl cp` runs test and tar, in a pod that sleep keeps alive.
tools='/usr/bin/curl /usr/bin/test /bin/tar /bin/sleep'
# shellcheck disable=SC2086 # a list of words
install $tools "$root/usr/bin"

# The programs load OpenSSL at run time, and glibc loads libgcc to print a backtrace. Both must be the system's:
# a compiler that was installed by hand keeps its own libgcc where the image's loader does not search.
openssl=$(objdump -p "$(gcc -print-file-name=libssl.so)" | awk '$1 == "SONAME" { print $2 }')
openssl=$(realpath -s "$(gcc -print-file-name="$openssl")")
loaded="$openssl ${openssl%/*}/libgcc_s.so.1"
# shellcheck disable=SC2086 # lists of words
needed=$(ldd "$programs/annald" "$programs/annal" /bin/bash $tools $loaded)
owners='bash coreutils curl tar'
for library in $(echo "$loaded" "$(echo "$needed" | grep -o '/[^ ]* (0x' | cut -d' ' -f1)" | tr ' ' '\n' | sort -u); do
	install -D "$library" "$root$library"
	# dpkg knows a library under /lib or under /usr/lib.
	owners="$owners $(dpkg-query --search "*$(realpath "$library" | sed 's|^/usr||')" | cut -d: -f1)"
done

printf '%s\n' root:x:0:0::/:/bin/sh annal:x:701:701::/var/lib/annal:/bin/sh >"$root/etc/passwd"
printf '%s\n' root:x:0: annal:x:701: >"$root/etc/group"
echo 'hosts: files dns' >"$root/etc/nsswitch.conf"
install -m 644 LICENSE "$documents"
# shellcheck disable=SC2046 # a list of words
set -- --static $(echo "$owners" | tr ' ' '\n' | sort -u)
cluster/packaging/notices.sh "$@" >"$documents/THIRD-PARTY"
cluster/packaging/notices.sh --versions "$@" >"$documents/LIBRARIES"
