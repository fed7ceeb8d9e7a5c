#!/bin/bash
# Runs the go command in this module, with a toolchain that is new enough for it.
#
# usage: go.sh ARGUMENT...
set -eu
cd "$(dirname "$0")"
# shellcheck source=tests/bench/peers/versions.sh
. ../../bench/peers/versions.sh

# Modules come only from the module proxy: Go must not fall back to cloning a repository.
export GOVCS='*:off'

# Since 1.21, Go downloads the toolchain that a module needs. An older Go can download one as a module.
export GOTOOLCHAIN=auto
if [[ -z $(go env GOTOOLCHAIN) ]]; then
	toolchain=golang.org/toolchain@v0.0.1-go$go.linux-$(go env GOARCH)
	(cd / && go mod download "$toolchain")
	root=$(go env GOMODCACHE)/$toolchain
	chmod -R u+x "$root/bin" "$root/pkg/tool"
	PATH=$root/bin:$PATH
fi
exec go "$@"
