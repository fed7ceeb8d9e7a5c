"""Consumer groups with `delay_ms`. Most tests move the nodes' clocks instead of waiting."""

import json
import struct
import subprocess
import time
from typing import Any

from annal_rpc import CREATED, RpcError, event
from case import OwnCase, SharedCase
from cluster import program
from test_group import GroupCalls
from test_http import get, post

HOUR_MS = 3_600_000
HOUR_NS = HOUR_MS * 10**6


class DelayCalls(GroupCalls):
    def created(self, position: int) -> int:
        return self.client.call("read_event", {"position": position, "consistency": "linearizable"})["event"][CREATED]

    def take(self, count: int) -> list[int]:
        """Fetches and acknowledges at least `count` events, and returns their positions."""
        taken: list[int] = []

        def has_all() -> bool:
            lease, positions = self.fetch(wait_ms=1000, limit=1000)
            self.ack(lease, positions)
            taken.extend(positions)
            return len(taken) >= count

        self.until(has_all)
        return taken

    def assert_pending(self, position: int, delay_ms: int = HOUR_MS) -> None:
        """Checks that this is the next event, and that the group neither delivers it nor counts it as late."""
        self.assertEqual(self.fetch()[1], [])
        status = self.call("group_get", details=True)
        self.assertEqual(status["next_due"], self.created(position) + delay_ms * 10**6)
        self.assertEqual((status["delay_ms"], status["waiting"], status["lag_ms"]), (delay_ms, 0, 0))
        self.assertLess(status["floor"], position)
        for name in ("oldest", "scanning", "full", "blocked"):
            self.assertFalse(status["details"].get(name), name)


class DelayTest(DelayCalls, SharedCase):
    def setUp(self) -> None:
        super().setUp()
        self.client = self.connect(self.cluster.followers()[0])
        self.name_group()

    def test_a_waiting_fetch_gets_an_event_once_it_is_due(self) -> None:
        self.put(delay_ms=300)
        for stream in "abc":
            (position,) = self.write(stream)
            lease, positions = self.fetch(wait_ms=10_000)
            self.assertGreaterEqual(time.time_ns(), self.last["events"][0][CREATED] + 300 * 10**6)
            self.assertEqual(positions, [position])
            self.ack(lease, positions)
        self.assertIsNone(self.call("group_get")["next_due"])

    def test_pending_events_are_neither_waiting_nor_late(self) -> None:
        first = self.write("a", 3)[0]
        self.put(delay_ms=HOUR_MS)
        self.assert_pending(first)
        metrics = get(self.cluster.leader().address, "/metrics")[1].splitlines()
        series = [line for line in metrics if f'group="{self.group}"' in line]
        self.assertEqual({float(line.split()[-1]) for line in series}, {0})
        status = post(self.cluster.leader().address, "group_get", {"group": self.group})[1]
        self.assertEqual((status["delay_ms"], status["next_due"]), (HOUR_MS, self.created(first) + HOUR_NS))

    def test_a_longer_delay_holds_back_scanned_released_failed_and_unparked_events(self) -> None:
        held, failed, parked, released = self.write("held", 2), self.write("f"), self.write("p", 2), self.write("r")
        self.put(lease_ms=HOUR_MS, retry_ms=0)
        kept, _ = self.fetch(limit=1)
        lease, _ = self.fetch()
        scanned = self.write("scanned")
        self.until(lambda: self.call("group_get")["waiting"] == 2)
        self.put(delay_ms=HOUR_MS)
        self.ack(lease, failed=[{"position": failed[0]}, {"position": parked[0], "park": True}], release=True)
        self.assertEqual(self.ack(kept, held[:1])["stale"], [])
        self.assert_pending(held[1])
        self.assertEqual(self.call("group_unpark")["count"], 1)
        self.assert_pending(held[1])
        self.put(delay_ms=0)
        self.assertCountEqual(self.take(6), held[1:] + failed + parked + released + scanned)

    def test_a_longer_delay_does_not_make_a_full_group_late(self) -> None:
        positions = self.write("a", 8200)
        self.put()
        self.until(lambda: self.call("group_get", details=True)["details"]["full"])
        self.put(delay_ms=HOUR_MS)
        self.assert_pending(positions[0])
        self.put(delay_ms=1)
        self.assertEqual(self.take(8200), positions)

    def test_requests_that_omit_the_delay_keep_it(self) -> None:
        (position,) = self.write("a")
        self.put(delay_ms=HOUR_MS)
        self.assertEqual(self.put(delay_ms=HOUR_MS)["revision"], 1)
        for options in ({"lease_ms": 500}, {"reset": True, "key": "none"}):
            self.put(**options)
            self.assert_pending(position)

    def test_events_that_are_deleted_before_they_are_due_do_not_fire(self) -> None:
        for is_scanned in (False, True):
            self.name_group()
            self.put(delay_ms=0 if is_scanned else HOUR_MS)
            self.write("tombstoned")
            soft, truncated = self.write("soft"), self.write("truncated", 2)
            self.put(delay_ms=HOUR_MS)
            self.client.call("stream_tombstone", {"stream": f"{self.category}-tombstoned"})
            self.client.call("stream_delete", {"stream": f"{self.category}-soft"})
            self.client.call("stream_truncate", {"stream": f"{self.category}-truncated", "before": 2})
            self.put(delay_ms=1)
            self.assertEqual(self.take(1), [truncated[1]])
            self.assertEqual(self.fetch()[1], [])
            self.client.call("stream_undelete", {"stream": f"{self.category}-soft"})
            self.assertEqual(self.take(1), soft)


