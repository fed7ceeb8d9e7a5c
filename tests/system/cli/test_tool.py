"""The tool, every command of it, against real nodes: what it prints, and with which code it exits."""

import base64
import json
import os
import re
import signal
import socket
import subprocess
import tempfile
import time
import uuid

from case import STEADY_LEADER, OwnCase, SharedCase
from cluster import program, with_long_timeout

DONE, REFUSED, USAGE, UNREACHABLE, INTERRUPTED = 0, 1, 2, 3, 130


class Result:
    def __init__(self, done):
        self.code = done.returncode
        self.raw = done.stdout
        self.out = done.stdout.decode(errors="replace")
        self.err = done.stderr.decode(errors="replace")

    def json(self):
        return json.loads(self.out)

    def lines(self):
        return [json.loads(line) for line in self.out.splitlines()]

    def __repr__(self):
        return f"exit {self.code}\n{self.out}\n{self.err}"


class Tool:
    """Mixed into the cases of system tests."""

    def environment(self, url=None):
        return {**os.environ, "ANNAL_URL": with_long_timeout(url or self.cluster.url())}

    def annal(self, *arguments, stdin=b"", url=None, timeout=120):
        done = subprocess.run(
            [program("annal"), *[str(argument) for argument in arguments]],
            input=stdin,
            capture_output=True,
            env=self.environment(url),
            timeout=timeout,
            check=False,
        )
        return Result(done)

    def good(self, *arguments, **more):
        result = self.annal(*arguments, **more)
        self.assertEqual(result.code, DONE, result)
        return result

    def bad(self, code, words, *arguments, **more):
        """It exits with that code and says these words."""
        result = self.annal(*arguments, **more)
        self.assertEqual(result.code, code, result)
        for word in [words] if isinstance(words, str) else words:
            self.assertIn(word, result.err)
        return result

    def folder(self):
        folder = tempfile.TemporaryDirectory(prefix="annal-tool-")
        self.addCleanup(folder.cleanup)
        return folder.name

    def file(self, content, name="events.ndjson"):
        path = os.path.join(self.folder(), name)
        with open(path, "wb") as file:
            file.write(content if isinstance(content, bytes) else content.encode())
        return path

    def unique(self, what="x"):
        return f"{what}{uuid.uuid4().hex[:12]}"

    def event(self, stream, **more):
        """One event appended with the tool."""
        arguments = []
        for name, value in {"type": "T", **more}.items():
            arguments += ["--" + name.replace("_", "-"), value]
        return self.good("append", stream, *arguments).json()


class ToolCase(Tool, SharedCase):
    pass


