"""`make demo`, once and again: it ends well, and what a user has stored in its cluster outlives the next one."""

import os
import re
import shutil
import subprocess
import tempfile
import unittest

from cluster import ROOT, SCRIPT, free_base_port, program


class DemoTest(unittest.TestCase):
    def setUp(self):
        self.folder = tempfile.mkdtemp(prefix="annal-demo-")
        self.port = free_base_port()
        self.environment = {
            **os.environ,
            "TMPDIR": self.folder,
            "ANNAL_BIN_DIR": os.path.dirname(program("annal")),
            "ANNAL_DEMO_PORT": str(self.port),
            "ANNAL_DEMO_SECONDS": "5",
            "ANNAL_URL": f"annal://127.0.0.1:{self.port + 1}",
        }
        self.addCleanup(shutil.rmtree, self.folder)

    def run_well(self, *command):
        done = subprocess.run(command, capture_output=True, text=True, timeout=300, env=self.environment)
        self.assertEqual(done.returncode, 0, done.stdout + done.stderr)
        return done.stdout

    def demo(self):
        """(what it printed, the folder of its cluster)"""
        text = self.run_well(os.path.join(ROOT, "cluster", "demo.sh"))
        self.assertIn("no acknowledged event was lost", text)
        folder = re.search(r"^  Cluster directory: (\S+)$", text, re.M).group(1)
        self.addCleanup(subprocess.run, [SCRIPT, "stop", "--dir", folder], env=self.environment, check=False)
        return text, folder

    def test_what_a_user_has_stored_is_kept(self):
        text, first = self.demo()
        addresses = ",".join(f"127.0.0.1:{self.port + node}" for node in (1, 2, 3))
        self.assertIn(f" kurrentdb://{addresses}?tls=false\n", text)
        self.run_well(program("annal"), "append", "Mine-1", "--type", "Mine", "--data", "{}")
        text, second = self.demo()
        self.assertRegex(text, rf"cluster is in {first}\n  Stopped and kept: ")
        text, third = self.demo()
        self.assertRegex(text, rf"cluster is in {second}\n  Deleted: ")
        self.run_well(SCRIPT, "stop", "--dir", third)
        self.run_well(SCRIPT, "start", "--dir", first)
        self.assertIn("Mine-1", self.run_well(program("annal"), "read", "Mine-1"))


if __name__ == "__main__":
    unittest.main()