class RetentionTest(DelayCalls, OwnCase):
    nodes = 1

    def problem(self, method: str, params: dict[str, Any]) -> str:
        """Returns the message with which the request is rejected, or an empty one."""
        try:
            self.client.call(method, params)
        except RpcError as error:
            self.assertEqual(error.code, "INVALID_ARGUMENT")
            return str(error)
        return ""

    def test_a_delay_is_rejected_only_if_a_policy_can_delete_a_pending_event(self) -> None:
        self.client = self.connect(self.cluster.leader())
        self.name_group()
        self.client.call("retention_put", {"category": "Cart", "max_age_s": 3600})
        self.client.call("retention_put", {"stream": "Order-1", "max_age_s": 60})
        self.client.call("retention_put", {"category": "Tick", "max_count": 5})
        cases: list[tuple[Any, int, str | None]] = [
            ({"categories": ["Sale", "Cart"]}, HOUR_MS, "'Cart'"),
            ({"categories": ["Sale", "Cart"]}, HOUR_MS - 1, None),
            ({"streams": ["Cart-7"]}, HOUR_MS, "'Cart'"),
            ({"stream_prefix": "Ca"}, HOUR_MS, "'Cart'"),
            ({"stream_prefix": "Cart-7"}, HOUR_MS, "'Cart'"),
            ({"stream_prefix": "Carts"}, HOUR_MS, None),
            ({"streams": ["Cart-7", "Sale-1"], "stream_prefix": "Cart-8"}, HOUR_MS, None),
            ({"categories": ["Order"]}, 60_000, "'Order-1'"),
            ({"streams": ["Order-2"]}, HOUR_MS, None),
            ({"types": ["Placed"]}, 60_000, "'Order-1'"),
            ({"types": ["Placed"]}, 0, None),
            ({"categories": ["Tick"]}, 1, "'Tick'"),
            ({"types": ["Placed"], "categories": ["Sale"]}, HOUR_MS, None),
        ]
        for item, delay_ms, named in cases:
            with self.subTest(item=item, delay_ms=delay_ms):
                group = {"group": self.group, "delay_ms": delay_ms}
                self.call("group_put", query=[item], delay_ms=0, reset=True)
                problem = self.problem("group_put", {**group, "query": [item]})
                self.assertEqual(problem == "", named is None, problem)
                self.assertIn(named or "", problem)
                # A request without a query needs no grant to read, so it learns no names.
                problem = self.problem("group_put", group)
                self.assertEqual(problem == "", named is None, problem)
                self.assertNotRegex(problem, "Order|Cart|Tick")
                self.assertEqual(self.call("group_get")["delay_ms"], 0 if named else delay_ms)

    def test_a_policy_that_is_set_after_the_group_is_rejected_without_its_name(self) -> None:
        self.client = self.connect(self.cluster.leader())
        self.name_group()
        self.call("group_put", query=[{"categories": ["Sale"], "types": ["Placed"]}], delay_ms=HOUR_MS)
        cases: list[tuple[str, dict[str, Any], bool]] = [
            ("retention_put", {"category": "Sale", "max_age_s": 3600}, True),
            ("retention_put", {"category": "Sale", "max_age_s": 3601}, False),
            ("retention_put", {"category": "Sale", "max_count": 1}, True),
            ("retention_put", {"category": "Sales", "max_age_s": 1}, False),
            ("retention_put", {"stream": "Sale-1", "max_age_s": 1}, True),
            ("metadata_put", {"stream": "Sale-2", "max_age_s": 1}, True),
            ("metadata_put", {"stream": "Sale-2"}, False),
        ]
        for method, params, is_rejected in cases:
            with self.subTest(method=method, params=params):
                problem = self.problem(method, params)
                self.assertEqual(problem != "", is_rejected, problem)
                self.assertNotIn(self.group, problem)


