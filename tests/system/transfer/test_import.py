"""Files as people, other stores and other programs save them: each event is stored once, as the file says, or refused
with its line, the cause and the way out."""

from __future__ import annotations

import gzip
import json
import subprocess
from datetime import UTC, datetime, timedelta
from typing import Any

import annal_rpc
import test_tool
from case import OwnCase
from cluster import program

REFUSED = test_tool.REFUSED

Event = dict[str, Any]


def lines_of(*events: Event) -> bytes:
    return "".join(json.dumps(event, ensure_ascii=False) + "\n" for event in events).encode()


class ImportCase(test_tool.ToolCase):
    cluster: Any

    def types(self, stream: str) -> str:
        """Of the events of a stream, in its order."""
        result = self.annal("read", stream)
        return " ".join(event["type"] for event in result.lines()) if result.code == 0 else ""

    def events(self, *types: str, **more: Any) -> tuple[str, list[Event]]:
        stream = self.new_stream()
        return stream, [{"stream": stream, "type": name, **more} for name in types]

    def take(self, content: bytes, *options: str) -> Event:
        summary: Event = self.good("import", self.file(content), *options).json()
        return summary

    def refuse(self, content: bytes, words: str | list[str], *options: str) -> Event:
        """It says these words, and nothing of the file is stored."""
        summary: Event = self.bad(REFUSED, words, "import", self.file(content), *options).json()
        self.assertEqual(summary["new"], 0)
        return summary


class WithoutIdTest(ImportCase):
    """Events that have no id of their own."""

    def test_the_same_file_again_stores_nothing_and_says_so(self) -> None:
        stream, events = self.events("T", "T", "U")
        path = self.file(lines_of(*events))
        self.assertEqual(self.good("import", path).json()["new"], 3)
        again = self.good("import", path)
        self.assertEqual((again.json()["new"], again.json()["already_there"]), (0, 3))
        self.assertIn("identical to stored events", again.err)
        self.assertIn("--source", again.err)
        self.assertEqual(self.types(stream), "T T U")

    def test_a_file_that_has_grown_goes_on(self) -> None:
        stream, events = self.events("A", "B", "A")
        self.take(lines_of(*events[:2]))
        self.assertEqual(self.take(lines_of(*events))["new"], 1)
        self.assertEqual(self.types(stream), "A B A")

    def test_another_file_that_begins_alike_wants_a_name(self) -> None:
        stream, events = self.events("Started", "Ended")
        first, second = lines_of(*events), lines_of(events[0], {**events[1], "data": 2})
        self.take(first)
        self.refuse(second, [":2: ", "already contains some of", "--source NAME"])
        for new in (2, 0):
            self.assertEqual(self.take(second, "--source", "tuesday")["new"], new)
        self.assertEqual(self.types(stream), "Started Ended Started Ended")

    def test_a_changed_line_doubles_nothing(self) -> None:
        stream, events = self.events("A", "B", "C")
        self.take(lines_of(*events))
        for changed in range(3):
            lines = [dict(event) for event in events]
            lines[changed]["data"] = "changed"
            self.refuse(lines_of(*lines), "already contains some of")
        self.assertEqual(self.types(stream), "A B C")

    def test_an_edit_late_in_a_large_file_doubles_nothing(self) -> None:
        forms = {
            "lines": lambda events: lines_of(*events),
            "compressed array": lambda events: gzip.compress(json.dumps(events).encode("utf-16"), 1),
        }
        for name, encode in forms.items():
            with self.subTest(name):
                _, start = self.events(*["Large"] * 36, data="x" * 2**19)
                stream, (first, second, added) = self.events("A", "B", "C")
                self.take(encode([*start, first, second]))
                self.refuse(encode([*start, first, added, second]), "already contains some of")
                grown = self.take(encode([*start, first, second, added]))
                self.assertEqual((grown["already_there"], grown["new"]), (38, 1))
                self.assertEqual(self.types(stream), "A B C")

    def test_a_large_file_with_a_late_bad_version_resumes_with_skip_bad(self) -> None:
        _, start = self.events(*["Large"] * 36, data="x" * 2**19)
        stream, events = self.events("A", "B", "C")
        rest = [{**event, "version": version} for event, version in zip(events, (1, 1, 2))]
        self.take(lines_of(*start[:2]))
        self.bad(REFUSED, ":38: ", "import", "--skip-bad", self.file(lines_of(*start, *rest)))
        self.assertEqual(self.types(stream), "A C")

    def test_a_large_pipe_is_resumed_but_an_edited_one_stores_nothing(self) -> None:
        _, large = self.events(*["Large"] * 36, data="x" * 2**19)
        stream, (first, second, edited) = self.events("A", "B", "Edited")
        whole = lines_of(large[0], first, *large[1:], second)
        self.good("import", "-", stdin=lines_of(large[0], first, large[1]))
        self.assertEqual(self.good("import", "-", stdin=whole).json()["new"], 35)
        changed = lines_of(*large[:30], edited, *self.events(*["New"] * 6, data="x" * 2**19)[1], second)
        self.bad(REFUSED, "save it to a file", "import", "-", stdin=changed)
        self.assertEqual(self.types(stream), "A B")

    def test_a_bad_line_that_is_taken_out_changes_nothing(self) -> None:
        stream, events = self.events("A", "B", "C")
        with_bad = lines_of(events[0]) + b"bad line\n" + lines_of(*events[1:])
        self.refuse(with_bad, ":2: invalid JSON")
        self.bad(REFUSED, ":2: invalid JSON", "import", "--skip-bad", self.file(with_bad))
        self.assertEqual(self.take(lines_of(*events))["new"], 0)
        self.assertEqual(self.types(stream), "A B C")

    def test_a_file_that_release_0_1_imported_is_continued(self) -> None:
        url = test_tool.Other(self).url
        events = [{"stream": "Old-1", "type": name} for name in "ABC"]
        derived = ("0e04c2cd-f5cd-8e88-be4d-2fa6deeea27e", "76a35fd6-eccb-8bdb-835a-fe9185ec5a03")  # by 0.1
        self.good("import", "-", stdin=lines_of(*({**one, "id": id} for one, id in zip(events, derived))), url=url)
        for new in (1, 0):
            self.assertEqual(self.good("import", self.file(lines_of(*events)), url=url).json()["new"], new)

    def test_one_line_piped_again_is_told(self) -> None:
        stream, events = self.events("A")
        self.good("import", "-", stdin=lines_of(*events))
        again = self.good("import", "-", stdin=lines_of(*events))
        self.assertIn("skipped 1 event(s) that have no ID", again.err)
        self.good("import", "-", "--source", "again", stdin=lines_of(*events))
        self.assertEqual(self.types(stream), "A A")


