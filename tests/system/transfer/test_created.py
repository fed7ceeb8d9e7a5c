"""Events that are moved in with their times and versions."""

import json
import time
import uuid
from typing import Any

from annal_rpc import RpcError, event
from case import OwnCase
from cluster import Node
from test_backup import BackupCase, annald
from test_cluster_life import SMALL_LOG

YEAR = 365 * 24 * 3600 * 10**9
CREATED, METADATA = 2, 7


class CreatedTest(OwnCase):
    nodes = 1

    def test_history_keeps_its_times(self) -> None:
        client = self.connect()
        begin = time.time_ns() - YEAR
        given = [
            (begin, b"", b""),
            (begin + 5, b"opaque", b"opaque"),
            (begin + 3, b"", b'{"original_created":%d}' % (begin + 3)),
            (begin + 4, b'{ "a": 1}', b'{"original_created":%d,"a": 1}' % (begin + 4)),
            (begin + 4, b"{ }", b'{"original_created":%d}' % (begin + 4)),
            (begin + 2, b"opaque", b"opaque"),
            (begin + 9, b"{}", b"{}"),
        ]
        for created, metadata, _ in given:
            events = [{**event(), "metadata": metadata}, {**event(), "metadata": metadata}]
            answer = client.call("append", {"stream": "Old-1", "events": events, "created": created})
            self.assertGreaterEqual(answer["created"], created)
        stored = client.call("read_stream", {"stream": "Old-1"})["events"]
        times = [begin, begin + 5, begin + 5, begin + 5, begin + 5, begin + 5, begin + 9]
        self.assertEqual([one[CREATED] for one in stored], [at for at in times for _ in range(2)])
        self.assertEqual([one[METADATA] for one in stored], [kept for _, _, kept in given for _ in range(2)])
        for kept in stored:
            if kept[METADATA].startswith(b"{"):
                json.loads(kept[METADATA])
        late = {"stream": "Old-1", "events": [event()], "created": time.time_ns() + YEAR}
        self.assert_error("INVALID_ARGUMENT", client, "append", late, argument="created")
        for unit in (10**9, 10**6, 10**3):  # seconds, milliseconds, microseconds
            late["created"] = begin // unit
            self.assertIn("nanoseconds", self.assert_error("INVALID_ARGUMENT", client, "append", late)["message"])
        now = client.call("append", {"stream": "New-1", "events": [event()]})["created"]
        self.assertGreater(now, begin + YEAR // 2)
        self.cluster.nodes[1].restart()
        again = self.connect().call("read_stream", {"stream": "Old-1"})["events"]
        self.assertEqual(again, stored)

    def test_an_imported_event_is_not_stored_twice_after_it_was_truncated(self) -> None:
        client = self.connect()
        old = {"stream": "Price-1", "events": [{**event(), "id": uuid.uuid4().bytes}], "created": time.time_ns() - YEAR}
        client.call("append", old)
        kept = client.call("append", {"stream": "Price-1", "events": [event()]})
        client.call("stream_truncate", {"stream": "Price-1", "before": 2})
        self.assertTrue(client.call("append", old)["duplicate"])
        self.assertEqual(client.call("stream_info", {"stream": "Price-1"})["created"], kept["created"])


class HistoryTest(BackupCase):
    """Streams that begin above version 1."""

    nodes = 3
    settings = SMALL_LOG

    def append_old(self, node: Node, first: int, count: int, **more: Any) -> Any:
        events = [event() for _ in range(count)]
        return node.call("append", {"stream": "Old-1", "first_version": first, "events": events, **more})

    def test_versions_are_kept_on_all_nodes_and_by_backups(self) -> None:
        leader, (one, other) = self.cluster.leader(), self.cluster.followers()
        begin = time.time_ns() - YEAR
        times = [begin, begin + 7, begin + 7]
        answer = self.append_old(one, 42, 3, created=times)
        self.assertEqual((answer["first_version"], answer["version"], answer["created"]), (42, 44, begin + 7))
        with self.assertRaises(RpcError) as refused:
            self.append_old(leader, 42, 1)
        (violation,) = refused.exception.fields["violations"]
        self.assertEqual((violation["expected"], violation["actual"]), (41, 44))
        one.kill()
        self.append_old(other, 45, 2000)
        writes = [
            {"stream": "Old-2", "first_version": 7, "events": [event()]},
            {"stream": "Old-1", "events": [event()]},
            {"stream": "Old-2", "first_version": 8, "events": [event()]},
        ]
        answer = leader.call("append", {"writes": writes})
        self.assertEqual(answer["versions"], {"Old-1": 2045, "Old-2": 8})
        for _ in range(40):  # more than the log of a node keeps: the one that was killed pulls records
            leader.call("append", {"stream": "New", "events": [event(data=bytes(60_000))]})
        one.restart()
        self.cluster.wait_converged()
        self.backup(other)
        for node in self.cluster.nodes.values():
            self.check(node, times)
        self.cluster.stop()
        for node in self.cluster.nodes.values():
            code, output = annald("verify", node.data)
            self.assertEqual(code, 0, output)
        one.wipe()
        code, output = annald("restore", self.path(), "--data", one.data, "--config", one.conf)
        self.assertEqual(code, 0, output)
        code, output = annald("verify", one.data)
        self.assertEqual(code, 0, output)

    def check(self, node: Node, times: list[int]) -> None:
        page = node.call("read_stream", {"stream": "Old-1", "limit": 10000})
        versions = [one[1] for one in page["events"]]
        self.assertEqual((versions, page["first_version"]), (list(range(42, 2046)), 42))
        self.assertEqual([one[CREATED] for one in page["events"][:3]], times)
        found = node.call("read_all", {"query": [{"streams": ["Old-1", "Old-2"]}], "limit": 10000})["events"]
        self.assertEqual(len(found), 2006)
        with node.connect() as connection:
            following = connection.subscribe(stream="Old-1")
            self.assertEqual([one[1] for one in following.events(2004)], versions)

    def test_what_makes_no_sense_is_refused(self) -> None:
        client = self.connect()
        one = [event()]
        for argument, params in (
            ("first_version", {"stream": "Bad", "events": one, "first_version": 0}),
            ("first_version", {"stream": "Bad", "events": one, "first_version": 2**52 + 1}),
            ("first_version", {"stream": "Bad", "events": one, "first_version": "no_stream"}),
            ("expected_version", {"stream": "Bad", "events": one, "first_version": 1, "expected_version": 0}),
            ("checks[0].first_version", {"checks": [{"stream": "Bad", "first_version": 3}]}),
            ("events[0].first_version", {"stream": "Bad", "events": [{**event(), "first_version": 3}]}),
            ("first_version", {"writes": [{"stream": "Bad", "events": one}], "first_version": 3}),
            ("created", {"stream": "Bad", "events": one, "created": []}),
            ("created", {"stream": "Bad", "events": one, "created": [1, 2]}),
            ("created", {"stream": "Bad", "events": one, "created": [time.time_ns() + YEAR]}),
            (
                "writes[1].first_version",
                {"writes": [{"stream": "Bad", "events": one, "first_version": first} for first in (3, 5)]},
            ),
        ):
            with self.subTest(params=params):
                self.assert_error("INVALID_ARGUMENT", client, "append", params, argument=argument)
