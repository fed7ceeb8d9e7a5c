#!/usr/bin/env bash
# Fetch and build the stores that are measured, in the versions of versions.sh, each by its language's own
# means. Nothing of it runs yet.
#
# Usage: tests/bench/peers/fetch.sh FOLDER [STORE...]     stores: nats etcd kafka umadb (default: these four)
#                                                         drivers for tests/bench/groups: nats_driver kafka_driver
#
# Below the folder: STORE/ with its programs, STORE/version when it is complete, STORE/problem with the
# reason when it is not; such a store is left out of the run, and tried again the next time.
set -u -o pipefail

here=$(cd "$(dirname "$0")" && pwd)
# shellcheck source=tests/bench/peers/versions.sh
. "$here/versions.sh"

# A driver is built again when its source or its client library changes.
drivers=$here/../groups
# shellcheck disable=SC2034 # provide() reads these by name
{
	nats_driver="$nats_client $(cksum <"$drivers/driver_nats.go")"
	kafka_driver="$kafka $(cksum <"$drivers/KafkaDriver.java")"
}

need() { # PROGRAM PACKAGE...
	command -v "$1" >/dev/null || "$here/../../../cluster/install-packages.sh" "${@:2}"
}

# Since 1.21 Go fetches the version that a module wants by itself. An older one can fetch it as a module.
use_go() {
	local toolchain
	need go golang-go || return 1
	export GOTOOLCHAIN=auto GOFLAGS=-mod=mod CGO_ENABLED=0
	export GOVCS='*:off' # Go must not fall back from the module proxy to cloning a repository
	[[ -z $(go env GOTOOLCHAIN) ]] || return 0
	toolchain=golang.org/toolchain@v0.0.1-go$go.linux-$(go env GOARCH)
	go mod download "$toolchain" || return 1
	PATH=$(go env GOMODCACHE)/$toolchain/bin:$PATH
	chmod -R u+x "${PATH%%:*}" "${PATH%%/bin:*}/pkg/tool"
}

build_go() { # PACKAGE VERSION PROGRAM
	use_go && go mod init peers && go get "$1@$2" && go build -trimpath -o "$3" "$1" &&
		rm go.mod go.sum
}

build_nats() {
	build_go github.com/nats-io/nats-server/v2 "$nats" nats-server
}

build_etcd() {
	build_go go.etcd.io/etcd/server/v3 "$etcd" etcd
}

build_kafka() {
	need java default-jre-headless && need mvn maven || return 1
	cat >pom.xml <<-END
		<project>
		  <modelVersion>4.0.0</modelVersion>
		  <groupId>peers</groupId><artifactId>kafka</artifactId><version>1</version>
		  <dependencies>
		    <dependency>
		      <groupId>org.apache.kafka</groupId><artifactId>kafka_2.13</artifactId>
		      <version>$kafka</version>
		    </dependency>
		    <dependency>
		      <groupId>org.slf4j</groupId><artifactId>slf4j-simple</artifactId>
		      <version>1.7.36</version>
		    </dependency>
		  </dependencies>
		</project>
	END
	mvn --batch-mode --quiet dependency:copy-dependencies -DoutputDirectory=jars
}

build_nats_driver() {
	use_go && cp "$drivers/driver_nats.go" . && go mod init driver &&
		go get "github.com/nats-io/nats.go@$nats_client" && go build -trimpath -o driver
}

# The server's libraries include the Java client.
build_kafka_driver() {
	need javac default-jdk-headless &&
		javac -cp "$folder/kafka/jars/*" -proc:none -d classes "$drivers/KafkaDriver.java"
}

# The package for Python has the server in it.
build_umadb() {
	"$here/../../versions/python" -m venv . && bin/pip install --quiet "umadb==$umadb"
}

provide() {
	local store=$1 wanted=${!1}
	[[ $(cat "$folder/$store/version" 2>/dev/null) == "$wanted" ]] && return
	printf '  FETCH %s %s\n' "$store" "$wanted"
	rm -rf "${folder:?}/$store"
	mkdir -p "$folder/$store" || exit 1
	if (cd "$folder/$store" && "build_$store") >"$folder/$store.log" 2>&1; then
		echo "$wanted" >"$folder/$store/version"
		return
	fi
	{
		printf '%s %s could not be built: ' "$store" "$wanted"
		grep -v '^go: [a-z]*ing ' "$folder/$store.log" | tail -n 3
	} | tee "$folder/$store/problem" >&2
}

if (($# == 0)) || [[ $1 == -* ]]; then
	printf 'usage: %s FOLDER [STORE...]\n' "$0" >&2
	exit 2
fi
mkdir -p "$1" && folder=$(cd "$1" && pwd) || exit 1
shift
(($# > 0)) || set -- nats etcd kafka umadb
for store; do
	if ! declare -F "build_$store" >/dev/null; then
		printf 'fetch.sh: there is no %s; there are nats etcd kafka umadb\n' "$store" >&2
		exit 2
	fi
	provide "$store"
done
