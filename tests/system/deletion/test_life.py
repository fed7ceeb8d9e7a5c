"""Streams that are truncated, past their max_count, deleted, brought back and tombstoned: who sees what, row by row of
docs/guides/deletion-and-retention.md, on every node; and after a restart, a backup, and on a node that joins."""

import json
import os
import subprocess
import time
import urllib.request
import uuid
from collections.abc import Iterator
from typing import Any

from annal_rpc import Connection, RpcError, event
from case import OwnCase, SharedCase
from cluster import Node, program
from test_backup import BackupCase
from test_tool import REFUSED, USAGE, ToolCase

TRUNCATED, DELETED, TOMBSTONED = "stream_truncate", "stream_delete", "stream_tombstone"
COUNTED = "retention_put"
ERASED = "erase"
EACH = (TRUNCATED, COUNTED, DELETED, TOMBSTONED)
CUT = (TRUNCATED, COUNTED)  # the last events are left


class Subject:
    """A stream of seven events with types, tags and a category of its own, a snapshot, and what was then done to it."""

    def __init__(self, connection: Connection, name: str, what: str, **more: Any) -> None:
        self.connection, self.name, self.what = connection, name, what
        self.category = name.split("-")[0]
        self.sent = [event(type=f"{name}!", data=b"%d" % n, tags=[f"{name}#", f"{name}#{n}"]) for n in range(1, 8)]
        self.first = connection.call("append", {"stream": name, "events": self.sent})["first_position"]
        for version in (2, 7):
            connection.call("snapshot_put", {"stream": name, "version": version, "data": b"%d" % version})
        params: dict[str, Any] = {"stream": name, **more}
        if what == ERASED:
            params["versions"] = [1, 2, 3, 4]
        else:
            params |= {"max_count": 3} if what == COUNTED else {"expected_version": 7}
        if what == TRUNCATED:
            params["before"] = 5
        self.position = connection.call(what, params)["position"]

    @property
    def left(self) -> list[int]:
        return [5, 6, 7] if self.what in CUT else []


def versions(page: dict[str, Any]) -> list[int]:
    return [record[1] for record in page["events"]]


