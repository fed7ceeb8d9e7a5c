"""The package's metadata agrees with the rest of the project."""

import pathlib
import re
import unittest

from support import ROOT

import annal


def read(path):
    return pathlib.Path(ROOT, path).read_text(encoding="utf-8")


class PackageTest(unittest.TestCase):
    def test_the_version_is_the_servers_in_python_spelling(self):
        [server] = re.findall(r'#define ANNAL_VERSION +"(.*)"', read("client/c/annal.h"))
        self.assertEqual(annal.__version__, server.replace("-dev", ".dev0"))

    def test_the_license_is_the_projects(self):
        self.assertEqual(read("client/python/LICENSE"), read("LICENSE"))

    def test_the_readme_has_no_relative_links_and_names_files_that_exist(self):
        readme = read("client/python/README.md")
        self.assertEqual(re.findall(r"\]\((?!https://|#).*?\)", readme), [])
        paths = re.findall(r"`((?:docs|examples)/[^`]*)`", readme)
        self.assertTrue(paths)
        self.assertEqual([path for path in paths if not pathlib.Path(ROOT, path).exists()], [])