class AppendTest(ToolCase):
    def test_an_event_with_everything(self):
        stream, tag = self.new_stream(), self.unique()
        answer = self.event(stream, data='{"n":1}', metadata="by hand", tags=f"{tag},b", tag="c,d")
        self.assertEqual(answer["version"], 1)
        (event,) = self.good("read", stream).lines()
        self.assertEqual(event["data"], {"n": 1})
        self.assertEqual(event["metadata_text"], "by hand")
        self.assertEqual(sorted(event["tags"]), sorted([tag, "b", "c,d"]))
        again = self.good("append", stream, "--type", "T", "--id", event["id"]).json()
        self.assertTrue(again["duplicate"])
        self.assertEqual(again["position"], answer["position"])

    def test_expect(self):
        stream = self.new_stream()
        self.event(stream, expect="no_stream")
        self.event(stream, expect=1)
        self.bad(
            REFUSED,
            ["WRONG_EXPECTED_VERSION", "version 1 was expected", "at version 2"],
            *["append", stream, "--type", "T", "--expect", 1],
        )

    def test_every_failed_expectation_is_listed(self):
        streams = [self.new_stream(), self.new_stream()]
        batch = "".join(json.dumps({"stream": name, "type": "T", "expected_version": 7}) + "\n" for name in streams)
        self.bad(REFUSED, ["WRONG_EXPECTED_VERSION", *streams], "append", "--batch", "-", stdin=batch.encode())

    def test_if_none(self):
        first, tag = self.new_stream(), self.unique()
        condition = ["--if-none", f"type=Taken tag={tag}"]
        self.event(first, type="Other", tag=tag)
        taken = self.good("append", first, "--type", "Taken", "--tag", tag, *condition).json()
        refused = self.bad(
            REFUSED,
            ["CONDITION_FAILED", f"position {taken['position']}"],
            *["append", first, "--type", "Taken", "--tag", tag, *condition, "--missed"],
        )
        self.assertEqual([event["position"] for event in refused.lines()], [taken["position"]])
        self.good("append", first, "--type", "Taken", *condition, "--after", taken["position"])
        result = self.annal("append", first, "--type", "T", "--if-none", "tag=" + self.unique(), *condition)
        self.assertEqual(result.code, REFUSED)
        self.assertIn("condition 1", result.err)

    def test_check(self):
        written, checked = self.new_stream(), self.new_stream()
        self.event(checked)
        answer = self.good("append", written, "--type", "T", "--check", f"{checked}=1").json()
        self.assertEqual(answer["version"], 1)
        self.bad(
            REFUSED,
            ["WRONG_EXPECTED_VERSION", checked],
            *["append", written, "--type", "T", "--check", f"{checked}=no_stream"],
        )
        self.assertEqual(self.good("stream", written).json()["version"], 1)

    def test_history_keeps_its_time(self):
        stream = self.new_stream()
        self.good("append", stream, "--type", "T", "--created", "2020-02-03T04:05:06Z")
        kept = self.good("read", stream).json()
        self.assertEqual(kept["metadata"], {"original_created": 1580702706 * 10**9})

    def test_history_keeps_its_version(self):
        stream = self.new_stream()
        arguments = ["append", stream, "--type", "T", "--first-version"]
        self.assertEqual(self.good(*arguments, 41).json()["version"], 41)
        self.assertEqual(self.good(*arguments, 42).json()["version"], 42)
        self.bad(REFUSED, ["WRONG_EXPECTED_VERSION", "42"], *arguments, 44)
        self.bad(USAGE, "--batch", "append", "--batch", "-", "--first-version", 3)

    def test_a_duplicate_can_be_refused(self):
        arguments = ["append", self.new_stream(), "--type", "T", "--id", "0192f0a0-b1c2-7def-8123-4567890abcde"]
        self.good(*arguments, "--refuse-duplicate")
        self.assertTrue(self.good(*arguments).json()["duplicate"])
        self.bad(REFUSED, "EVENT_ID_CONFLICT", *arguments, "--refuse-duplicate")

    def test_checkpoint_in_the_same_step(self):
        stream, consumer = self.new_stream(), self.unique("consumer=")
        self.good("append", stream, "--type", "T", "--checkpoint", f"{consumer}=41", "--epoch", 2)
        stored = self.good("checkpoint", "get", consumer).json()
        self.assertEqual((stored["position"], stored["epoch"]), (41, 2))
        arguments = ["append", stream, "--type", "T", "--checkpoint", f"{consumer}=42", "--epoch", 1]
        self.bad(REFUSED, ["CHECKPOINT_CONFLICT", "position 41 with epoch 2"], *arguments)
        self.assertEqual(self.good("stream", stream).json()["version"], 1)
        arguments = ["append", stream, "--type", "T", "--checkpoint", f"{consumer}=43", "--epoch", 2, "--if-position"]
        self.bad(REFUSED, ["CHECKPOINT_CONFLICT", "position 41"], *arguments, 42)
        self.good(*arguments, 41)
        self.assertEqual(self.good("checkpoint", "get", consumer).json()["position"], 43)

    def test_a_batch_is_one_step(self):
        one, two = self.new_stream(), self.new_stream()
        text = "".join(
            json.dumps(line) + "\n"
            for line in (
                {"stream": one, "type": "A", "data": {"n": 1}, "expected_version": "no_stream"},
                {"stream": two, "type": "B", "data_text": "plain\ntext", "tags": ["x"]},
                {"stream": one, "type": "C", "data_base64": "/w=="},
            )
        )
        answer = self.good("append", "--batch", self.file(text)).json()
        self.assertEqual(answer["events"], 3)
        self.assertEqual(answer["versions"], {one: 2, two: 1})
        self.assertEqual(answer["position"], answer["first_position"] + 2)
        page = self.good("read", "--all", "--from", answer["first_position"], "--limit", 3).lines()
        self.assertEqual([event["type"] for event in page], ["A", "B", "C"])
        self.assertEqual(page[1]["data_text"], "plain\ntext")
        self.assertEqual(page[2]["data_base64"], "/w==")
        self.bad(REFUSED, "WRONG_EXPECTED_VERSION", "append", "--batch", "-", stdin=text.encode())
        self.assertEqual(self.good("stream", two).json()["version"], 1)

    def test_a_batch_without_ids_is_new_each_time(self):
        stream = self.new_stream()
        line = json.dumps({"stream": stream, "type": "T"}).encode()
        for version in (1, 2):
            answer = self.good("append", "--batch", "-", stdin=line).json()
            self.assertFalse(answer["duplicate"])
            self.assertEqual(answer["versions"], {stream: version})

    def test_a_bad_batch_is_told_with_its_line(self):
        text = b'{"stream":"S","type":"T"}\n\n{"stream":"S"}\n'
        self.bad(REFUSED, ':3: "type" is missing', "append", "--batch", self.file(text))
        self.bad(REFUSED, "has no events", "append", "--batch", self.file(b"\n"))


