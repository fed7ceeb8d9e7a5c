"""The leader's timers, through the protocol and the CLI. tests/timers adds faults and moves the clocks."""

import json
import subprocess
import tempfile
import uuid
from pathlib import Path
from typing import Any

from annal_rpc import CREATED, DATA, ID, METADATA, POSITION, STREAM, TYPE
from case import OwnCase
from cluster import program
from test_http import get

SET, CANCELED, DUE = "annal.TimerSet", "annal.TimerCanceled", "annal.TimerDue"
PAST, FUTURE = "2020-03-01T09:00:00Z", "2999-03-01T09:00:00Z"


def timer(due: str = PAST, **fields: Any) -> dict[str, Any]:
    return {"type": SET, "data": b"{}", "tags": [f"annal.due:{due}"], **fields}


class TimerCalls:
    category = "T"

    def write(self, name: object, event: dict[str, Any], **more: Any) -> int:
        return self.client.append({"stream": f"{self.category}-{name}", "events": [event], **more})["position"]

    def cancel(self, name: object) -> None:
        self.write(name, {"type": CANCELED, "data": b""})

    def fired(self, count: int) -> list[Any]:
        """Waits for this many firings, and returns all."""
        query = [{"categories": [self.category], "types": [DUE]}]
        self.until(lambda: self.client.call("count", {"query": query})["count"] >= count)
        return self.client.call("read_all", {"query": query, "limit": 10_000})["events"]

    def annal(self, *words: str) -> subprocess.CompletedProcess[str]:
        command = [program("annal"), *words, "--url", self.cluster.url(), "--timeout", "60s"]
        return subprocess.run(command, capture_output=True, text=True, check=False)

    def listed(self, *words: str) -> list[dict[str, Any]]:
        done = self.annal("timers", "list", *words, "-o", "ndjson")
        self.assertEqual(done.returncode, 0, done.stderr)
        return [json.loads(line) for line in done.stdout.splitlines()]