class TableTest(SharedCase):
    """Each test is a row of the table, for its three columns, on each node."""

    def subjects(self) -> Iterator[tuple[Subject, Connection]]:
        writer = self.connect()
        for what in EACH:
            subject = Subject(writer, self.new_stream(f"Life{what[7:].strip('_')}{time.monotonic_ns()}"), what)
            for connection in self.everywhere(subject.position):
                with self.subTest(what=what):
                    yield subject, connection

    def test_read_stream_and_load(self) -> None:
        for subject, connection in self.subjects():
            state = {DELETED: "deleted", TOMBSTONED: "tombstoned"}.get(subject.what, "live")
            for method in ("read_stream", "load"):
                page = connection.call(method, {"stream": subject.name})
                first = 5 if subject.what in CUT else 8
                self.assertEqual((page["state"], page["version"], page["first_version"]), (state, 7, first))
                self.assertEqual("undelete_until" in page, subject.what == DELETED)
                self.assertTrue(page["end"])
                if method == "read_stream":
                    self.assertEqual(versions(page), subject.left)
            page = connection.call("read_stream", {"stream": subject.name, "direction": "backward", "limit": 2})
            self.assertEqual(versions(page), subject.left[:0:-1])

    def test_read_all_and_queries(self) -> None:
        for subject, connection in self.subjects():
            queries: list[dict[str, Any]] = [
                {"types": [f"{subject.name}!"]},
                {"tags": [f"{subject.name}#"]},
                {"categories": [subject.category]},
                {"streams": [subject.name]},
                {"stream_prefix": subject.name},
                {"types": [f"{subject.name}!"], "tags": [f"{subject.name}#"], "categories": [subject.category]},
            ]
            for query in queries:
                for direction in ("forward", "backward"):
                    found = versions(connection.call("read_all", {"query": [query], "direction": direction}))
                    self.assertEqual(sorted(found), subject.left, query)
                self.assertEqual(connection.call("count", {"query": [query]})["count"], len(subject.left), query)
            page = connection.call("read_all", {"from": subject.first, "to": subject.first + 6})
            self.assertEqual(versions(page), subject.left)

    def test_read_event(self) -> None:
        for subject, connection in self.subjects():
            for version in range(1, 8):
                for place in (
                    {"position": subject.first + version - 1},
                    {"id": subject.sent[version - 1]["id"]},
                    {"stream": subject.name, "version": version},
                ):
                    if version in subject.left:
                        self.assertEqual(connection.call("read_event", place)["event"][1], version)
                    else:
                        self.assert_error("NOT_FOUND", connection, "read_event", place, what="event", gone=True)

    def test_stream_info(self) -> None:
        for subject, connection in self.subjects():
            info = connection.call("stream_info", {"stream": subject.name})
            self.assertEqual(info["count"], len(subject.left))
            self.assertEqual(info["version"], 7)

    def test_lists_of_names(self) -> None:
        for subject, connection in self.subjects():
            for deleted in (False, True):
                params = {"category": subject.category, "deleted": deleted}
                listed = connection.call("stream_list", params)["streams"]
                shown = subject.what in CUT or (deleted and subject.what == DELETED)
                self.assertEqual(listed, [[subject.name, 7]] if shown else [])
            for method, key, name in (
                ("type_list", "types", f"{subject.name}!"),
                ("category_list", "categories", subject.category),
            ):
                expected = [[name, len(subject.left)]] if subject.left else []
                self.assertEqual(connection.call(method, {"prefix": name})[key], expected)

    def test_expected_version(self) -> None:
        writer = self.connect()
        for number, expected in enumerate((7, "no_stream")):
            subject = Subject(writer, self.new_stream("LifeExpected"), DELETED)
            answer, _ = self.append(writer, subject.name, expected_version=expected)
            self.assertEqual(answer["version"], 8, number)
            page = self.read(writer, subject.name)
            self.assertEqual((page["first_version"], versions(page), page["state"]), (8, [8], "live"))
        for what in CUT:
            subject = Subject(writer, self.new_stream("LifeExpected"), what)
            self.assertEqual(self.append(writer, subject.name, expected_version=7)[0]["version"], 8)
        subject = Subject(writer, self.new_stream("LifeExpected"), TOMBSTONED)
        self.assert_error(
            "STREAM_TOMBSTONED", writer, "append", {"stream": subject.name, "events": [event()], "expected_version": 7}
        )
        checks = [{"stream": subject.name, "expected_version": "no_stream"}]
        self.append(writer, self.new_stream(), checks=checks)

    def test_append_condition(self) -> None:
        writer = self.connect()
        for what in EACH:
            subject = Subject(writer, self.new_stream("LifeCondition"), what)
            for version in range(1, 8):
                query = [{"tags": [f"{subject.name}#{version}"]}]
                request = {
                    "stream": self.new_stream(),
                    "events": [event()],
                    "condition": {"fail_if": query, "after": 0},
                }
                if version in subject.left:
                    self.assert_error("CONDITION_FAILED", writer, "append", request)
                else:
                    writer.call("append", request)

    def test_original_append_again(self) -> None:
        writer = self.connect()
        for what in EACH:
            subject = Subject(writer, self.new_stream("LifeAgain"), what)
            again = {"stream": subject.name, "events": subject.sent}
            if what == TOMBSTONED:
                self.assert_error("STREAM_TOMBSTONED", writer, "append", again)
                continue
            answer = writer.call("append", again)
            self.assertEqual((answer["duplicate"], answer["first_position"]), (True, subject.first))
            self.assertEqual(versions(self.read(writer, subject.name)), subject.left)

    def test_subscriptions(self) -> None:
        for subject, connection in self.subjects():
            wanted = [subject.sent[version - 1]["id"] for version in subject.left]
            for source in ({"stream": subject.name}, {"query": [{"categories": [subject.category]}]}):
                subscription = connection.subscribe(**source, after=0)
                got, _ = subscription.until_caught_up()
                self.assertEqual([record[3] for record in got], wanted)
                subscription.unsubscribe()

    def test_subscription_that_runs(self) -> None:
        writer = self.connect()
        stream = self.new_stream("LifeRuns")
        self.append(writer, stream, 3)
        subscription = self.connect().subscribe(stream=stream)
        self.assertEqual(len(subscription.events(3)), 3)
        writer.call(DELETED, {"stream": stream})
        self.append(writer, stream, 1)
        self.assertEqual([record[1] for record in subscription.events(1)], [4])

    def test_snapshots(self) -> None:
        for subject, connection in self.subjects():
            get = {"stream": subject.name}
            if subject.what not in CUT:
                self.assert_error("NOT_FOUND", connection, "snapshot_get", get, what="snapshot")
                self.assertIsNone(connection.call("load", get)["snapshot"])
                continue
            self.assertEqual(connection.call("snapshot_get", get)["version"], 7)
            self.assert_error("NOT_FOUND", connection, "snapshot_get", {**get, "max_version": 6})
            self.assertEqual(connection.call("load", get)["snapshot"]["version"], 7)

    def test_snapshot_of_what_was_truncated(self) -> None:
        writer = self.connect()
        stream = self.new_stream("LifeSnapshot")
        self.append(writer, stream, 7)
        writer.call("snapshot_put", {"stream": stream, "version": 2, "data": b"2"})
        writer.call(TRUNCATED, {"stream": stream, "before": 5})
        loaded = writer.call("load", {"stream": stream})
        self.assertEqual((loaded["snapshot"], versions(loaded)), (None, [5, 6, 7]))

    def test_late_snapshot_of_what_is_truncated_then(self) -> None:
        """Of two programs the slower one stores an older snapshot last. The other one must not get lost with it."""
        writer = self.connect()
        for late in (1, 100):
            stream = self.new_stream("LifeSlow")
            self.append(writer, stream, 7)
            for version in (6, *[2] * late):
                writer.call("snapshot_put", {"stream": stream, "version": version, "data": b"%d" % version})
            self.assertEqual(writer.call("load", {"stream": stream})["snapshot"]["version"], 2)
            writer.call(TRUNCATED, {"stream": stream, "before": 5})
            if late == 1:
                self.assertEqual(writer.call("snapshot_get", {"stream": stream})["version"], 6)
                loaded = writer.call("load", {"stream": stream})
                self.assertEqual((loaded["snapshot"]["version"], versions(loaded)), (6, [7]))
            else:  # nobody is that slow
                self.assert_error("NOT_FOUND", writer, "snapshot_get", {"stream": stream}, what="snapshot")
                loaded = writer.call("load", {"stream": stream})
                self.assertEqual((loaded["snapshot"], versions(loaded)), (None, [5, 6, 7]))

    def test_late_snapshot_of_what_was_deleted(self) -> None:
        writer, stream = self.connect(), self.new_stream("LifeLate")
        writer.call("append", {"stream": stream, "events": [event(), event()]})
        writer.call("stream_delete", {"stream": stream})
        writer.call("append", {"stream": stream, "events": [event()], "expected_version": "no_stream"})
        late = {"stream": stream, "version": 2, "data": b"2"}
        self.assert_error("WRONG_EXPECTED_VERSION", writer, "snapshot_put", late)
        loaded = writer.call("load", {"stream": stream})
        self.assertEqual((loaded["snapshot"], versions(loaded)), (None, [3]))
        writer.call("snapshot_put", {**late, "version": 3})
        self.assertEqual(writer.call("load", {"stream": stream})["snapshot"]["version"], 3)

    def test_checkpoints_positions_and_running_hash(self) -> None:
        writer = self.connect()
        for what in EACH:
            before, _ = self.append(writer, self.new_stream("LifeHash"))
            consumer = {"consumer": self.new_stream("reader")}
            writer.call("checkpoint_put", {**consumer, "position": before["position"]})
            digests = {writer.call("digest", {"position": before["position"]})["hash"]}
            subject = Subject(writer, self.new_stream("LifeHash"), what)
            later, _ = self.append(writer, self.new_stream("LifeHash"))
            self.assertGreater(later["position"], subject.position)
            for connection in self.everywhere(later["position"]):
                digests.add(connection.call("digest", {"position": before["position"]})["hash"])
                found = connection.call("checkpoint_get", consumer)["position"]
                self.assertEqual(found, before["position"])
            self.assertEqual(len(digests), 1)
            for position in (subject.first + 3, subject.position):
                places = self.everywhere(subject.position)
                self.assertEqual(len({c.call("digest", {"position": position})["hash"] for c in places}), 1)


