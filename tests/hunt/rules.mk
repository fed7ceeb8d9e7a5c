# hunt: every randomized suite on fresh seeds.     MINUTES=60     ARGS='--only sim-whole model'
# Everything is built first, so that trials that run side by side do not write the same file.
hunt: deps-test
	@$(MAKE) --no-print-directory -j2 hunt-programs
	@MAKEFLAGS= $(PYTHON) tests/hunt/hunt.py --minutes $(or $(MINUTES),10) $(ARGS)

hunt-programs: system-programs $(B)/sim $(B)/sim-whole $(B)/fail/fail.so $(B)/store_work build/openapi/.complete
	@+$(SANITIZED_MAKE) all
	@+$(FUZZ_MAKE) fuzz-build

.PHONY: hunt hunt-programs
