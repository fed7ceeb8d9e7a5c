"""KurrentDB's calls Delete and Tombstone."""

import time
from concurrent.futures import ThreadPoolExecutor

from annal_rpc import DATA, VERSION, RpcError, event
from grpc_client import STREAMS, GrpcError
from test_grpc import GrpcCase


class DeletionTest(GrpcCase):
    def setUp(self):
        super().setUp()
        self.follower = self.channel(self.cluster.followers()[0])
        self.stream = self.new_stream()

    def end(self, method, stream=None, **expected):
        options = {"stream_identifier": {"stream_name": stream or self.stream}, **(expected or {"any": {}})}
        return self.follower.unary(STREAMS + method, "DeleteReq", {"options": options}, "DeleteResp")

    def assert_fails(self, exception, method, stream=None, **expected):
        with self.assertRaises(GrpcError) as caught:
            self.end(method, stream, **expected)
        self.assertEqual(caught.exception.trailers.get("exception"), exception, caught.exception)
        return caught.exception.trailers

    def state(self):
        return self.client.call("stream_info", {"stream": self.stream, "consistency": "linearizable"})["state"]

    def test_delete_checks_the_revision_and_replaces_the_metadata(self):
        self.append(self.client, self.stream, 3)
        self.client.call("metadata_put", {"stream": self.stream, "data": b'{"$maxCount":1}', "max_count": 1})
        trailers = self.assert_fails("wrong-expected-version", "Delete", revision=3)
        self.assertEqual((trailers["expected-version"], trailers["actual-version"], self.state()), ("3", "2", "live"))
        self.assertGreater(self.end("Delete", revision=2).position.commit_position, 0)
        self.assertEqual(self.state(), "deleted")
        self.assertEqual(self.read(self.client, "$$" + self.stream)["events"][-1][DATA], b'{"$tb":%d}' % (2**63 - 1))
        self.assert_fails("stream-deleted", "Delete", stream_exists={})
        self.append(self.client, self.stream, 2)
        self.assertEqual([event[VERSION] for event in self.read(self.client, self.stream)["events"]], [4, 5])

    def test_a_stream_without_events_can_be_deleted_only_if_it_has_metadata(self):
        self.assertEqual(self.assert_fails("wrong-expected-version", "Delete")["actual-version"], "-1")
        self.client.call("metadata_put", {"stream": self.stream, "data": b"{}"})
        self.assertGreater(self.end("Delete", no_stream={}).position.commit_position, 0)

    def test_a_tombstone_is_final_even_for_a_stream_that_never_existed(self):
        self.assert_fails("wrong-expected-version", "Tombstone", revision=0)
        self.end("Tombstone", no_stream={})
        self.assertEqual(self.state(), "tombstoned")
        for method in ("Tombstone", "Delete"):
            self.assertEqual(self.assert_fails("stream-deleted", method)["stream-name"], self.stream)

    def test_a_tombstone_for_any_revision_succeeds_beside_the_first_append(self):
        channel = self.channel(self.cluster.leader())
        with ThreadPoolExecutor(1) as pool:
            for number in range(100):
                stream = self.new_stream()
                request = {"options": {"stream_identifier": {"stream_name": stream}, "any": {}}}
                tombstone = pool.submit(channel.unary, STREAMS + "Tombstone", "DeleteReq", request, "DeleteResp")
                time.sleep(number % 20 * 0.0002)  # moves the append across the steps of the call
                try:
                    self.client.call("append", {"stream": stream, "events": [event()]})
                except RpcError as error:
                    self.assertEqual(error.code, "STREAM_TOMBSTONED")
                tombstone.result()

    def test_reserved_streams_cannot_be_deleted(self):
        for method in ("Tombstone", "Delete"):
            self.assert_fails("access-denied", method, "$audit")
