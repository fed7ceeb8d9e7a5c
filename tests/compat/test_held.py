"""Clusters of release 1.3 that were killed while held at an old feature level replay their logs by the old rules."""

import tempfile
from typing import Any

from held import PROBES, RELEASE, flushed_position, records_of
from nodes import LEVEL_LOWEST, annal_rpc, digest_at, level_of
from released_case import ReleasedCase


class HeldTest(ReleasedCase):
    def unpack(self, about: dict[str, Any]) -> Any:
        cluster = RELEASE.unpack_cluster(tempfile.mkdtemp(dir=self.work), f"held-{about['level']}.tar.zst")
        self.addCleanup(cluster.stop)
        return cluster

    def test_three_members_open_completely(self) -> None:
        self.check_clusters((1, 2, 3))

    def test_two_members_open_completely_and_the_third_follows(self) -> None:
        self.check_clusters((1, 2))

    def test_a_node_rejects_the_old_hold_and_keeps_its_data(self) -> None:
        for about in RELEASE.lines("held.ndjson"):
            with self.subTest(level=about["level"]):
                node = self.unpack(about)[1]
                with node.launch() as process:
                    try:
                        output = process.communicate(timeout=60)[0]
                    finally:
                        process.kill()
                self.assertEqual(process.returncode, 1, output)
                self.assertIn("max-feature-level", output)
                self.assertEqual(flushed_position(node), about["flushed"])

    def check_clusters(self, first: tuple[int, ...]) -> None:
        for about in RELEASE.lines("held.ndjson"):
            with self.subTest(level=about["level"]):
                cluster = self.unpack(about)
                try:
                    self.check_cluster(about, cluster, first)
                finally:
                    cluster.stop()

    def check_cluster(self, about: dict[str, Any], cluster: Any, first: tuple[int, ...]) -> None:
        """Starts the members in `first`, and the others once the cluster has taken new appends."""
        for node in cluster.nodes.values():
            self.assertEqual(flushed_position(node), about["flushed"])  # so the later records come from the Raft log
            node.configure("node", "max-feature-level", None)
        cluster.run("restart", *map(str, first))
        cluster.wait_writable()
        for number in first:
            self.assert_complete(about, cluster[number])
        self.assertGreaterEqual(level_of(cluster.leader()), LEVEL_LOWEST)

        with cluster.leader().connect() as connection:
            new = connection.append({"stream": "Order-1", "events": [annal_rpc.event()], "expected_version": 4})
            self.assertGreater(new["position"], about["position"])
            for probe, (_, _, today) in PROBES.items():
                self.assertEqual(probe(connection, "now"), today, probe.__name__)

        cluster.start()
        position, _ = cluster.wait_converged()
        for node in cluster.nodes.values():
            self.assert_complete(about, node)
            self.assertGreaterEqual(level_of(node), LEVEL_LOWEST)
        cluster.stop()
        for node in cluster.nodes.values():
            self.assertGreaterEqual(flushed_position(node), position)

    def assert_complete(self, about: dict[str, Any], node: Any) -> None:
        self.assertEqual(digest_at(node, about["position"]), about["hash"], f"node {node.number}")
        with node.connect() as connection:
            self.assertEqual(records_of(connection, about["position"]), about["records"], f"node {node.number}")
