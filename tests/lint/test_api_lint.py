"""api_lint.py notices a change on either side of each comparison."""

import shutil
import tempfile
import unittest
from pathlib import Path

from api_lint import DESCRIPTION_PATH, METHODS_H, PROTOCOL, ROOT, findings
from client_tables import PYTHON_ERRORS, TYPESCRIPT_ERRORS

SOURCES = [DESCRIPTION_PATH, METHODS_H, PROTOCOL, "base/format/status_code.h", "node/http/reply.c", "client/c/*.[ch]"]
# The file to change, the old and new text, and a word that the finding must contain.
CHANGES = [
    (METHODS_H, 'X("count"', 'X("tally"', "tally"),
    (METHODS_H, '"max_version"', '"top_version"', "top_version"),
    (METHODS_H, "method_count, NEEDS_READ", "method_count, NEEDS_OPERATE", "x-grant"),
    (METHODS_H, "method_ping, NEEDS_NOTHING, 0", "method_ping, NEEDS_NOTHING, METHOD_BEGINS", "x-write"),
    (METHODS_H, 'LEVEL_REVISED, "at_end"', 'LEVEL_REVISED, "at_ends"', "at_ends"),
    (METHODS_H, 'LEVEL_REVISED, "at_end"', 'LEVEL_LIMITS, "at_end"', "make docs"),
    ("base/format/status_code.h", "X(CLAIM_HELD", "X(LEASE_HELD", "LEASE_HELD"),
    ("node/http/reply.c", "[STATUS_CLAIM_HELD] = 409", "[STATUS_CLAIM_HELD] = 423", "423"),
    ("node/http/reply.c", "[STATUS_TIMEOUT] = 504", "[STATUS_TIMEOUT] = 503", "TIMEOUT"),
    (PYTHON_ERRORS, '"CLAIM_HELD": ClaimHeld', '"CLAIM_HELD": LeaseLost', "make docs"),
    (PYTHON_ERRORS, "class ClaimHeld", "class LeaseHeld", "ClaimHeld"),
    (TYPESCRIPT_ERRORS, '["STREAM_TOMBSTONED"', '["STREAM_GONE"', "make docs"),
    (DESCRIPTION_PATH, '"INTERNAL",', '"INTERNAL", "OUT_OF_LUCK",', "class OutOfLuck"),
    ("client/c/annal.h", "\tANNAL_NO_LEADER,", "", "NO_LEADER"),
    ("client/c/snapshot.c", '"snapshot_delete", 1, true', '"snapshot_get", 1, true', "snapshot_get"),
    (DESCRIPTION_PATH, '"maximum": 1048576', '"maximum": 1048577', "make docs"),
    (DESCRIPTION_PATH, '"maximum": 50000', '"maximum": 50000, "default": 1000', "max_parked"),
    (DESCRIPTION_PATH, '"int64"', '"uint64"', "uint64"),
    (DESCRIPTION_PATH, '"oneOf"', '"anyOf"', "oneOf"),
    (DESCRIPTION_PATH, '["keep", "skip", null]', '["keep", "skip", null], "default": "keep"', "default of erased"),
    (PROTOCOL, "openapi.json: ping -->", "openapi.json: pong -->", "ping"),
]


class ApiLintTest(unittest.TestCase):
    def test_each_change_is_found(self):
        root = Path(self.enterContext(tempfile.TemporaryDirectory()))
        for pattern in (*SOURCES, "base/format/feature_level.h", PYTHON_ERRORS, TYPESCRIPT_ERRORS):
            for path in ROOT.glob(pattern):
                copy = root / path.relative_to(ROOT)
                copy.parent.mkdir(parents=True, exist_ok=True)
                shutil.copy(path, copy)
        before = set(findings(root))
        for name, old, new, word in CHANGES:
            with self.subTest(name=name, new=new):
                text = (root / name).read_text(encoding="utf-8")
                (root / name).write_text(text.replace(old, new), encoding="utf-8")
                found = set(findings(root)) - before
                (root / name).write_text(text, encoding="utf-8")
                self.assertIn(word, "\n".join(found))


if __name__ == "__main__":
    unittest.main()
