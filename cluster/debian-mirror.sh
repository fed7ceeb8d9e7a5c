#!/bin/sh
# Prints the URL of a Debian mirror: DEBIAN_MIRROR, or the mirror that apt uses, or, on other systems such as Ubuntu,
# the default in debootstrap or in python-apt's templates. Prints nothing if there is none.
set -eu

{
	printf '%s\n' "${DEBIAN_MIRROR-}"
	# shellcheck disable=SC2016 # apt-get replaces these
	apt-get indextargets --format '$(LABEL) $(REPO_URI)' 'Created-By: Packages' | sed -n 's/^Debian //p'
	# Ordinary users may not have sbin in their PATH.
	sed -n 's/^DEF_MIRROR="\(.*\)"$/\1/p' "$(command -v debootstrap || echo /usr/sbin/debootstrap)" || true
	sed -n 's/^BaseURI: \(.*\/debian\)\/*$/\1/p' /usr/share/python-apt/templates/Debian.info || true
} 2>/dev/null | sed -n '/./{p;q;}'
