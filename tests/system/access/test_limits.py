"""Limits of users and tokens.

A test that needs an exhausted rate sets it to one event per second and appends a large batch, which takes far longer to
drain than any test runs.
"""

import json
import shutil
import subprocess
import time

from annal_rpc import DATA, Connection, RpcError, event, new_id
from audit import latest_audit_entries
from case import Case, SharedCase
from cluster import Cluster, program
from grpc_client import STREAMS, GrpcError
from http_client import HttpConnection
from kurrent_case import PATIENT, Calls, next_event, proposed, until_caught_up, write_options
from test_kurrent_persistent import PersistentCase
from test_tool import REFUSED, UNREACHABLE, USAGE, Tool

HOUR_MS = 3_600_000
BATCH = 900


class Limited:
    """Gives the test a token of its own."""

    def make_token(self):
        self.name = self.new_stream("limited")
        self.secret = self.admin("token_make", token=self.name, grants=["writer:*"])["token"]

    def admin(self, method, **params):
        return self.client.call(method, {"timeout_ms": 60000, **params}, 70)

    def limit(self, **limits):
        self.everywhere(self.admin("limit_put", token=self.name, **limits)["log_position"])

    def login(self, node=None, **credentials):
        connection = Connection((node or self.leader).address, certificate=self.cluster.key)
        self.addCleanup(connection.close)
        connection.call("hello", {"timeout_ms": 60000, **(credentials or {"token": self.secret})}, 70)
        return connection

    def succeeds(self, action, *arguments):
        try:
            return action(*arguments)
        except RpcError as error:
            self.assertEqual(error.code, "OVERLOADED")
            return None

    def assert_limited(self, name, action, *arguments):
        with self.assertRaises(RpcError) as caught:
            action(*arguments)
        fields = caught.exception.fields
        self.assertEqual((fields["code"], fields["reason"], fields["name"]), ("OVERLOADED", "account_limit", name))
        self.assertGreater(fields["retry_after_ms"], 0)

    def exhaust(self, node=None):
        self.limit(events_per_second=1)
        connection = self.login(node)
        self.append(connection, self.new_stream(), BATCH)
        return connection

    def begin_append(self, connection, stream, **more):
        return connection.begin("append", {"stream": stream, "events": [event()], "timeout_ms": HOUR_MS, **more})


class LimitCase(Limited, SharedCase):
    secure = True

    def setUp(self):
        super().setUp()
        self.make_token()
        self.stream = self.new_stream()


class ConnectionTest(LimitCase):
    nodes = 1

    def test_a_connection_beyond_the_limit_is_rejected_until_another_closes(self):
        self.limit(connections=2)
        first, second = self.login(), self.login()
        self.assert_limited("connections", self.login)
        second.call("hello", {"token": self.secret, "timeout_ms": 60000}, 70)
        self.connect().call("ping")
        first.close()
        self.until(lambda: self.succeeds(self.login))

    def test_a_lower_limit_closes_the_newest_connections_after_their_responses(self):
        oldest, busy, idle = self.exhaust(), self.login(), self.login()
        waiting = self.begin_append(busy, self.stream)
        busy.call("ping")
        self.limit(connections=1)
        self.assertTrue(idle.wait_lost(60))
        self.assertFalse(busy.is_lost())
        self.limit(events_per_second=0)
        self.assertEqual(waiting.wait(60)["version"], 1)
        self.assertTrue(busy.wait_lost(60))
        self.append(oldest, self.stream)

    def test_a_user_keeps_its_limits_and_cannot_create_a_token(self):
        user = {"user": self.name, "password": "correct horse"}
        self.admin("user_put", **user, grants=["reader:*"])
        self.admin("limit_put", user=self.name, connections=1)
        self.admin("user_put", user=self.name, grants=["writer:*"])
        connection = self.login(**user)
        self.assert_limited("connections", lambda: self.login(**user))
        self.assert_error("ACCESS_DENIED", connection, "token_make", {"token": "way-out", "grants": ["writer:*"]})
        self.assert_error("ACCESS_DENIED", connection, "limit_put", {"user": self.name, "connections": 0})

    def test_changes_and_rejections_are_audited_and_counted(self):
        def entries():
            events = latest_audit_entries(self.client)
            found = [json.loads(entry[DATA]) for entry in events if self.name.encode() in entry[DATA]]
            return [entry for entry in found if "connections" in entry.get("about", ())]

        before = self.admin("stats")["limit_rejections"]
        self.limit(connections=1)
        self.login()
        for _ in range(3):
            self.assert_limited("connections", self.login)
        self.assertGreaterEqual(self.admin("stats")["limit_rejections"], before + 3)
        self.until(lambda: {entry["outcome"] for entry in entries()} == {"OK", "OVERLOADED"})

    def test_invalid_limits_are_rejected(self):
        token = {"token": self.name}
        for params in (
            token,
            {"connections": 1},
            token | {"user": "anna", "connections": 1},
            token | {"connections": -1},
        ):
            self.assert_error("INVALID_ARGUMENT", self.client, "limit_put", params)
        self.assert_error("NOT_FOUND", self.client, "limit_put", {"user": "nobody", "connections": 1}, what="user")


