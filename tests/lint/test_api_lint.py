"""api_lint.py notices a change on either side of each comparison."""

import shutil
import tempfile
import unittest
from pathlib import Path

from api_lint import DESCRIPTION_PATH, ERRORS_H, METHODS_H, PROTOCOL, REPLY_C, ROOT, SOURCE_PATH, findings
from client_tables import C_SESSION, PYTHON_ERRORS, PYTHON_SESSION, TYPESCRIPT_ERRORS, TYPESCRIPT_SESSION
from method_table import LEVELS_H

SOURCES = [DESCRIPTION_PATH, SOURCE_PATH, METHODS_H, LEVELS_H, ERRORS_H, REPLY_C, PROTOCOL]
CLIENTS = ["client/c/*.[ch]", PYTHON_ERRORS, PYTHON_SESSION, TYPESCRIPT_ERRORS, TYPESCRIPT_SESSION]
# The file to change, the old and new text, and a word that the finding must contain.
CHANGES = [
    (METHODS_H, 'X("count"', 'X("tally"', "tally"),
    (METHODS_H, '"max_version"', '"top_version"', "top_version"),
    (METHODS_H, "method_count, NEEDS_READ", "method_count, NEEDS_OPERATE", DESCRIPTION_PATH),
    (METHODS_H, "method_ping, NEEDS_NOTHING, 0", "method_ping, NEEDS_NOTHING, METHOD_BEGINS", DESCRIPTION_PATH),
    (METHODS_H, '0, "fresh"', '0, "fresh", "consistency"', PYTHON_SESSION),
    (METHODS_H, 'METHOD_AUDITED, "ids"', 'METHOD_BY_ID, "ids"', C_SESSION),
    (METHODS_H, 'X("release"', 'SINCE("at_end", LEVEL_FIRST, "at_ends") X("release"', "at_ends"),
    (ERRORS_H, "X(CLAIM_HELD", "X(LEASE_HELD", "LEASE_HELD"),
    (REPLY_C, "[STATUS_CLAIM_HELD] = 409", "[STATUS_CLAIM_HELD] = 410", "410"),
    (REPLY_C, "[STATUS_CLAIM_HELD] = 409", "[STATUS_CLAIM_HELD] = 423", "Locked"),
    (REPLY_C, "[STATUS_TIMEOUT] = 504", "[STATUS_TIMEOUT] = 503", "TIMEOUT"),
    (PYTHON_ERRORS, '"CLAIM_HELD": ClaimHeld', '"CLAIM_HELD": LeaseLost', "make docs"),
    (PYTHON_ERRORS, "class ClaimHeld", "class LeaseHeld", "ClaimHeld"),
    (TYPESCRIPT_ERRORS, '["STREAM_TOMBSTONED"', '["STREAM_GONE"', "make docs"),
    (SOURCE_PATH, '"INTERNAL",', '"INTERNAL", "OUT_OF_LUCK",', "class OutOfLuck"),
    ("client/c/annal.h", "\tANNAL_NO_LEADER,", "", "NO_LEADER"),
    ("client/c/snapshot.c", '"snapshot_delete", 1, true', '"snapshot_get", 1, true', "snapshot_get"),
    (SOURCE_PATH, '"maximum": 1048576', '"maximum": 1048577', "make docs"),
    (SOURCE_PATH, '"maximum": 50000', '"maximum": 50000, "default": 1000', "max_parked"),
    (SOURCE_PATH, '"int64"', '"uint64"', "uint64"),
    (SOURCE_PATH, '"oneOf"', '"anyOf"', "oneOf"),
    (SOURCE_PATH, '["keep", "skip", null]', '["keep", "skip", null], "default": "keep"', "default of erased"),
    (SOURCE_PATH, '"result": "Logged"', '"result": "Noted"', "Noted"),
    (SOURCE_PATH, '"errors": ["CLAIM_HELD"', '"errors": ["CLAIM_TAKEN"', "CLAIM_TAKEN"),
    (SOURCE_PATH, '"body_required"', '"body_needed"', "body_needed"),
    (DESCRIPTION_PATH, '"x-write": true', '"x-write": false', "make docs"),
    (C_SESSION, '\t"tag_digest",\n', "", "make docs"),
    (PYTHON_SESSION, '    "erase",\n', "", "make docs"),
    (TYPESCRIPT_SESSION, '  "tag_digest",\n', "", "make docs"),
    (TYPESCRIPT_SESSION, "Generated from", "Copied from", "mark a generated table"),
    (PROTOCOL, "openapi.json: ping -->", "openapi.json: pong -->", "ping"),
]


class ApiLintTest(unittest.TestCase):
    def test_each_change_is_found(self):
        root = Path(self.enterContext(tempfile.TemporaryDirectory()))
        for pattern in (*SOURCES, *CLIENTS):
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
