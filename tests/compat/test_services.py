"""A release's consumer groups, persistent subscriptions, stream metadata, continuous backup and gRPC API still work."""

from __future__ import annotations

import tempfile
import time
from contextlib import closing
from typing import Any

import grpc_cases
from nodes import annal_rpc, digest_at
from reads import answer_of, holds
from release import Release, releases_with
from released_case import ReleasedCase
from services import follower_module, grpc, options_of_groups, persistent, positions_of, wait_backed_up
from shape import differences


class ServicesTest(ReleasedCase):
    def continuous_backup(self, release: Release) -> str:
        directory = tempfile.mkdtemp(dir=self.work)
        release.unpack("continuous.tar.zst", directory)
        return directory

    def test_the_work_in_a_data_directory_continues(self) -> None:
        for release in releases_with("services.json"):
            with self.subTest(release.name):
                cluster = self.start_node(release, "services.tar.zst")
                self.check_node(release.read("services.json"), cluster[1])
                cluster.stop()

    def test_a_continuous_backup_restores_to_its_end_and_to_an_earlier_point(self) -> None:
        for release in releases_with("services.json"):
            with self.subTest(release.name):
                about, directory = release.read("services.json"), self.continuous_backup(release)
                code, _, messages = follower_module.verify(directory)
                self.assertEqual(code, 0, messages)
                self.check_node(about, self.restore(directory))
                middle = about["middle"]
                node = self.restore(directory, "--until", str(middle["position"]))
                self.assertEqual(digest_at(node, middle["position"]), middle["hash"])
                self.assert_error("STREAM_NOT_FOUND", node.call, "read_stream", {"stream": "Grpc-1"})
                self.finish_groups(about, node)

    def test_a_continuous_backup_continues_after_the_upgrade(self) -> None:
        for release in releases_with("services.json"):
            with self.subTest(release.name):
                cluster, directory = self.start_node(release, "services.tar.zst"), self.continuous_backup(release)
                before = follower_module.files(directory, "increment")
                follower = follower_module.Follower(directory, cluster.url(), "--every", "100ms")
                self.addCleanup(follower.kill)
                cluster[1].call("append", {"stream": "Upgraded-1", "events": [annal_rpc.event()]})
                digest = cluster[1].call("digest")
                wait_backed_up(follower, cluster[1])
                self.assertEqual(follower.stop(), 0, follower.said())
                cluster.stop()
                self.assertGreater(len(follower_module.files(directory, "increment")), len(before))
                code, _, messages = follower_module.verify(directory)
                self.assertEqual(code, 0, messages)
                self.assertEqual(digest_at(self.restore(directory), digest["position"]), digest["hash"])

    def test_grpc_responses(self) -> None:
        for release in releases_with("grpc.ndjson"):
            cluster = self.start_node(release, "services.tar.zst")
            with closing(grpc.Channel.to(cluster[1])) as channel:
                for number, case in enumerate(release.lines("grpc.ndjson"), 1):
                    with self.subTest(release.name, line=number, method=case["method"]):
                        then = case["outcome"]
                        now = grpc_cases.ask(channel, case["method"], bytes.fromhex(case["request"]))
                        shapes = then.pop("shape", {}), now.pop("shape", {})
                        self.assertTrue(holds(then, now), f"{now}, not {then}")
                        self.assertEqual(differences(*shapes), [])
            cluster.stop()

    def check_node(self, about: dict[str, Any], node: Any) -> None:
        self.assertEqual(digest_at(node, about["last"]["position"]), about["last"]["hash"])
        for read in about["reads"]:
            self.check_read(read, node)
        self.assertEqual(node.call("read_stream", {"stream": "Customer-1"})["events"][0][annal_rpc.DATA], b"")
        self.assertEqual(options_of_groups(node), about["options"])
        self.finish_groups(about, node)
        self.finish_subscription(node)
        document = {"stream": "Described-1", "data": b"{}"}
        self.assert_error("WRONG_EXPECTED_VERSION", node.call, "metadata_put", {**document, "expected_version": 1})
        self.assertEqual(node.call("metadata_put", {**document, "expected_version": 2})["version"], 3)

    def check_read(self, read: dict[str, Any], node: Any) -> None:
        """The response is the recorded one, except that `undelete_until` disappears once that time has passed."""
        expected = dict(read["result"])
        asked = time.time_ns()
        now = answer_of(node.call(read["method"], read["params"]))
        if "undelete_until" in now:
            self.assertGreaterEqual(now["undelete_until"], asked)
        elif expected.get("undelete_until", 0) < time.time_ns():
            expected.pop("undelete_until", None)
        self.assertTrue(holds(expected, now), f"{now}, not {read}")

    def finish_groups(self, about: dict[str, Any], node: Any) -> None:
        """Each group delivers exactly the events that the release had left, once its parked events are retried."""
        self.assert_error("NOT_FOUND", node.call, "group_get", {"group": "deleted"})
        for group, left in about["groups"].items():
            parked = node.call("group_get", {"group": group})["parked_events"]
            expected = [(position, "no address") for position in left["parked"]]
            self.assertEqual([(one["position"], one["reason"]) for one in parked], expected, group)
            node.call("group_unpark", {"group": group})
            delivered: list[int] = []
            while True:
                lease = {"group": group, "lease": f"after-{len(delivered)}"}
                if not (positions := positions_of(node.call("group_fetch", lease))):
                    break
                self.assertEqual(node.call("group_ack", {**lease, "positions": positions})["stale"], [])
                delivered += positions
            self.assertEqual(sorted(delivered), left["open"], group)

    def finish_subscription(self, node: Any) -> None:
        with closing(grpc.Channel.to(node)) as channel:
            self.assertEqual(
                persistent.Subscription(channel, "$all", "of-all").info().named_consumer_strategy, "Pinned"
            )
            subscription = persistent.Subscription(channel, "Job-1")
            info = subscription.info()
            self.assertEqual((info.max_retry_count, info.parked_message_count), (7, 1))
            member = subscription.join()
            events = member.take(2)
            self.assertEqual(persistent.revisions(events), [3, 4])
            member.ack(events)
            subscription.replay(no_limit={})
            self.assertEqual(persistent.revisions(member.take()), [1])
