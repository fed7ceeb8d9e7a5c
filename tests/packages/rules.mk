# check-packages: builds the Debian packages and the tarball, installs them in a minimal Debian system in a temporary
#         directory, and runs a cluster there. It also installs the wheel in a new virtual environment.
#         It needs root or sudo. SUITES='bookworm trixie' names the Debian releases;
#         the default is this machine's.
SUITES ?= $(shell sed -n 's/^VERSION_CODENAME=//p' /etc/os-release)
LONG_SUITES   += check-packages
LONG_PACKAGES += $(PACKAGES_OF_PACKAGES) debootstrap iproute2

check-packages: deb wheel
	@cluster/install-packages.sh debootstrap iproute2
	@$(PYTHON) tests/packages/test_wheel.py
	@for suite in $(SUITES); do $$([ "$$(id -u)" = 0 ] || echo sudo) tests/packages/install.sh $$suite \
	    build/packages/annal-$(VERSION)-*.tar.gz $$(cat build/packages/debs) || exit 1; done
.PHONY: check-packages

# check-entry-points: validates the Compose and Kubernetes files, and runs their entry points and the image's in private
#         namespaces, without a container engine. It needs root or sudo. TESTS=KubernetesTest selects tests.
CONTAINER_TOOLS := build/container-tools
INTEGRATION_SUITES += check-entry-points
INTEGRATION_SETUP  += build/kurrent/python/.complete

$(CONTAINER_TOOLS)/.complete: tests/packages/requirements.txt
	@echo "  FETCH the packages of $< into $(@D)"
	@$(PYTHON) -m venv --clear $(@D) && $(@D)/bin/pip install --quiet --no-compile --requirement $<
	@touch $@

check-entry-points: all $(CONTAINER_TOOLS)/.complete build/kurrent/python/.complete
	@cluster/install-packages.sh curl iproute2
	@$$([ "$$(id -u)" = 0 ] || echo sudo) env ANNAL_BIN_DIR=$(abspath $(B)) \
	    $(CONTAINER_TOOLS)/bin/python -B tests/packages/test_entry_points.py --verbose $(TESTS)
.PHONY: check-entry-points

# check-containers: builds the image and runs it with Podman: one node, the Compose file, and the pods of the Kubernetes
#         file. It also pushes the image and the chart to a registry on loopback. It needs root or sudo.
#         TESTS=NodeTest selects tests.
PODMAN_PACKAGES := podman docker-compose runc netavark catatonit iptables nftables iproute2
LONG_SUITES   += check-containers
LONG_PACKAGES += $(PODMAN_PACKAGES)
LONG_SERVERS  += docker-registry
LONG_SETUP    += $(LINKED_PROGRAMS) build/kubernetes/helm/.complete
AS_ROOT          = $$([ "$$(id -u)" = 0 ] || echo sudo)
IN_PODMAN        = $(AS_ROOT) env ANNAL_BIN_DIR=$(abspath $(B)) $(PYTHON) -B

check-containers: image-files build/kurrent/python/.complete build/kubernetes/helm/.complete
	@tests/integration/unpack-server.sh docker-registry
	@cluster/install-packages.sh $(PODMAN_PACKAGES)
	@$(MAKE) --no-print-directory all
	@$(IN_PODMAN) tests/packages/test_image.py --verbose $(TESTS)

# check-laptop: the README's commands and the tutorials' tests on a pretended Fedora, with Podman and a base image from
#         debootstrap. It builds annal in a container, so it is part of check-long. It needs root or sudo.
check-laptop: $(TYPESCRIPT_PACKAGE) build/typescript/drivers/.complete build/bun/.complete
	@cluster/install-packages.sh $(PODMAN_PACKAGES) debootstrap
	@storage=$$(mktemp -d) && $(AS_ROOT) env "PATH=$$PATH" $(PYTHON) -B tests/packages/test_laptop.py $$storage --verbose $(TESTS); \
	    status=$$?; $(AS_ROOT) rm -rf --one-file-system $$storage; exit $$status
build/bun/.complete:
	@$(INSTALL_NPM)
	@npm install --prefix $(@D) --no-audit --no-fund --loglevel=error bun@1
	@touch $@
.PHONY: check-laptop

# bench-image: the image's size, and the time until a new single node is ready. It needs root or sudo.
bench-image: image-files
	@cluster/install-packages.sh $(PODMAN_PACKAGES)
	@storage=$$(mktemp -d -p $(abspath build)) && $(IN_PODMAN) tests/packages/bench_image.py $$storage $(JSON); \
	    status=$$?; $(AS_ROOT) rm -rf $$storage; exit $$status
.PHONY: check-containers bench-image