class TimerTest(TimerCalls, OwnCase):
    nodes, one_for_all = 1, True

    def setUp(self) -> None:
        super().setUp()
        self.client = self.connect()
        self.category = "T" + self.new_stream().replace("-", "").replace(".", "")

    def test_nothing_fires_while_the_setting_is_off(self) -> None:
        node = self.cluster[1]
        node.configure("node", "fire-timers", "no")
        node.reload()
        self.assertFalse(self.client.call("timer_list")["fires"])
        self.write(1, timer())
        self.write(2, timer())
        self.until(lambda: self.client.call("stats")["timers_late_ms"] > 0)
        self.cancel(1)
        node.configure("node", "fire-timers", None)
        node.reload()
        self.assertEqual([due[STREAM] for due in self.fired(1)], [f"{self.category}-2"])

    def test_a_backlog_of_several_steps_fires_once_and_in_order(self) -> None:
        streams = [f"{self.category}-{number}" for number in range(1100)]
        self.client.append({"writes": [{"stream": stream, "events": [timer()]} for stream in streams]})
        fired = self.fired(len(streams))
        self.assertEqual([due[STREAM] for due in fired], streams)
        self.assertEqual(json.loads(fired[0][DATA]), {"due": PAST})

    def test_a_timer_needs_exactly_one_well_spelled_tag(self) -> None:
        times = "2020-02-30T09:00:00Z", "2100-02-29T09:00:00Z", "2020-03-01T09:00:60Z", "2020-03-01T24:00:00Z"
        times += "2020-13-01T09:00:00Z", "2020-3-01T09:00:00Z ", "2020-03-01T09:00:00+00:00", "1969-12-31T23:59:59Z", ""
        two = [f"annal.due:{PAST}", f"annal.due:{FUTURE}"]
        for tags in [], two, *([f"annal.due:{time}"] for time in times):
            with self.subTest(tags):
                request = {"stream": f"{self.category}-1", "events": [timer(tags=tags)]}
                self.assert_error("INVALID_ARGUMENT", self.client, "append", request, argument="events[0].tags")
        valid = "1970-01-01T00:00:00Z", "2000-02-29T23:59:59Z", "2023-12-31T23:59:59Z", "2024-01-01T00:00:00Z"
        for time in valid:
            self.write(time, timer(time))
        self.assertEqual([json.loads(due[DATA])["due"] for due in self.fired(len(valid))], list(valid))

    def test_a_firing_derives_its_id_and_continues_the_correlation_and_the_trace(self) -> None:
        inherited = {"correlation_id": "order-7", "traceparent": f"00-{'a' * 32}-{'b' * 16}-01"}
        unusable = b"", b"\xff", b"[1]", b'{"correlation_id": null}', b'{"correlation_id": "%s"}' % (b"x" * 3000)
        ids = [uuid.uuid4() for _ in range(1 + len(unusable))]
        for id, metadata in zip(ids, [json.dumps({**inherited, "user": "ada"}).encode(), *unusable]):
            self.write(id, timer(metadata=metadata, id=id.bytes))
        fired = self.fired(len(ids))
        self.assertEqual([due[ID] for due in fired], [uuid.uuid5(id, DUE).bytes for id in ids])
        own = [dict.fromkeys(["correlation_id", "causation_id"], str(id)) for id in ids[1:]]
        self.assertEqual(
            [json.loads(due[METADATA]) for due in fired], [{**inherited, "causation_id": str(ids[0])}, *own]
        )

    def test_a_timer_fires_although_its_derived_id_is_taken(self) -> None:
        id = uuid.uuid4()
        self.write("other", {"type": CANCELED, "data": b"", "id": uuid.uuid5(id, DUE).bytes})
        self.write("timer", timer(id=id.bytes))
        self.assertEqual(self.fired(1)[0][STREAM], f"{self.category}-timer")

    def test_a_parked_timer_is_skipped_once_it_is_canceled(self) -> None:
        group, other = {"group": f"{self.category}-handler"}, {"group": "webhook-handler"}
        for name in "canceled", "kept":
            self.write(name, timer())
        positions = [due[POSITION] for due in self.fired(2)]
        failures = [{"position": position, "reason": "bug", "park": True} for position in positions]
        for one in other, group:
            self.client.call("group_put", {**one, "query": [{"categories": [self.category], "types": [DUE]}]})
            self.addCleanup(self.client.call, "group_delete", one)
            self.client.call("group_fetch", {**one, "lease": "a", "wait_ms": 10_000})
            self.client.call("group_ack", {**one, "lease": "a", "failed": failures})
            self.assertEqual(self.client.call("group_get", one)["parked"], 2)
        self.cancel("canceled")
        self.until(lambda: self.client.call("group_get", group)["parked"] == 1)
        self.assertEqual(self.client.call("group_get", group)["parked_events"][0]["position"], positions[1])
        self.assertEqual(self.client.call("group_get", other)["parked"], 2)

    def test_timers_and_count_limits_exclude_each_other(self) -> None:
        self.client.call("retention_put", {"stream": f"{self.category}-counted", "max_count": 5})
        request = {"stream": f"{self.category}-counted", "events": [timer()]}
        self.assert_error("INVALID_ARGUMENT", self.client, "append", request, argument="events[0].type")
        self.write(1, timer(FUTURE))
        self.write(1, {"type": "Closed", "data": b""})
        stream, category = {"stream": f"{self.category}-1"}, {"category": self.category}
        for method, whose in ("retention_put", stream), ("retention_put", category), ("metadata_put", stream):
            self.assert_error("INVALID_ARGUMENT", self.client, method, {**whose, "max_count": 9}, argument="max_count")
            self.client.call(method, {**whose, "max_age_s": 9})
            self.client.call(method, whose)

    def test_the_list_has_the_pending_timers_by_due_time(self) -> None:
        times = {"c": "9999-12-31T23:59:59Z", "a": FUTURE, "b": FUTURE, "fired": PAST, "moved": FUTURE}
        for name, due in {**times, "canceled": FUTURE, "deleted": FUTURE}.items():
            self.write(name, timer(due))
        position = self.write("moved", timer("2998-01-01T00:00:00Z"))
        self.cancel("canceled")
        self.client.call("stream_delete", {"stream": f"{self.category}-deleted"})
        self.client.append({"stream": f"{self.category}Other-1", "events": [timer(FUTURE)]})
        self.fired(1)
        streams = [f"{self.category}-{name}" for name in ("moved", "a", "b", "c")]
        first = {"stream": streams[0], "due": "2998-01-01T00:00:00Z", "version": 2, "position": position, "late": False}
        self.assertEqual([one["stream"] for one in self.listed(self.category)], streams)
        self.assertEqual(self.listed(self.category, "--limit", "1"), [first])
        self.assertEqual(self.listed(self.category, "--late"), [])
        self.assertIn(f"{self.category}Other-1", [one["stream"] for one in self.listed()])
        paged, page = [], {"end": False, "next": None}
        while not page["end"]:
            page = self.client.call("timer_list", {"category": self.category, "limit": 1, "after": page["next"]})
            paged += [one["stream"] for one in page["timers"]]
        self.assertEqual(paged, streams)

    def test_the_list_rejects_invalid_arguments(self) -> None:
        for name, value in ("category", "A-1"), ("category", ""), ("after", "1"), ("after", "1:x"), ("limit", 0):
            self.assert_error("INVALID_ARGUMENT", self.client, "timer_list", {name: value}, argument=name)
        self.assertEqual(self.annal("timers", "run", "A").returncode, 2)


