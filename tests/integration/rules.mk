# check-integration: the suites that need a package installation, a server of another project, a browser or a second build.
#         ONLY='check-page check-emmett' runs only these.
#
# To add a suite, write a make target for it and extend these variables in its own rules.mk:
#   INTEGRATION_SUITES    the targets to run; several run at the same time
#   INTEGRATION_PACKAGES  Debian packages to install first
#   INTEGRATION_SERVERS   Debian packages to unpack into build/servers, because installing them would start a service
#   INTEGRATION_SETUP     targets that several suites need; they are made before any suite starts
# A suite must fail if something that it needs is missing. A skipped test counts as a failure.

deps-integration: deps-test
	@cluster/install-packages.sh $(INTEGRATION_PACKAGES)
	@tests/integration/unpack-server.sh $(INTEGRATION_SERVERS)

# Node.js from another source includes npm, and conflicts with Debian's package of that name.
deps-npm:
	@command -v npm >/dev/null || cluster/install-packages.sh npm

.PHONY: deps-integration deps-npm
