"""The source archive, and the script that sets the version in it."""

import re
import subprocess
import tempfile
import unittest
from pathlib import Path

from cluster import ROOT


def run(*command, cwd):
    return subprocess.run(command, cwd=cwd, capture_output=True, text=True, check=False)


class SourceTest(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        directory = Path(cls.enterClassContext(tempfile.TemporaryDirectory()))
        subprocess.run([f"{ROOT}/cluster/packaging/source.sh", "7", directory], check=True)
        subprocess.run(["tar", "-xf", *directory.iterdir()], cwd=directory, check=True)
        cls.tree = directory / "annal-7"

    def test_the_archive_needs_no_download_of_libraft(self):
        make = ("env", "-u", "MAKEFLAGS", "LIBRAFT_FILE=/nonexistent", "make", "FLAVOUR=release")
        done = run(*make, "libraft", "build/release/raft/replica.o", cwd=self.tree)
        self.assertEqual(done.returncode, 0, done.stderr)
        self.assertTrue((self.tree / "cluster/packaging/deb.sh").exists())

    def test_one_script_sets_every_version(self):
        def set_version(version):
            return run("cluster/packaging/set-version.sh", version, cwd=self.tree).returncode

        def files_with(pattern):
            return run(
                "grep", "-rlIE", "--exclude-dir=tests", "--exclude-dir=build", pattern, cwd=self.tree
            ).stdout.split()

        header = self.tree / "client/c/annal.h"
        current = re.search(r'#define ANNAL_VERSION +"(.*)"', header.read_text())[1]
        for bad in "", "1.2", "v1.2.3", "1.100.0", "1.2.3-rc1":
            self.assertEqual(set_version(bad), 2, bad)
        self.assertEqual(set_version("71.23.4"), 0)
        self.assertIn("#define ANNAL_VERSION_NUMBER 712304\n", header.read_text())
        number = re.escape(current.removesuffix("-dev"))
        self.assertEqual(files_with(f"annal[a-z-]*[-:_]{number}|{number}[-.]dev"), [])
        changed = files_with(r"71\.23\.4")
        self.assertEqual((len(changed), set_version(current)), (8, 0))
        for path in changed:  # so the checkout's files all state the same version
            self.assertEqual((self.tree / path).read_text(), Path(ROOT, path).read_text())
