"""`annal import` and `annal export` preserve the history: every event, its content, and the order of the log."""

import gzip
import json
import os
import random
import re
import resource
import shlex
import subprocess
import time
import unittest
import uuid

import test_tool
from case import OwnCase
from cluster import Cluster, program
from test_import import REFUSED, ImportCase, lines_of

PAYLOADS = (
    b"",
    b"null",
    b' {"a" :\n1.10} ',
    b'{"2":1,"1":"\\u00e9"}',
    b"{}",
    b"text\r\n",
    b"\xff\0",
    "é\u2028".encode(),
)
NAMES = ("a", "b-1", "b-1-2", 'q"\\', "Zoë 😀", "x" * 200)
PADDING = (b" " * 65535 + b"\n") * 270  # longer than the first part of a pipe


class OrderTest(ImportCase):
    def interleaved(self, count, **fields):
        """Returns a prefix, and events of one busy stream that alternate with events of new streams."""
        prefix = self.new_stream() + "."
        events = [
            {"stream": f"{prefix}{number * (number % 2)}", "type": "T", "data": number, **fields}
            for number in range(count)
        ]
        return prefix, events

    def log(self, prefix):
        return [event["data"] for event in self.good("export", "-", "--query", f"prefix={prefix}").lines()]

    def test_the_log_has_the_order_of_the_file(self):
        prefix, events = self.interleaved(5000)
        for event in events[::997]:
            event["expected_version"] = "any"
        for event in events[::1201]:
            event["created"] = "2020-01-01T00:00:00Z"
        self.take(lines_of(*events), "--shift-times")
        self.assertEqual(self.log(prefix), list(range(5000)))

    def test_rejected_and_stored_events_do_not_disturb_the_order(self):
        prefix, events = self.interleaved(300)
        for event in events:
            event["id"] = str(uuid.uuid4())
        events[200]["expected_version"] = events[251]["expected_version"] = 999
        self.take(lines_of(*events[:100]))
        stopped = self.bad(REFUSED, ":201: WRONG_EXPECTED_VERSION", "import", self.file(lines_of(*events))).json()
        self.assertEqual((stopped["new"], stopped["already_there"]), (100, 100))
        self.assertEqual(self.log(prefix), list(range(200)))
        self.assertEqual(self.bad(REFUSED, ":252: ", "import", "-s", self.file(lines_of(*events))).json()["bad"], 2)
        self.assertEqual(self.log(prefix), [number for number in range(300) if number not in (200, 251)])

    def test_events_that_were_stored_in_another_order_are_recognized(self):
        _, events = self.interleaved(200)
        self.take(lines_of(*events[1::2], *events[::2]))
        self.assertEqual(self.take(lines_of(*events))["already_there"], 200)

    def test_reversed_versions_are_rejected(self):
        for versions in ((2, 1), (1, 0), (0, 0)):
            for positions in ((1, 2), (2, 1)):
                _, events = self.events("A", "B", created="2020-01-01T00:00:00Z")
                for event, version, position in zip(events, versions, positions):
                    event.update(version=version, position=position)
                self.refuse(lines_of(*events), [":2: ", f"version {versions[1]} of"], "--shift-times")

    def large(self):
        """Returns events of another stream that fill the first part of a pipe."""
        return self.events(*["Large"] * 33, data="x" * 2**19)[1]

    def test_a_file_is_checked_to_its_end_and_a_pipe_part_by_part(self):
        stream, (first, second, third) = self.events("A", "B", "C")
        first.update(version=1, id=str(uuid.uuid4()))
        content = lines_of(first, {**third, "version": 3}, *self.large(), first, {**second, "version": 2})
        self.refuse(content, ":37: events are out of order")
        self.bad(REFUSED, ":37: events are out of order", "import", "-", stdin=content)
        self.assertEqual(self.types(stream), "A C")

    def test_skip_bad_skips_a_repeated_version_wherever_it_is(self):
        for padding in (b"", PADDING):
            for with_ids in (False, True):
                stream, events = self.events("A", "B", "C")
                for event, version in zip(events, (1, 1, 2)):
                    event.update(version=version, id=str(uuid.uuid4()) if with_ids else None)
                path = self.file(lines_of(events[0]) + padding + lines_of(*events[1:]))
                for new in (2, 0):
                    summary = self.bad(REFUSED, "occurs twice", "import", "--skip-bad", path).json()
                    self.assertEqual((summary["new"], summary["bad"], self.types(stream)), (new, 1, "A C"))

    def test_skip_bad_stores_nothing_of_a_file_that_cannot_be_read_to_its_end(self):
        stream, (first, second) = self.events("A", "B")
        for event in (first, second):
            event["id"] = str(uuid.uuid4())
        self.take(lines_of(second))
        content = gzip.compress(lines_of(first) + PADDING * 2 + lines_of(second))[:-200]
        self.refuse(content, ["is truncated", "nothing was stored"], "--skip-bad")
        self.assertEqual(self.types(stream), "B")

    def test_a_repetition_with_a_version_is_recognized_among_very_many_ids(self):
        other = test_tool.Other(self)
        events = [
            {"stream": "S", "type": "T", "version": number, "id": str(uuid.UUID(int=number))}
            for number in range(1, 200004)
        ]
        late = {**events[-2], "id": str(uuid.uuid4())}
        path = self.file(lines_of(*events, *events[-2:], late))
        summary = self.bad(REFUSED, ":200006: out of order", "import", path, url=other.url).json()
        self.assertEqual((summary["new"], summary["already_there"]), (200003, 2))

    def test_an_event_is_not_appended_after_its_successor(self):
        stream, events = self.events("A", "B", "C")
        for event in events:
            event["id"] = str(uuid.uuid4())
        self.take(lines_of(events[0], events[2]))
        self.refuse(lines_of(*events), ":2: out of order")
        self.assertEqual(self.types(stream), "A C")

    def test_an_event_is_not_appended_after_its_distant_successor(self):
        layouts = {
            "lines": lambda events: lines_of(*events),
            "one line": lambda events: json.dumps(events).encode(),
            "late": lambda events: gzip.compress(lines_of(events[0]) + PADDING + lines_of(*events[1:])),
        }
        for name, encode in layouts.items():
            with self.subTest(name):
                stream, (a, b, c, d) = self.events("A", "B", "C", "D")
                prefix, others = self.interleaved(2100)  # more than one batch
                for event in (a, b, c, d):
                    event["id"] = str(uuid.uuid4())
                self.take(lines_of(a, c))
                content = encode([a, b, *others, c, d])
                self.refuse(content, "would be stored after a later event")
                summary = self.bad(REFUSED, "out of order", "import", "--skip-bad", self.file(content)).json()
                self.assertEqual((summary["bad"], self.types(stream)), (1, "A C D"))
                self.assertEqual(self.log(prefix), list(range(2100)))

    def test_a_distant_successor_is_found_behind_a_rejected_event(self):
        stream, (first, second) = self.events("A", "B")
        closed, (rejected,) = self.events("T", id=str(uuid.uuid4()))
        _, others = self.interleaved(2100)
        first["id"] = str(uuid.uuid4())
        self.take(lines_of(second, rejected))
        self.good("stream", "tombstone", closed, "--yes")
        content = lines_of(first, rejected, *others, second)
        self.refuse(content, ":2: STREAM_TOMBSTONED")
        self.bad(REFUSED, [":1: out of order", "line 2103"], "import", "--skip-bad", self.file(content))
        self.assertEqual(self.types(stream), "B")

    def test_a_rejected_stream_without_ids_is_skipped_and_named_in_full(self):
        stream, (first, second) = self.events("A", "B")
        rejected = {"stream": stream.ljust(255, "x"), "type": "T"}
        self.take(lines_of(rejected))
        self.good("stream", "tombstone", rejected["stream"], "--yes")
        path = self.file(lines_of(rejected, first, rejected, second))
        for new in (2, 0):
            words = [":3: STREAM_TOMBSTONED", f"(stream {rejected['stream']})"]
            summary = self.bad(REFUSED, words, "import", "--skip-bad", path).json()
            self.assertEqual((summary["new"], summary["bad"], self.types(stream)), (new, 2, "A B"))

    def test_a_late_mistake_does_not_hide_a_successor(self):
        stream, (first, second) = self.events("A", "B", version=1)
        _, others = self.interleaved(2100)
        for event in (first, second):
            event["id"] = str(uuid.uuid4())
        self.take(lines_of(second))
        content = lines_of(first, *others) + PADDING * 2 + lines_of(second)
        self.refuse(content, ":1: out of order")
        self.refuse(gzip.compress(content)[:-200], "nothing was stored")
        self.assertEqual(self.types(stream), "B")

    def test_an_event_from_a_pipe_that_ends_up_after_its_distant_successor_fails_every_run(self):
        _, (first, second) = self.events("A", "B")
        for event in (first, second):
            event["id"] = str(uuid.uuid4())
        self.take(lines_of(second))
        self.bad(REFUSED, ":1: out of order", "import", "-", stdin=lines_of(first, second))
        content = lines_of(first, *self.large(), second)
        for _ in range(2):
            self.bad(REFUSED, ":35: out of order", "import", "-", stdin=content)

    def test_a_distant_repetition_is_not_out_of_order(self):
        stream, events = self.events("A", "B", "C")
        _, others = self.interleaved(2100)
        for event in events:
            event["id"] = str(uuid.uuid4())
        self.take(lines_of(events[0]))
        for _ in range(2):
            self.take(lines_of(*events, *others, *events[:2]))
        self.assertEqual(self.types(stream), "A B C")

    def test_a_deleted_event_does_not_hide_a_changed_one(self):
        prefix, events = self.interleaved(4)
        for event in events:
            event["id"] = str(uuid.uuid4())
        self.take(lines_of(*events))
        self.good("stream", "delete", f"{prefix}1")
        events[3]["data"] = "changed"
        self.refuse(lines_of(*events), [":4: ", "different content"])

    def test_events_from_a_slow_pipe_are_stored_while_it_is_open(self):
        stream, events = self.events("A", "B")
        command = [program("annal"), "import", "-"]
        with subprocess.Popen(
            command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, env=self.environment()
        ) as process:
            for event, wanted in zip(events, ("A", "A B")):
                process.stdin.write(lines_of(event))
                process.stdin.flush()
                self.until(lambda wanted=wanted: self.types(stream) == wanted)
            self.assertEqual(json.loads(process.communicate(timeout=60)[0])["new"], 2)

    def test_an_export_is_compressed_as_its_name_says_or_names_its_format(self):
        stream, events = self.events("A", "B")
        self.take(lines_of(*events))
        plain = self.good("export", "-", "--stream", stream).raw
        for name, decode in (("a.gz", gzip.decompress), ("a.ndjson.GZ", gzip.decompress), ("a.csv", bytes)):
            path = self.file(b"", name)
            self.assertIn("NDJSON", self.good("export", path, "--stream", stream).err)
            with open(path, "rb") as file:
                self.assertEqual(decode(file.read()), plain)

    def test_an_export_that_cannot_be_written_fails_and_keeps_the_old_file(self):
        stream, events = self.events("A")
        self.take(lines_of({**events[0], "data": random.Random(1).randbytes(4000).hex()}))
        for name in ("a.ndjson", "a.gz", "a.zst"):
            path = self.file("before", name)
            done = subprocess.run(
                [program("annal"), "export", path, "--stream", stream],
                env=self.environment(),
                capture_output=True,
                timeout=60,
                restore_signals=False,  # SIGXFSZ stays ignored, so the write fails as on a full disk
                preexec_fn=lambda: resource.setrlimit(resource.RLIMIT_FSIZE, (1000, 1000)),
                check=False,
            )
            self.assertEqual(done.returncode, REFUSED, done)
            self.assertEqual(os.listdir(os.path.dirname(path)), [name])
            self.assertEqual(os.path.getsize(path), len("before"))

    def test_an_export_without_a_leader_saves_what_the_node_has_only_on_request(self):
        cluster = Cluster(2)
        self.addCleanup(cluster.close)
        cluster.start()
        self.good("append", "Order-1", "--type", "Placed", url=cluster.url())
        url = "annal://" + cluster.leader().address
        cluster.followers()[0].kill()
        path = self.file("before")
        for command in ["export", path], ["erasures", "--export"]:
            self.assertEqual(self.bad(3, "--allow-stale", *command, "--timeout", 1000, url=url).raw, b"")
        with open(path, encoding="ascii") as file:
            self.assertEqual(file.read(), "before")
        result = self.good("export", "-", "--allow-stale", "--timeout", 1000, url=url)
        self.assertIn("may be missing", result.err)
        self.assertEqual([event["type"] for event in result.lines()], ["Placed"])


