"""Consumer groups with grants, backups, membership changes, garbage collection, a full disk, and at their limits."""

import os
import subprocess

from annal_rpc import DATA, STREAM, TYPE, Connection, RpcError, event
from case import Case, OwnCase
from cluster import Cluster, program
from test_group import GroupCalls

LONG_MS = 3_600_000


class GroupGrantsTest(GroupCalls, Case):
    @classmethod
    def setUpClass(cls):
        cls.cluster = Cluster(3, ["election-timeout-ms=3000"], secure=True)
        cls.addClassCleanup(cls.cluster.close)
        cls.cluster.start()

    def setUp(self):
        self.client = self.connect()
        self.name_group()

    def log_in(self, node, *grants):
        """Returns a connection with a new token, and the token's name."""
        name = self.new_stream("token")
        token = self.client.call("token_make", {"token": name, "grants": list(grants)})["token"]
        connection = Connection(node.address, certificate=self.cluster.key)
        self.addCleanup(connection.close)
        connection.call("hello", {"token": token})
        return connection, name

    def test_a_group_cannot_be_created_for_a_query_that_is_only_partly_readable(self):
        narrow, _ = self.log_in(self.cluster.followers()[0], "checkpoint:*", f"read:{self.category}-*")
        wide = [{"categories": [self.category, "Secret"]}]
        self.assert_error("ACCESS_DENIED", narrow, "group_put", {"group": self.group, "query": wide})
        self.assertEqual(self.put(connection=narrow)["revision"], 1)

    def test_an_unreadable_event_is_withheld_and_released(self):
        secret = self.write("secret")
        self.put(lease_ms=LONG_MS)
        for node in (self.cluster.leader(), self.cluster.followers()[0]):
            narrow, _ = self.log_in(node, "checkpoint:*", f"read:{self.category}-public*")
            error = self.assert_error("ACCESS_DENIED", narrow, "group_fetch", {"group": self.group, "lease": "narrow"})
            self.assertNotIn("secret", str(error))
            lease, positions = self.fetch(wait_ms=10_000)
            self.assertEqual((positions, self.last["attempts"]), (secret, [1]))
            self.ack(lease, release=True)

    def test_a_waiting_fetch_gets_nothing_after_its_token_is_revoked(self):
        self.put(lease_ms=LONG_MS)
        worker, token = self.log_in(self.cluster.followers()[0], "checkpoint:*", "read:*")
        waiting = worker.begin("group_fetch", {"group": self.group, "lease": "revoked", "wait_ms": 10_000})
        self.client.call("token_revoke", {"token": token})
        written = self.write("a")
        try:
            self.assertEqual(waiting.wait()["events"], [])
        except RpcError as error:
            self.assertEqual(error.code, "UNAUTHENTICATED")
        self.assertEqual((self.fetch(wait_ms=10_000)[1], self.last["attempts"]), (written, [1]))

    def test_reset_unpark_and_delete_are_audited(self):
        self.put()
        self.call("group_put", reset=True)
        self.call("group_unpark")
        self.call("group_delete")

        def audited():
            entries = [
                entry for entry in self.cluster.read_all(self.cluster[1], system=True) if entry[STREAM] == "$audit"
            ]
            methods = [entry[TYPE] for entry in entries if self.group.encode() in entry[DATA]]
            return methods if "group_delete" in methods else None

        self.assertEqual(self.until(audited), ["group_put", "group_unpark", "group_delete"])


class GroupMembersTest(GroupCalls, OwnCase):
    segments = ()  # one append has 2.4 MB
    settings = ("log-retained-bytes=1M", "log-trailing-bytes=256K")

    def setUp(self):
        super().setUp()
        self.client = self.connect()
        self.name_group()

    def lead(self, node):
        def leads():
            try:
                self.cluster.leader().call("cluster_transfer", {"id": node.number})
            except RpcError:
                pass
            return self.cluster.leader() is node

        self.until(leads)
        self.cluster.wait_writable(node)
        self.client = self.connect(node)

    def test_a_replaced_leader_does_not_respond_from_its_outdated_groups(self):
        written = self.write("a")
        self.put(lease_ms=LONG_MS, max_attempts=1)
        old, others = self.cluster.leader(), self.cluster.followers()
        stale = self.connect(old)
        self.call("group_get", stale)
        old.pause()
        self.addCleanup(old.resume)
        stale.begin("ping", {})  # so that the node reads this connection before it learns of the election
        self.cluster.wait_writable(others[0])
        self.client = self.connect(others[0])
        self.put(max_attempts=2)
        self.client.call("group_put", {"group": "newer", "query": "all"})
        lease, _ = self.fetch()
        put = stale.begin("group_put", {"group": self.group, "max_attempts": 1})
        ack = stale.begin("group_ack", {"group": self.group, "lease": lease, "positions": written})
        get = stale.begin("group_get", {"group": "newer"})
        old.resume()
        for pending, field, expected in ((put, "revision", 3), (ack, "stale", []), (get, "revision", 1)):
            try:
                self.assertEqual(pending.wait(70)[field], expected)
            except RpcError as error:
                self.assertIn(error.code, ("NO_LEADER", "TIMEOUT"))

    def test_a_new_node_loads_the_group_from_a_journal_that_was_trimmed(self):
        inputs = self.write("a", 6000, data=bytes(400))
        self.put(key="none", lease_ms=LONG_MS)
        held, first = self.fetch(limit=1)
        while (fetched := self.fetch(limit=1000))[1]:
            lease, positions = fetched
            outputs = [{**self.output(lease, [position]), "timeout_ms": 60_000} for position in positions]
            for pending in [self.client.begin("append", output) for output in outputs]:
                pending.wait(70)
        journal = f"$checkpoint-$group-{self.group}"
        self.until(
            lambda: self.client.call("stream_info", {"stream": journal})["first_version"] > 1, "nothing is trimmed"
        )

        new, old = self.cluster.add(4), self.cluster.leader()
        addresses = {"peer_address": new.peer_address, "client_address": new.address}
        old.call("cluster_add", {"id": 4, "timeout_ms": 60_000, **addresses}, 70)
        self.lead(new)
        self.client.call("cluster_remove", {"id": old.number, "timeout_ms": 30_000}, 40)
        self.assertEqual((first, self.fetch()[1]), (inputs[:1], []))
        self.assertEqual(self.ack(held, first), {"stale": [], "held": 0})
        self.assertGreaterEqual(self.call("group_get")["floor"], inputs[-1])


