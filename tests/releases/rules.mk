# check-releases: seeded pairs of a service and a job, on this build and on release 1.3. A part of check-long.
#         SEEDS=1-50 selects the pairs. ARGS='--only service=bursts' runs those with that trait; see README.md.
COMPARED_RELEASE := build/releases/58fee1f

# Unlike that of tests/compat, this build is optimized, because its speed matters.
build/releases/%/build/release/annald: | $(PINNED_LIBRAFT)
	@echo "  BUILD release $*"
	@rm -rf build/releases/$* && mkdir -p build/releases/$*/build
	@git archive $* | tar --extract --directory build/releases/$*
	@cp -a build/libraft build/releases/$*/build/
	@$(MAKE) -s -j$(CORES) -C build/releases/$* build/release/annald build/release/annal >/dev/null

check-releases: all build/kurrent/python/.complete $(COMPARED_RELEASE)/build/release/annald
	@ANNAL_BIN_DIR=$(abspath $(B)) PYTHONPATH=tests/system:$(COMPARED_RELEASE)/client/python \
	    build/kurrent/python/bin/python tests/releases/check_releases.py $(COMPARED_RELEASE)/build/release \
	    $(if $(filter command line,$(origin SEEDS)),--seeds $(SEEDS)) $(ARGS)
.PHONY: check-releases
