# check-site: builds the manual's web site, and checks its links, navigation, search index and API pages.
# check-first-service: runs the first-service pages for Python and TypeScript.     TESTS=FirstServiceTest.test_python runs one.
LONG_SUITES        += check-site
INTEGRATION_SUITES += check-first-service
INTEGRATION_SETUP  += build/typescript/drivers/.complete
TYPED_TESTS        += $(wildcard tests/site/*.py)

check-site: site
	@PYTHONPATH=docs/site $(SITE_TOOLS)/bin/python tests/site/test_site.py

check-first-service: all $(TYPESCRIPT_PACKAGE) build/typescript/drivers/.complete
	@ANNAL_BIN_DIR=$(abspath $(B)) PYTHONPATH=tests/system $(PYTHON) tests/site/test_first_service.py $(TESTS)

.PHONY: check-site check-first-service