class FieldsTest(ImportCase):
    """Nothing that a line says is lost without a word."""

    def test_one_id_for_several_events(self) -> None:
        stream, events = self.events("Placed", "Paid", id="0c3f2a52-7a61-4a6e-9a0e-5f3a1c9b2001")
        for event in events:
            event["id"] = event["id"][:-12] + stream.replace(".", "").split("-")[1].zfill(12)[-12:]
        self.refuse(lines_of(*events), [":2: ", "same id", "--keep id"])
        self.take(lines_of(*events), "--keep", "id")
        (event, _) = self.good("read", stream).lines()
        self.assertEqual(event["metadata"], {"id": events[0]["id"]})

    def test_an_id_that_is_stored_with_something_else(self) -> None:
        stream = self.new_stream()
        stored = self.event(stream, type="Placed")
        line = {"stream": stream, "type": "Paid", "id": stored["id"]}
        self.refuse(lines_of(line), [":1: ", f"{stream}@1 has the same id"])
        self.assertEqual(self.take(lines_of({**line, "type": "Placed"}))["already_there"], 1)

    def test_versions_keep_their_order_or_nothing_is_stored(self) -> None:
        stream, events = self.events("A", "B", "C")
        for version, event in enumerate(events, 1):
            event["version"] = version
        self.refuse(lines_of(events[1], events[0]), [":2: ", "version 1 of", "move this line"])
        self.bad(REFUSED, [":2: ", "version 1"], "append", "--batch", self.file(lines_of(events[1], events[0])))
        self.take(lines_of(*events))
        self.assertEqual(self.types(stream), "A B C")

    def test_an_expectation_holds(self) -> None:
        stream, events = self.events("A", "B", expected_version="no_stream")
        self.take(lines_of(events[0]))
        self.refuse(lines_of(events[1]), [":1: ", "WRONG_EXPECTED_VERSION"])
        self.take(lines_of({**events[1], "expected_version": 1}))
        self.assertEqual(self.types(stream), "A B")

    def test_versions_that_begin_with_0_are_told(self) -> None:
        _, events = self.events("A", version=0)
        self.assertIn("counts them from 0", self.good("import", self.file(lines_of(*events))).err)

    def test_times_are_kept_where_an_event_has_no_later_one_before_it(self) -> None:
        stream, events = self.events("A", created="2019-05-01T10:00:00Z", metadata={"user": 7})
        self.event(self.new_stream())
        self.refuse(lines_of(*events), ["empty cluster", "--shift-times"])
        shifted = self.good("import", self.file(lines_of(*events)), "--shift-times")
        self.assertIn('timestamp ("created") or version', shifted.err)
        (event,) = self.good("read", stream).lines()
        self.assertEqual(event["metadata"], {"original_created": 1556704800000000000, "user": 7})
        again = self.good("import", self.file(lines_of(*events)))
        self.assertEqual(again.json()["already_there"], 1)
        self.assertIn('timestamp ("created") or version', again.err)
        self.assertNotIn("--keep", again.err)  # which would make another event of it
        stream, events = self.events("A", created="2019-05-01T10:00:00Z", metadata={"user": 7})
        self.take(lines_of(*events), "--keep", "created")
        (event,) = self.good("read", stream).lines()
        self.assertEqual(event["metadata"], {"created": "2019-05-01T10:00:00Z", "user": 7})

    def test_an_export_gives_the_same_events_in_a_new_store(self) -> None:
        stream = self.new_stream()
        with self.cluster.leader().connect() as connection:
            for number in range(700):  # more than the import sends in one append
                self.append(connection, f"{stream}.{number % 7}", events=[annal_rpc.event("T")])
        exported = self.good("export", "-", "--query", f"prefix={stream}.")
        other = test_tool.Other(self)
        again = self.good("import", "-", stdin=exported.raw, url=other.url)
        self.assertEqual((again.err, again.json()["new"]), ("", 700))

        def without_positions(raw: bytes) -> list[Event]:
            return [{**json.loads(line), "position": 0} for line in raw.splitlines()]

        copied = self.good("export", "-", url=other.url)
        self.assertEqual(without_positions(copied.raw), without_positions(exported.raw))
        again = self.good("import", "-", stdin=exported.raw, url=other.url)
        self.assertEqual((again.err, again.json()["already_there"]), ("", 700))

    def test_history_of_another_store_keeps_its_versions(self) -> None:
        made = []
        for number in range(10, 30):
            when = {"version": 40 + number // 2, "created": f"2019-05-01T10:00:{number}Z"}
            made.append({"stream": f"Old-{number % 2}", "type": "A", **when})
        del made[7]
        other = test_tool.Other(self)
        said = self.good("import", "-", stdin=lines_of(*made), url=other.url).err
        self.assertIn('timestamp ("created") or version', said)
        whole = [one["version"] for one in self.good("read", "Old-0", url=other.url).lines()]
        self.assertEqual(whole, list(range(45, 55)))
        events = self.good("read", "Old-1", url=other.url).lines()
        self.assertEqual([one["version"] for one in events], list(range(45, 54)))
        self.assertEqual(events[0]["created"], "2019-05-01T10:00:11.000000Z")

    def test_names_with_blanks_at_their_ends_are_told(self) -> None:
        stream, events = self.events("A", "A ")
        self.assertIn("starts or ends with a space", self.good("import", self.file(lines_of(*events))).err)
        self.assertIn('type "B "', self.good("append", stream, "--type", "B ").err)
        self.assertRegex(self.good("read", stream, "-o", "table").out, r'"B " ')

    def test_other_names(self) -> None:
        stream = self.new_stream()
        line = {"streamId": stream, "eventType": "A", "payload": {"total": 12}, "remark": 1}
        told = self.bad(REFUSED, "streamId", "import", self.file(lines_of(line)))
        self.assertIn("--map streamId=stream,eventType=type,payload=data", told.err)
        self.take(lines_of(line), "--map", "streamId=stream,eventType=type,payload=data", "--drop", "remark")
        self.assertEqual(self.good("read", stream).lines()[0]["data"], {"total": 12})


class FormTest(ImportCase):
    """The same events, saved in other ways."""

    def saved(self, events: list[Event]) -> dict[str, bytes]:
        text = lines_of(*events).decode()
        return {
            "byte order mark and CRLF": ("\ufeff" + text.replace("\n", "\r\n")).encode(),
            "UTF-16": text.encode("utf-16"),
            "UTF-16 without a mark": text.encode("utf-16-le"),
            "UTF-32": text.encode("utf-32"),
            "blank lines": text.replace("\n", "\n \t\n\n").encode(),
            "line ends of a Mac": text.replace("\n", "\r").encode(),
            "nothing between them": text.replace("\n", "").encode(),
            "commas behind them": text.replace("\n", ",\n").encode(),
            "an array": json.dumps(events).encode(),
            "an array over many lines": json.dumps(events, indent=4).encode(),
            "over many lines": "\n".join(json.dumps(event, indent=2) for event in events).encode(),
            "gzip": gzip.compress(text.encode()),
            "gzip in two parts": b"".join(gzip.compress(lines_of(event)) for event in events),
            "zstd after a skippable frame": b"\x53\x2a\x4d\x18\x02\0\0\0ab"
            + subprocess.run(["zstd", "-c"], input=text.encode(), capture_output=True, check=True).stdout,
            "zstd": subprocess.run(["zstd", "-c"], input=text.encode(), capture_output=True, check=True).stdout,
        }

    def test_each_is_read_as_the_same_events(self) -> None:
        for name in self.saved([]):
            with self.subTest(name):
                stream, events = self.events("Gezählt", "B", data={"name": "Zoë", "n": [1, 2]})
                self.take(self.saved(events)[name])
                found = self.good("export", "-", "--stream", stream).lines()
                self.assertEqual([event["type"] for event in found], ["Gezählt", "B"])
                self.assertEqual([event["data"] for event in found], [events[0]["data"]] * 2)
                self.assertNotIn("data_space", found[0])

    def test_what_read_prints_is_taken(self) -> None:
        stream = self.new_stream()
        for data in ('{"a": [1,\n 2]}\n', "text", ""):
            self.event(stream, data=data)
        printed = self.good("read", stream, "-o", "json").raw
        self.assertEqual(self.take(printed)["already_there"], 3)

    def test_null_is_as_if_it_were_absent(self) -> None:
        stream, events = self.events("A", id=None, tags=None, expected_version=None, version=None, created=None)
        self.take(lines_of(*events))
        self.assertEqual(self.types(stream), "A")

    def test_what_is_no_json_is_named(self) -> None:
        line = '{"stream":"S","type":"T","data":"Zoë"}\n'
        for content, words in (
            (line.encode("latin-1"), [":1: invalid UTF-8", "iconv"]),
            (b"stream,type,data\nS-1,T,{}\n", ["looks like CSV", "mlr"]),
            (b"\xef\xbb\xbfstream;type\r\nS-1;T\r\n", ["looks like CSV", "mlr --icsv --ifs semicolon --ojsonl"]),
            ("stream\ttype\r\nS-1\tT\r\n".encode("utf-16"), ["--ifs tab", "iconv -f UTF-16"]),
            (b"PK\x03\x04rest", ["workbook"]),
            (b"INSERT INTO events VALUES (1, 'S-1');\n", ["is SQL"]),
            (b"events/day,1.ndjson".ljust(257, b"\0") + b"ustar  \0" + line.encode(), ["tar -xOf"]),
            (b"\x7fELF,\x02\x01\x01,", ["binary data"]),
            (b"<events/>", ["XML"]),
            (b"\x1e" + line.encode(), ["JSON text sequence", "tr -d"]),
            (line.encode() + b"# done\n", [":2: invalid JSON at column 1, '# done'"]),
            (b'[{"stream":"S","type":"T"},\n{"stream":"S"', [":2: ", "is truncated"]),
            (gzip.compress(line.encode())[:-9], ["is truncated"]),
        ):
            with self.subTest(content):
                self.refuse(content, words)

    def test_events_within_an_object_are_named(self) -> None:
        _, events = self.events("A")
        self.refuse(json.dumps({"next": 2, "events": events}).encode(), "jq -c '.events[]'")

    def test_an_empty_file_is_told(self) -> None:
        self.assertIn("has no events", self.good("import", self.file(b"")).err)


class ExactTest(ImportCase):
    """What a node takes goes out and in again as it is."""

    PAYLOADS = (
        b"\0" * 3145728,
        b'{"account":18446744073709551615}',
        b'{"name":"\\ud83d"}',
        b"1e999",
        b'{"total":12}\n',
        b'{\r\n\t"a": [ ],\r\n\t"b": "x\\n"\r\n}\r\n',
        b"[" * 3000 + b"]" * 3000,
        b"\n" * 100 + b"1",
        b'"\x7f\xc2\x85"',
        b"\xef\xbb\xbf{}",
        b"null",
        b'""',
        b"",
    )

    def test_payloads(self) -> None:
        stream = self.new_stream()
        for payload in self.PAYLOADS:
            for option in ("--data", "--metadata"):
                self.good("append", stream, "--type", "T", option, "@" + self.file(payload, "payload"))
        path = self.file(b"", "exported.ndjson.zst")
        self.good("export", path, "--stream", stream)
        other = test_tool.Other(self)
        self.good("import", path, url=other.url)
        with self.cluster.leader().connect() as here, other.node.connect() as there:
            wanted = {"stream": stream, "max_bytes": 16000000}
            pages = [connection.call("read_stream", wanted) for connection in (here, there)]
        self.assertEqual([event[6:8] for event in pages[0]["events"]], [event[6:8] for event in pages[1]["events"]])
        self.assertEqual(len(pages[0]["events"]), 2 * len(self.PAYLOADS))

    def test_a_corrupt_zstd_export_is_rejected(self) -> None:
        stream, path = self.new_stream(), self.file(b"", "exported.zst")
        self.event(stream, data="1")
        self.good("export", path, "--stream", stream)
        with open(path, "rb") as file:
            content = file.read()
        self.assertTrue(content[4] & 4, "the frame header announces no checksum")
        self.bad(test_tool.USAGE, "corrupt zstd data", "import", self.file(content[:-1] + bytes([content[-1] ^ 1])))

    def test_json_is_shown_as_json(self) -> None:
        stream = self.new_stream()
        for payload in ('{"account":18446744073709551615}', "1e999", '{"total":12}\n'):
            self.event(stream, data=payload)
        for command in (["read", stream], ["export", "-", "--stream", stream]):
            for event in self.good(*command).lines():
                self.assertIn("data", event)

    def test_many_small_numbers_cost_no_memory(self) -> None:
        stream = self.new_stream()
        data = "[" + ",".join("1" * 1900000) + "]"
        path = self.file(f'{{"stream":"{stream}","type":"T","data":{data}}}')
        limited = f"ulimit -v 300000; exec {program('annal')} import {path}"
        done = subprocess.run(["sh", "-c", limited], env=self.environment(), capture_output=True, check=False)
        self.assertEqual(done.returncode, 0, done.stderr)


class SmallMessagesTest(test_tool.Tool, OwnCase):
    nodes = 1
    settings = ("max-message=64K", "max-append=32K", "max-event=32K")

    def test_batches_shrink_to_the_message_limit_of_the_node(self):
        lines = "".join(json.dumps({"stream": f"Order-{number}", "type": "T"}) + "\n" for number in range(4200))
        self.assertEqual(self.good("import", self.file(lines)).json()["new"], 4200)

    def test_an_event_above_max_event_stores_nothing(self):
        events = [{"stream": "Large-1", "type": "T", "data": "x" * size} for size in (1, 40000)]
        result = self.bad(REFUSED, [":2: ", "max-event"], "import", self.file(lines_of(*events)))
        self.assertEqual(result.json()["new"], 0)

    def test_an_oversized_request_is_rejected_without_being_sent(self):
        append = ("append", "Order-1", "--type", "T", "--data", json.dumps("x" * 70000))
        self.bad(test_tool.REFUSED, ["TOO_LARGE", "not sent"], *append)


class LimitsTest(ImportCase):
    def test_an_event_at_the_epoch_keeps_its_time_and_those_of_the_others(self) -> None:
        url = test_tool.Other(self).url
        days = ["1970-01-01", "2020-01-01", "1970-01-01", "2020-02-01"]
        events = [{"stream": "Day-1", "type": "T", "created": f"{day}T00:00:00Z"} for day in days]
        path = self.file(lines_of(*events))
        self.assertIn("version of 1 events", self.good("import", path, url=url).err)
        self.assertEqual(self.good("import", path, url=url).json()["already_there"], 4)
        self.good("append", "Day-1", "--type", "T", "--created", "1970-01-01T00:00:00Z", url=url)
        stored = [(one["created"][:10], one.get("metadata")) for one in self.good("read", "Day-1", url=url).lines()]
        moved = {"original_created": 0}
        self.assertEqual([day for day, _ in stored], [days[0], days[1], days[1], days[3], days[3]])
        self.assertEqual([metadata for _, metadata in stored], [None, None, moved, None, moved])

    def test_a_few_late_events_need_no_option(self) -> None:
        url = test_tool.Other(self).url
        times = [f"2020-01-01T{number // 60:02}:{number % 60:02}:00.000000Z" for number in range(200)]
        events: list[Event] = [{"stream": "Day-1", "type": "T", "created": time} for time in times]
        late = {"stream": "Late-1", "type": "T", "created": "2019-05-01T10:00:00Z"}
        for rows, words in ([late] * 3, "3 of 203 events"), ([late | {"metadata_text": "text"}], "not a JSON object"):
            path = self.file(lines_of(*events, *rows))
            self.assertEqual(self.bad(REFUSED, [":201: ", words], "import", path, url=url).json()["new"], 0)
        self.good("import", self.file(lines_of(*events[:100])), url=url)  # as if it had been interrupted
        resumed = self.good("import", self.file(lines_of(*events[:100], late, *events[100:], late)), url=url)
        self.assertIn("version of 2 events", resumed.err)
        self.assertEqual([one["created"] for one in self.good("read", "Day-1", url=url).lines()], times)
        moved = [one["metadata"] for one in self.good("read", "Late-1", url=url).lines()]
        self.assertEqual(moved, [{"original_created": 1556704800000000000}] * 2)

    def test_it_stops_once_another_writer_has_moved_its_timestamps(self) -> None:
        url = test_tool.Other(self).url
        first, second = ({"stream": "Day-1", "type": "T", "created": f"2020-01-0{day}T00:00:00Z"} for day in (1, 2))
        command, pipe = [program("annal"), "import", "-", "--url", url, "--timeout", "1m"], subprocess.PIPE
        with subprocess.Popen(command, stdin=pipe, stdout=pipe, stderr=pipe, bufsize=0) as process:
            self.addCleanup(process.kill)
            assert process.stdin is not None
            process.stdin.write(lines_of(first))
            self.until(lambda: self.annal("read", "Day-1", url=url).out)
            self.good("append", "Smoke-1", "--type", "T", url=url)
            said = process.communicate(lines_of(second, {"stream": "Day-1", "type": "Next"}), timeout=120)[1]
        self.assertEqual((process.returncode, b":2: " in said, b"--shift-times" in said), (REFUSED, True, True), said)
        self.assertEqual([one["type"] for one in self.good("read", "Day-1", url=url).lines()], ["T", "T"])

    def test_a_line_that_the_node_would_reject_stores_nothing(self) -> None:
        document = {"stream": "$$Order-1", "type": "$metadata", "id": "1" * 32, "version": 1}
        cases = [
            ("before 1970", {"created": "1969-12-31T23:59:59Z"}),
            ("wrong unit", {"created": "1970-01-19T00:00:00Z"}),
            ("in the future", {"created": "2200-01-01T00:00:00Z"}),
            ("0 or more", {"version": -1}),
            ("65536 bytes", {**document, "data": "x" * 70000}),
            ("exactly the integers", {**document, "metadata": {"max_count": 1}}),
            ("negative or too large", {**document, "metadata": {"max_age_s": -1, "max_count": 1}}),
        ]
        for words, fields in cases:
            with self.subTest(words):
                stream, (first, second, third) = self.events("A", "B", "C")
                content = lines_of(first, {**second, **fields}, third)
                summary = self.refuse(content, [":2: ", words])
                self.assertLessEqual(summary["longest_gap_seconds"], summary["seconds"])
                self.bad(REFUSED, words, "import", "--skip-bad", self.file(content))
                self.assertEqual(self.types(stream), "A C")

    def test_a_timestamp_from_a_clock_that_is_slightly_ahead_is_stored(self) -> None:
        soon = datetime.now(UTC) + timedelta(seconds=0.5)
        _, events = self.events("A", created=soon.isoformat())
        self.assertEqual(self.take(lines_of(*events))["new"], 1)

    def test_an_empty_source_is_rejected(self) -> None:
        self.bad(test_tool.USAGE, "--source", "import", self.file(lines_of(*self.events("A")[1])), "--source", "")


class UnjoinedNodeTest(test_tool.Tool, OwnCase):
    nodes = 1

    def test_a_node_that_has_not_joined_is_not_taken_for_an_old_cluster(self) -> None:
        url = f"annal://{self.cluster.add(2).address}"
        path = self.file(lines_of({"stream": "Order-1", "type": "T", "created": "2020-01-01T00:00:00Z"}))
        result = self.annal("import", path, "--give-up", "1s", "--timeout", "1s", url=url)
        self.assertEqual(result.code, test_tool.UNREACHABLE, result)


if __name__ == "__main__":
    import unittest

    unittest.main()
