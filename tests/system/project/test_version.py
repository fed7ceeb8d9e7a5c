"""Programs, log and cluster say one version, with the commit that it was built from."""

import json
import subprocess

from case import SharedCase
from cluster import program


class VersionTest(SharedCase):
    def test_everybody_says_the_same(self):
        name, version = subprocess.check_output([program("annald"), "--version"], text=True).split()
        self.assertEqual(name, "annald")
        self.assertRegex(version, r"^\d+\.\d+\.\d+(-dev)?(\+[0-9a-f]{7,}(\.changed)?)?$")
        self.assertEqual(subprocess.check_output([program("annal"), "--version"], text=True), f"annal {version}\n")
        url = f"annal://{self.leader.address}"
        status = json.loads(subprocess.check_output([program("annal"), "status", "-t", "30s", "--url", url]))
        self.assertEqual({node["version"] for node in status["nodes"]}, {version})
        for node in self.cluster.nodes.values():
            self.assertEqual(node.call("hello", {"client": "test"})["version"], version)
            self.assertIn(f'msg="started" version={version} ', node.log_text())
