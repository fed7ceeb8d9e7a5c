"""Erasures: what is asked for is gone everywhere, all else is as it was; who is refused, and what the answers say."""

import json
import os
import pty
import subprocess
import tempfile
import threading
import time
import urllib.request
import uuid
from typing import Any

from annal_rpc import Connection, RpcError, event
from case import STEADY_LEADER, OwnCase, SharedCase
from cluster import Node, program
from stored import files_with
from test_backup import BackupCase
from test_login import LoginCase
from test_tool import REFUSED, USAGE, ToolCase

MARKER = b"Anna Schmidt"


def personal(number: int = 1) -> dict[str, Any]:
    """An event that says something of a person everywhere but in its type."""
    return event(data=MARKER + b" %d" % number, metadata=b"by " + MARKER, tags=["email:anna", f"number:{number}"])


def status_of(connection: Connection, erasure: int) -> dict[str, Any]:
    """When all nodes hide it, and have said so: one that is slow is not waited for."""
    deadline = time.monotonic() + 60
    while True:
        status = connection.call("erasure_status", {"erasure": erasure})["erasures"][0]
        if all(node["hidden"] for node in status["nodes"]) or time.monotonic() > deadline:
            return dict(status)
        time.sleep(0.1)


class EraseTest(OwnCase):
    """Has its own cluster: once a log has old events, an unknown ID may belong to a collected event."""

    settings = STEADY_LEADER
    one_for_all = True

    def fill(self, connection: Connection, count: int = 3) -> tuple[str, list[int], list[dict[str, Any]]]:
        stream = self.new_stream("Customer")
        answer, sent = self.append(connection, stream, events=[personal(number + 1) for number in range(count)])
        last = answer["position"]
        return stream, list(range(last - count + 1, last + 1)), sent

    def assert_erased(self, answer: dict[str, Any], stream: str, erased: list[int], data: bytes = b"") -> None:
        """On each node, by each way."""
        for connection in self.everywhere(answer["position"]):
            records = self.read(connection, stream)["events"]
            for record in records:
                position, version, _, event_id, *_ = record
                if position in erased:
                    self.assertEqual(record[6:], [data, b"", []])
                else:
                    self.assertIn(MARKER, record[6])
                for how in ({"position": position}, {"id": event_id}, {"stream": stream, "version": version}):
                    self.assertEqual(connection.call("read_event", how)["event"], record)
            tagged = [{"streams": [stream], "tags": ["email:anna"]}]
            left = connection.call("read_all", {"query": tagged})["events"]
            self.assertEqual([record[0] for record in left], [r[0] for r in records if r[0] not in erased])
            count = connection.call("count", {"query": [{"streams": [stream]}]})["count"]
            self.assertEqual(count, len(records))

    def test_each_way_to_name_events(self) -> None:
        writer = self.connect()
        for how in ("positions", "ids", "versions", "query"):
            stream, positions, sent = self.fill(writer)
            named = {
                "positions": {"positions": positions[:2]},
                "ids": {"ids": [sent[1]["id"], str(uuid.UUID(bytes=sent[0]["id"]))]},
                "versions": {"stream": stream, "versions": [2, 1, 2]},
                "query": {"query": [{"streams": [stream]}], "until": positions[1]},
            }[how]
            with self.subTest(how=how):
                answer = writer.call("erase", named)
                self.assertEqual((answer["events"], answer["snapshots"]), (2, 0))
                self.assertEqual(answer["first_position"], positions[0])
                self.assertEqual(answer["remains"]["streams"], [stream])
                self.assertGreater(answer["erasure"], 0)
                self.assert_erased(answer, stream, positions[:2])

    def test_a_dry_run_changes_nothing(self) -> None:
        writer = self.connect()
        stream, positions, _ = self.fill(writer)
        named = {"query": [{"streams": [stream]}]}
        preview = writer.call("erase", {**named, "dry_run": True})
        self.assertEqual((preview["erasure"], preview["position"], preview["events"]), (None, None, 3))
        self.assertGreaterEqual(preview["until"], positions[-1])
        self.assertEqual(
            len(writer.call("read_all", {"query": [{"streams": [stream], "tags": ["email:anna"]}]})["events"]), 3
        )
        later, _ = self.append(writer, stream, events=[personal()])
        answer = writer.call("erase", {**named, "until": preview["until"]})
        self.assertEqual(answer["events"], 3)
        self.assertIsNone(answer["next"])
        self.assert_erased(answer, stream, positions)
        self.assertEqual(writer.call("read_event", {"position": later["position"]})["event"][6][:12], MARKER)

    def test_parts_of_events(self) -> None:
        writer = self.connect()
        stream, positions, _ = self.fill(writer, 1)
        writer.call("erase", {"positions": positions, "fields": ["data"], "replacement": b"{}"})
        record = self.read(writer, stream)["events"][0]
        self.assertEqual(record[6:], [b"{}", b"by " + MARKER, ["email:anna", "number:1"]])
        writer.call("erase", {"positions": positions, "fields": ["metadata", "tags"]})
        self.assertEqual(self.read(writer, stream)["events"][0][6:], [b"{}", b"", []])

    def test_sent_again(self) -> None:
        writer = self.connect()
        stream, positions, _ = self.fill(writer)
        request = {"positions": positions[:2], "id": uuid.uuid4().bytes, "reason": "asked for"}
        first = writer.call("erase", request)
        self.assertEqual(writer.call("erase", request), {**first, "duplicate": True})
        other = self.connect(self.cluster.followers()[0])
        self.assertEqual(other.call("erase", request), {**first, "duplicate": True})
        taken = {"positions": positions, "id": self.append(writer, stream)[1][0]["id"]}
        self.assert_error("EVENT_ID_CONFLICT", writer, "erase", taken)

    def test_snapshots_go(self) -> None:
        writer = self.connect()
        stream, positions, _ = self.fill(writer)
        snapshot = {"stream": stream, "version": 3, "type": "T", "data": MARKER}
        writer.call("snapshot_put", snapshot)
        kept = writer.call("erase", {"positions": positions[:1], "keep_snapshots": True})
        self.assertEqual(kept["snapshots"], 0)
        self.assertEqual(writer.call("snapshot_get", {"stream": stream})["data"], MARKER)
        self.assertEqual(writer.call("erase", {"positions": positions[:1]})["snapshots"], 1)
        self.assert_error("NOT_FOUND", writer, "snapshot_get", {"stream": stream})
        self.assertNotIn(MARKER, repr(writer.call("load", {"stream": stream})["events"][0]).encode())
        writer.call("snapshot_put", {**snapshot, "data": b"new"})
        self.assertEqual(writer.call("snapshot_get", {"stream": stream})["data"], b"new")

    def test_snapshots_of_earlier_versions_stay(self) -> None:
        writer = self.connect()
        for order in ((1, 2, 3, 4), (4, 3, 2, 1)):
            stream, positions, _ = self.fill(writer, 4)
            for version in order:
                writer.call("snapshot_put", {"stream": stream, "version": version, "data": f"of {version}"})
            answer = writer.call("erase", {"positions": [positions[3], positions[2]]})
            self.assertEqual(answer["snapshots"], 1)
            for connection in self.everywhere(answer["position"]):
                loaded = connection.call("load", {"stream": stream})
                self.assertEqual(loaded["snapshot"]["version"], 2 if order[0] == 1 else 1)
                self.assertEqual(connection.call("snapshot_get", {"stream": stream, "max_version": 1})["data"], b"of 1")
            # None that stays stands for the last event.
            self.assertEqual(writer.call("erase", {"positions": positions[3:]})["snapshots"], 0)
            self.assertIsNotNone(writer.call("load", {"stream": stream})["snapshot"])
            self.assertEqual(writer.call("erase", {"positions": positions[1:]})["snapshots"], 1)
            self.assertEqual(writer.call("load", {"stream": stream})["snapshot"]["version"], 1)
            writer.call("snapshot_delete", {"stream": stream})
            self.assert_error("NOT_FOUND", writer, "snapshot_delete", {"stream": stream}, what="snapshot")

    def test_what_is_no_event(self) -> None:
        writer = self.connect()
        stream, positions, _ = self.fill(writer)
        writer.call("checkpoint_put", {"consumer": self.new_stream(), "position": 1})
        system = writer.call("hello")["head"]
        writer.call("stream_truncate", {"stream": stream, "before": 2})
        answer = writer.call("erase", {"positions": [positions[0], positions[1], system, 1 << 60]})
        self.assertEqual((answer["events"], answer["missing"]), (2, [system, 1 << 60]))
        self.assert_error("NOT_FOUND", writer, "erase", {"positions": [system]}, what="event")
        self.assert_error("NOT_FOUND", writer, "erase", {"ids": [uuid.uuid4().bytes]}, what="event")
        nothing = writer.call("erase", {"query": [{"streams": [self.new_stream()]}], "until": system})
        self.assertEqual((nothing["events"], nothing["erasure"]), (0, None))

    def test_what_was_truncated_or_deleted(self) -> None:
        """Its bytes are still there, and a deleted stream can come back."""
        writer = self.connect()
        for how in ("versions", "positions", "ids", "query", "tags"):
            stream, positions, sent = self.fill(writer, 4)
            writer.call("snapshot_put", {"stream": stream, "version": 4, "type": "T", "data": MARKER})
            writer.call("stream_truncate", {"stream": stream, "before": 3})
            writer.call("stream_delete", {"stream": stream})
            head = writer.call("hello")["head"]
            named = {
                "versions": {"stream": stream, "versions": [1, 2, 3, 4]},
                "positions": {"positions": positions},
                "ids": {"ids": [one["id"] for one in sent]},
                "query": {"query": [{"streams": [stream]}], "until": head},
                "tags": {"query": [{"streams": [stream], "tags": ["email:anna"]}], "until": head},
            }[how]
            with self.subTest(how=how):
                answer = writer.call("erase", named)
                self.assertEqual((answer["events"], answer["snapshots"]), (4, 1))
                writer.call("stream_undelete", {"stream": stream})
                loaded = writer.call("load", {"stream": stream, "marks": True})
                self.assertEqual([record[6:] for record in loaded["events"]], [[b"", b"", []]] * 2)
                self.assertEqual((loaded["snapshot"], loaded["erased"]), (None, positions[2:]))
        writer.call("stream_tombstone", {"stream": stream})
        self.assertEqual(writer.call("erase", {"stream": stream, "versions": [4]})["events"], 1)

    def test_more_than_one_record_holds(self) -> None:
        writer = self.connect()
        stream = self.new_stream("Many")
        for _ in range(2):
            answer, _ = self.append(writer, stream, events=[personal() for _ in range(2500)])
        request = {"query": [{"streams": [stream]}], "until": answer["position"]}
        done = writer.call("erase", request | {"timeout_ms": 60000}, 60)
        self.assertEqual((done["events"], len(done["erasures"]), done["next"]), (5000, 2, None))
        self.assertEqual(writer.call("count", {"query": [{"streams": [stream], "tags": ["email:anna"]}]})["count"], 0)

    def test_how_far_the_nodes_are(self) -> None:
        writer = self.connect()
        _, positions, _ = self.fill(writer)
        answer = writer.call("erase", {"positions": positions, "reason": "request 7", "fields": ["tags"]})
        for connection in self.everywhere(answer["position"]):
            found = status_of(connection, answer["erasure"])
            told = {name: found[name] for name in ("erasure", "position", "events", "reason", "fields")}
            self.assertEqual(found["positions"], positions)
            wanted = {"position": answer["position"], "events": 3, "reason": "request 7", "fields": ["tags"]}
            self.assertEqual(told, {"erasure": answer["erasure"], **wanted})
            self.assertEqual(
                [(node["id"], node["hidden"]) for node in found["nodes"]], [(1, True), (2, True), (3, True)]
            )
            self.assertEqual(found["older_backups"], [])  # not even those of other tests: they end before the events
        other = writer.call("erase", {"positions": positions})["erasure"]
        last = writer.call("erasure_status", {"limit": 1})
        self.assertEqual([one["erasure"] for one in last["erasures"]], [other])
        before = writer.call("erasure_status", {"limit": 1, "before": last["next"]})
        self.assertEqual([one["erasure"] for one in before["erasures"]], [other - 1])
        self.assertEqual(writer.call("erasure_status", {"before": 1}), {"erasures": [], "next": None})
        self.assert_error("NOT_FOUND", writer, "erasure_status", {"erasure": other + 9}, what="erasure")

    def test_bad_arguments(self) -> None:
        writer = self.connect()
        stream, positions, _ = self.fill(writer)
        query = [{"streams": [stream]}]
        for params, argument in (
            ({}, "positions"),
            ({"positions": positions, "query": query}, "query"),
            ({"positions": []}, "positions"),
            ({"positions": [0]}, "positions"),
            ({"positions": ["1"]}, "positions"),
            ({"positions": list(range(1, 4098))}, "positions"),
            ({"positions": positions, "stream": stream}, "stream"),
            ({"positions": positions, "until": 1}, "until"),
            ({"stream": stream, "versions": [1], "from": 2}, "from"),
            ({"ids": [b"7"]}, "ids"),
            ({"versions": [1]}, "stream"),
            ({"stream": "$audit", "versions": [1]}, "stream"),
            ({"query": "all", "until": 5}, "query"),
            ({"query": query}, "until"),
            ({"query": query, "until": 0}, "until"),
            ({"positions": positions, "fields": []}, "fields"),
            ({"positions": positions, "fields": ["type"]}, "fields"),
            ({"positions": positions, "replacement": 7}, "replacement"),
            ({"positions": positions, "replacement": bytes(5000)}, "replacement"),
            ({"positions": positions, "replacement": b"{}", "fields": ["tags"]}, "replacement"),
            ({"positions": positions, "reason": "x" * 256}, "reason"),
            ({"positions": positions, "id": b"7"}, "id"),
        ):
            with self.subTest(params=str(params)[:80]):
                self.assert_error("INVALID_ARGUMENT", writer, "erase", params, argument=argument)
        self.assertEqual(len(writer.call("read_all", {"query": [{**query[0], "tags": ["email:anna"]}]})["events"]), 3)

    def test_subscriptions_are_told(self) -> None:
        writer = self.connect()
        stream, positions, _ = self.fill(writer)
        query = [{"streams": [stream]}]
        live = self.connect(self.cluster.followers()[0]).subscribe(query=query, life=True, after=positions[-1])
        answer = writer.call("erase", {"positions": positions[:2]})
        told = {"what": "erased", "erasure": answer["erasure"], "positions": positions[:2]}
        history = writer.subscribe(query=query, life=True, after=positions[-1])
        for subscription in (live, history):
            method, params = subscription.next()
            while method != "life" or params[1].get("erasure") != answer["erasure"]:
                method, params = subscription.next()
            self.assertEqual(params[1:], [told, answer["position"]])