class SubscriptionTest(LimitCase):
    nodes = 1

    def subscribe(self, connection):
        return connection.call("subscribe", {"stream": self.stream, "timeout_ms": 60000}, 70)["subscription"]

    def test_subscriptions_are_counted_across_connections(self):
        self.limit(subscriptions=2)
        first, second = self.login(), self.login()
        number = self.subscribe(first)
        self.subscribe(second)
        self.assert_limited("subscriptions", self.subscribe, first)
        first.call("unsubscribe", {"subscription": number})
        self.subscribe(first)
        second.close()
        self.until(lambda: self.succeeds(self.subscribe, first))

    def test_a_lower_limit_ends_only_the_excess(self):
        connection = self.login()
        numbers = [self.subscribe(connection) for _ in range(5)]
        before = self.admin("stats")["limit_rejections"]
        self.limit(subscriptions=2)
        self.until(lambda: self.admin("stats")["limit_rejections"] > before)
        ends = [connection.begin("unsubscribe", {"subscription": number}) for number in numbers]
        self.assertTrue(all(end.done.wait(60) for end in ends))
        self.assertEqual(sum(end.error is None for end in ends), 2)

    def test_a_pending_group_fetch_counts(self):
        self.limit(subscriptions=1)
        self.admin("group_put", group=self.name, query=[{"streams": [self.stream]}], lease_ms=HOUR_MS)
        self.addCleanup(self.admin, "group_delete", group=self.name)
        connection = self.login()
        fetch = {"group": self.name, "wait_ms": 10000, "timeout_ms": 60000}

        def overlap():
            """On a stalled machine, the first fetch can end before the second arrives."""
            first, second = (connection.begin("group_fetch", fetch | {"lease": new_id().hex()}) for _ in range(2))
            return second.done.wait(70) and second.error and (first, second)

        pending, rejected = self.until(overlap)
        self.assert_limited("subscriptions", rejected.wait)
        self.append(self.client, self.stream)
        pending.wait(70)
        self.subscribe(connection)