class FailoverTest(test_tool.Tool, OwnCase):
    def test_the_order_survives_a_killed_leader(self):
        events = [{"stream": f"S-{number * (number % 2)}", "type": "T", "data": number} for number in range(2000)]
        command = [program("annal"), "import", self.file(lines_of(*events)), "--rate", "2000"]
        with subprocess.Popen(command, stdout=subprocess.PIPE, env=self.environment()) as process:
            leader = self.cluster.leader()
            self.until(lambda: leader.call("count")["count"] > 0)
            leader.kill()
            self.assertEqual(json.loads(process.communicate(timeout=120)[0])["events"], 2000)
        self.assertEqual([event["data"] for event in self.good("export").lines()], list(range(2000)))


class TimeOrderTest(ImportCase):
    nodes = 1

    def test_a_file_that_is_not_sorted_by_time_is_stored_only_on_request(self):
        events = [
            {"stream": f"Case-{case}", "type": "Step", "created": f"2024-0{month}-0{case}T08:00:00Z", "data": {}}
            for case in (1, 2, 3)
            for month in (1, 5, 9)
        ]

        def empty_store():
            cluster = Cluster(1)
            self.addCleanup(cluster.close)
            return cluster.start().url()

        url, path = empty_store(), self.file(lines_of(*events), "two words.ndjson")
        refused = self.bad(REFUSED, [":4: ", "ORDER BY created"], "import", path, url=url)
        self.assertEqual(self.good("export", url=url).lines(), [])
        shifted = self.good(*shlex.split(re.search("run: annal (.*)", refused.err)[1]), url=url)
        self.assertEqual((shifted.json()["new"], "of 4 events was not preserved" in shifted.err), (9, True))
        path = self.file(lines_of(*sorted(events, key=lambda event: event["created"])))
        self.assertEqual(self.good("import", path, url=empty_store()).err, "")

    def test_a_secure_cluster_does_not_replace_the_timestamps_unasked(self):
        cluster = Cluster(1, secure=True)
        self.addCleanup(cluster.close)
        url = cluster.start().url()
        path = self.file(lines_of({"stream": "Order-1", "type": "Placed", "created": "2024-01-01T12:00:00Z"}))
        self.assertNotIn(cluster.token(), self.bad(REFUSED, "annal preload", "import", path, "--url", url).err)
        self.assertEqual(self.good("export", url=url).lines(), [])

    def test_another_file_without_ids_does_not_lose_an_equal_event(self):
        first, second, third = ({"stream": self.new_stream(), "type": "Deposited", "data": 50} for _ in range(3))
        self.take(lines_of(first, second))
        self.refuse(lines_of(third, second), [":2: ", "--source NAME"])
        self.assertEqual(self.take(lines_of(third, second), "--source", "tuesday")["new"], 2)

    def test_a_policy_does_not_delete_events_that_the_file_lacks(self):
        stream, events = self.events("New")
        self.take(lines_of({"stream": stream, "type": "Old"}), "--source", "earlier")
        document = {"stream": f"$${stream}", "type": "$metadata", "id": str(uuid.uuid4()), "version": 1, "data": {}}
        lines = lines_of(*events, {**document, "metadata": {"max_age_s": 0, "max_count": 1}})
        self.refuse(lines, [":2: ", "retention policy"])
        self.bad(REFUSED, ":2: ", "import", self.file(lines), "--skip-bad")
        self.assertEqual(self.types(stream), "Old New")

    def test_a_new_export_is_private(self):
        path = self.file("") + ".new"
        self.good("export", path)
        self.assertEqual(os.stat(path).st_mode & 0o777, 0o600)