class HttpTest(SharedCase):
    def test_a_replacement_is_json(self) -> None:
        writer, stream = self.connect(), self.new_stream("Customer")
        self.append(writer, stream, events=[personal(), personal()])
        for version, sent, stored in (
            (1, {"replacement": {"name": None}}, b'{"name": null}'),
            (2, {"replacement_base64": "AAE="}, bytes([0, 1])),
        ):
            body = json.dumps({"stream": stream, "versions": [version], **sent}).encode()
            urllib.request.urlopen(f"http://{self.leader.address}/v1/erase", body, timeout=20).close()
            self.assertEqual(self.read(writer, stream, **{"from": version})["events"][0][6], stored)


class RightsTest(LoginCase):
    """Who may erase what; and nodes that show each other certificates."""

    def test_grants(self) -> None:
        leader, follower = self.cluster.leader(), self.cluster.followers()[0]
        made = {
            name: leader.call("token_make", {"token": name, "grants": grants})["token"]
            for name, grants in (("one", ["erase:Customer-*"]), ("all", ["erase:*"]), ("none", ["writer:*"]))
        }
        position = leader.call("append", {"stream": "Customer-1", "events": [personal(), personal()]})["position"]
        self.cluster.wait_converged()
        one, every, none = (self.log_in(follower.address, token=made[name]) for name in ("one", "all", "none"))
        named = {"stream": "Customer-1", "versions": [1]}
        self.assert_code("ACCESS_DENIED", none, "erase", named)
        self.assert_code("ACCESS_DENIED", one, "erase", {"stream": "Order-1", "versions": [1]})
        self.assert_code("ACCESS_DENIED", one, "erase", {"positions": [position]})
        self.assert_code("ACCESS_DENIED", one, "erasure_status")
        self.assertEqual(one.call("erase", named)["events"], 1)
        self.assertEqual(every.call("erase", {"positions": [position]})["events"], 1)
        nodes = status_of(every, 2)["nodes"]
        self.assertEqual([node["hidden"] is None for node in nodes], [False] * 3)
        self.assert_code("ACCESS_DENIED", every, "$erased")

    def test_the_audit_says_who_asked_and_not_for_whom(self) -> None:
        leader = self.cluster.leader()
        token = leader.call("token_make", {"token": "officer", "grants": ["erase:*"]})["token"]
        until = leader.call("append", {"stream": "Customer-1", "events": [personal()]})["position"]
        officer = self.log_in(leader.address, token=token)
        query = [{"tags": ["email:anna"]}]
        self.assertEqual(officer.call("erase", {"query": query, "until": until, "reason": "request 7"})["events"], 1)
        (told,) = self.wait_audit("erase", b'"request 7"')
        self.assertIn("officer", json.loads(told[6])["who"])
        self.assertNotIn(b"anna", told[6])


