# runtimes: installs the project's Python and Node.js in build/runtimes. Rules that need them do so on first use.
runtimes:
	@tests/versions/install.sh python
	@$(INSTALL_NPM)
.PHONY: runtimes
