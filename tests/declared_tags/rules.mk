# check-declared-tags: the tags that the Python and TypeScript clients derive, compared with `annald restore --tags`.
INTEGRATION_SUITES += check-declared-tags

check-declared-tags: all $(TYPESCRIPT_PACKAGE)
	@ANNAL_BIN_DIR=$(abspath $(B)) PYTHONPATH=tests/system:client/python NODE_PATH=$(abspath build/typescript/user/node_modules) \
	    $(PYTHON) tests/declared_tags/test_same_as_rules.py

.PHONY: check-declared-tags
