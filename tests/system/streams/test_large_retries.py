"""The retry of a large append gets the same response as any retry, but its data does not enter the Raft log again."""

import os

from annal_rpc import RpcError, event
from case import OwnCase

SIZE = 500_000


class LargeRetryTest(OwnCase):
    nodes = 1
    one_for_all = True

    def setUp(self):
        super().setUp()
        self.client = self.connect()
        self.large = {"stream": self.new_stream(), "events": [event(data=os.urandom(SIZE))]}

    def test_the_data_is_logged_once(self):
        before = self.client.call("stats")["log_bytes"]
        request = {**self.large, "expected_version": "no_stream"}
        calls = [self.client.begin("append", request) for _ in range(4)]
        results = [*(call.wait() for call in calls), self.client.call("append", request)]
        self.assertEqual([bool(result.get("duplicate")) for result in results], [False, True, True, True, True])
        self.assertEqual(len({result["position"] for result in results}), 1)
        self.assertEqual((self.client.call("stats")["log_bytes"] - before) // SIZE, 1)

    def test_a_rejected_original_does_not_decide_the_next_request(self):
        rejected = self.client.begin("append", {**self.large, "expected_version": 7})
        stored = self.client.begin("append", self.large)
        later = self.client.begin("append", {"stream": self.large["stream"], "events": [event()]})
        with self.assertRaises(RpcError) as caught:
            rejected.wait()
        self.assertEqual(caught.exception.fields["code"], "WRONG_EXPECTED_VERSION")
        self.assertEqual((stored.wait()["version"], later.wait()["version"]), (1, 2))
        self.assertIn(self.large["events"][0]["data"], self.read(self.client, self.large["stream"])["events"][0])

    def test_a_reused_id_is_still_a_conflict(self):
        self.client.call("append", self.large)
        for change in {"stream": self.new_stream()}, {"events": [*self.large["events"], event()]}:
            self.assert_error("EVENT_ID_CONFLICT", self.client, "append", {**self.large, **change})