class ErasedTest(SharedCase):
    """The last column of the table: each test is a row, on each node. The first four of seven events are erased."""

    def subjects(self) -> Iterator[tuple[Subject, Connection]]:
        subject = Subject(self.connect(), self.new_stream(f"LifeErased{time.monotonic_ns()}"), ERASED)
        for connection in self.everywhere(subject.position):
            yield subject, connection

    def assert_emptied(self, records: list[list[Any]]) -> None:
        self.assertEqual([record[1] for record in records], list(range(1, 8)))
        for record in records:
            self.assertEqual((len(record[6]), len(record[8])), (0, 0) if record[1] <= 4 else (1, 2))

    def test_read_stream_and_load(self) -> None:
        for subject, connection in self.subjects():
            erased = [subject.first + n for n in range(4)]
            for method in ("read_stream", "load"):
                page = connection.call(method, {"stream": subject.name, "marks": True})
                self.assertEqual((page["version"], page["first_version"], page["state"]), (7, 1, "live"))
                self.assert_emptied(page["events"])
                self.assertEqual(page["erased"], erased)
                self.assertNotIn("erased", connection.call(method, {"stream": subject.name}))

    def test_read_all_queries_and_count(self) -> None:
        for subject, connection in self.subjects():
            place = {"from": subject.first, "to": subject.first + 6}
            self.assert_emptied(connection.call("read_all", place)["events"])
            left = versions(connection.call("read_all", {**place, "erased": "skip"}))
            self.assertEqual(left, [5, 6, 7])
            for query, found in (
                ({"types": [f"{subject.name}!"]}, 7),
                ({"categories": [subject.category]}, 7),
                ({"streams": [subject.name]}, 7),
                ({"stream_prefix": subject.name}, 7),
                ({"tags": [f"{subject.name}#"]}, 3),
                ({"tags": [f"{subject.name}#2"]}, 0),
            ):
                self.assertEqual(connection.call("count", {"query": [query]})["count"], found, query)
                for direction in ("forward", "backward"):
                    request = {"query": [query], "direction": direction, "marks": True}
                    page = connection.call("read_all", request)
                    self.assertEqual((len(page["events"]), len(page["erased"])), (found, 4 if found == 7 else 0))
                    page = connection.call("read_all", {**request, "erased": "skip", "limit": 2})
                    self.assertEqual((len(page["events"]), page["erased"]), (min(found, 2), []))

    def test_read_event(self) -> None:
        for subject, connection in self.subjects():
            for which in ({"position": subject.first}, {"id": subject.sent[0]["id"]}):
                self.assertEqual(connection.call("read_event", which)["event"][5:], [f"{subject.name}!", b"", b"", []])

    def test_stream_info_and_lists_of_names(self) -> None:
        for subject, connection in self.subjects():
            info = connection.call("stream_info", {"stream": subject.name})
            self.assertEqual((info["count"], info["version"], info["first_version"]), (7, 7, 1))
            listed = connection.call("stream_list", {"category": subject.category})["streams"]
            self.assertEqual(listed, [[subject.name, 7]])
            for method, key, name in (
                ("type_list", "types", f"{subject.name}!"),
                ("category_list", "categories", subject.category),
            ):
                self.assertEqual(connection.call(method, {"prefix": name})[key], [[name, 7]])

    def test_expected_version_condition_and_the_original_append(self) -> None:
        writer = self.connect()
        subject = Subject(writer, self.new_stream("LifeErased"), ERASED)
        again = writer.call("append", {"stream": subject.name, "events": subject.sent})
        self.assertEqual((again["duplicate"], again["first_position"]), (True, subject.first))
        for query, free in (
            ({"streams": [subject.name]}, False),
            ({"types": [f"{subject.name}!"]}, False),
            ({"tags": [f"{subject.name}#5"]}, False),
            ({"tags": [f"{subject.name}#2"]}, True),
        ):
            condition = {"fail_if": [query], "after": 0}
            request = {"stream": self.new_stream(), "events": [event()], "condition": condition}
            if free:
                writer.call("append", request)
            else:
                self.assert_error("CONDITION_FAILED", writer, "append", request)
        self.assertEqual(self.append(writer, subject.name, expected_version=7)[0]["version"], 8)

    def test_subscriptions(self) -> None:
        for subject, connection in self.subjects():
            query = [{"categories": [subject.category]}]
            for source in ({"stream": subject.name}, {"query": query}, {"query": query, "life": True}):
                subscription = connection.subscribe(**source, after=0)
                self.assert_emptied(subscription.until_caught_up()[0])
                subscription.unsubscribe()
            subscription = connection.subscribe(query=query, erased="skip", after=0)
            got, _ = subscription.until_caught_up()
            self.assertEqual([record[1] for record in got], [5, 6, 7])
            params = {"stream": subject.name, "erased": "skip"}
            self.assert_error("INVALID_ARGUMENT", connection, "subscribe", params, argument="erased")
        self.assert_error("INVALID_ARGUMENT", self.client, "read_all", {"erased": "no"}, argument="erased")

    def test_snapshots_go_unless_they_are_kept(self) -> None:
        for subject, connection in self.subjects():
            self.assert_error("NOT_FOUND", connection, "snapshot_get", {"stream": subject.name}, what="snapshot")
        writer = self.connect()
        subject = Subject(writer, self.new_stream("LifeErased"), ERASED, keep_snapshots=True)
        self.assertEqual(writer.call("snapshot_get", {"stream": subject.name})["version"], 7)

    def test_checkpoints_positions_and_running_hash(self) -> None:
        writer = self.connect()
        last = self.append(writer, self.new_stream("LifeErased"), events=[event(data=b"x")])[0]["position"]
        consumer = {"consumer": self.new_stream("reader")}
        writer.call("checkpoint_put", {**consumer, "position": last})
        digests = {writer.call("digest", {"position": last})["hash"]}
        position = writer.call("erase", {"positions": [last]})["position"]
        for connection in self.everywhere(position):
            self.assertEqual(connection.call("checkpoint_get", consumer)["position"], last)
            digests.add(connection.call("digest", {"position": last})["hash"])
        self.assertEqual(len(digests), 1)


