# check-packages: builds the Debian packages and the tarball, installs them in a minimal Debian system in a temporary
#         directory, and runs a cluster there. It needs root or sudo. SUITES='bookworm trixie' names the Debian releases;
#         the default is this machine's.
SUITES ?= $(shell sed -n 's/^VERSION_CODENAME=//p' /etc/os-release)
INTEGRATION_SUITES   += check-packages
INTEGRATION_PACKAGES += $(PACKAGES_OF_PACKAGES) debootstrap iproute2

check-packages: deb tarball
	@cluster/install-packages.sh debootstrap iproute2
	@for suite in $(SUITES); do $$([ "$$(id -u)" = 0 ] || echo sudo) tests/packages/install.sh $$suite \
	    build/packages/annal-$(VERSION)-*.tar.gz $$(cat build/packages/debs) || exit 1; done
.PHONY: check-packages

# check-containers: builds the image, and runs one node, the compose file and the pods of the Kubernetes file. As root.
#         IMAGE=annal runs one that is there already.
check-containers:
	@cluster/install-packages.sh podman podman-compose iptables curl python3-yaml
	@[ -n "$(IMAGE)" ] || podman build --format docker --network host -f cluster/packaging/containers/Containerfile -t annal .
	@unshare --net tests/packages/containers.sh $(or $(IMAGE),annal)
.PHONY: check-containers
