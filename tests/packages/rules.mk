# check-packages: builds the Debian packages and the tarball, installs them in a minimal Debian system in a temporary
#         directory, and runs a cluster there. It also installs the wheel in a new virtual environment.
#         It needs root or sudo. SUITES='bookworm trixie' names the Debian releases;
#         the default is this machine's.
SUITES ?= $(shell sed -n 's/^VERSION_CODENAME=//p' /etc/os-release)
INTEGRATION_SUITES   += check-packages
INTEGRATION_PACKAGES += $(PACKAGES_OF_PACKAGES) debootstrap iproute2

check-packages: deb wheel
	@cluster/install-packages.sh debootstrap iproute2 python3-venv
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

# check-containers: builds the image, and runs one node and the compose file with Podman. As root.
#         IMAGE=annal runs one that is there already.
check-containers:
	@cluster/install-packages.sh podman podman-compose iptables curl
	@[ -n "$(IMAGE)" ] || podman build --format docker --network host -f cluster/packaging/containers/Containerfile -t annal .
	@unshare --net tests/packages/containers.sh $(or $(IMAGE),annal)
.PHONY: check-containers