class UndeleteTest(SharedCase):
    def test_all_comes_back(self) -> None:
        writer = self.connect()
        subject = Subject(writer, self.new_stream("LifeBack"), DELETED)
        self.assertEqual(writer.call("stream_undelete", {"stream": subject.name})["version"], 7)
        again = writer.call("stream_undelete", {"stream": subject.name})  # as after a TIMEOUT
        for connection in self.everywhere(again["position"]):
            self.assertEqual(versions(self.read(connection, subject.name)), list(range(1, 8)))
            query = [{"tags": [f"{subject.name}#"]}]
            self.assertEqual(connection.call("count", {"query": query})["count"], 7)
            self.assertEqual(connection.call("snapshot_get", {"stream": subject.name})["version"], 7)

    def test_not_after_a_new_beginning(self) -> None:
        writer = self.connect()
        subject = Subject(writer, self.new_stream("LifeAnew"), DELETED)
        self.append(writer, subject.name)
        answer = self.assert_error("NOT_FOUND", writer, "stream_undelete", {"stream": subject.name})
        self.assertEqual(answer["what"], "deleted stream")
        self.assertIsNone(writer.call("load", {"stream": subject.name})["snapshot"])
        writer.call(DELETED, {"stream": subject.name})
        writer.call("stream_undelete", {"stream": subject.name})
        loaded = writer.call("load", {"stream": subject.name})
        self.assertEqual((loaded["snapshot"], versions(loaded)), (None, [8]))


