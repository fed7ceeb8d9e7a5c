"""A node never authenticates or authorizes from accounts that may be out of date."""

import subprocess

from annal_rpc import RpcError, event
from cluster import program
from test_login import LoginCase

UNCONFIRMED = ("NO_LEADER", "NOT_READY")


class StaleAccessTest(LoginCase):
    def make_token(self, name, *grants):
        return self.cluster.leader().call("token_make", {"token": name, "grants": list(grants)})["token"]

    def code_of(self, connection, method, params=None):
        try:
            connection.call(method, params, timeout=40)
        except RpcError as error:
            return error.code
        return "OK"

    def login_code(self, node, token):
        try:
            self.log_in(node.address, token=token)
        except RpcError as error:
            return error.code
        return "OK"

    def test_a_follower_that_missed_a_revocation_honors_it(self):
        follower = self.cluster.followers()[0]
        admin = self.connect(self.cluster.leader())
        token = self.make_token("shop", "writer:Order-*")
        writer, reader, subscriber = (self.log_in(follower.address, token=token) for _ in range(3))
        newcomer = self.log_in(follower.address)
        subscription = subscriber.subscribe(query="all", after="end")
        later = {"at_least": admin.call("ping")["head"] + 15}
        reading = reader.begin("read_all", {"consistency": later, "timeout_ms": 30000})
        reader.call("ping")

        follower.pause()
        admin.call("token_revoke", {"token": "shop"})
        for _ in range(20):
            self.append(admin, "Order-1")
        writing = writer.begin("append", {"stream": "Order-2", "events": [event()], "timeout_ms": 30000})
        greeting = newcomer.begin("hello", {"token": token, "timeout_ms": 30000})
        follower.resume()

        for request in (writing, reading, greeting):
            with self.assertRaises(RpcError) as caught:
                request.wait(40)
            self.assertEqual(caught.exception.code, "UNAUTHENTICATED")
        self.assertEqual(self.code_of(admin, "stream_info", {"stream": "Order-2"}), "STREAM_NOT_FOUND")
        while (method := subscription.next(40)[0]) != "dropped":
            self.assertNotEqual(method, "events")

    def test_authenticating_and_reading_write_nothing(self):
        token = self.make_token("monitor", "operate", "reader:*")

        def writes_nothing():
            before = self.log_in(leader.address, token=token).call("stats")["applied_index"]
            for node in self.cluster.nodes.values():
                self.assertEqual(self.code_of(self.log_in(node.address, token=token), "count"), "OK")
            return self.log_in(leader.address, token=token).call("stats")["applied_index"] == before

        leader = self.cluster.leader()
        self.until(writes_nothing, "each login writes to the Raft log")

    def test_a_replaced_leader_does_not_confirm_its_own_accounts(self):
        former, others = self.cluster.leader(), self.cluster.followers()
        token = self.make_token("shop", "reader:*")
        newcomers = [self.log_in(former.address) for _ in range(3)]
        former.pause()
        self.until(lambda: any(node.call("ping")["role"] == "leader" for node in others), "no node takes over")
        others[0].call("token_revoke", {"token": "shop", "timeout_ms": 30000}, 40)
        greetings = [one.begin("hello", {"token": token, "timeout_ms": 30000}) for one in newcomers]
        former.resume()
        for greeting in greetings:
            with self.assertRaises(RpcError) as caught:
                greeting.wait(40)
            self.assertIn(caught.exception.code, ("UNAUTHENTICATED", *UNCONFIRMED))

    def test_without_a_quorum_operators_inspect_and_nobody_reads(self):
        alone = self.cluster.followers()[0]
        app, root = self.make_token("app", "reader:*"), self.make_token("root", "admin")
        reader = self.log_in(alone.address, token=app)
        for node in self.cluster.nodes.values():
            if node is not alone:
                node.kill()
        self.until(lambda: self.code_of(reader, "count", {"timeout_ms": 500}) in UNCONFIRMED, "the lease does not end")
        self.assertIn(self.login_code(alone, app), UNCONFIRMED)
        operator = self.log_in(alone.address, token=root)
        self.assertEqual(len(operator.call("cluster_status")["nodes"]), 3)
        self.assertIn(self.code_of(operator, "read_all", {"timeout_ms": 200}), UNCONFIRMED)
        url = f"annals://{root}@{alone.address}?ca={self.cluster.key}"
        backup = [program("annal"), "backup", "--url", url, "--allow-stale", f"{self.cluster.parent}/stale.annal"]
        self.assertEqual(subprocess.run(backup, capture_output=True, timeout=120).returncode, 3)

        alone.kill()
        process = alone.launch("--reset-login")
        self.addCleanup(process.communicate)
        self.addCleanup(process.kill)
        self.assertTrue(any('msg="started"' in line for line in process.stdout))
        self.assertEqual(self.code_of(self.connect(alone), "read_all"), "OK")
