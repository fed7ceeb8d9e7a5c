"""A cluster goes from a release to today's version node by node, and back, and serves all the
while."""

from __future__ import annotations

import unittest

from nodes import BUILD, digest_at, use_build
from release import Release, all_releases
from release_build import build_of, upgrade_sources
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
        for release in upgrade_sources(all_releases()):
            with self.subTest(release.name):
                self.check_upgrade(release)

    def check_upgrade(self, release: Release) -> None:
        upgrade = Upgrade(release, build_of(release), BUILD, seed=1)
        wrong = ["it did not come to its end"]
        try:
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
            wrong = upgrade.end()
            print(f"    {release.name}: {upgrade.report()}", flush=True)
        finally:
            upgrade.close(failed=bool(wrong))
        if wrong:
            self.fail(upgrade.verdict(wrong))
        self.assertLessEqual(MIXTURES, upgrade.led)
        self.assertGreater(upgrade.world.counts["ok"], APPENDS_MIN)


class PullTest(ReleasedCase):
    """A node that joins has no log to begin with: it pulls all records from nodes of another
    version."""

    def test_from_released_nodes(self) -> None:
        for release in upgrade_sources(all_releases()):
            with self.subTest(release.name):
                self.check_pull(release, build_of(release), BUILD)

    def test_from_new_nodes(self) -> None:
        for release in upgrade_sources(all_releases()):
            with self.subTest(release.name):
                self.check_pull(release, BUILD, build_of(release))

    def check_pull(self, release: Release, serving: str, joining: str) -> None:
        about, cluster = release.read("about.json"), self.of_release(release)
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