class ReadTest(ToolCase):
    def setUp(self):
        super().setUp()
        self.tag, self.kind, self.category = self.unique("tag "), self.unique("Kind"), self.unique("C")
        self.streams = [f"{self.category}-1", f"{self.category}-2"]
        self.positions = [
            self.event(self.streams[number % 2], type=self.kind + "ABC"[number % 3], tag=tag)["position"]
            for number, tag in enumerate([self.tag, "even", self.tag, "even", self.tag, "even"])
        ]

    def expected(self, *numbers):
        return [self.positions[number] for number in numbers]

    def queries(self):
        """(options, numbers of the events that they mean)"""
        a, b = self.kind + "A", self.kind + "B"
        quoted = f'tag="{self.tag}"'
        return (
            (["--type", a], (0, 3)),
            (["--type", a, "--type", b], (0, 1, 3, 4)),
            (["--tag", self.tag], (0, 2, 4)),
            (["--tag", self.tag, "--tag", "even"], ()),
            (["--category", self.category, "--type", b], (1, 4)),
            (["--prefix", self.category], (0, 1, 2, 3, 4, 5)),
            (["--prefix", self.streams[0], "--prefix", self.streams[1]], (0, 1, 2, 3, 4, 5)),
            (["--query", f"type={a},{b} {quoted}"], (0, 4)),
            (["--query", f"type={a}; {quoted}; stream={self.streams[1]} type={b}"], (0, 1, 2, 3, 4)),
            (["--query", f"stream={self.streams[0]} type={a}"], (0,)),
        )

    def test_read(self):
        for options, numbers in self.queries():
            with self.subTest(options):
                found = [event["position"] for event in self.good("read", *options).lines()]
                self.assertEqual(found, self.expected(*numbers))
                found = [event["position"] for event in self.good("read", "-b", *options).lines()]
                self.assertEqual(found, self.expected(*reversed(numbers)))

    def test_read_within_bounds(self):
        options = ["--category", self.category]
        result = self.good("read", *options, "--from", self.positions[2], "--limit", 2)
        self.assertEqual([event["position"] for event in result.lines()], self.expected(2, 3))
        self.assertEqual(self.good("read", *options, "-o", "json", "--limit", 3).json()[2]["version"], 2)

    def test_count(self):
        for options, numbers in self.queries():
            with self.subTest(options):
                self.assertEqual(self.good("count", *options).json()["count"], len(numbers))
        answer = self.good("count").json()
        self.assertGreaterEqual(answer["head"], answer["count"])
        self.assertEqual(self.good("count", "--query", "all").json()["count"], answer["count"])

    def test_tail(self):
        for options, numbers in self.queries():
            if not numbers:
                continue
            with self.subTest(options):
                result = self.good("tail", *options, "--after", 0, "--limit", len(numbers))
                found = [event["position"] for event in result.lines()]
                self.assertEqual(found, self.expected(*numbers))

    def test_export(self):
        for options, numbers in self.queries():
            with self.subTest(options):
                found = [event["position"] for event in self.good("export", "-", *options).lines()]
                self.assertEqual(found, self.expected(*numbers))

    def test_an_interrupted_export_leaves_what_was_there(self):
        path = self.file("before")
        with socket.create_server(("127.0.0.1", 0)) as silent:
            url = f"annal://127.0.0.1:{silent.getsockname()[1]}"
            process = subprocess.Popen([program("annal"), "export", path, "--url", url, "--timeout", "1000"])
            silent.accept()[0].close()
            process.send_signal(signal.SIGINT)
            self.assertEqual(process.wait(30), INTERRUPTED)
        self.assertEqual([name for name in os.listdir(os.path.dirname(path)) if name.endswith(".part")], [])
        with open(path, encoding="utf-8") as file:
            self.assertEqual(file.read(), "before")

    def test_tables_have_a_head_and_a_row_for_each(self):
        for command, title in (
            (["read", "--category", self.category], "POSITION"),
            (["streams", "--category", self.category], "STREAM"),
            (["categories", "--prefix", self.category], "CATEGORY"),
            (["types", "--prefix", self.kind], "TYPE"),
        ):
            with self.subTest(command):
                rows = len(self.good(*command).lines())
                table = self.good(*command, "-o", "table").out.splitlines()
                self.assertEqual(len(table), rows + 1)
                self.assertIn(title, table[0])
                self.assertEqual(len(self.good(*command, "-o", "json").json()), rows)

    def test_names(self):
        self.assertEqual(
            self.good("streams", "--category", self.category).lines(),
            [{"stream": stream, "version": 3} for stream in self.streams],
        )
        self.assertEqual(
            self.good("streams", "--prefix", self.category, "--after", self.streams[0]).lines(),
            [{"stream": self.streams[1], "version": 3}],
        )
        limited = self.good("streams", "--prefix", self.category, "--limit", 1).lines()
        self.assertEqual([line["stream"] for line in limited], self.streams[:1])
        self.assertEqual(
            self.good("categories", "--prefix", self.category).lines(),
            [{"category": self.category, "events": 6}],
        )
        self.assertEqual(
            self.good("types", "--prefix", self.kind).lines(),
            [{"type": self.kind + letter, "events": 2} for letter in "ABC"],
        )

    def test_at(self):
        (event,) = self.good("event", self.positions[3], "-o", "json").json()
        self.assertLessEqual(self.good("at", event["created"]).json()["position"], self.positions[3])
        earliest = self.good("at", "1980-01-01").json()["position"]
        (first,) = self.good("read", "--all", "--limit", 1).lines()  # other tests may have deleted earlier records
        self.assertIn(earliest, range(1, first["position"] + 1))
        self.assertLessEqual(self.good("at", "-1h").json()["position"], self.positions[3])
        later = self.good("at", "2200-01-01T00:00:00+02:00").json()
        self.assertGreater(later["position"], later["head"])

    def test_a_backward_read_finds_nothing_before_the_first_record(self):
        for flag in ("--until", "--from"):
            self.assertEqual(self.good("read", "--all", "--system", "--backward", flag, "2001-01-01").lines(), [])

    def test_times_stand_where_positions_do(self):
        """As our own table prints them, too."""
        stream = self.streams[0]  # has every second event, from the first on
        table = self.good("read", "--category", self.category, "-o", "table").out.splitlines()
        (third,) = [row.split()[2] for row in table if row.split()[0] == str(self.positions[2])]
        of_all, of_stream = ["--category", self.category], [stream]
        for expected, command in (
            ((2, 3, 4, 5), ["read", *of_all, "--since", third]),
            ((2, 3, 4, 5), ["read", *of_all, "--from", third]),
            ((0, 1), ["read", *of_all, "--until", third]),
            ((5, 4, 3, 2), ["read", *of_all, "--backward", "--since", third]),
            ((1, 0), ["read", *of_all, "--backward", "--until", third]),
            ((2, 4), ["read", *of_stream, "--since", third]),
            ((0, 2, 4), ["read", *of_stream, "--since", "1h"]),
            ((), ["read", *of_stream, "--since", "now"]),
            ((2, 3), ["tail", *of_all, "--since", third, "--limit", 2]),
            ((2, 4), ["tail", *of_stream, "--from", third, "--limit", 2]),
            ((2, 4), ["tail", *of_stream, "--from", 2, "--limit", 2]),
            ((2, 4), ["export", "--stream", stream, "--from", third]),
        ):
            with self.subTest(command):
                found = [event["position"] for event in self.good(*command).lines()]
                self.assertEqual(found, self.expected(*expected))
        self.bad(REFUSED, "STREAM_NOT_FOUND", "read", self.new_stream(), "--since", "1h")

    def test_a_category_or_type_that_is_read_as_a_stream_is_told(self):
        for stream, words in (
            ("Nothing", "--category Nothing`"),
            ("$ce-Nothing", "--category Nothing`"),
            ("$et-Nothing", "--type Nothing`"),
        ):
            with self.subTest(stream):
                self.bad(REFUSED, ["STREAM_NOT_FOUND", words], "read", stream)
        self.assertNotIn("--category", self.bad(REFUSED, "STREAM_NOT_FOUND", "read", self.new_stream()).err)

    def test_the_last_ones_and_what_follows(self):
        for selection, expected in ((["--category", self.category], (4, 5)), ([self.streams[1]], (3, 5))):
            with self.subTest(selection):
                found = [event["position"] for event in self.good("tail", *selection, "--last", 2, "-n", 2).lines()]
                self.assertEqual(found, self.expected(*expected))

    def subscriptions(self):
        return sum(node.call("stats")["subscriptions"] for node in self.cluster.nodes.values())

    def test_a_place_that_is_not_there_yet_is_the_first_one_wanted(self):
        stream = self.new_stream()
        self.event(stream)
        for selection, after in ((["--all"], self.good("at", "now").json()["position"]), ([stream], 2)):
            arguments = [program("annal"), "tail", *selection, "--after", str(after), "--limit", "1"]
            before = self.subscriptions()
            with subprocess.Popen(arguments, stdout=subprocess.PIPE, env=self.environment()) as process:
                self.until(lambda before=before: self.subscriptions() > before, "it follows nothing")
                position = self.event(stream)["position"]
                self.assertEqual(json.loads(process.communicate(timeout=30)[0])["position"], position)
            self.until(lambda before=before: self.subscriptions() == before)

    def test_to_a_version(self):
        stream = self.new_stream()
        for _ in range(4):
            self.good("append", stream, "--type", "T")
        self.assertEqual([event["version"] for event in self.good("read", stream, "--to", 2).lines()], [1, 2])
        backward = self.good("read", stream, "--backward", "--to", 3).lines()
        self.assertEqual([event["version"] for event in backward], [4, 3])

    def test_an_event_is_shown_with_all_its_parts(self):
        stream = self.new_stream()
        shown = self.event(stream, type="T\x1b[2J", data='{"n": 1}', metadata="by hand", tags='a,"b "')
        text = self.good("event", f"{stream}@1", "-o", "table").out
        for part in (
            r"type +T\\u001b\[2J$",
            rf"id +{shown['id']}$",
            r"tags +a$",
            r'^ +"b "$',
            r'data +\{"n": 1\}$',
            r'metadata_text +"by hand"$',
            r"created +20.*Z$",
        ):
            self.assertRegex(text, re.compile(part, re.M))

    def test_control_characters_do_not_reach_a_terminal(self):
        stream, kind = self.new_stream(), self.unique("K") + "\x1b[2J\n\x9b\u202e"
        self.event(stream, type=kind, data='{"x": "\x7f\x9b"}', tag=kind)
        for command in (["read", stream], ["types"], ["event", f"{stream}@1"], ["export", "--type", kind]):
            for output in ("table", "json", "ndjson"):
                with self.subTest([*command, output]):
                    result = self.good(*command, "-o", output)
                    allowed = "\n" if command[0] != "export" else "\n\x7f\x9b"  # each byte of data
                    self.assertEqual(
                        [one for one in result.out if ord(one) < 32 or 127 <= ord(one) < 160 if one not in allowed], []
                    )

    def test_a_name_with_a_character_of_no_width_looks_like_no_other(self):
        kind = self.unique("K")
        self.event(self.new_stream(), type=kind + "\u200b")
        self.assertIn(kind + "\\u200b", self.good("types", "-o", "table").out)

    def test_text_is_shown_as_text(self):
        stream = self.new_stream()
        for data in ("no JSON, but text: ä", '{"json": true}', "two\nlines"):
            self.event(stream, data=data)
        self.good("append", stream, "--type", "T", "--data", "@" + self.file(b"\xff\x00", "data"))
        texts = self.good("read", stream).lines()
        self.assertEqual(texts[0]["data_text"], "no JSON, but text: ä")
        self.assertEqual(texts[1]["data"], {"json": True})
        self.assertEqual(texts[2]["data_text"], "two\nlines")
        self.assertEqual(base64.b64decode(texts[3]["data_base64"]), b"\xff\x00")
        table = self.good("read", stream, "-o", "table").out
        self.assertIn("no JSON, but text: ä", table)
        self.assertIn("two lines", table)
        self.assertIn("base64:/wA=", table)