class UndeleteDeadlineTest(OwnCase):
    nodes = 1
    settings = ("undelete-seconds=1",)

    def test_the_deadline_passes_while_nothing_is_written(self) -> None:
        client = self.connect()
        subject = Subject(client, "Idle-1", DELETED)
        self.until(lambda: not client.call("stream_list", {"deleted": True})["streams"], "the stream is still listed")
        self.assertNotIn("undelete_until", client.call("stream_info", {"stream": subject.name}))
        self.assert_error("NOT_FOUND", client, "stream_undelete", {"stream": subject.name})


class ToldTest(SharedCase):
    """`life: true` in `subscribe`: what is done to streams comes in its place among the events."""

    def told(self, subscription: Any, count: int) -> list[tuple[Any, ...]]:
        """So many events, as (stream, version), and notices, as (what, stream, number)."""
        found: list[tuple[Any, ...]] = []
        last = 0
        while len(found) < count:
            method, params = subscription.next()
            if method == "events":
                found += [(record[4], record[1]) for record in params[1]]
            elif method == "life":
                notice = params[1]
                if notice["what"] == "erased":  # that is told of events of any stream
                    continue
                found.append((notice["what"], notice["stream"], notice.get("before", notice.get("version"))))
                self.assertEqual("undelete_until" in notice, notice["what"] == "deleted")
            if method in ("events", "life"):
                self.assertGreater(params[2], last)
                last = params[2]
        self.assertEqual(len(found), count)
        return found

    def test_among_the_events(self) -> None:
        writer = self.connect()
        category = self.new_stream("Told").replace("-", "")
        one, two, other = f"{category}-1", f"{category}-2", self.new_stream("Told")
        query = [{"categories": [category], "types": ["seen"]}]
        live = self.connect(self.cluster.followers()[0]).subscribe(query=query, life=True, after="end")
        seen = [event(type="seen") for _ in range(3)]

        def again() -> list[dict[str, Any]]:
            return [{**one, "id": event()["id"]} for one in seen]

        writer.call("append", {"stream": one, "events": again()})
        writer.call("append", {"stream": other, "events": [event()]})
        start = writer.call("append", {"stream": two, "events": again()})["position"]
        events = [(stream, version) for stream in (one, two) for version in (1, 2, 3)]
        self.assertEqual(self.told(live, 6), events)
        writer.call(TRUNCATED, {"stream": one, "before": 3})
        writer.call(DELETED, {"stream": other})
        writer.call(DELETED, {"stream": two})
        writer.call("stream_undelete", {"stream": two})
        writer.call("append", {"stream": one, "events": again()[:1]})
        writer.call(TOMBSTONED, {"stream": two})
        ends = [("truncated", one, 3), ("deleted", two, 3), ("undeleted", two, 3), (one, 4), ("tombstoned", two, 3)]
        self.assertEqual(self.told(live, 5), ends)
        for connection in self.everywhere(writer.call("ping")["head"]):
            history = connection.subscribe(query=query, life=True, after=0)
            self.assertEqual(self.told(history, 6), [(one, 3), *ends])
            later = connection.subscribe(query=query, life=True, after=start, batch=1, window=2)
            self.assertEqual(self.told(later, 5), ends)
            plain = connection.subscribe(query=query, after=start)
            self.assertEqual([record[1] for record in plain.until_caught_up()[0]], [4])

    def test_history_has_the_last_truncation(self) -> None:
        writer, stream = self.connect(), self.new_stream("Told")
        writer.call("append", {"stream": stream, "events": [event() for _ in range(4)]})
        first = {"stream": stream, "before": 2, "id": event()["id"]}
        answer = writer.call(TRUNCATED, first)
        writer.call(DELETED, {"stream": stream})
        writer.call("stream_undelete", {"stream": stream})
        last = writer.call(TRUNCATED, {"stream": stream, "before": 4})["position"]
        self.assertEqual(writer.call(TRUNCATED, first)["position"], answer["position"])
        wanted = [(stream, 4), ("deleted", stream, 4), ("undeleted", stream, 4), ("truncated", stream, 4)]
        for connection in self.everywhere(last):
            history = connection.subscribe(query=[{"streams": [stream]}], life=True, after=0)
            self.assertEqual(self.told(history, 4), wanted)

    def test_not_with_a_stream(self) -> None:
        params = {"stream": "Told-1", "life": True}
        self.assert_error("INVALID_ARGUMENT", self.connect(), "subscribe", params, argument="life")


