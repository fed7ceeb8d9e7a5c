# check-page: the web UI in Chromium and Firefox, also while nodes fail.     TESTS=EventsTest runs one class.
PACKAGES_PAGE := chromium chromium-driver curl firefox-esr openssl
INTEGRATION_SUITES   += check-page
INTEGRATION_PACKAGES += $(PACKAGES_PAGE)

check-page: all
	@cluster/install-packages.sh $(PACKAGES_PAGE)
	@ANNAL_BIN_DIR=$(abspath $(B)) PYTHONPATH=tests/page $(PYTHON) -m unittest -v $(addprefix -k ,$(TESTS)) \
	    test_page test_consumers test_accuracy
.PHONY: check-page
