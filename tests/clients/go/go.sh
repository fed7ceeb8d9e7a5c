#!/bin/bash
# Runs a command with the oldest Go that the client supports in its PATH. The toolchain comes from the module proxy.
#
# usage: go.sh COMMAND ARGUMENT...
set -eu
root=$(cd "$(dirname "$0")/../../.." && pwd)
command -v go >/dev/null || "$root/cluster/install-packages.sh" golang-go >&2

# Debian 12's Go cannot switch toolchains, but the one that KurrentDB's client is built with can.
recent=$("$root/tests/kurrent/go/go.sh" env GOROOT)
oldest=$(cd / && GOTOOLCHAIN=go1.23.12 "$recent/bin/go" env GOROOT)
unset GOROOT
# Without -buildvcs=false, a build fails in a clone that belongs to another user.
PATH=$oldest/bin:$PATH GOTOOLCHAIN=local GOVCS='*:off' GOFLAGS=-buildvcs=false exec "$@"
