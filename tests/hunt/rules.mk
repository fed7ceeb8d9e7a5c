# hunt: every randomized suite on fresh seeds.     MINUTES=60     ARGS='--only sim-whole model'
# Everything is built and installed first, so that trials that run side by side do not write the same file.
hunt: deps
	@$(MAKE) --no-print-directory -s -j$(CORES) $(SYSTEM_PROGRAMS) $(SIM) $(SIM_WHOLE) $(FAIL_LIBRARY) $(B)/store_work $(OPENAPI_TOOLS)/.complete \
	    $(CLIENT_C) $(TYPESCRIPT_PACKAGE) $(FRAMEWORKS)/.complete
	@$(MAKE) --no-print-directory -s $(READ_MODEL_DRIVERS)/.complete
	@tests/integration/unpack-server.sh postgresql
	@+$(call make_sanitized,all)
	@+$(FUZZ_MAKE) -s -j$(CORES) $(call FUZZERS,$(FUZZ_BUILD))
	@MAKEFLAGS= $(PYTHON) tests/hunt/hunt.py --minutes $(or $(MINUTES),10) $(ARGS)

.PHONY: hunt
