# check-page: the web UI in Chromium and Firefox, also while nodes fail.     TESTS=EventsTest runs one class.
#         PART=sample opens every view in Chromium.
PACKAGES_PAGE := chromium chromium-driver curl openssl
LONG_SUITES          += check-page
INTEGRATION_SUITES   += check-page.sample
INTEGRATION_PACKAGES += $(PACKAGES_PAGE)
LONG_PACKAGES        += firefox-esr

check-page: all
	@cluster/install-packages.sh $(PACKAGES_PAGE) $(if $(filter sample,$(PART)),,firefox-esr)
	@ANNAL_BIN_DIR=$(abspath $(B)) PYTHONPATH=tests/page $(PYTHON) -m unittest -v $(addprefix -k ,$(TESTS)) \
	    test_page $(if $(filter sample,$(PART)),,test_consumers test_accuracy)
.PHONY: check-page
