"""A cluster goes from release 1.3 to this version node by node, and back, and stays available."""

import subprocess
import sys
import unittest
from typing import Any

from nodes import BUILD, HERE, LEVEL_LOWEST, annal_rpc, cluster_module, digest_at, level_of, run_tool, use_build
from release import BASELINE
from release_build import build_of
from released_case import ReleasedCase
from upgrade import APPENDS_MIN, Upgrade

# (node, the version that it gets), from 3 × old to 3 × new
STEPS = [(1, "new"), (2, "new"), (1, "old"), (3, "new"), (1, "new")]
MIXTURES = {
    ("new old old", "old"),
    ("new old old", "new"),
    ("new new old", "old"),
    ("new new old", "new"),
}


class UpgradeTest(unittest.TestCase):
    def test_node_by_node_and_back(self) -> None:
        with Upgrade(seed=1) as upgrade:
            for number, version in STEPS:
                upgrade.replace(number, version)
                upgrade.lead_by_each_version()
                if (number, version) == (2, "new"):
                    upgrade.wait_for_churn()
            upgrade.wait_for_new_level()
            upgrade.wait_for_churn()
            if upgrade.may_go_back():
                for number in (1, 2, 3):
                    upgrade.replace(number, "old")
        self.assert_covered(upgrade)

    def test_node_by_node_from_a_cluster_that_is_held_at_level_20(self) -> None:
        """Each node loses its hold when it is upgraded. The first upgraded leader raises the level."""
        with Upgrade(seed=3, hold=20) as upgrade:
            self.assertEqual({level_of(node) for node in upgrade.cluster.nodes.values()}, {20})
            for number in (1, 2, 3):
                upgrade.replace(number, "new")
                upgrade.wait_for_churn()  # at first with a new follower at level 20
                upgrade.lead_by_each_version()
                self.assertGreaterEqual(level_of(upgrade.cluster.leader()), LEVEL_LOWEST)
            upgrade.wait_for_new_level()
        self.assert_covered(upgrade)

    def assert_covered(self, upgrade: Upgrade) -> None:
        self.assertLessEqual(MIXTURES, upgrade.led)
        self.assertGreater(upgrade.world.counts["ok"], APPENDS_MIN)


class OpenClusterTest(unittest.TestCase):
    """A cluster without a key that listens on all addresses, in a network namespace of its own."""

    def test_node_by_node_after_allow_plain_was_set_on_the_release(self) -> None:
        isolated = ["unshare", "--map-root-user", "--net", "sh", "-c", 'ip link set lo up && exec "$@"', "sh"]
        if subprocess.run([*isolated, "true"], capture_output=True, check=False).returncode != 0:
            self.skipTest("requires iproute2 and a network namespace")
        command = [*isolated, sys.executable, "-B", f"{HERE}/run.py", "test_upgrade.OpenClusterTest.upgrade"]
        done = subprocess.run(command, capture_output=True, text=True, check=False)
        self.assertEqual(done.returncode, 0, done.stdout + done.stderr)

    def upgrade(self) -> None:
        """Runs inside the namespace."""
        cluster = cluster_module.Cluster(3, [cluster_module.LONG_TIMEOUT, *cluster_module.SMALL_SEGMENTS])
        self.addCleanup(cluster.close)
        use_build(cluster, build_of(BASELINE))
        cluster.start()
        stored: list[str] = []

        def restart(node: Any, build: str) -> None:
            node.stop()
            use_build(cluster, build)
            node.configure("security", "allow-plain", "yes")
            node.configure("client", "client-listen", node.address.replace("127.0.0.1", "0.0.0.0"))
            node.configure("client", "client-advertise", node.address)
            node.restart()
            for client in build_of(BASELINE), BUILD:
                stored.append(f"Step{len(stored)}")
                done = run_tool(client, "append", "Order-1", "--type", stored[-1], "--data", "{}", url=cluster.url())
                self.assertEqual(done.returncode, 0, done.stderr)
            cluster.wait_converged()

        for build in build_of(BASELINE), BUILD:
            for node in cluster.nodes.values():
                restart(node, build)
        for node in cluster.nodes.values():
            events = node.call("read_stream", {"stream": "Order-1", "consistency": "linearizable"})["events"]
            self.assertEqual([event[annal_rpc.TYPE] for event in events], stored)
        node.stop()
        node.configure("security", "allow-plain", None)
        process = node.launch()
        self.addCleanup(process.kill)
        self.assertIn("has no cluster key", process.communicate(timeout=60)[0])


class PullTest(ReleasedCase):
    """A new member copies all records from nodes of the other version."""

    def test_from_released_nodes(self) -> None:
        self.check_pull(build_of(BASELINE), BUILD)

    def test_from_new_nodes(self) -> None:
        self.check_pull(BUILD, build_of(BASELINE))

    def check_pull(self, serving: str, joining: str) -> None:
        about, cluster = BASELINE.read("about.json"), self.of_release(BASELINE)
        use_build(cluster, serving)
        for node in cluster.nodes.values() if serving == BUILD else ():
            node.configure("node", "max-feature-level", about["level"])
        cluster.start()
        use_build(cluster, joining)
        new = cluster.add(5)
        addresses = {"peer_address": new.peer_address, "client_address": new.address}
        params = {"id": 5, "role": "standby", "timeout_ms": 30000, **addresses}
        cluster.leader().call("cluster_add", params, timeout=40)
        self.assertEqual(digest_at(new, about["position"]), about["hash"])
        cluster.stop()