class ConsumerTest(ToolCase):
    def test_claims(self):
        consumer = self.unique("consumer ")
        claim = self.good("checkpoint", "claim", consumer, "one", "--ttl", 60).json()
        self.assertEqual((claim["position"], claim["epoch"] > 0), (0, True))
        self.bad(REFUSED, ["CLAIM_HELD", "one"], "checkpoint", "claim", consumer, "two")
        put = ["checkpoint", "put", consumer]
        self.bad(REFUSED, "CHECKPOINT_CONFLICT", *put, 9)
        self.assertEqual(self.good(*put, 9, "--epoch", claim["epoch"], "--advance").json(), {"position": 9})
        self.assertEqual(self.good(*put, 8, "--epoch", claim["epoch"], "--advance").json(), {"position": 9})
        self.assertEqual(self.good("checkpoint", "wait", consumer, 8).json(), {"position": 9})
        self.good("checkpoint", "release", consumer, "one")
        self.assertGreater(self.good("checkpoint", "claim", consumer, "two").json()["epoch"], claim["epoch"])

    def test_a_claim_at_the_end_places_only_a_new_consumer(self):
        old, new = self.unique("old "), self.unique("new ")
        last = self.good("append", self.unique("Order-"), "--type", "T", "--data", "{}").json()["position"]
        self.good("checkpoint", "put", old, 0)
        self.assertEqual(self.good("checkpoint", "claim", old, "one", "--at-end").json()["position"], 0)
        self.assertGreaterEqual(self.good("checkpoint", "claim", new, "one", "--at-end").json()["position"], last)
        self.bad(USAGE, "--at-end", "checkpoint", "get", new, "--at-end")

    def test_checkpoints(self):
        prefix = self.unique("consumer ")
        first, second = prefix + "1", prefix + "2"
        self.bad(REFUSED, "NOT_FOUND", "checkpoint", "get", first)
        self.good("checkpoint", "put", first, 10, "--if-position", 0)
        stored = self.good("checkpoint", "get", first).json()
        self.assertEqual((stored["consumer"], stored["position"]), (first, 10))
        self.assertRegex(stored["updated"], r"^20\d\d-.*Z$")
        self.good("checkpoint", "put", first, 20, "--if-position", 10, "--epoch", 5)
        arguments = ["checkpoint", "put", first, 30]
        self.bad(REFUSED, ["CHECKPOINT_CONFLICT", "20"], *arguments, "--if-position", 10, "--epoch", 5)
        self.bad(REFUSED, ["CHECKPOINT_CONFLICT", "epoch 5"], *arguments, "--epoch", 4)
        self.bad(REFUSED, ["CHECKPOINT_CONFLICT", "--force"], *arguments)
        self.good("checkpoint", "put", second, 2**64 - 1, "--epoch", 2**64 - 1)
        self.assertEqual(self.good("checkpoint", "get", second).json()["epoch"], str(2**64 - 1))
        self.good("checkpoint", "delete", second)
        self.good("checkpoint", "put", second, 7)
        listed = self.good("checkpoint", "list", "--prefix", prefix).lines()
        self.assertEqual(
            [(line["consumer"], line["position"], line["epoch"]) for line in listed],
            [(first, 20, 5), (second, 7, 0)],
        )
        table = self.good("checkpoint", "list", "--prefix", prefix, "-o", "table").out
        self.assertRegex(table, rf"CONSUMER[^\n]*\n{first} +20 +5 ")
        self.good("checkpoint", "delete", first)
        self.bad(REFUSED, "NOT_FOUND", "checkpoint", "get", first)
        listed = self.good("checkpoint", "list", "--prefix", prefix).lines()
        self.assertEqual([line["consumer"] for line in listed], [second])

    def test_snapshots_and_load(self):
        stream = self.new_stream()
        self.bad(REFUSED, "STREAM_NOT_FOUND", "load", stream)
        for number in range(1, 6):
            self.event(stream, data=json.dumps({"n": number}))
        self.assertIsNone(self.good("load", stream).json()["snapshot"])
        self.bad(REFUSED, "NOT_FOUND", "snapshot", "get", stream)
        self.good("snapshot", "put", stream, 2, "--type", "Sum", "--data", '{"sum": 3}')
        self.good("snapshot", "put", stream, 4, "--data", "-", stdin=b"\xffstate")
        latest = self.good("snapshot", "get", stream).json()
        self.assertEqual((latest["version"], latest["data_base64"]), (4, "/3N0YXRl"))
        older = self.good("snapshot", "get", stream, "--max-version", 3).json()
        self.assertEqual((older["version"], older["type"], older["data"]), (2, "Sum", {"sum": 3}))
        self.assertEqual(self.good("snapshot", "get", stream, "--raw").raw, b"\xffstate")
        loaded = self.good("load", stream).json()
        self.assertEqual((loaded["version"], loaded["snapshot"]["version"]), (5, 4))
        self.assertEqual([event["version"] for event in loaded["events"]], [5])
        self.assertEqual(self.good("load", stream, "-o", "json").json()["events"], loaded["events"])
        self.assertIn("snapshot of version 4", self.good("load", stream, "-o", "table").out)
        self.assertEqual(self.annal("snapshot", "put", stream, 6, "--data", "x").code in (1, 2), True)
        self.good("snapshot", "delete", stream)
        self.assertIsNone(self.good("load", stream).json()["snapshot"])

    def test_load_goes_on_where_the_first_page_ends(self):
        stream = self.new_stream()
        line = json.dumps({"stream": stream, "type": "T", "data": "x" * 4000})
        self.good("append", "--batch", "-", stdin=(line + "\n").encode() * 1500)
        loaded = self.good("load", stream).json()
        self.assertEqual([event["version"] for event in loaded["events"]], list(range(1, 1501)))


