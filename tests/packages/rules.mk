# check-packages: installs build/packages/*.deb on fresh Debians, without this repository, and runs a cluster there.
#         As root; SUITES='bookworm trixie'.
SUITES ?= bookworm trixie
check-packages: deb
	@cluster/install-packages.sh debootstrap
	@for suite in $(SUITES); do tests/packages/install.sh $$suite build/packages || exit 1; done
.PHONY: check-packages

# check-containers: builds the image, and runs one node, the compose file and the pods of the Kubernetes file. As root.
#         IMAGE=annal runs one that is there already.
check-containers:
	@cluster/install-packages.sh podman podman-compose iptables curl python3-yaml
	@[ -n "$(IMAGE)" ] || podman build --format docker --network host -f cluster/packaging/containers/Containerfile -t annal .
	@unshare --net tests/packages/containers.sh $(or $(IMAGE),annal)
.PHONY: check-containers
