"""Runs the tests in node/, and the guide's Node.js program, against clusters of their own."""

import os
import unittest

from servers import CLIENTS, HERE, ClusterCase, guide_program


class NodeCase(ClusterCase):
    def run_source(self, source, **variables):
        """Runs an ES module in the directory where the packages are installed, and returns its output."""
        command = ["node", "--test-reporter=tap", "--input-type=module"]
        environment = {**os.environ, "KURRENTDB_URL": self.url, **variables}
        return self.output_of(*command, input=source, cwd=os.path.join(CLIENTS, "node"), env=environment)

    def run_tests(self, name, **variables):
        with open(os.path.join(HERE, "node", name), encoding="utf-8") as file:
            self.assertRegex(self.run_source(file.read(), **variables), r"\n# pass [1-9]\d*\n# fail 0\n")


class Streams(NodeCase):
    def test_the_program_in_the_guide(self):
        self.assertEqual(self.run_source(guide_program("js", self.url)), "0 OrderPlaced\n")

    def test_the_client(self):
        self.run_tests("client.test.js")

    def test_an_emmett_application(self):
        self.run_tests("emmett.test.js")


class Failover(NodeCase):
    size = 3
    settings = ("election-timeout-ms=2000",)

    def test_a_killed_leader(self):
        self.run_tests("failover.test.js", LEADER_PID=str(self.cluster.leader().pid()))


if __name__ == "__main__":
    unittest.main()