class RoundTripTest(ImportCase):
    """Exports random histories, imports them into another store, and compares both stores."""

    def write_history(self, connection, prefix, chance):
        streams = [prefix + name for name in chance.sample(NAMES, chance.randint(1, len(NAMES)))]
        created = time.time_ns() - 10**15
        for stream in streams[:2]:
            first = {"first_version": chance.choice((1, 2, 2**40)), "created": created}
            connection.call("append", {"stream": stream, "events": [{"type": "First", "data": b""}], **first})
        for _ in range(chance.randint(1, 8)):
            events = [
                {
                    "type": chance.choice(NAMES),
                    "data": chance.choice((*PAYLOADS, chance.randbytes(chance.randint(1, 300)))),
                    "metadata": chance.choice(PAYLOADS),
                    "tags": chance.sample(NAMES, chance.randint(0, 3)),
                }
                for _ in range(chance.choice((1, 3, 20, 900)))
            ]
            writes = [{"stream": chance.choice(streams), "events": [event]} for event in events]
            times = [created + chance.randint(-(10**9), 10**12) for _ in events]
            connection.call("append", {"writes": writes, **({"created": times} if chance.random() < 0.7 else {})})
        if chance.random() < 0.5:
            last = connection.call("stream_info", {"stream": streams[0]})["version"]
            connection.call("stream_truncate", {"stream": streams[0], "before": last})

    def history(self, connection, prefix):
        request = {"query": [{"stream_prefix": prefix}], "limit": 10000, "max_bytes": 12000000}
        page = connection.call("read_all", {**request, "consistency": "linearizable"})
        self.assertTrue(page["end"] and page["events"])
        return [event[1:] for event in page["events"]]

    def test_export_import_export_gives_the_same_history(self):
        source, target = test_tool.Other(self), test_tool.Other(self)
        with source.node.connect() as here, target.node.connect() as there:
            for seed in range(8):
                with self.subTest(seed=seed):
                    chance, prefix = random.Random(seed), f"Seed{seed}."
                    self.write_history(here, prefix, chance)
                    query = ("--query", f"prefix={prefix}")
                    lines = self.good("export", "-", *query, url=source.url).raw.splitlines(keepends=True)
                    path = self.file(b"", "export" + chance.choice((".ndjson", ".gz", ".zst")))
                    self.good("export", path, *query, url=source.url)

                    interrupted_at = chance.randrange(len(lines))
                    self.good("import", "-", stdin=b"".join(lines[:interrupted_at]), url=target.url)
                    resumed = self.good("import", path, url=target.url)
                    self.assertEqual((resumed.err, resumed.json()["already_there"]), ("", interrupted_at))

                    self.assertTrue(self.history(there, prefix) == self.history(here, prefix))
                    again = self.good("export", "-", *query, url=target.url).raw.splitlines(keepends=True)
                    self.assertEqual(len(again), len(lines))
                    for pair in zip(again, lines):
                        self.assertEqual(*(re.sub(rb'"position":\d+', b"", line, count=1) for line in pair))


if __name__ == "__main__":
    unittest.main()
