"""Runs the tests in java/ and rust/, and the guide's programs in these languages.

The clients' tests use TLS and a password. The guide's programs and the failover tests use neither.
"""

import os
import pathlib
import re
import shutil
import tempfile
import unittest

from servers import CLIENTS, HERE, ClusterCase, SecureCluster, guide_program, make_certificate, program

CASES = pathlib.Path(HERE, "java", "ClientTest.java")


class CompiledCase(ClusterCase):
    size = 3
    settings = ("election-timeout-ms=2000",)

    def setUp(self):
        self.directory = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))

    def secure_url(self):
        make_certificate(self.directory / "tls")
        cluster = SecureCluster(1, self.directory / "tls")
        self.addCleanup(cluster.close)
        return f"kurrentdb://admin:changeit@{cluster.start()[1].address}?tlsCaFile={self.directory}/tls/ca.pem"

    def failover_variables(self):
        """Names a leader that the caller kills. The node is started again after the test."""
        leader = self.cluster.leader()
        self.addCleanup(self.cluster.wait_writable)
        self.addCleanup(leader.restart)
        return {"KURRENTDB_URL": self.url, "LEADER_PID": str(leader.pid())}


class Java(CompiledCase):
    def java(self, source, *arguments, **variables):
        command = ["java", "-XX:TieredStopAtLevel=1", "-cp", os.path.join(CLIENTS, "java", "*"), source, *arguments]
        return self.output_of(*command, env={**os.environ, **variables})

    def test_the_program_in_the_guide(self):
        source = self.directory / "Main.java"
        source.write_text(guide_program("java", self.url))
        self.assertEqual(self.java(source), "0 OrderPlaced\n")

    def test_the_client(self):
        tests = re.findall(r"static void (test\w+)\(", CASES.read_text())
        self.assertTrue(tests)
        self.assertEqual(self.java(CASES, *tests, KURRENTDB_URL=self.secure_url()).split(), tests)

    def test_a_killed_leader(self):
        self.assertEqual(self.java(CASES, "failover", **self.failover_variables()), "failover\n")

    def test_a_subscriber_follows_a_leader_transfer(self):
        variables = {"KURRENTDB_URL": self.url, "ANNAL": program("annal"), "ANNAL_URL": self.cluster.url()}
        self.assertEqual(self.java(CASES, "leaderTransfer", **variables), "leaderTransfer\n")


class Rust(CompiledCase):
    def cargo(self, command, *arguments, **variables):
        """Runs Cargo in a copy of rust/, whose main program is the one in the guide."""
        package = shutil.copytree(os.path.join(HERE, "rust"), self.directory / "rust")
        (package / "src").mkdir()
        (package / "src" / "main.rs").write_text(guide_program("rust", self.url))
        environment = {**os.environ, "CARGO_TARGET_DIR": os.path.join(CLIENTS, "rust"), **variables}
        return self.output_of("cargo", command, "--locked", "--quiet", *arguments, cwd=package, env=environment)

    def run_tests(self, *arguments, **variables):
        output = self.cargo("test", "--test=client", "--", "--test-threads=1", *arguments, **variables)
        self.assertRegex(output, r"test result: ok\. [1-9]\d* passed")

    def test_the_program_in_the_guide(self):
        self.assertEqual(self.cargo("run"), "0 OrderPlaced\n")

    def test_the_client(self):
        self.run_tests(KURRENTDB_URL=self.secure_url())

    def test_a_killed_leader(self):
        self.run_tests("--ignored", **self.failover_variables())


if __name__ == "__main__":
    unittest.main()
