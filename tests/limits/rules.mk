# check-limits: the limits that are too expensive for the system tests, at full size.   TESTS=test_full_size.SizeTest
LONG_SUITES += check-limits

check-limits: all
	@ANNAL_BIN_DIR=$(abspath $(B)) PYTHONPATH=tests/limits $(PYTHON) tests/system/run.py --jobs 2 $(or $(TESTS),test_full_size)

.PHONY: check-limits
