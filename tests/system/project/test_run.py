"""The runner of these tests, ended from outside."""

import os
import re
import shutil
import signal
import subprocess
import sys
import time
import unittest

RUNNER = os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "run.py")


class EndedRunTest(unittest.TestCase):
    def test_sigterm_ends_all_and_leaves_no_node(self):
        run = subprocess.Popen(
            [sys.executable, RUNNER, "test_cluster_life.StopTest"],
            stdout=subprocess.PIPE, stderr=subprocess.STDOUT, bufsize=0,  # communicate() must find the rest
        )
        self.addCleanup(run.kill)
        begun = run.stdout.readline()
        time.sleep(0.5)  # in the middle of the first test, or of the start of its cluster
        run.send_signal(signal.SIGTERM)
        output = (begun + run.communicate(timeout=120)[0]).decode()
        folders = re.findall(r"kept in (\S+)", output)
        for folder in folders:
            self.addCleanup(shutil.rmtree, os.path.dirname(folder))
        self.assertNotEqual(run.returncode, 0)
        self.assertEqual(output.count("start   "), 1, output)
        for folder in folders:
            running = subprocess.run(["pgrep", "-f", folder], stdout=subprocess.PIPE, check=False)
            self.assertEqual(running.stdout, b"", output)
