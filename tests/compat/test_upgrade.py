"""A cluster goes from release 1.3 to this version node by node, and back, and stays available."""

import unittest

from nodes import BUILD, LEVEL_LOWEST, digest_at, level_of, use_build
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
