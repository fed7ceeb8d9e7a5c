"""The manual's procedure for releases before 1.3 upgrades their recorded clusters. Each command comes from the page."""

import importlib
import json
import os
import re
import subprocess
import sys
from typing import Any

from nodes import BUILD, LEVEL_LOWEST, ROOT, annal_rpc, cluster_module, digest_at
from release import Release, all_releases
from released_case import ReleasedCase

sys.path.append(os.path.join(ROOT, "tests", "runbooks"))
SECTIONS: Any = importlib.import_module("pages").SECTIONS

PROCEDURE = "reference/older-upgrades.md#Stop, upgrade and start"
CONFIG = "/etc/annal/annald.conf"
LEVEL_OF_FIRST_HOLD = 13  # max-feature-level came with release 0.3
# Stands in for systemd. Like `systemctl start`, local.sh's `restart` does not wait for a leader.
SYSTEMCTL = 'systemctl() { [[ $2 == annald ]] && "$LOCAL" "${1/start/restart}" "$NODE" --dir "$CLUSTER" >&2; }\n'


class FullStopTest(ReleasedCase):
    def test_older_clusters_stop_upgrade_and_start(self) -> None:
        for release in all_releases():
            if release.read("about.json")["level"] < LEVEL_LOWEST:
                with self.subTest(release.name):
                    cluster = self.of_release(release)
                    try:
                        self.check_procedure(release, cluster)
                    finally:
                        cluster.stop()

    def check_procedure(self, release: Release, cluster: Any) -> None:
        """The release itself stopped the recorded nodes, so the page's first command finds nothing to stop."""
        about = release.read("about.json")
        if about["level"] >= LEVEL_OF_FIRST_HOLD:
            for node in cluster.nodes.values():
                node.configure("node", "max-feature-level", about["level"])
        *steps, last = SECTIONS[PROCEDURE]
        for step in steps:
            for node in cluster.nodes.values():
                self.run_on(node, step.script)
        status = json.loads(self.run_on(cluster[1], last.script))

        self.assertGreaterEqual(status["level"], LEVEL_LOWEST)
        self.assertEqual([member["id"] for member in status["nodes"]], list(cluster.nodes))
        for node in cluster.nodes.values():
            self.assertEqual(digest_at(node, about["position"]), about["hash"], f"node {node.number}")
        with cluster.leader().connect() as connection:
            new = connection.append({"stream": "Order-1", "events": [annal_rpc.event()], "expected_version": 3})
        self.assertGreater(new["position"], about["position"])
        cluster.wait_converged()

    def run_on(self, node: Any, script: str) -> str:
        """Runs a command as on the node's host, and returns its output."""
        script = re.sub(r"\bID\b", str(node.number), script).replace(CONFIG, node.conf)
        environment = os.environ | {
            "PATH": f"{BUILD}:{os.environ['PATH']}",
            "ANNAL_URL": cluster_module.with_long_timeout(node.cluster.url()),
            "LOCAL": cluster_module.SCRIPT,
            "CLUSTER": node.cluster.folder,
            "NODE": str(node.number),
        }
        command = ["bash", "-ec", SYSTEMCTL + script]
        done = subprocess.run(command, env=environment, capture_output=True, text=True, check=False)
        self.assertEqual(done.returncode, 0, f"node {node.number}: {script}\n{done.stdout}{done.stderr}")
        return done.stdout
