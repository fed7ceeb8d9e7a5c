"""The part of `make check-read-models` that needs no other package."""

import os
import subprocess
import sys
import unittest

from support import ROOT


class ReadModelFaultsTest(unittest.TestCase):
    def test_an_sqlite_model_equals_a_replay_or_stops_with_the_cause(self):
        command = [sys.executable, os.path.join(ROOT, "tests", "read_models", "faults.py")]
        done = subprocess.run([*command, "--driver=python", "--database=sqlite"], capture_output=True, text=True)
        self.assertEqual(done.returncode, 0, done.stdout + done.stderr)
