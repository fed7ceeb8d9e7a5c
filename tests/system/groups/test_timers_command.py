"""`annal timers run`. tests/timers checks its timing under faults, beside the libraries' schedulers."""

import json
import socket
import subprocess
import tempfile

from annal_rpc import DATA, ID, METADATA, POSITION, STREAM
from case import OwnCase, SharedCase
from cluster import program

PAST = "annal.due:2020-03-01T09:00:00Z"


class TimersCommandTest(SharedCase):
    nodes = 1
    secure = True

    def setUp(self):
        super().setUp()
        self.category = "T" + self.new_stream().replace("-", "").replace(".", "")

    def start(self, *categories, grant=None, rate=None):
        name = self.new_stream("timers").replace(".", "-")
        grants = [grant or f"writer:{category}-*" for category in categories]
        token = self.client.call("token_make", {"token": name, "grants": grants}, 60)["token"]
        if rate:
            self.client.call("limit_put", {"token": name, "events_per_second": rate}, 60)
        url = self.cluster.url().replace(self.cluster.token(), token)
        self.log = self.enterContext(tempfile.TemporaryFile())
        command = [program("annal"), "timers", "run", *categories, "--url", url, "--timeout", "1s" if rate else "60s"]
        scheduler = self.enterContext(subprocess.Popen(command, stderr=self.log))
        self.addCleanup(scheduler.kill)
        return scheduler

    def messages(self):
        self.log.seek(0)
        return self.log.read().decode()

    def set_timer(self, name, tags=(PAST,), category=None, **fields):
        event = {"type": "annal.TimerSet", "data": b"{}", "tags": list(tags), **fields}
        self.client.append({"stream": f"{category or self.category}-{name}", "events": [event]})

    def fired(self, count, category=None):
        """Waits for this many TimerDue events, and returns them."""
        query = [{"categories": [category or self.category], "types": ["annal.TimerDue"]}]
        self.until(lambda: self.client.call("count", {"query": query})["count"] >= count)
        return self.client.call("read_all", {"query": query, "limit": 10_000})["events"]

    def test_it_fires_each_category_and_releases_its_claims_when_it_stops(self):
        categories = self.category, self.category + "B"
        scheduler = self.start(*categories)
        for category in categories:
            self.set_timer(1, category=category)
            self.assertEqual(json.loads(self.fired(1, category)[0][DATA]), {"due": "2020-03-01T09:00:00Z"})
        scheduler.terminate()
        self.assertEqual(scheduler.wait(), 0)
        for category in categories:
            self.assertNotIn("holder", self.client.call("claim_get", {"consumer": f"{category}-scheduler"}))

    def test_it_stops_during_a_call_that_gets_no_response(self):
        with socket.create_server(("127.0.0.1", 0)) as silent:
            url = f"annal://127.0.0.1:{silent.getsockname()[1]}?timeout_ms=3600000"
            scheduler = self.enterContext(subprocess.Popen([program("annal"), "timers", "run", "A", "--url", url]))
            self.addCleanup(scheduler.kill)
            with silent.accept()[0]:
                scheduler.terminate()
                self.assertEqual(scheduler.wait(120), 0)

    def test_no_call_outlasts_the_claim(self):
        with socket.create_server(("127.0.0.1", 0)) as silent:
            url = f"annal://127.0.0.1:{silent.getsockname()[1]}?timeout_ms=30000"
            command = [program("annal"), "timers", "run", "A", "--url", url]
            scheduler = self.enterContext(subprocess.Popen(command, stderr=subprocess.PIPE, text=True))
            self.addCleanup(scheduler.kill)
            self.assertIn("within 5000 ms", scheduler.stderr.readline())

    def set_backlog(self):
        event = {"type": "annal.TimerSet", "data": b"{}", "tags": [PAST]}
        streams = [f"{self.category}-{number}" for number in range(1300)]
        for part in streams[:650], streams[650:]:
            self.client.append({"writes": [{"stream": stream, "events": [event]} for stream in part]})
        return streams

    def test_a_backlog_fires_although_a_rate_limit_rejects_each_batch_at_first(self):
        streams = self.set_backlog()
        self.start(self.category, rate=150)
        self.assertEqual([due[STREAM] for due in self.fired(len(streams))], streams)

    def test_a_backlog_of_several_batches_fires_once(self):
        streams = self.set_backlog()
        self.client.call("stream_delete", {"stream": streams.pop()})
        self.start(self.category)
        self.assertEqual([due[STREAM] for due in self.fired(len(streams))], streams)

    def test_only_a_timer_with_exactly_one_well_spelled_tag_fires(self):
        times = "2020-02-30T09:00:00Z", "2020-03-01T09:00:60Z", "2020-3-01T09:00:00Z ", "1969-12-31T23:59:59Z", "soon"
        invalid = [[], [PAST, PAST.replace("09:", "10:")], *([f"annal.due:{time}"] for time in times)]
        for number, tags in enumerate([*invalid, [PAST, "other"]]):
            self.set_timer(number, tags)
        self.start(self.category)
        self.assertEqual([due[STREAM] for due in self.fired(1)], [f"{self.category}-{len(invalid)}"])
        self.assertEqual(self.messages().count("has no valid due time"), len(invalid))

    def test_a_due_event_continues_the_timers_correlation_and_trace(self):
        inherited = {"correlation_id": "order-7", "traceparent": f"00-{'a' * 32}-{'b' * 16}-01"}
        for number, metadata in enumerate([inherited, {"correlation_id": "x" * 3000}]):
            self.set_timer(
                number, metadata=json.dumps({**metadata, "user": "ada"}).encode(), id=bytes([number + 1] * 16)
            )
        self.start(self.category)
        first, second = (json.loads(due[METADATA]) for due in self.fired(2))
        self.assertEqual(first, {**inherited, "causation_id": "01010101-0101-0101-0101-010101010101"})
        self.assertEqual(
            second, dict.fromkeys(["correlation_id", "causation_id"], "02020202-0202-0202-0202-020202020202")
        )
        self.assertNotEqual(self.fired(2)[0][ID], bytes([1] * 16))

    def test_a_parked_timer_is_skipped_once_it_is_canceled(self):
        group = {"group": f"{self.category}-handler"}
        self.client.call(
            "group_put", {**group, "query": [{"categories": [self.category], "types": ["annal.TimerDue"]}]}
        )
        for name in "canceled", "kept":
            self.set_timer(name)
        self.start(self.category)
        positions = [due[POSITION] for due in self.fired(2)]
        self.client.call("group_fetch", {**group, "lease": "a", "wait_ms": 10_000})
        failures = [{"position": position, "reason": "bug", "park": True} for position in positions]
        self.client.call("group_ack", {**group, "lease": "a", "failed": failures})
        self.assertEqual(self.client.call("group_get", group)["parked"], 2)
        self.client.append(
            {"stream": f"{self.category}-canceled", "events": [{"type": "annal.TimerCanceled", "data": b""}]}
        )
        self.until(lambda: self.client.call("group_get", group)["parked"] == 1)
        self.assertEqual(
            [one["position"] for one in self.client.call("group_get", group)["parked_events"]], positions[1:]
        )

    def test_a_missing_grant_ends_the_command(self):
        self.assertEqual(self.start(self.category, grant="writer:Other-*").wait(), 1)
        self.assertIn("ACCESS_DENIED", self.messages())

    def test_a_stream_name_is_no_category(self):
        for words in ["run"], ["run", "Reminder-7"], ["run", "A", "A"], ["run", ""], ["start", "A"]:
            self.assertEqual(subprocess.run([program("annal"), "timers", *words], capture_output=True).returncode, 2)


