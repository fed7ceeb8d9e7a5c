"""The pages that are made from tables in the code say what the code says."""

import ast
import glob
import os
import re
import runpy
import sys
import unittest
from pathlib import Path
from unittest import mock

from cluster import ROOT, program


class DocsTest(unittest.TestCase):
    maxDiff = None

    def test_generated_pages_are_up_to_date(self):
        with mock.patch.object(sys, "path", [os.path.join(ROOT, "docs"), *sys.path]):
            pages = runpy.run_path(os.path.join(ROOT, "docs", "generate_pages.py"))["pages"]
        for page, text in pages(Path(program("annal")).parent).items():
            with self.subTest(page=page.name):
                self.assertEqual(page.read_text(encoding="utf-8"), text, "run `make docs`")

    def test_codes_of_errors(self):
        text = {}
        for folder, name in (("base/format", "status_code.h"), ("docs", "protocol.md"), ("client/c", "annal.h")):
            (path,) = glob.glob(os.path.join(ROOT, folder, "**", name), recursive=True)
            with open(path, encoding="utf-8") as file:
                text[name] = file.read()
        codes = re.findall(r"\bX\(([A-Z_]+),\s", text["status_code.h"])
        self.assertGreater(len(codes), 15)
        table = text["protocol.md"].split("\n## Errors")[1].split("\n## ")[0]
        described = re.findall(r"`([A-Z_]+)`", "\n".join(re.findall(r"^\|([^|]*)\|", table, re.M)))
        self.assertEqual(sorted(described), sorted(codes))
        self.assertEqual([code for code in codes if f"ANNAL_{code}," not in text["annal.h"]], [])

    def test_messages_quoted_in_troubleshooting_exist(self):
        layers = ("base", "storage", "raft", "node", "client/c", "client/tool")
        sources = "".join(path.read_text("utf-8") for layer in layers for path in Path(ROOT, layer).rglob("*.[ch]"))
        strings = re.sub(r'"[\s\\]+"', "", sources)  # joins adjacent string literals
        page = Path(ROOT, "docs", "operations", "troubleshooting.md").read_text("utf-8")
        rows = [row for row in page.splitlines() if row.startswith("|")]
        quoted = [part for row in rows for quote in re.findall(r'"(.+?)"', row) for part in quote.split(" … ")]
        self.assertGreater(len(quoted), 25)
        self.assertEqual([part for part in quoted if part not in strings], [])

    def system_test_names(self):
        """test_file, test_file.Class and test_file.Class.test_name of all system tests."""
        for path in Path(ROOT, "tests", "system").rglob("*.py"):
            module = path.stem
            yield module
            with open(path, encoding="utf-8") as file:
                for part in ast.parse(file.read()).body:
                    if isinstance(part, ast.ClassDef):
                        yield f"{module}.{part.name}"
                        for one in part.body:
                            if isinstance(one, ast.FunctionDef):
                                yield f"{module}.{part.name}.{one.name}"

    def test_tests_that_pages_name_are_there(self):
        there = set(self.system_test_names())
        with open(os.path.join(ROOT, "tests", "README.md"), encoding="utf-8") as file:
            text = file.read().split("\n## How each guarantee is tested")[1]
        named = {name for name in re.findall(r"\btest_\w+(?:\.\w+)*", text) if not name.endswith(".c")}
        files = set(re.findall(r"\btests/[\w/]+(?:\.[a-z]+)?", text))
        self.assertGreater(len(named), 30)
        self.assertEqual(named - there, set())
        self.assertEqual([path for path in files if not os.path.exists(os.path.join(ROOT, path))], [])


if __name__ == "__main__":
    unittest.main()
