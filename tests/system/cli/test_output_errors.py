"""What the programs do with a standard output that is full or closed, and with a doubtful password file."""

import os
import subprocess
import tempfile
import unittest
from pathlib import Path

from cluster import program


class OutputTest(unittest.TestCase):
    def setUp(self):
        self.work = Path(self.enterContext(tempfile.TemporaryDirectory()))

    def run_program(self, name, *words, stdout=subprocess.PIPE):
        command = [program(name), *words]
        return subprocess.run(command, cwd=self.work, stdout=stdout, stderr=subprocess.PIPE, text=True, check=False)

    def test_a_full_output_is_an_error(self):
        with open("/dev/full", "wb") as full:
            for words in ("annal version", "annal --help", "annald --version", "annald --make-cluster-key key"):
                done = self.run_program(*words.split(), stdout=full)
                self.assertEqual(done.returncode, 1, words)
                self.assertIn("No space left", done.stderr)

    def test_a_closed_pipe_does_not_fail_an_offline_command(self):
        reader, writer = os.pipe()
        os.close(reader)
        self.addCleanup(os.close, writer)
        done = self.run_program("annald", "verify", "--help", stdout=writer)
        self.assertEqual((done.returncode, done.stderr), (0, ""))

    def test_invisible_parts_of_a_password_file_are_rejected(self):
        for text, fails in (("long enough \r\n", True), ("long enough\n \n", True), ("long enough\r\n", False)):
            (self.work / "password").write_text(text)
            done = self.run_program("annal", "user", "put", "--password", "@password", "--help")
            self.assertEqual((done.returncode, "part of the password" in done.stderr), (2 * fails, fails), repr(text))