class AgainTest(SharedCase):
    """A request that is sent again with its id, because the answer was lost, and somebody has gone on meanwhile."""

    def test_what_came_in_between_stays(self) -> None:
        writer = self.connect()
        for method, more in (
            (TRUNCATED, {"before": 100}),
            (DELETED, {}),
            (DELETED, {"expected_version": "stream_exists"}),
            (DELETED, {"expected_version": 2}),
        ):
            stream = self.new_stream("LifeTwice")
            self.append(writer, stream, 2)
            for left in ([3], [4]):  # the second time there is nothing to do at first
                request = {"stream": stream, "id": event()["id"], **more}
                if left == [4] and "expected_version" in more:
                    break
                if left == [4]:
                    writer.call(method, {"stream": stream, **more})
                answer = writer.call(method, request)
                self.append(writer, stream)
                for connection in (writer, self.connect(self.cluster.followers()[0])):
                    self.assertEqual(connection.call(method, request), answer)
                self.assertEqual(versions(self.read(writer, stream)), left, method)

    def test_undelete_and_tombstone(self) -> None:
        writer, stream = self.connect(), self.new_stream("LifeTwice")
        self.append(writer, stream, 2)
        writer.call(DELETED, {"stream": stream})
        request = {"stream": stream, "id": event()["id"]}
        answer = writer.call("stream_undelete", request)
        writer.call(DELETED, {"stream": stream})
        self.assertEqual(writer.call("stream_undelete", request), answer)
        self.assertEqual(self.read(writer, stream)["state"], "deleted")
        writer.call("stream_undelete", {"stream": stream})
        request = {"stream": stream, "id": event()["id"], "expected_version": "stream_exists"}
        self.assertEqual(writer.call(TOMBSTONED, request), writer.call(TOMBSTONED, request))

    def test_an_id_is_used_once(self) -> None:
        writer, stream = self.connect(), self.new_stream("LifeTwice")
        (_, sent) = self.append(writer, stream, 2)
        request = {"stream": stream, "id": sent[0]["id"]}
        self.assert_error("EVENT_ID_CONFLICT", writer, DELETED, request, stream=stream, version=1)
        self.assert_error("INVALID_ARGUMENT", writer, DELETED, {"stream": stream, "id": b"7"}, argument="id")
        self.assertEqual(len(self.read(writer, stream)["events"]), 2)


class ConsumerTest(SharedCase):
    def test_nobody_is_behind_deleted_events(self) -> None:
        writer, stream, consumer = self.connect(), self.new_stream("LifeLag"), self.new_stream("mailer")
        position = self.append(writer, stream, 3)[0]["position"]
        writer.call("checkpoint_put", {"consumer": consumer, "position": position})
        self.append(writer, stream, 3)
        metrics = f"http://{self.cluster.leader().address}/metrics"
        line = f'annal_consumer_lag_positions{{consumer="{consumer}"}} '
        for wanted in (True, False):
            until = time.monotonic() + 90
            while True:
                shown = urllib.request.urlopen(metrics, timeout=60).read().decode()
                lags = [one.split()[-1] for one in shown.splitlines() if one.startswith(line)]
                if lags and (lags != ["0"]) == wanted:
                    break
                self.assertLess(time.monotonic(), until, lags)
                time.sleep(0.5)
            writer.call(DELETED, {"stream": stream})


