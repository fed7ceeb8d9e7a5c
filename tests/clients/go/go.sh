#!/bin/bash
# Runs a command with a Go in its PATH that is new enough for the client. If the system's is older, one comes from the module proxy.
#
# usage: go.sh COMMAND ARGUMENT...
set -eu
root=$(cd "$(dirname "$0")/../../.." && pwd)
command -v go >/dev/null || "$root/cluster/install-packages.sh" golang-go >&2

# That module requires the same version of Go as the client.
toolchain=$("$root/tests/kurrent/go/go.sh" env GOROOT)
unset GOROOT
# Without -buildvcs=false, a build fails in a clone that belongs to another user.
PATH=$toolchain/bin:$PATH GOTOOLCHAIN=local GOVCS='*:off' GOFLAGS=-buildvcs=false exec "$@"