class RateTest(LimitCase):
    nodes = 1

    def test_pipelined_appends_are_slowed_down_and_keep_their_order(self):
        self.limit(events_per_second=100)
        connection, begun = self.login(), time.monotonic()
        appends = [self.begin_append(connection, self.stream, expected_version=version) for version in range(150)]
        self.assertEqual([append.wait(60)["version"] for append in appends], list(range(1, 151)))
        self.assertGreater(time.monotonic() - begun, 0.49)

    def test_a_write_that_cannot_start_in_time_is_rejected_on_any_connection(self):
        self.exhaust().close()
        connection = self.login()
        self.assert_limited("events_per_second", self.append, connection, self.stream)
        checkpoint = {"consumer": self.name, "position": 1}
        self.assert_limited("events_per_second", connection.call, "checkpoint_put", checkpoint)
        self.assertEqual(self.append(self.client, self.stream)[0]["version"], 1)

    def test_every_stream_of_an_append_counts(self):
        self.limit(events_per_second=1)
        connection = self.login()
        writes = [{"stream": self.new_stream(), "events": [event() for _ in range(count)]} for count in (1, BATCH)]
        connection.call("append", {"writes": writes, "timeout_ms": 60000}, 70)
        self.assert_limited("events_per_second", self.append, connection, self.stream)

    def test_bytes_are_limited(self):
        self.limit(bytes_per_second=100)
        connection = self.login()
        self.append(connection, self.stream, events=[event(data=bytes(100_000))])
        self.assert_limited("bytes_per_second", self.append, connection, self.stream)

    def test_a_waiting_write_blocks_neither_reads_nor_leases(self):
        connection = self.exhaust()
        waiting = self.begin_append(connection, self.stream)
        connection.call("read_all", {"limit": 1, "timeout_ms": 60000}, 70)
        connection.call("claim", {"consumer": self.name, "holder": "a", "ttl_ms": 1000, "timeout_ms": 60000}, 70)
        self.assertFalse(waiting.done.is_set())
        self.limit(events_per_second=1000)
        self.assertEqual(waiting.wait(60)["version"], 1)

    def test_the_queue_is_bounded_and_ends_with_its_connection(self):
        self.limit(bytes_per_second=10_000)
        connection = self.login()
        self.append(connection, self.new_stream(), events=[event(data=bytes(4_000_000))])
        appends = [self.begin_append(connection, self.stream) for _ in range(2049)]
        self.assert_limited("bytes_per_second", appends[-1].wait, 60)
        self.assertFalse(any(append.done.is_set() for append in appends[:-1]))
        connection.close()
        self.limit(bytes_per_second=0)
        self.append(self.login(), self.stream)

    def test_a_waiting_write_is_not_executed_after_a_revocation(self):
        connection = self.exhaust()
        waiting = self.begin_append(connection, self.stream)
        connection.call("ping")
        self.admin("token_revoke", token=self.name)
        self.assertTrue(waiting.done.wait(60))
        self.assertEqual(waiting.error["code"], "UNAUTHENTICATED")

    def test_a_waiting_write_is_not_executed_under_another_identity(self):
        connection = self.exhaust()
        waiting = self.begin_append(connection, self.stream)
        connection.call("hello", {"token": self.cluster.token(), "timeout_ms": 60000}, 70)
        self.limit(events_per_second=0)
        self.assert_limited("events_per_second", waiting.wait, 60)

    def test_http_responds_with_429(self):
        self.exhaust()
        body = json.dumps({"stream": self.stream, "events": [{"type": "T", "data": {}}]})
        for version in (1, 2):
            web = HttpConnection(self.leader.address, certificate=self.cluster.key, version=version)
            self.addCleanup(web.close)
            web.request("POST", "/v1/append", body, {"Authorization": f"Bearer {self.secret}"})
            response = web.getresponse()
            self.assertEqual((response.status, response.getheader("Retry-After")), (429, "1"))
            self.assertEqual(json.load(response)["name"], "events_per_second")


class ForwardingTest(LimitCase):
    def test_a_forwarded_write_is_charged_only_where_its_client_is_connected(self):
        follower = self.cluster.followers()[0]
        connection = self.exhaust(follower)
        waiting = self.begin_append(connection, self.stream)
        self.assert_limited("events_per_second", self.append, connection, self.stream)
        self.assertEqual(self.append(self.connect(follower), self.stream)[0]["version"], 1)
        self.assertEqual(self.append(self.login(self.leader), self.stream)[0]["version"], 2)
        self.limit(events_per_second=0)
        self.assertEqual(waiting.wait(60)["version"], 3)


class GrpcTest(Limited, Calls, PersistentCase):
    def setUp(self):
        super().setUp()
        self.make_token()
        self.grpc = self.channel(authorization="Bearer " + self.secret)

    def test_a_limited_caller_does_not_block_others_on_its_connection(self):
        self.exhaust()
        self.assert_status("RESOURCE_EXHAUSTED", self.write, self.stream, [proposed()])
        waiting = self.grpc.call(STREAMS + "Append", "AppendReq", "AppendResp", {**PATIENT, "grpc-timeout": "1H"})
        waiting.send({"options": write_options(self.stream)})
        waiting.send({"proposed_message": proposed()})
        waiting.finish()
        self.grpc.authorization = "Bearer " + self.cluster.token()
        self.assertEqual(self.written(self.stream, [proposed()])[0], 0)
        self.limit(events_per_second=0)
        self.assertEqual(waiting.result().success.current_revision, 1)

    def test_connections_and_subscriptions_are_limited(self):
        self.limit(connections=1, subscriptions=1)
        self.follow(self.stream)
        self.assert_status("RESOURCE_EXHAUSTED", self.follow, self.stream)
        self.grpc = self.channel(authorization="Bearer " + self.secret)
        self.assert_status("RESOURCE_EXHAUSTED", self.write, self.stream, [proposed()])

    def test_a_subscription_counts_once_while_it_reads_pages(self):
        def append_more_than_the_window():
            for _ in range(4):
                self.append(self.client, self.stream, events=[event(data=bytes(300_000))])

        self.limit(subscriptions=1)
        append_more_than_the_window()
        call = self.follow(self.stream)
        for first in (0, 4):  # it catches up, and then falls behind
            for start in ("start", "end"):
                self.assert_status("RESOURCE_EXHAUSTED", self.follow, self.stream, start)
            self.assertEqual([next_event(call).event.stream_revision for _ in range(4)], list(range(first, first + 4)))
            if first == 0:
                until_caught_up(call)
            append_more_than_the_window()
        call.cancel()
        self.until(self.may_follow)

    def may_follow(self):
        try:
            return self.follow(self.stream, "end")
        except GrpcError as error:
            self.assertEqual(error.status, "RESOURCE_EXHAUSTED")
            return None

    def test_a_member_of_a_persistent_subscription_counts_once(self):
        self.limit(connections=1, subscriptions=1)
        subscription = self.create()
        member = subscription.join(channel=self.grpc)
        self.assert_status("RESOURCE_EXHAUSTED", subscription.join, channel=self.grpc)
        self.append(self.client, self.stream)
        member.ack(member.take())
        self.limit(subscriptions=2)
        subscription.join(channel=self.grpc)
        self.limit(subscriptions=1)
        with self.assertRaises(GrpcError) as caught:
            member.take()
        self.assertEqual(caught.exception.status, "RESOURCE_EXHAUSTED")