class GroupOneNodeTest(GroupCalls, OwnCase):
    nodes = 1

    def setUp(self):
        super().setUp()
        self.client = self.connect()
        self.name_group()

    def restart(self):
        self.cluster[1].restart()
        self.cluster.leader()
        self.client = self.connect()

    def test_a_restored_group_is_consistent_with_its_outputs(self):
        inputs = self.write("a", 3)
        self.put(lease_ms=LONG_MS)
        lease, _ = self.fetch()
        self.client.call("append", self.output(lease, inputs[:1]))
        self.put(delay_ms=3_600_000)
        backup = os.path.join(self.cluster.folder, "backup")
        self.client.call("backup", {"path": backup, "timeout_ms": 60_000}, 70)
        self.client.call("append", self.output(lease, inputs[1:2]))
        subprocess.run([program("annal"), "verify", backup], check=True, capture_output=True)

        node = self.cluster[1]
        node.stop()
        node.wipe()
        subprocess.run(
            [program("annald"), "restore", backup, "--data", node.data, "--cluster-name", "local"],
            check=True,
            capture_output=True,
        )
        self.restart()
        self.assertEqual(len(self.read(self.client, f"Out-{self.group}")["events"]), 1)
        self.assertEqual(self.ack(lease, release=True)["held"], 0)
        self.assertEqual(self.fetch()[1], [])
        self.put(delay_ms=0)
        self.assertEqual(self.fetch()[1], inputs[1:])

    def test_a_full_disk_stops_fetches_but_not_acks_or_deletion(self):
        first, _ = self.write("a"), self.write("b")
        self.put(lease_ms=LONG_MS)
        lease, _ = self.fetch(limit=1)
        self.cluster.environment = {**os.environ, "ANNAL_DISK_FREE_BYTES": "1000T"}
        self.restart()

        def is_full():
            try:
                self.client.call("append", {"stream": "Probe-1", "events": [event()]})
            except RpcError as error:
                return error.fields.get("reason") == "disk"
            return False

        self.until(is_full)
        self.rejected("OVERLOADED", "group_fetch", {"reason": "disk"}, lease="full")
        self.assertEqual(self.ack(lease, first), {"stale": [], "held": 0})
        self.call("group_delete")
        self.rejected("NOT_FOUND", "group_get")

    def test_each_limit_has_its_error(self):
        self.write("a", 2048)
        self.put(key="none", lease_ms=LONG_MS)
        fetches = [{"group": self.group, "lease": str(number), "limit": 1} for number in range(2048)]
        puts = [{"group": str(number), "query": [{"types": ["none"]}]} for number in range(1023)]
        for method, calls in (("group_fetch", fetches), ("group_put", puts)):
            for pending in [self.client.begin(method, {**params, "timeout_ms": 60_000}) for params in calls]:
                pending.wait(70)
        self.rejected("OVERLOADED", "group_fetch", {"reason": "leases"}, lease="one more")
        self.assert_error(
            "OVERLOADED", self.client, "group_put", {"group": "one more", "query": "all"}, reason="groups"
        )
        self.rejected("INVALID_ARGUMENT", "group_put", {"argument": "metadata"}, metadata=bytes(4097))
        self.rejected("INVALID_ARGUMENT", "group_put", {"argument": "after"}, after=1 << 40, reset=True)
        long_query = [{"streams": [f"{number:01000}" for number in range(70)]}]
        self.rejected("INVALID_ARGUMENT", "group_put", {"argument": "query"}, query=long_query, reset=True)

    def test_a_group_that_is_full_of_blocked_events_reports_lag(self):
        blocked = self.write("a", 8200, tags=["customer:1"])
        self.write("b", tags=["customer:2"])
        self.put(key={"tag": "customer:"}, lease_ms=LONG_MS)
        lease, _ = self.fetch(limit=1)
        self.ack(lease, failed=[{"position": blocked[0], "park": True}])
        self.assertEqual(self.fetch()[1], [])
        self.until(lambda: self.call("group_get")["lag_ms"] > 0)

    def test_a_group_halts_at_max_parked_until_events_are_unparked(self):
        first, second = self.write("a"), self.write("b")
        self.put(max_parked=1, lease_ms=LONG_MS)
        lease, _ = self.fetch(limit=1)
        self.ack(lease, failed=[{"position": first[0], "park": True}])
        self.assertEqual((self.fetch()[1], self.call("group_get")["halted"]), ([], True))
        self.call("group_unpark")
        self.assertEqual(self.fetch()[1], first + second)


class GroupSmallMessagesTest(GroupCalls, OwnCase):
    nodes = 1
    segments = ()
    settings = ("segment-bytes=4M", "max-message=64K", "max-append=32K", "max-event=32K")

    def test_a_fetch_stays_within_the_smallest_max_message(self):
        self.client = self.connect()
        self.name_group()
        written = [self.write("a", data=bytes(30_000))[0] for _ in range(3)]
        self.put()
        self.assertEqual(self.fetch()[1], written[:1])