class TakenOverTest(BackupCase):
    """What was erased is so where the records go: on a node that was off, after a restart, in a backup."""

    settings = ("log-retained-bytes=1M", "log-trailing-bytes=256K")

    def write(self, connection: Connection, stream: str) -> int:
        answer, _ = self.append(connection, stream, events=[personal(number) for number in range(5)])
        return int(answer["position"])

    def erase(self, connection: Connection, stream: str) -> int:
        return int(connection.call("erase", {"stream": stream, "versions": [1, 2, 3, 4]})["erasure"])

    def assert_erased(self, node: Node, streams: list[str]) -> None:
        with node.connect() as connection:
            for stream in streams:
                records = self.read(connection, stream)["events"]
                self.assertEqual([record[6:] for record in records[:4]], [[b"", b"", []]] * 4)
                self.assertIn(MARKER, records[4][6])
                query = [{"streams": [stream], "tags": ["email:anna"]}]
                self.assertEqual(connection.call("count", {"query": query})["count"], 1)

    def wait_removed(self, erasure: int) -> dict[str, Any]:
        """Each node takes it out of its tables by itself."""
        deadline = time.monotonic() + 60
        while True:
            status = self.cluster.leader().call("erasure_status", {"erasure": erasure})["erasures"][0]
            if all(node["removed"] for node in status["nodes"]):
                return dict(status)
            self.assertLess(time.monotonic(), deadline, status)
            time.sleep(0.2)

    def test_everywhere(self) -> None:
        away = self.cluster.followers()[0]
        with self.cluster.leader().connect() as connection:
            self.write(connection, "Early-1")
            self.cluster.wait_converged()
            self.backup(self.cluster.leader(), "before")
            away.kill()
            self.write(connection, "Late-1")
            erased = [self.erase(connection, stream) for stream in ("Early-1", "Late-1")]
            for _ in range(40):
                self.append(connection, "Filler-1", events=[event(data=os.urandom(4096)) for _ in range(64)])
            status = connection.call("erasure_status", {"erasure": erased[0]})["erasures"][0]
            silent = {node["id"]: node for node in status["nodes"]}[away.number]
            stages = {"hidden": None, "removed": None, "scrubbed": None}
            self.assertEqual(silent, {"id": away.number, **stages, "at": None})
            self.assertEqual([backup["node"] for backup in status["older_backups"]], [self.cluster.leader().number])
        self.backup(self.cluster.leader())
        other = self.other_cluster()
        self.replace_data(other[1], self.path())
        other[1].restart()
        other.wait_writable()
        self.assert_erased(other[1], ["Early-1", "Late-1"])
        away.restart()
        self.cluster.wait_converged()
        self.wait_removed(erased[1])
        for node in self.cluster.nodes.values():
            self.assert_erased(node, ["Early-1", "Late-1"])
        self.assertEqual(len(self.wait_removed(erased[0])["older_backups"]), 1)
        self.assertEqual(self.wait_removed(erased[1])["older_backups"], [])  # it was written after that backup
        away.stop()
        done = subprocess.run([program("annald"), "verify", away.data], capture_output=True, text=True, check=False)
        self.assertEqual(done.returncode, 0, done.stdout + done.stderr)
        away.restart()
        self.cluster.wait_converged()
        self.assert_erased(away, ["Early-1", "Late-1"])


