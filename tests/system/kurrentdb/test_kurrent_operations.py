"""KurrentDB's API with a full disk, after a restore, and after an export and import."""

import os
import shutil
import subprocess

import test_tool
from annal_rpc import RpcError, event
from case import OwnCase
from cluster import Cluster, program
from grpc_client import STREAMS, Channel, GrpcError
from kurrent_case import PATIENT, Calls, events_of, kind, proposed, revisions, write_options
from test_grpc import GrpcCase
from test_kurrent_persistent import Subscription


class OperationsTest(Calls, test_tool.Tool, OwnCase):
    nodes = 1
    one_for_all = True

    def setUp(self):
        super().setUp()
        self.node, self.stream = self.cluster[1], self.unique("Order-")
        self.reconnect(self.node)

    def reconnect(self, node):
        self.grpc = Channel.to(node)
        self.addCleanup(self.grpc.close)

    def restart(self, environment=None):
        self.cluster.environment = environment
        self.node.restart()
        self.reconnect(self.node)

    def documents(self, stream):
        return [(each.stream_revision, each.id.string, each.data) for each in events_of(self.fetch("$$" + stream))]

    def rejects_appends(self):
        try:
            self.node.call("append", {"stream": self.unique(), "events": [event()]})
        except RpcError as error:
            return error.code == "OVERLOADED"
        return False

    def test_a_full_disk_fails_writes_with_a_retryable_status_and_serves_reads(self):
        self.written(self.stream, [proposed()])
        self.restart({**os.environ, "ANNAL_DISK_FREE_BYTES": "1000T"})
        events = [proposed()]
        try:
            self.good("ready", "--timeout", 60000, timeout=90)
            self.until(self.rejects_appends)
            self.assertEqual(revisions(self.fetch(self.stream)), [0])
            with self.assertRaises(GrpcError) as caught:
                self.write(self.stream, events, 0)
            self.assertEqual(caught.exception.status, "UNAVAILABLE")
            self.assertIn("disk", caught.exception.message)
        finally:
            self.restart()
        self.cluster.wait_writable()
        self.assertEqual(self.written(self.stream, events, 0)[0], 1)

    def test_a_restore_keeps_ids_metadata_and_the_progress_of_subscriptions(self):
        events = [proposed(), proposed()]
        self.written(self.unique(), events[:1])  # so that the ID is stored in a derived form
        result = self.written(self.stream, events, "no_stream")
        self.written("$$" + self.stream, [proposed(b'{"$maxCount": 2}')])
        documents = self.documents(self.stream)
        subscription = Subscription(self.grpc, self.stream).put()
        self.node.call("group_put", {"group": f"kurrent/{self.stream}::g", "lease_ms": 3_600_000})
        member = subscription.join(1)
        member.ack(member.take())
        self.until(lambda: subscription.info().last_checkpointed_event_position == "0")

        backup = os.path.join(self.folder(), "backup")
        self.node.call("backup", {"path": backup, "timeout_ms": 60000}, 70)
        self.node.stop()
        shutil.rmtree(self.node.data)
        restore = [program("annald"), "restore", backup, "--data", self.node.data, "--config", self.node.conf]
        subprocess.run(restore, check=True, capture_output=True)
        self.restart()
        self.cluster.wait_writable()

        self.assertEqual(self.written(self.stream, events, "no_stream"), result)
        self.assertEqual(self.documents(self.stream), documents)
        self.assertEqual(Subscription(self.grpc, self.stream).info().last_checkpointed_event_position, "0")
        self.written(self.stream, [proposed()], 1)
        self.assertEqual(revisions(self.fetch(self.stream)), [1, 2])

    def test_an_export_keeps_metadata_and_its_retention_policy(self):
        limited, lifted, deleted, empty = streams = [self.unique("Order-") for _ in range(4)]
        self.written("$$" + lifted, [proposed(b'{"$maxCount": 1}')])
        self.written(lifted, [proposed()])
        early = self.file(self.good("export", "--stream", lifted).raw)
        for stream, document in ((lifted, b"\xff"), (limited, b'{"$maxCount":\n2}'), (empty, b'{"owner": "anna"}')):
            self.written("$$" + stream, [proposed(document)])
        for stream in (limited, lifted, deleted):
            self.written(stream, [proposed() for _ in range(2 if stream == lifted else 3)])
        self.grpc.unary(STREAMS + "Delete", "DeleteReq", {"options": write_options(deleted)})
        documents = [self.documents(stream) for stream in streams]
        everything = self.file(self.good("export").raw)
        selected = self.good("export", "--query", f"stream={limited}").lines()
        self.assertEqual([line["stream"] for line in selected], [limited, limited, "$$" + limited])

        target = Cluster(1)
        self.addCleanup(target.close)
        url = target.start().url()
        importing = ("import", "--mark-erased")  # other tests erase metadata in the shared store
        self.assertGreater(self.good(*importing, everything, url=url).json()["new"], 0)
        for again in (everything, early):
            self.assertEqual(self.good(*importing, again, url=url).json()["new"], 0)
        self.reconnect(target[1])
        self.assertEqual([self.documents(stream) for stream in streams], documents)
        self.assertEqual(kind(self.fetch(deleted)[0]), "stream_not_found")
        for stream, kept in ((limited, [2, 3]), (lifted, [0, 1, 2, 3])):
            self.written(stream, [proposed()], 2)
            self.assertEqual(revisions(self.fetch(stream)), kept)

    def test_a_stream_with_the_longest_name_is_exported_with_its_metadata(self):
        stream = self.stream.ljust(1024, "x")
        for name, exported in ((stream, [stream]), ("$$" + stream, [stream, "$$" + stream])):
            self.written(name, [proposed()])
            self.assertEqual([line["stream"] for line in self.good("export", "--stream", stream).lines()], exported)
        self.assertEqual(self.node.call("erase", {"stream": "$$" + stream, "versions": [1]}, 60)["events"], 1)

    def test_an_import_does_not_replace_other_metadata(self):
        for name in (self.stream, "$$" + self.stream):
            self.written(name, [proposed()])
        documents = self.documents(self.stream)
        line = self.good("export", "--stream", self.stream).out.replace(documents[0][1], proposed()["id"]["string"])
        self.bad(test_tool.REFUSED, "WRONG_EXPECTED_VERSION", "import", self.file(line))
        self.assertEqual(self.documents(self.stream), documents)


