#!/bin/sh
# Checks whether annal builds on this system. The Makefile runs this script before it does anything else.
# usage: cluster/check-system.sh OS_RELEASE_FILE
# Exit codes: 0 the system is supported or similar to a supported one, 1 otherwise, with the alternatives on stderr.

kernel=$(uname -s) machine=$(uname -m)
ID='' ID_LIKE='' VERSION_ID='' UBUNTU_CODENAME='' PRETTY_NAME=$kernel
# shellcheck source=/dev/null
[ ! -r "$1" ] || . "$1"

case "$kernel $ID ${VERSION_ID:-rolling}" in
'Linux debian 12' | 'Linux debian 13' | 'Linux ubuntu 24.04') support=yes ;;
'Linux debian '[0-9] | 'Linux debian 1'[01] | 'Linux ubuntu 1'* | 'Linux ubuntu 2'[0-3].*) support=no ;;
'Linux debian '* | 'Linux ubuntu '*) support=untested ;;
*)
	case "$kernel $ID_LIKE $UBUNTU_CODENAME" in
	*bionic | *focal | *jammy) support=no ;;
	Linux*debian* | Linux*ubuntu*) support=untested ;;
	*) support=no ;;
	esac
	;;
esac

if [ $support = no ]; then
	cat >&2 <<END
annal cannot be built on $PRETTY_NAME. The build requires Debian 12 or 13, or Ubuntu 24.04. Alternatives:
  - With Docker or Podman, \`make demo\`, \`make failover\` and \`make test\` run in a container.
  - Build the container image, and run a single node (with Podman, replace docker):
      make image && docker run -p 127.0.0.1:7001:7001 -e ANNAL_ALLOW_PLAIN=yes localhost/annal
  - Run \`make wheel\` or \`make tarball\` on Debian 12, for example in a container or a virtual machine.
    Both results run without a compiler on Linux with glibc 2.34 or later.
  - To connect to an existing cluster, install only a client: pip install ./client/python
  - Install the build dependencies yourself, and run: make ANY_SYSTEM=yes
See docs/operations/deployment.md, and docs/reference/deployment.md for ANY_SYSTEM.
END
	exit 1
fi
case "$support $machine" in
'yes x86_64' | 'yes aarch64') ;;
*) echo "note: annal is not tested on $PRETTY_NAME ($machine); see docs/reference/deployment.md if the build fails" >&2 ;;
esac