class OwnStoreTest(TimerCalls, OwnCase):
    nodes = 1

    def setUp(self) -> None:
        super().setUp()
        self.client = self.connect()

    def metrics(self) -> str:
        return get(self.cluster[1].address, "/metrics")[1]

    def test_an_import_fires_nothing_that_its_later_lines_cancel(self) -> None:
        def line(stream: str, kind: str, **more: Any) -> str:
            tags = [f"annal.due:{PAST}"] * (kind == SET)
            event = {"stream": stream, "type": kind, "tags": tags, "created": "2019-01-01T00:00:00Z", **more}
            return json.dumps({"id": str(uuid.uuid5(uuid.NAMESPACE_OID, stream + kind)), **event}) + "\n"

        file = Path(self.enterContext(tempfile.TemporaryDirectory()), "events.ndjson")
        first = [line(stream, SET) for stream in ("T-canceled", "U-fired", "T-pending")]
        first.append(line("T-erased", SET, tags=[]))
        rest = [line("T-canceled", CANCELED), line("U-fired", DUE)]
        file.write_text("".join([*first, line("Order-1", "Placed", expected_version=7), *rest]))
        stopped = self.annal("import", str(file))
        self.assertEqual(stopped.returncode, 1)
        self.assertIn("annal checkpoint delete U-annal.import", stopped.stderr)
        late = [one["stream"] for one in self.listed("--late")]
        self.assertEqual(late, ["T-canceled", "U-fired", "T-pending"])
        self.until(lambda: self.client.call("stats")["timers_late_ms"] > 500)
        self.cluster[1].kill()
        self.cluster[1].restart()
        self.cluster.wait_writable(self.cluster[1])
        self.client = self.connect()
        self.until(lambda: self.client.call("stats")["timers_late_ms"] > 500)

        file.write_text("".join([*first, *rest]))
        self.assertEqual(self.annal("import", str(file)).returncode, 0)
        self.assertEqual([due[STREAM] for due in self.fired(1)], ["T-pending"])
        self.until(lambda: self.client.call("stats")["timers_late_ms"] == 0)
        *imported, last = self.client.call("read_all")["events"]
        self.assertEqual([event[TYPE] for event in imported], [SET] * 4 + [CANCELED, DUE])
        self.assertEqual({event[CREATED] for event in imported}, {1546300800 * 10**9})
        self.assertEqual(last[STREAM], "T-pending")
        self.assertEqual(self.client.call("checkpoint_list")["checkpoints"], [])

    def test_metrics_report_a_missing_handler_but_no_retired_scheduler(self) -> None:
        for consumer in "T-scheduler", "job-scheduler":
            self.client.call("checkpoint_put", {"consumer": consumer, "position": 0})
        self.client.call("group_put", {"group": "audit", "query": [{"categories": ["T"], "types": [SET]}]})
        self.write(1, timer())
        self.until(lambda: 'annal_timers_unhandled{category="T"} 1' in self.metrics())
        self.client.call("group_put", {"group": "T-handler", "query": [{"categories": ["T"], "types": [DUE]}]})
        metrics = self.until(lambda: 'consumer="job-scheduler"' in (text := self.metrics()) and text)
        self.assertIn('annal_timers_unhandled{category="T"} 0', metrics)
        self.assertIn("annal_timers_fired_total 1\n", metrics)
        self.assertNotIn("T-scheduler", metrics)