class GrantsTest(Calls, test_tool.Tool, GrpcCase):
    nodes = 1
    secure = True

    def token(self, *grants):
        return self.client.call("token_make", {"token": self.unique(), "grants": grants}, 60)["token"]

    def test_an_export_has_the_metadata_that_its_user_may_read(self):
        self.grpc = self.channel()
        mine, other = self.unique("Mine-"), self.unique("Other-")
        for name in (mine, other, "$$" + mine, "$$" + other):
            self.written(name, [proposed()])
        for grant, options, expected in (("read:*", (), {mine, other}), ("read:Mine-*", ("--prefix", "Mine-"), {mine})):
            url = self.cluster.url().replace(self.cluster.token(), self.token(grant))
            names = {line["stream"] for line in self.good("export", *options, url=url).lines()}
            self.assertEqual({name for name in (mine, other) if "$$" + name in names}, expected)

    def test_no_stream_conflicts_with_a_later_event_for_a_user_who_may_not_read(self):
        self.grpc = self.channel(authorization="Bearer " + self.token("append:*"))
        stream, events = self.new_stream(), [proposed(), proposed()]
        self.written(stream, events, "no_stream")
        self.assertEqual(kind(self.write(stream, events[1:], "no_stream")), "wrong_expected_version")

    def test_a_user_who_may_not_read_cannot_write_metadata(self):
        self.grpc = admin = self.channel()
        stream, first = self.new_stream(), proposed()
        self.written(stream, [proposed(), proposed()])
        self.written("$$" + stream, [first])
        self.grpc = self.channel(authorization="Bearer " + self.token("append:*", "delete:*"))
        for document in (proposed(), {**first, "data": b'{"$tb": 1}'}):
            self.assert_status("PERMISSION_DENIED", self.write, "$$" + stream, [document])
        self.grpc = admin
        self.assertEqual((revisions(self.fetch(stream)), revisions(self.fetch("$$" + stream))), ([0, 1], [0]))

    def test_a_delete_by_a_user_who_may_not_read_keeps_the_retention_policy(self):
        def delete(name):
            return channel.unary(
                STREAMS + "Delete", "DeleteReq", {"options": write_options(name)}, "DeleteResp", PATIENT
            )

        self.grpc, stream = self.channel(), self.new_stream()
        channel = self.channel(authorization="Bearer " + self.token("delete:*"))
        self.written(stream, [proposed()])
        self.client.call("retention_put", {"stream": stream, "max_count": 100, "timeout_ms": 60000}, 70)
        for _ in range(2):  # the second call is a retry
            delete(stream)
        self.assertEqual(kind(self.fetch(stream)[0]), "stream_not_found")
        self.assertEqual(self.client.call("retention_get", {"stream": stream}, 60)["max_count"], 100)
        described = self.new_stream()
        self.written(described, [proposed()])
        self.written("$$" + described, [proposed(b'{"$maxCount": 1}')])
        delete(described)
        self.assertIsNone(self.client.call("retention_get", {"stream": described}, 60)["max_count"])
        with self.assertRaises(GrpcError) as caught:
            delete(self.new_stream())
        self.assertEqual(caught.exception.trailers["exception"], "wrong-expected-version")

    def test_a_delete_by_a_user_who_may_not_read_removes_only_the_limits_of_the_document(self):
        self.grpc = self.channel()
        channel = self.channel(authorization="Bearer " + self.token("delete:*"))
        for native, document, left in (
            ("max_count", b'{"$maxAge": 7200}', (None, 3600)),
            ("max_age_s", b'{"$maxCount": 5}', (3600, None)),
        ):
            stream = self.new_stream()
            self.written(stream, [proposed()])
            self.client.call("retention_put", {"stream": stream, native: 3600, "timeout_ms": 60000}, 70)
            self.written("$$" + stream, [proposed(document)])
            channel.unary(STREAMS + "Delete", "DeleteReq", {"options": write_options(stream)}, "DeleteResp", PATIENT)
            policy = self.client.call("retention_get", {"stream": stream, "consistency": "linearizable"}, 60)
            self.assertEqual((policy["max_age_s"], policy["max_count"]), left)

    def test_erase_names_the_options_that_apply_to_metadata(self):
        self.grpc, name = self.channel(), "$$" + self.new_stream()
        position = self.written(name, [proposed()])[1]
        self.bad(test_tool.USAGE, "--versions", "erase", name, "--yes")
        self.assertIn("--replace", self.good("erase", "--position", position, "--replace", "{}", "--dry-run").err)
        self.assertEqual(self.good("erase", name, "--versions", 1, "--dry-run").err, "")
