"""The leader checks the response to a forwarded fetch, because the forwarding node may not know of a revocation."""

from annal_rpc import RpcError
from case import Case
from cluster import Cluster
from test_group import GroupCalls
from test_login import LoginCase

PASSWORD = "a long password"


class GroupRevocationTest(GroupCalls, Case):
    log_in = LoginCase.log_in

    @classmethod
    def setUpClass(cls):
        cls.cluster = Cluster(3, ["election-timeout-ms=3000"], secure=True)
        cls.addClassCleanup(cls.cluster.close)
        cls.cluster.start()

    def setUp(self):
        self.client = self.connect(self.cluster.leader())
        self.name_group()
        self.put(lease_ms=3_600_000)
        self.user = self.new_stream("user")
        self.client.call("user_put", {"user": self.user, "password": PASSWORD, "grants": ["read:*", "checkpoint:*"]})

    def assert_withheld(self, code, method, **change):
        """The follower is frozen until the event is back in the group, so only the leader can have withheld it."""
        follower = self.cluster.followers()[0]
        worker = self.log_in(follower.address, user=self.user, password=PASSWORD)
        params = {"group": self.group, "lease": "waits", "wait_ms": 10_000, "timeout_ms": 60_000}
        waiting = worker.begin("group_fetch", params)
        self.until(lambda: self.call("group_get", details=True)["details"]["fetching"])
        follower.pause()
        try:
            self.client.call(method, {"user": self.user, **change})
            written = self.write("a")
            self.assertEqual(self.until(lambda: self.fetch()[1], "the event stays with the worker", 20), written)
            self.assertEqual(self.last["attempts"], [1])
        finally:
            follower.resume()
        try:
            self.assertEqual(waiting.wait(70)["events"], [])
        except RpcError as error:
            self.assertIn(error.code, (code, "TIMEOUT"))

    def test_a_deleted_user_gets_no_later_event(self):
        self.assert_withheld("UNAUTHENTICATED", "user_delete")

    def test_a_user_who_lost_the_read_grant_gets_no_later_event(self):
        self.assert_withheld("ACCESS_DENIED", "user_put", grants=["read:Public-*", "checkpoint:*"])

    def test_a_user_who_lost_the_checkpoint_grant_gets_no_later_event(self):
        self.assert_withheld("ACCESS_DENIED", "user_put", grants=["read:*"])