class ToolTest(ToolCase):
    def test_streams_that_end(self) -> None:
        stream = self.new_stream()
        for _ in range(3):
            self.event(stream)
        self.assertEqual(self.good("stream", "truncate", stream, "--before", 3).json()["first_version"], 3)
        self.assertEqual([event["version"] for event in self.good("read", stream).lines()], [3])
        self.bad(REFUSED, "`annal stream delete NAME", "stream", "delete")
        self.bad(REFUSED, "WRONG_EXPECTED_VERSION", "stream", "delete", stream, "--expect", 2)
        self.assertIn("undelete_until", self.good("stream", "delete", stream, "--expect", 3).json())
        nothing = self.good("read", stream)
        self.assertEqual((nothing.out, "the stream is deleted" in nothing.err), ("", True))
        self.assertIn("load: the stream is deleted", self.good("load", stream).err)
        info = self.good("stream", stream).json()
        self.assertEqual((info["state"], "undelete_until" in info), ("deleted", True))
        prefix = ["streams", "--prefix", stream]
        self.assertEqual(self.good(*prefix).lines(), [])
        self.assertEqual(self.good(*prefix, "--deleted").lines(), [{"stream": stream, "version": 3}])
        self.good("stream", "undelete", stream)
        self.assertEqual(self.good("stream", stream).json()["count"], 1)
        self.good("stream", "tombstone", stream)
        self.bad(REFUSED, "STREAM_TOMBSTONED", "append", stream, "--type", "T")
        self.bad(REFUSED, "STREAM_TOMBSTONED", "stream", "undelete", stream)
        self.bad(USAGE, "--before", "stream", "truncate", stream)
        self.bad(USAGE, "tombstone", "stream", "forget", stream)
        self.bad(USAGE, "--life requires", "tail", stream, "--life")
        stream = self.new_stream()
        self.event(stream)
        start = self.good("read", stream).lines()[0]["position"]
        self.good("stream", "truncate", stream, "--before", 9)
        self.event(stream)
        tail = self.good("tail", "--query", f"stream={stream}", "--life", "--after", start, "--limit", 1)
        self.assertIn('{"life":"truncated",', tail.out)  # as the lines of events are written
        told = tail.lines()
        self.assertEqual([told[0]["life"], told[0]["stream"], told[0]["version"]], ["truncated", stream, 2])
        self.assertEqual((len(told), told[1]["version"]), (2, 2))


class ExportTest(ToolCase):
    """The row of exports, and what an import makes of them."""

    def test_what_is_in_an_export(self) -> None:
        for what in (*EACH, ERASED):
            subject = Subject(self.connect(), self.new_stream("LifeExport"), what)
            whole = what == ERASED
            query = ("--query", f"stream={subject.name}")
            lines = [line for line in self.good("export", *query).lines() if line["stream"] == subject.name]
            self.assertEqual([line["version"] for line in lines], list(range(1, 8)) if whole else subject.left, what)
            self.assertEqual(
                [line.get("erased") for line in lines], ([True] * 4 if whole else []) + [None] * len(lines[-3:])
            )
        self.assertEqual(len(self.good("read", "--skip-erased", *query).lines()), 3)
        self.assertEqual([line.get("erased") for line in self.good("read", subject.name).lines()][3:5], [True, None])
        loaded = self.good("load", subject.name).json()["events"]
        self.assertEqual([line.get("erased") for line in loaded][3:5], [True, None])
        other = self.new_stream("LifeExport")
        for line in lines:
            line.update(stream=other, id=str(uuid.uuid4()))
        text = "".join(json.dumps(line) + "\n" for line in lines)
        self.bad(REFUSED, "--mark-erased", "import", "--shift-times", self.file(text))
        imported = self.good("import", "--shift-times", "--mark-erased", self.file(text))
        self.assertIn("4 events were marked as erased", imported.err)
        self.assertEqual([line.get("data") for line in self.good("read", other).lines()], [None] * 4 + [5, 6, 7])
        wrong = json.dumps({"stream": other, "type": "T", "erased": 7})
        self.bad(REFUSED, '"erased"', "import", self.file(wrong))

    def test_an_import_again_after_what_was_done_meanwhile(self) -> None:
        """What was erased counts as there, and a name that was closed refuses its own events alone."""
        streams = [self.new_stream(f"LifeImport{number}") for number in range(3)]
        lines = [
            {"stream": stream, "version": version, "created": "2026-01-31T12:00:00Z", "id": str(uuid.uuid4())}
            | {"type": "T", "data": {"version": version}, "tags": ["t"]}
            for version in (1, 2)
            for stream in streams
        ]
        file = self.file("".join(json.dumps(line) + "\n" for line in lines))
        self.assertEqual(self.good("import", "--shift-times", file).json()["new"], 6)
        self.good("erase", streams[0], "--versions", 2, "--yes")
        self.good("erase", streams[1], "--yes", "--replace", '{"name": "erased"}')
        again = self.good("import", "--shift-times", file).json()
        self.assertEqual((again["new"], again["already_there"], again["bad"]), (0, 6, 0))
        self.good("stream", "truncate", streams[0], "--before", 2)
        again = self.good("import", "--shift-times", file)
        self.assertEqual([again.json()[key] for key in ("events", "new", "already_there", "deleted")], [6, 0, 6, 1])
        self.assertIn("1 event(s) that this store has deleted", again.err)
        lines[5]["data"] = {"version": 3}
        other = self.file("".join(json.dumps(line) + "\n" for line in lines))
        self.bad(REFUSED, f"{streams[2]}@2 has the same id but different content", "import", "--shift-times", other)
        self.good("stream", "tombstone", streams[1])
        for line in lines:
            line["id"] = str(uuid.uuid4())
        new = self.file("".join(json.dumps(line) + "\n" for line in lines))
        refused = self.bad(REFUSED, f"(stream {streams[1]})", "import", "--shift-times", "--skip-bad", new)
        self.assertEqual((refused.json()["new"], refused.json()["bad"]), (4, 2))