class ClockTest(DelayCalls, OwnCase):
    nodes = 1

    def setUp(self) -> None:
        super().setUp()
        self.cluster.shift_clocks(0)
        self.restart()
        self.name_group()

    def restart(self) -> None:
        self.cluster[1].restart()
        self.client = self.connect(self.cluster.leader())

    def set_clock(self, minutes: int) -> None:
        with open(self.cluster.environment["SHIFTED_CLOCK"], "r+b") as file:
            file.write(struct.pack("q", 60 * minutes))

    def test_timers_survive_a_restart_and_fire_in_order(self) -> None:
        self.put(delay_ms=HOUR_MS)
        early = self.write("a", 30)
        self.set_clock(40)
        late = self.write("a", 2)
        self.restart()
        self.assert_pending(early[0])
        self.set_clock(70)
        self.until(lambda: self.call("group_get")["waiting"] == 30)
        self.assertAlmostEqual(self.call("group_get")["lag_ms"], 600_000, delta=300_000)
        self.assertEqual(self.take(30), early)
        self.assert_pending(late[0])
        self.set_clock(110)
        self.until(lambda: self.call("group_get")["waiting"] == 2)
        self.set_clock(70)
        self.restart()
        self.assert_pending(late[0])
        self.set_clock(110)
        self.assertEqual(self.take(2), late)

    def test_fire_spares_a_later_event_with_the_same_timestamp(self) -> None:
        self.put(delay_ms=HOUR_MS)
        self.set_clock(40)
        early = self.write("a")
        self.assert_pending(early[0])
        self.set_clock(0)
        self.put(fire=True)
        late = self.write("a")
        self.assertEqual(self.created(late[0]), self.created(early[0]))
        self.assertEqual(self.take(1), early)
        self.assert_pending(late[0])

    def test_an_imported_event_is_due_by_its_stored_timestamp(self) -> None:
        def imported(age_minutes: int) -> int:
            created = time.time_ns() - age_minutes * 60 * 10**9
            request = {"stream": f"{self.category}-a", "events": [event()], "created": created}
            return self.client.call("append", request)["position"]

        overdue, pending, out_of_order = imported(90), imported(30), imported(120)
        self.put(delay_ms=HOUR_MS)
        self.assertEqual(self.take(1), [overdue])
        self.assert_pending(pending)
        self.set_clock(40)
        self.assertEqual(self.take(2), [pending, out_of_order])


class ToolTest(DelayCalls, OwnCase):
    nodes = 1

    def annal(self, *words: str, noun: str = "group", output: str = "ndjson") -> "subprocess.CompletedProcess[str]":
        command = [program("annal"), noun, *words, "--url", self.cluster.url(), "--timeout", "60000"]
        return subprocess.run([*command, "--output", output], capture_output=True, text=True, check=False)

    def test_the_cli_sets_and_shows_a_delay(self) -> None:
        self.client = self.connect(self.cluster.leader())
        self.name_group()
        (position,) = self.write("a")
        for invalid in ("900", "3654d"):
            self.assertEqual(self.annal("put", self.group, "--all", "--delay", invalid).returncode, 2)
        self.assertEqual(self.annal("put", self.group, "--all", "--delay", "15m").returncode, 0)
        shorten = self.annal("put", self.category, "--category", "--max-age", "9m", noun="retention")
        self.assertEqual(shorten.returncode, 2)
        self.assertRegex(self.annal("list", output="table").stdout, r"DELAY\n.* 15m\n")
        self.assert_pending(position, 900_000)
        self.assertRegex(json.loads(self.annal("get", self.group).stdout)["next_due"], r"^\d{4}-.*Z$")
        self.assertEqual(self.annal("put", self.group, "--delay", "0").stderr, "")
        self.assertEqual(self.take(1), [position])