class NodeTest(ToolCase):
    def test_digest_beyond_the_head_is_refused_at_once(self):
        begin = time.monotonic()
        self.bad(REFUSED, "beyond the end of the log", "digest", "--position", 10**12, "--timeout", 90000)
        self.assertLess(time.monotonic() - begin, 30)

    def test_digest_is_the_same_everywhere(self):
        position = self.event(self.new_stream())["position"]
        answers = [
            self.good("digest", "--position", position, url="annal://" + node.address).json()
            for node in self.cluster.nodes.values()
        ]
        self.assertEqual(answers, [answers[0]] * 3)

    def test_a_frozen_node_is_told_from_one_that_was_not_tried(self):
        with socket.create_server(("127.0.0.1", 0)) as silent:
            url = f"annal://127.0.0.1:{silent.getsockname()[1]}"
            self.bad(UNREACHABLE, "connected, but the node does not respond", "ping", "--timeout", 1500, url=url)

    def test_the_timeout_in_the_url_lengthens_a_default_unless_the_option_is_given(self):
        url = "annal://127.0.0.1:1?client=x&timeout_ms="
        self.bad(REFUSED, "2100 ms", "ready", url=url + "2100")
        self.bad(UNREACHABLE, "2100 ms", "status", url=url + "2100")
        self.bad(UNREACHABLE, "2000 ms", "ping", url=url + "100")
        self.bad(UNREACHABLE, "200 ms", "ping", "--timeout", 200, url=url + "2100")

    def test_status_stats_ping_stream_event(self):
        stream = self.new_stream()
        position = self.event(stream)["position"]
        self.assertEqual(len(self.good("status", "-t", "30s").json()["nodes"]), 3)
        self.assertGreaterEqual(len(self.good("stats").json()), 10)
        self.assertIn("head", self.good("ping", "-t", "30s").json())
        self.assertEqual(self.good("stream", stream).json()["count"], 1)
        for which in (position, f"{stream}@1"):
            self.assertEqual(self.good("event", which).json()["stream"], stream)
        self.bad(USAGE, "not a position", "event", "nonsense")
        self.bad(REFUSED, "NOT_FOUND", "event", 10**12)