class FiringCase(OwnCase):
    def assert_a_timer_fires(self, node):
        node.call("append", {"stream": "A-1", "events": [{"type": "annal.TimerSet", "data": b"{}", "tags": [PAST]}]})
        self.until(lambda: node.call("count", {"query": [{"types": ["annal.TimerDue"]}]})["count"] == 1)


class FailoverTest(FiringCase):
    def test_it_uses_the_members_that_its_url_does_not_name(self):
        cluster = self.cluster
        leader = cluster.leader()
        survivor = cluster.followers()[0]
        command = [program("annal"), "timers", "run", "A", "--url", f"annal://{leader.address}"]
        scheduler = self.enterContext(subprocess.Popen(command, stderr=subprocess.PIPE, text=True))
        self.addCleanup(scheduler.kill)
        self.assertTrue(any("firing the timers" in line for line in scheduler.stderr))
        leader.pause()
        self.addCleanup(leader.resume)
        cluster.wait_writable(survivor)
        self.assert_a_timer_fires(survivor)


class NewStoreTest(FiringCase):
    nodes = 1

    def test_it_goes_on_with_a_store_that_has_replaced_its_own(self):
        node = self.cluster[1]
        scheduler = self.enterContext(subprocess.Popen([program("annal"), "timers", "run", "A", "--url", node.address]))
        self.addCleanup(scheduler.kill)
        self.assert_a_timer_fires(node)
        node.kill()
        node.wipe()
        node.restart()
        self.cluster.wait_writable(node)
        self.assert_a_timer_fires(node)
