"""A corrupt store is reported and stops no intact group, and an erasure removes failure reasons from the disk."""

import pathlib
import subprocess
import urllib.error
import urllib.request

from annal_rpc import REQUEST, RpcError, event, packed
from case import OwnCase
from cluster import program
from grpc_client import Channel
from stored import files_with
from test_group import GroupCalls
from test_kurrent_persistent import Subscription

MARKER = b"MARKERMARKER"
# An event of this size fills a block, so that corruption elsewhere does not affect its neighbors.
FILLER = bytes(60_000)


class CorruptionCase(GroupCalls, OwnCase):
    segments = ()

    def setUp(self):
        super().setUp()
        self.client = self.connect()
        self.name_group()

    def separate(self):
        for _ in range(3):
            self.append(self.client, "Filler-1", events=[event(data=FILLER)])

    def corrupt(self, node):
        self.cluster.wait_converged()
        node.stop()
        path = pathlib.Path(node.data, "store", "data.mdb")
        content = path.read_bytes()
        self.assertIn(MARKER, content)
        path.write_bytes(content.replace(MARKER, MARKER[:-1] + b"S"))
        node.restart()
        self.cluster.wait_writable(node)


class CorruptLeaderTest(CorruptionCase):
    def test_a_corrupt_node_hands_over_and_is_not_ready(self):
        node, other = self.cluster.followers()
        self.put(metadata=MARKER)
        written = self.write("a")
        self.corrupt(node)
        self.client = self.connect(other)

        def has_noticed():
            try:
                other.call("cluster_transfer", {"id": node.number})
            except RpcError as error:
                self.assertIn(error.code, ("NO_LEADER", "TIMEOUT", "OVERLOADED"))
            return node.call("ping").get("corrupt")

        self.until(has_noticed)
        self.until(lambda: self.cluster.leader() is not node, "the corrupt node keeps leading")
        self.cluster.wait_writable(other)
        self.assertEqual(node.call("stats")["store_corrupt"], 1)
        with self.assertRaises(urllib.error.HTTPError) as caught:
            urllib.request.urlopen(f"http://{node.address}/readyz", timeout=60)
        with caught.exception as response:
            self.assertEqual((response.code, b"corrupt" in response.read()), (503, True))
        command = [program("annal"), "ready", "--timeout", "60s", "--url", f"annal://{node.address}"]
        ready = subprocess.run(command, capture_output=True, timeout=120)
        self.assertEqual((ready.returncode, b"corrupt" in ready.stderr), (1, True))
        self.assertEqual(self.fetch()[1], written)


class CorruptRestartTest(CorruptionCase):
    nodes = 1

    def test_corruption_is_reported_after_a_restart_until_its_marker_is_deleted(self):
        node = self.cluster[1]
        marker = pathlib.Path(node.data, "corrupt")
        self.separate()
        self.append(self.client, "Corrupt-1", events=[event(data=MARKER)])
        self.separate()
        self.corrupt(node)

        def kill():
            self.until(marker.exists)
            node.kill()

        def metric_after(end):
            end()
            node.restart()
            self.cluster.wait_writable()
            return node.call("stats")["store_corrupt"]

        for end in (node.stop, kill):
            self.assert_error("INTERNAL", self.connect(), "read_stream", {"stream": "Corrupt-1"})
            self.assertEqual(metric_after(end), 1)
            node.stop()
            self.assertEqual(metric_after(marker.unlink), 0)

    def test_offline_commands_report_the_marker(self):
        node = self.cluster[1]
        marker = pathlib.Path(node.data, "corrupt")
        node.stop()
        marker.touch()
        self.assertIn(str(marker), subprocess.check_output([program("annald"), "verify", node.data], text=True))
        recover = [program("annald"), "recover", "--data", node.data, "--accept-loss"]
        self.assertIn(f"annald verify {node.data}", subprocess.check_output(recover, text=True))