class RefusalTest(SharedCase):
    def test_bad_arguments(self) -> None:
        connection = self.connect()
        stream = self.new_stream("LifeBad")
        self.append(connection, stream, 2)
        for method, params, argument in (
            (TRUNCATED, {"stream": stream}, "before"),
            (TRUNCATED, {"stream": stream, "before": 0}, "before"),
            (TRUNCATED, {"stream": stream, "before": "2"}, "before"),
            (DELETED, {}, "stream"),
            (DELETED, {"stream": "$snapshot-x"}, "stream"),
            (DELETED, {"stream": stream, "expected_version": -1}, "expected_version"),
            (TOMBSTONED, {"stream": stream, "expected_version": "nothing"}, "expected_version"),
        ):
            self.assert_error("INVALID_ARGUMENT", connection, method, params, argument=argument)
        self.assertEqual(len(self.read(connection, stream)["events"]), 2)

    def test_expectations(self) -> None:
        connection = self.connect()
        stream = self.new_stream("LifeRefused")
        self.append(connection, stream, 2)
        for method in (TRUNCATED, DELETED, TOMBSTONED):
            params = {"stream": stream, "before": 2} if method == TRUNCATED else {"stream": stream}
            self.assert_error("WRONG_EXPECTED_VERSION", connection, method, {**params, "expected_version": 1})
            self.assert_error("STREAM_NOT_FOUND", connection, method, {**params, "stream": self.new_stream()})
        self.assertEqual(len(self.read(connection, stream)["events"]), 2)

    def test_through_every_node(self) -> None:
        for node in self.cluster.nodes.values():
            connection = self.connect(node)
            stream = self.new_stream("LifeForward")
            self.append(connection, stream, 2)
            self.assertEqual(connection.call(TRUNCATED, {"stream": stream, "before": 9})["first_version"], 3)
            self.assertEqual(self.read(connection, stream)["events"], [])


class TakenOverTest(BackupCase):
    """What is hidden stays so where the records go: after a restart, in a backup, on a node that takes them over."""

    settings = ("log-retained-bytes=1M", "log-trailing-bytes=256K")

    def fill(self, connection: Connection) -> None:
        for _ in range(40):
            self.append(connection, "Filler-1", events=[event(data=os.urandom(4096)) for _ in range(64)])

    def assert_hidden(self, connection: Connection, subjects: list[Subject]) -> None:
        for subject in subjects:
            self.assertEqual(versions(connection.call("read_stream", {"stream": subject.name})), subject.left)
            query = [{"tags": [f"{subject.name}#"]}]
            self.assertEqual(versions(connection.call("read_all", {"query": query})), subject.left)
            self.assertEqual(connection.call("count", {"query": query})["count"], len(subject.left))

    def assert_whole(self, node: Node) -> None:
        node.stop()
        done = subprocess.run([program("annald"), "verify", node.data], capture_output=True, text=True, check=False)
        self.assertEqual(done.returncode, 0, done.stdout + done.stderr)

    def test_everywhere(self) -> None:
        away = self.cluster.followers()[0]
        with self.cluster.leader().connect() as connection:
            subjects = [Subject(connection, f"Before-{what}", what) for what in EACH]
            self.cluster.wait_converged()
            away.kill()
            subjects += [Subject(connection, f"While-{what}", what) for what in EACH]
            self.fill(connection)
        self.backup(self.cluster.leader())
        other = self.other_cluster()
        self.replace_data(other[1], self.path())
        other[1].restart()
        other.wait_writable()
        with other[1].connect() as connection:
            self.assert_hidden(connection, subjects)
        away.restart()
        self.cluster.wait_converged()
        for node in self.cluster.nodes.values():
            with node.connect() as connection:
                self.assert_hidden(connection, subjects)
        with self.cluster.leader().connect() as connection:
            connection.call("stream_undelete", {"stream": f"Before-{DELETED}"})
            with self.assertRaises(RpcError):
                connection.call("stream_undelete", {"stream": f"While-{TOMBSTONED}"})
        self.cluster.wait_converged()
        with away.connect() as connection:
            self.assertEqual(len(self.read(connection, f"Before-{DELETED}")["events"]), 7)
        self.assert_whole(away)


if __name__ == "__main__":
    import unittest

    unittest.main()