class ToolTest(Tool, LimitCase):
    nodes = 1

    def listed(self):
        rows = self.good("limit", "list", "-o", "json").json()
        return [{key: value for key, value in row.items() if value} for row in rows if row["name"] == self.name]

    def test_limits_are_set_changed_listed_and_deleted(self):
        account = {"kind": "token", "name": self.name}
        self.good("limit", "put", "token", self.name, "--connections", 3, "--subscriptions", 4)
        self.good("limit", "put", "token", self.name, "--connections", "none", "--bytes-per-second", 5)
        self.assertEqual(self.listed(), [account | {"subscriptions": 4, "bytes_per_second": 5}])
        self.good("limit", "delete", "token", self.name)
        self.assertEqual(self.listed(), [])

    def test_a_replaced_token_keeps_its_limits(self):
        self.good("limit", "put", "token", self.name, "--connections", 3)
        expected = self.listed()
        successor = self.name + "-2"
        self.good("token", "create", successor, "--replaces", self.name)
        tokens = {each["token"]: each for each in self.admin("token_list")["tokens"]}
        for field in ("grants", "limits"):
            self.assertEqual(tokens[successor][field], tokens[self.name][field])
        self.good("token", "revoke", self.name)
        self.assertEqual(self.listed(), [])
        self.good("token", "create", self.name, "reader:*")
        self.assertEqual(self.listed(), expected)

    def test_an_import_waits_for_the_rate_limit(self):
        self.exhaust()
        url = self.cluster.url().replace(self.cluster.token(), self.secret)
        path = self.file(json.dumps({"stream": self.stream, "type": "T", "data": 1}) + "\n")

        def start():
            """On a stalled machine, the import can time out before it reaches the limit."""
            command = [program("annal"), "import", path, "--url", url, "--timeout", "1s"]
            process = subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True)
            self.enterContext(process)
            self.addCleanup(process.kill)
            return "waiting" in process.stderr.readline() and process

        process = self.until(start)
        self.limit(events_per_second=0)
        if process.wait(120) == UNREACHABLE:
            self.good("import", path, "--timeout", "60s", url=url)
        self.assertEqual(self.admin("stream_info", stream=self.stream)["version"], 1)

    def test_mistakes_change_nothing(self):
        for words in (
            ("token", self.name),
            ("group", self.name, "--connections", 1),
            ("token", self.name, "--connections", 0),
        ):
            self.bad(USAGE, (), "limit", "put", *words)
        self.bad(REFUSED, (), "limit", "put", "user", self.name, "--connections", 1)
        self.assertEqual(self.listed(), [])


class DurabilityTest(Limited, Case):
    def test_limits_survive_a_restart_and_a_restore(self):
        self.cluster = Cluster(1, secure=True)
        self.addCleanup(self.cluster.close)
        self.cluster.start()
        node = self.leader = self.cluster.leader()
        self.client = self.connect()
        self.make_token()
        self.limit(events_per_second=1, connections=1)
        backup = f"{self.cluster.parent}/backup"
        self.admin("backup", path=backup)
        for restores in (False, True):
            node.stop()
            if restores:
                shutil.rmtree(node.data)
                command = [program("annald"), "restore", backup, "--data", node.data, "--config", node.conf]
                subprocess.run(command, check=True, capture_output=True)
            node.restart()
            self.cluster.wait_writable()
            connection = self.login()
            self.assert_limited("connections", self.login)
            self.append(connection, self.new_stream(), BATCH)
            self.assert_limited("events_per_second", self.append, connection, self.new_stream())