class CorruptJournalTest(CorruptionCase):
    nodes = 1

    def test_other_groups_work_and_corrupt_ones_can_be_reset_or_deleted(self):
        query = [{"categories": [self.category]}]
        written = self.write("a")
        self.put()
        self.client.call("group_put", {"group": "delta", "query": query, "max_attempts": 7})
        self.separate()
        for name in ("deleted", "reset"):
            self.client.call("group_put", {"group": name, "query": query, "metadata": MARKER})
        self.client.call("group_fetch", {"group": "delta", "lease": "first", "member": MARKER.decode()})
        self.separate()
        self.client.call("group_ack", {"group": "delta", "lease": "first", "release": True})
        self.corrupt(self.cluster[1])
        self.client = self.connect()
        self.assertEqual(self.fetch()[1], written)
        for name in ("delta", "deleted", "reset"):
            self.assert_error("INTERNAL", self.client, "group_put", {"group": name, "query": query})
        groups = self.client.call("group_list", {"details": True})["groups"]
        self.assertEqual(
            {group["group"]: (group["halted"], "corrupt" in group["details"].get("stopped", "")) for group in groups},
            {self.group: (False, False), **dict.fromkeys(("delta", "deleted", "reset"), (True, True))},
        )
        command = [program("annal"), "consumers", "-o", "table", "-t", "60s", "--url", self.cluster.url()]
        self.assertEqual(subprocess.check_output(command).count(b"reset or delete the group"), 3)
        self.assert_error("INVALID_ARGUMENT", self.client, "group_put", {"group": "reset", "reset": True})
        self.client.call("group_delete", {"group": "deleted"})
        # In one packet, so that the record of the reset also stores the worker's error.
        calls = {"group_put": {"query": query, "reset": True}, "group_ack": {"lease": "stopped", "stopped": "Internal"}}
        sent = [[REQUEST, 1000 + n, method, [{"group": "reset", **calls[method]}]] for n, method in enumerate(calls)]
        responses = [self.client.expect(request[1]) for request in sent]
        self.client.send_raw(b"".join(map(packed, sent)))
        for response in responses:
            response.wait()
        self.client.call("group_put", {"group": "delta", "reset": True})
        self.cluster[1].kill()
        self.cluster[1].restart()
        self.cluster.wait_writable()
        self.client = self.connect()
        listed = {group["group"]: group["max_attempts"] for group in self.client.call("group_list")["groups"]}
        self.assertEqual(listed, {self.group: 10, "reset": 10, "delta": 7})
        for self.group in ("delta", "reset"):
            self.assertEqual(self.fetch()[1], written)

    def test_grpc_deletes_a_corrupt_persistent_subscription(self):
        def subscription():
            channel = Channel.to(self.cluster[1])
            self.addCleanup(channel.close)
            return Subscription(channel, f"{self.category}-a")

        self.write("a")
        self.put()
        subscription().put()
        name = f"kurrent/{self.category}-a::g"
        self.separate()
        self.client.call("group_fetch", {"group": name, "lease": "first", "member": MARKER.decode()})
        self.separate()
        self.client.call("group_ack", {"group": name, "lease": "first", "release": True})
        self.corrupt(self.cluster[1])
        self.client = self.connect()
        self.assert_error("INTERNAL", self.client, "group_get", {"group": name})
        subscription().delete()
        self.assert_error("NOT_FOUND", self.client, "group_get", {"group": name})

    def test_the_cli_resets_and_deletes_corrupt_groups(self):
        query = [{"categories": [self.category]}]
        written = self.write("a")
        self.put()
        self.separate()
        for name in ("deleted", "reset"):
            self.client.call("group_put", {"group": name, "query": query, "metadata": MARKER})
        self.client.call("group_fetch", {"group": self.group, "lease": "first", "member": MARKER.decode()})
        self.separate()
        self.client.call("group_ack", {"group": self.group, "lease": "first", "release": True})
        self.corrupt(self.cluster[1])
        self.client = self.connect()

        def group(*arguments):
            command = [program("annal"), "group", *arguments, "--yes", "-t", "60s", "--url", self.cluster.url()]
            done = subprocess.run(command, capture_output=True, text=True, timeout=120, check=False)
            return done.returncode, done.stderr

        for name in (self.group, "deleted", "reset"):
            self.assert_error("INTERNAL", self.client, "group_get", {"group": name})
        self.assertRegex(group("reset", "reset")[1], "select the group's events.*delay.*lost")
        self.assertIn("revision 7 was expected", group("reset", self.group, "--if-revision", "7")[1])
        self.assertEqual(group("delete", "deleted"), (0, ""))
        self.assertEqual(group("reset", "reset", "--category", self.category), (0, ""))
        self.assertEqual(group("reset", self.group), (0, ""))
        names = {one["group"] for one in self.client.call("group_list")["groups"]}
        self.assertEqual(names, {self.group, "reset"})
        for self.group in names:
            self.assertEqual(self.fetch()[1], written)


class ErasedReasonTest(CorruptionCase):
    def test_an_erasure_removes_failure_reasons_from_responses_and_files(self):
        parked, skipped, kept = (self.write(stream)[0] for stream in "abc")
        reasons = {parked: MARKER.decode(), skipped: MARKER.decode(), kept: "kept"}
        self.put()
        lease, _ = self.fetch()
        self.ack(lease, failed=[{"position": at, "park": True, "reason": reason} for at, reason in reasons.items()])
        self.call("group_unpark", positions=[skipped], skip=True)
        self.client.call("erase", {"positions": [parked, skipped]})
        self.assertEqual([one["reason"] for one in self.call("group_get")["parked_events"]], ["", "kept"])
        for node in self.cluster.nodes.values():
            self.until(lambda node=node: "has been scrubbed" in node.log_text(), "the node does not scrub", 120)
        self.cluster.stop()
        for node in self.cluster.nodes.values():
            self.assertEqual(files_with(node.data, MARKER), [])
            self.assertTrue(files_with(node.data, b"kept"))
