# check-windows: the Python client's basic flows with Windows' own Python, under Wine. It needs x86-64.
#         Installing Wine takes too long for CI, so it is part of check-long. TESTS=FlowsTest.test_tls selects tests.
WINDOWS_PYTHON_VERSION := $(file <.python-version)
WINDOWS_PYTHON         := build/runtimes/windows

$(WINDOWS_PYTHON)/.complete: tests/windows/rules.mk .python-version
	@echo "  FETCH Python $(WINDOWS_PYTHON_VERSION) for Windows into $(@D)"
	@rm -rf $(@D) && CONDA_SUBDIR=win-64 tests/versions/fetch.sh $(@D) python=$(WINDOWS_PYTHON_VERSION)
	@$(PYTHON) -m venv $(@D)/host && PIP_ROOT_USER_ACTION=ignore $(@D)/host/bin/pip install --quiet --no-compile --only-binary :all: \
	    --platform win_amd64 --python-version $(WINDOWS_PYTHON_VERSION) --target $(@D)/Lib/site-packages msgpack
	@touch $@

check-windows: all $(WINDOWS_PYTHON)/.complete
	@cluster/install-packages.sh wine wine64
	@ANNAL_BIN_DIR=$(abspath $(B)) PYTHONPATH=client/python $(PYTHON) -B tests/windows/run.py $(WINDOWS_PYTHON) $(TESTS)
.PHONY: check-windows
