#!/usr/bin/env python3
"""Tests of limit_lint.py."""

import unittest

from limit_lint import findings

PAGE = "| Item | Limit |\n|---|---|\n| Apples | 3 |\n| Pears | 4 |\n"


def places(source):
    return [finding.split(": ")[0] for finding in findings(PAGE, {"t.py": source})]


class LimitLintTest(unittest.TestCase):
    def test_marked_rows_pass(self):
        self.assertEqual(places('@limit("Apples", "Pears")\ndef test_fruit(): pass'), [])

    def test_a_row_needs_a_mark_on_a_test(self):
        source = '@limit("Apples")\ndef test_apples(): pass\n@limit("Pears")\ndef helper(): pass'
        self.assertEqual(places(source), ["docs/reference/limits.md:4"])

    def test_a_mark_needs_a_row(self):
        self.assertEqual(places('@limit("Apples", "Pears", "Plums")\ndef test_fruit(): pass'), ["t.py:1"])


if __name__ == "__main__":
    unittest.main()