def folders_with(marker: bytes, nodes: list[Node]) -> list[str]:
    return [path for node in nodes for path in files_with(node.data, marker)]


class ScrubbedTest(OwnCase):
    """What all nodes call scrubbed is in none of their files."""

    settings = ("disk-free-bytes=1M", "uncompressed-bytes=0")

    def write_on(self, stop: threading.Event) -> None:
        with self.cluster.leader().connect() as connection:
            while not stop.wait(0.005):
                self.append(connection, "Other-1", events=[event(data=os.urandom(2000), tags=["other:1"])])

    def wait_scrubbed(self, erasure: int, stage: str = "scrubbed") -> None:
        deadline = time.monotonic() + 600
        while True:
            status = self.cluster.leader().call("erasure_status", {"erasure": erasure})["erasures"][0]
            if all(node[stage] for node in status["nodes"]):
                return
            self.assertLess(time.monotonic(), deadline, status)
            time.sleep(0.2)

    def test_no_file_has_it(self) -> None:
        nodes, stop = list(self.cluster.nodes.values()), threading.Event()
        leader = self.connect()
        for number in range(200):
            self.append(leader, f"Customer-{number}", events=[personal(number), personal(number)])
        leader.call("snapshot_put", {"stream": "Customer-1", "version": 2, "type": "T", "data": MARKER})
        self.assertGreaterEqual(len(folders_with(MARKER, nodes)), 3)
        for round_ in range(2):
            if round_ > 0:
                self.restart_all()  # else they would rest for a while
                leader = self.connect()
            stop.clear()
            writer = threading.Thread(target=self.write_on, args=(stop,))
            writer.start()
            try:
                until = leader.call("hello")["head"]
                request = {"query": [{"categories": ["Customer"]}], "until": until}
                self.wait_scrubbed(leader.call("erase", request)["erasure"])
            finally:
                stop.set()
                writer.join()
            for marker in (MARKER, b"email:anna", b"number:17"):
                self.assertEqual(folders_with(marker, nodes), [], round_)
            self.append(leader, "Customer-1", events=[personal(17)])
            leader.call("stream_delete", {"stream": "Customer-1"})  # it is found all the same
        self.cluster.wait_converged()
        for node in nodes:
            node.stop()
            done = subprocess.run([program("annald"), "verify", node.data], capture_output=True, text=True, check=False)
            self.assertEqual(done.returncode, 0, done.stdout + done.stderr)

    def test_traces_go_with_any_erasure(self) -> None:
        """Of what was removed an hour after it was truncated; of a rejected append; on a node that was off."""
        nodes, leader = list(self.cluster.nodes.values()), self.connect()
        old = {"stream": "Cut-1", "events": [personal(), personal(), personal()]}
        leader.call("append", old)
        self.cluster.shift_clocks(7200)
        self.restart_all()
        leader = self.connect()
        retried = {"stream": "Customer-1", "events": [personal()]}
        first = leader.call("append", retried)
        leader.call("stream_truncate", {"stream": "Cut-1", "before": 4})
        self.wait_scrubbed(leader.call("erase", {"stream": "Customer-1", "versions": [1]})["erasure"])
        self.assertEqual(leader.call("append", retried), {**first, "duplicate": True})
        self.assertEqual(self.read(leader, "Customer-1")["events"][0][6], b"")
        rejected = {"stream": "Customer-1", "events": [personal()], "expected_version": "no_stream"}
        self.assert_error("WRONG_EXPECTED_VERSION", leader, "append", rejected)
        self.cluster.wait_converged()
        self.until(lambda: not any(self.is_kept(node, old["events"][0]["id"]) for node in nodes), "the id is kept")
        self.assertEqual({path.split("node-")[1][0] for path in folders_with(MARKER, nodes)}, {"1", "2", "3"})
        self.restart_all()  # else they would rest for a while
        away = self.cluster.followers()[0]
        away.stop()
        with self.cluster.leader().connect() as connection:
            last = connection.call("erase", {"stream": "Cut-1", "versions": [3]})["erasure"]
        away.restart()
        self.wait_scrubbed(last)
        self.assertEqual(folders_with(MARKER, nodes), [])

    def is_kept(self, node: Node, event_id: bytes) -> bool:
        """The event was truncated, and its id is still known."""
        try:
            node.call("read_event", {"id": event_id})
        except RpcError as error:
            return bool(error.fields.get("gone", False))
        return True

    def test_erasures_that_come_close_share_a_scrub(self) -> None:
        leader = self.connect()
        for number in range(8):
            self.append(leader, "Customer-1", events=[personal(number)])
        self.wait_scrubbed(leader.call("erase", {"stream": "Customer-1", "versions": [1]})["erasure"])
        for version in range(2, 9):
            last = leader.call("erase", {"stream": "Customer-1", "versions": [version]})["erasure"]
            time.sleep(0.2)
        self.wait_scrubbed(last, "removed")
        self.assertEqual([self.scrubs(node) for node in self.cluster.nodes.values()], [1, 1, 1])
        self.restart_all()  # they need not rest then
        self.wait_scrubbed(last)
        while min(self.scrubs(node) for node in self.cluster.nodes.values()) < 2:
            time.sleep(0.2)
        self.assertEqual([self.scrubs(node) for node in self.cluster.nodes.values()], [2, 2, 2])

    def scrubs(self, node: Node) -> int:
        return int(node.log_text().count("erased data has been scrubbed from the disk"))

    def restart_all(self) -> None:
        for node in self.cluster.nodes.values():
            node.stop()
        for node in self.cluster.nodes.values():
            node.restart()
        self.cluster.wait_writable()