class EmptyLogTest(Tool, OwnCase):
    nodes = 1

    def test_digest_of_a_position_is_rejected(self):
        self.bad(REFUSED, "which is at position 0", "digest", "--position", 1)


class WholeStoreTest(Tool, OwnCase):
    """Commands that read or fill the whole store. In a shared cluster, they would process all other tests' events."""

    settings = STEADY_LEADER

    def test_backup_and_verify(self):
        position = self.event(self.new_stream(), data="x" * 100000)["position"]
        for node in self.cluster.nodes.values():
            path = os.path.join(self.folder(), "backup")
            url = "annal://" + node.address
            answer = self.good("backup", path, url=url).json()
            self.assertEqual(answer["path"], path)
            self.assertGreaterEqual(answer["position"], position)  # acknowledged before
            self.assertEqual(answer["bytes"], os.path.getsize(path))
            report = self.good("verify", path, url="annal://nowhere.invalid:1").json()
            self.assertEqual((report["state"], report["node"]), ("good", node.number))
            self.assertEqual((report["position"], report["bytes"]), (answer["position"], answer["bytes"]))
            self.bad(USAGE, "already exists", "backup", path, url=url)
            table = self.good("verify", path, "-o", "table").out
            self.assertIn("good", table)
            self.assertEqual(report["cluster_id"].count("-"), 4)
            self.assertIn(report["cluster_id"].replace("-", ""), table)
            self.spoil(path)

    def spoil(self, path):
        """Any byte that changes is found, and any end that is missing."""
        with open(path, "rb") as file:
            content = file.read()
        for at in (3, 30, len(content) // 2, len(content) - 5):
            wrong = bytearray(content)
            wrong[at] ^= 0x10
            self.bad(REFUSED, "verify: ", "verify", self.file(bytes(wrong), "backup"))
        self.bad(REFUSED, "verify: ", "verify", self.file(content[:-1], "backup"))
        self.bad(REFUSED, "not an annal backup", "verify", self.file(b"something else entirely " * 9, "backup"))

    def test_a_small_bench(self):
        path = os.path.join(self.folder(), "bench.json")
        rows = "condition,condition-and,read-tag,read-type,linearizable,backup"
        self.good(
            *["bench", "--yes", "--rows", rows, "--seconds", 1, "--tagged", 10000, "--streams", 1000],
            *["--backup-dir", self.folder(), "--json", path],
            timeout=180,
        )
        with open(path, encoding="utf-8") as file:
            results = {row["row"]: row for row in json.load(file)["rows"]}
        self.assertEqual(set(results), set(rows.split(",")))
        for name, row in results.items():
            self.assertGreater(row["events"], 0, name)
            self.assertEqual("ratio_to_base" in row, name != "linearizable")


class ImportTest(ToolCase):
    def line(self, stream, **more):
        return {"stream": stream, "type": "T", "id": str(uuid.uuid4()), **more}

    def write(self, lines):
        return self.file("".join(json.dumps(line) + "\n" for line in lines))

    def versions(self, stream):
        return [event["data"] for event in self.good("read", stream).lines()]

    def test_export_and_import_keep_every_byte(self):
        stream = self.new_stream()
        payloads = [b'{"a" : 1.10}', b"text\n", b"\xff\x00", b"", b" 1 ", b'{\n "a": 1\n}\n', b"null", b'"']
        for payload in payloads:
            self.good("append", stream, "--type", "T", "--data", "@" + self.file(payload, "data"))
        exported = self.good("export", "-", "--stream", stream)
        other = Other(self)
        self.good("import", "-", stdin=exported.raw, url=other.url)
        again = self.good("export", "-", "--stream", stream, url=other.url)
        kept = ("stream", "id", "type", "version", "tags", "data", "data_text", "data_base64")
        self.assertEqual(
            [{key: line.get(key) for key in kept} for line in again.lines()],
            [{key: line.get(key) for key in kept} for line in exported.lines()],
        )
        with other.node.connect() as connection:
            page = connection.call("read_stream", {"stream": stream})
        self.assertEqual([event[6] for event in page["events"]], payloads)

    def test_a_repeated_id_costs_no_other_event(self):
        stream = self.new_stream()
        lines = [self.line(stream, data=number) for number in range(10)]
        lines.insert(5, {**lines[2], "data": "again"})
        lines.append(lines[3])
        result = self.bad(REFUSED, [":6: ", "@3 has the same id"], "import", "--skip-bad", self.write(lines))
        summary = result.json()
        self.assertEqual((summary["new"], summary["already_there"], summary["bad"]), (10, 1, 1))
        self.assertEqual(self.versions(stream), list(range(10)))

    def test_an_id_of_another_stream_costs_that_event_alone(self):
        stream, other = self.new_stream(), self.new_stream()
        taken = self.event(other)["id"]
        lines = [self.line(stream, data=number) for number in range(5)]
        lines[2]["id"] = taken
        path = self.write(lines)
        result = self.bad(REFUSED, [":3: EVENT_ID_CONFLICT"], "import", "--skip-bad", path)
        self.assertEqual((result.json()["new"], result.json()["bad"]), (4, 1))
        self.assertEqual(self.versions(stream), [0, 1, 3, 4])

    def test_without_skip_bad_it_ends_at_the_first(self):
        stream = self.new_stream()
        path = self.write([self.line(stream, data=1), {"stream": stream}, self.line(stream, data=2)])
        self.bad(REFUSED, ':2: "type" is missing', "import", path)
        summary = self.bad(REFUSED, ':2: "type" is missing', "import", "--skip-bad", path).json()
        self.assertEqual(summary["bad"], 1)
        self.assertEqual(self.versions(stream), [1, 2])

    def test_interrupted_it_says_what_was_done_and_goes_on_later(self):
        streams = [self.new_stream() for _ in range(20)]
        lines = [self.line(streams[number % 20], data=number) for number in range(3000)]
        path = self.write(lines)
        process = subprocess.Popen(
            [program("annal"), "import", path, "--rate", "500"],
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            env=self.environment(),
        )
        with self.cluster.leader().connect() as connection:
            self.until(lambda: connection.call("count", {"query": [{"streams": streams}]})["count"] > 0)
        process.send_signal(signal.SIGINT)
        out, err = process.communicate(timeout=30)
        self.assertEqual(process.returncode, INTERRUPTED, err)
        stored = json.loads(out)["events"]
        self.assertTrue(0 < stored < 3000, stored)
        self.assertIn(f"import: {stored} events are stored;", err.decode())
        self.assertIn("the same command again to resume", err.decode())
        summary = self.good("import", path).json()
        self.assertEqual((summary["events"], summary["already_there"]), (3000, stored))
        for number, stream in enumerate(streams):
            self.assertEqual(self.versions(stream), list(range(number, 3000, 20)))


class Other:
    """Another cluster, of one node, that ends with the test."""

    def __init__(self, case):
        from cluster import Cluster

        cluster = Cluster(1)
        case.addCleanup(cluster.close)
        cluster.start()
        self.node = cluster[1]
        self.url = cluster.url()


class LostNodesTest(Tool, OwnCase):
    def test_status_from_a_removed_node_is_that_of_the_cluster(self):
        gone = self.cluster.followers()[0]
        self.good("cluster", "remove", gone.number)
        status = self.good("status", "-t", "30s", url="annal://" + gone.address).json()
        self.assertEqual(status["leader_id"], self.cluster.leader().number)
        self.assertNotIn(gone.number, [node["id"] for node in status["nodes"]])

    def test_nobody_is_looked_for_as_long_as_a_member_may_take_to_catch_up(self):
        begun = time.monotonic()
        self.bad(UNREACHABLE, "refused", "cluster", "remove", 3, url="annal://127.0.0.1:1")
        self.assertLess(time.monotonic() - begun, 30)  # of 60

    def test_an_append_to_a_node_of_no_cluster_says_so(self):
        node = self.cluster.add(4)
        self.bad(
            UNREACHABLE,
            "is not in a cluster yet",
            "append",
            self.new_stream(),
            "--type",
            "T",
            "--timeout",
            1000,
            url="annal://" + node.address,
        )

    def test_status_asks_all_nodes_at_once(self):
        for number in (1, 2):
            self.cluster[number].pause()
        begun = time.monotonic()
        result = self.annal("status", "--timeout", 8000, url="annal://" + self.cluster[3].address)
        self.assertLess(time.monotonic() - begun, 15)  # one after the other: 16
        self.assertEqual(result.code, REFUSED, result)
        states = [node["state"] == "unreachable" for node in result.json()["nodes"]]
        self.assertEqual(states, [True, True, False])

    def test_backup_without_a_leader_requires_allow_stale(self):
        position = self.event(self.new_stream())["position"]
        node = self.cluster.followers()[0]
        self.good("digest", "--position", position, url="annal://" + node.address)
        for other in self.cluster.nodes.values():
            if other is not node:
                other.kill()
        path = os.path.join(self.folder(), "backup")
        self.bad(UNREACHABLE, "--allow-stale", "backup", path, "--timeout", 1000, url="annal://" + node.address)
        self.assertFalse(os.path.exists(path))
        result = self.good("backup", path, "--allow-stale", url="annal://" + node.address)
        self.assertIn("may be missing", result.err)
        self.assertGreaterEqual(result.json()["position"], position)
        self.good("verify", path)


if __name__ == "__main__":
    import unittest

    unittest.main()
