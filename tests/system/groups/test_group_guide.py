"""Runs the shell commands of docs/reference/consumer-groups.md."""

import os
import unittest

from cluster import ROOT, Cluster, program
from test_tutorial import BLOCK, Shell, check_steps


class GuideTest(unittest.TestCase):
    def test_every_command_prints_what_the_page_shows(self):
        cluster = Cluster(1).start()
        self.addCleanup(cluster.close)
        address = cluster.leader().address
        with open(os.path.join(ROOT, "docs", "reference", "consumer-groups.md"), encoding="utf-8") as file:
            page = file.read().replace("curl 127.0.0.1:7001", f"curl -s {address}")
        path = os.path.dirname(program("annal")) + os.pathsep + os.environ["PATH"]
        shell = Shell({**os.environ, "PATH": path, "ANNAL_URL": f"annal://{address}?timeout_ms=30000"})
        self.addCleanup(shell.close)
        blocks = [block for language, block in BLOCK.findall(page) if language == "console"]
        self.assertTrue(blocks)
        for block in blocks:
            check_steps(self, shell, block)


if __name__ == "__main__":
    unittest.main()