class NoRoomTest(OwnCase):
    def setUp(self) -> None:
        disk = os.statvfs(tempfile.gettempdir())
        # Enough for writes, and not for twice as much.
        self.settings = (f"disk-free-bytes={disk.f_bavail * disk.f_frsize * 6 // 10}",)
        super().setUp()

    def test_the_log_says_that_there_is_no_room_for_a_copy(self) -> None:
        leader = self.connect()
        self.append(leader, "Customer-1", events=[personal()])
        erasure = leader.call("erase", {"stream": "Customer-1", "versions": [1]})["erasure"]
        deadline = time.monotonic() + 120
        for node in self.cluster.nodes.values():
            while "not enough disk space to make a copy of the database" not in node.log_text():
                self.assertLess(time.monotonic(), deadline)
                time.sleep(0.1)
        status = leader.call("erasure_status", {"erasure": erasure})["erasures"][0]
        self.assertEqual([(node["removed"], node["scrubbed"]) for node in status["nodes"]], [(True, False)] * 3)


class ToolTest(ToolCase):
    def fill(self) -> str:
        stream = self.new_stream("Customer")
        for number in (1, 2, 3):
            self.good("append", stream, "--type", "Moved", "--data", '{"name": "Anna"}', "--tag", f"at:{number}")
        return stream

    def data(self, stream: str) -> list[Any]:
        return [line.get("data") for line in self.good("read", stream).lines()]

    def test_a_stream(self) -> None:
        stream = self.fill()
        preview = self.good("erase", stream, "--dry-run").json()
        self.assertEqual((preview["events"], preview["streams_that_stay"]), (3, [stream]))
        self.bad(REFUSED, "--yes to erase 3 events", "erase", stream)
        self.assertEqual(len(self.good("read", "--query", f"stream={stream} tag=at:1").lines()), 1)
        done = self.good("erase", stream, "--yes", "--reason", "request 9", "--replace", '{"name": "gone"}').json()
        self.assertEqual((done["events"], len(done["erasures"])), (3, 1))
        self.assertEqual(self.data(stream), [{"name": "gone"}] * 3)
        self.everywhere(done["position"])
        deadline = time.monotonic() + 60
        told = self.good("erasures", done["erasures"][0]).json()
        while told["hidden"] != "3 of 3" and time.monotonic() < deadline:  # a slow node is not waited for
            told = self.good("erasures", done["erasures"][0]).json()
        self.assertEqual((told["events"], told["reason"], told["hidden"]), (3, "request 9", "3 of 3"))
        self.assertIn(told["erasure"], [line["erasure"] for line in self.good("erasures", "--limit", 100).lines()])

    def test_single_events(self) -> None:
        stream = self.fill()
        events = self.good("read", stream).lines()
        self.good("erase", "--position", f"{events[0]['position']}", "--yes")
        self.good("erase", "--id", events[1]["id"], "--yes")
        self.assertEqual(self.data(stream), [None, None, {"name": "Anna"}])
        self.good("erase", stream, "--version", 3, "--fields", "tags", "--yes")
        self.assertEqual(self.data(stream)[2], {"name": "Anna"})
        self.assertFalse(self.good("read", stream).lines()[2].get("tags"))

    def answer(self, stream: str, answer: bytes) -> int:
        """The tool asks on a terminal."""
        ours, its = pty.openpty()
        try:
            command = [program("annal"), "erase", stream]
            quiet = {"stdout": subprocess.DEVNULL, "stderr": subprocess.PIPE}
            with subprocess.Popen(command, stdin=its, env=self.environment(), **quiet) as tool:
                os.write(ours, answer)
                _, said = tool.communicate(timeout=60)
                self.assertIn(stream.encode(), said)
                return tool.returncode
        finally:
            os.close(ours)
            os.close(its)

    def test_it_asks(self) -> None:
        stream = self.fill()
        self.assertEqual(self.answer(stream, b"no\n"), REFUSED)
        self.assertEqual(self.data(stream), [{"name": "Anna"}] * 3)
        self.assertEqual(self.answer(stream, b"yes\n"), 0)
        self.assertEqual(self.data(stream), [None] * 3)

    def test_what_is_refused(self) -> None:
        stream = self.fill()
        self.bad(USAGE, "select the events", "erase", "--yes")
        self.bad(USAGE, "--versions requires a stream", "erase", "--position", 1, "--versions", 1)
        self.bad(USAGE, "in only one way", "erase", stream, "--type", "Moved")
        self.bad(USAGE, "is not a valid event ID", "erase", "--id", "7")
        self.bad(USAGE, "invalid field", "erase", stream, "--fields", "type")
        # An empty value comes from a shell variable that is not set.
        for option, message in (("--versions", "'' is not a number"), ("--fields", "invalid field ''")):
            for nothing in ("", ",", "1,," if option == "--versions" else "data,"):
                self.bad(USAGE, message, "erase", stream, option, nothing, "--yes")
        self.assertEqual(self.data(stream), [{"name": "Anna"}] * 3)
        self.bad(USAGE, '"all" is not allowed', "erase", "--query", "all", "--dry-run")
        self.bad(REFUSED, "no event matches", "erase", self.new_stream(), "--yes")
        self.bad(REFUSED, "NOT_FOUND", "erase", "--position", 1 << 50, "--yes")
        self.bad(REFUSED, "NOT_FOUND", "erasures", 1 << 40)


if __name__ == "__main__":
    import unittest

    unittest.main()
