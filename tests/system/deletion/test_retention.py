"""Retention: who may say how much of a stream is kept, what holds, and what goes when. test_life.py has who sees what
of the events that are gone."""

import time
from typing import Any

from annal_rpc import Connection, event
from case import SharedCase
from test_tool import REFUSED, USAGE, ToolCase


class PutTest(SharedCase):
    def left(self, connection: Connection, stream: str) -> list[int]:
        return [record[1] for record in self.read(connection, stream)["events"]]

    def assert_holds(self, connection: Connection, whose: dict[str, str], **wanted: Any) -> None:
        found = connection.call("retention_get", whose)
        self.assertEqual({name: found[name] for name in wanted}, wanted)

    def test_each_event_takes_the_place_of_the_oldest(self) -> None:
        writer, stream = self.connect(), self.new_stream("Keep")
        self.assertEqual(writer.call("retention_put", {"stream": stream, "max_count": 3})["revision"], 1)
        for version in range(1, 8):
            answer, _ = self.append(writer, stream)
            wanted = list(range(max(1, version - 2), version + 1))
            self.assertEqual(self.left(writer, stream), wanted)
            query = {"query": [{"streams": [stream]}], "consistency": {"at_least": answer["position"]}}
            for connection in self.everywhere(answer["position"]):
                self.assertEqual(connection.call("count", query)["count"], len(wanted))
        answer, _ = self.append(writer, stream, 10)  # seven of them go in the moment in which they are stored
        self.assertEqual(answer["version"], 17)
        self.assertEqual(self.left(writer, stream), [15, 16, 17])

    def test_a_greater_number_brings_nothing_back(self) -> None:
        writer, stream = self.connect(), self.new_stream("Keep")
        self.append(writer, stream, 9)
        writer.call("retention_put", {"stream": stream, "max_count": 2})
        self.assertEqual(self.left(writer, stream), [8, 9])
        writer.call("retention_put", {"stream": stream})
        self.append(writer, stream, 3)
        self.assertEqual(self.left(writer, stream), [8, 9, 10, 11, 12])

    def test_a_stream_says_more_than_its_category(self) -> None:
        writer = self.connect()
        category = self.new_stream("Keep").replace("-", "")
        one, other = f"{category}-1", f"{category}-2"
        for stream in (one, other):
            self.append(writer, stream, 5)
        writer.call("retention_put", {"category": category, "max_count": 2, "max_age_s": 3600})
        writer.call("retention_put", {"stream": one, "max_count": 4})
        self.assertEqual((len(self.left(writer, one)), len(self.left(writer, other))), (4, 5))
        self.append(writer, other)  # from a stream's next event on
        self.assertEqual((len(self.left(writer, one)), len(self.left(writer, other))), (4, 2))
        category_and = {"max_age_s": 3600, "revision": 1}
        self.assert_holds(writer, {"category": category}, max_count=2, **category_and, **{"from": "category"})
        self.assert_holds(writer, {"stream": one}, max_count=4, **category_and, **{"from": "stream"})
        self.assert_holds(writer, {"stream": other}, max_count=2, revision=0, **{"from": "category"})
        writer.call("retention_put", {"category": category})
        self.assert_holds(writer, {"stream": other}, max_count=None, max_age_s=None, **{"from": "none"})

    def test_two_changes_at_once(self) -> None:
        writer, stream = self.connect(), self.new_stream("Keep")
        request = {"stream": stream, "max_count": 5, "if_revision": 0, "id": bytes(15) + b"1"}
        answer = writer.call("retention_put", request)
        self.assertEqual(writer.call("retention_put", request), answer)  # sent again, since the answer was lost
        other = {"stream": stream, "max_count": 6, "if_revision": 0}
        self.assert_error("WRONG_EXPECTED_VERSION", writer, "retention_put", other)
        self.assertEqual(writer.call("retention_put", {**other, "if_revision": 1})["revision"], 2)

    def test_bad_arguments(self) -> None:
        writer, stream = self.connect(), self.new_stream("Keep")
        for params, argument in (
            ({"max_count": 1}, "stream"),
            ({"stream": stream, "category": "Keep", "max_count": 1}, "stream"),
            ({"stream": "$audit", "max_count": 1}, "stream"),
            ({"category": "Keep-1", "max_count": 1}, "category"),
            ({"category": "", "max_count": 1}, "category"),
            ({"stream": stream, "max_count": 0}, "max_count"),
            ({"stream": stream, "max_count": "3"}, "max_count"),
            ({"stream": stream, "max_age_s": 2**63}, "max_age_s"),
            ({"stream": stream, "max_count": 1, "if_revision": -1}, "if_revision"),
        ):
            self.assert_error("INVALID_ARGUMENT", writer, "retention_put", params, argument=argument)
        self.assert_error("INVALID_ARGUMENT", writer, "retention_get", {}, argument="stream")
        self.assert_holds(writer, {"stream": stream}, revision=0, **{"from": "none"})


class AgeTest(SharedCase):
    def test_old_events_go_by_themselves(self) -> None:
        writer = self.connect()
        category = self.new_stream("Age").replace("-", "")
        short, kept, alone = f"{category}-1", f"{category}-2", self.new_stream("Age")
        for stream in (short, kept, alone):
            self.append(writer, stream, 3)
        writer.call("retention_put", {"category": category, "max_age_s": 1})
        writer.call("retention_put", {"stream": kept, "max_age_s": 3600})
        writer.call("retention_put", {"stream": alone, "max_age_s": 2})
        until = time.monotonic() + 90
        while any(writer.call("stream_info", {"stream": stream})["count"] for stream in (short, alone)):
            self.assertLess(time.monotonic(), until)
            time.sleep(0.5)
        writer.call("retention_put", {"stream": alone})  # or the next event would expire too
        answer, _ = self.append(writer, alone)
        self.assertEqual(answer["version"], 4)
        for connection in self.everywhere(answer["position"]):
            query = [{"streams": [short, kept, alone]}]
            found = connection.call("read_all", {"query": query})["events"]
            self.assertEqual(
                [(record[4], record[1]) for record in found], [(kept, 1), (kept, 2), (kept, 3), (alone, 4)]
            )

    def test_many_streams_at_once(self) -> None:
        """Appends go on meanwhile."""
        writer = self.connect()
        category = self.new_stream("Crowd").replace("-", "")
        for first in range(0, 2000, 200):
            each = range(first, first + 200)
            writes = [{"stream": f"{category}-{n}", "events": [event(), event()]} for n in each]
            writer.call("append", {"writes": writes})
        writer.call("retention_put", {"category": category, "max_age_s": 1})
        until, query = time.monotonic() + 120, {"query": [{"categories": [category]}]}
        while writer.call("count", query)["count"] > 0:
            self.assertLess(time.monotonic(), until)
            self.append(writer, self.new_stream("Beside"))
            time.sleep(0.05)
        self.assertEqual(writer.call("stream_info", {"stream": f"{category}-7"})["first_version"], 3)


class ToolTest(ToolCase):
    def test_room_on_the_disk(self) -> None:
        """It is looked up while somebody asks."""
        until = time.monotonic() + 60
        while (found := self.good("stats").json())["tables_bytes"] == 0:
            self.assertLess(time.monotonic(), until)
            time.sleep(0.2)
        self.assertLess(found["tables_free_bytes"], found["tables_bytes"])
        self.assertIn("oldest_hidden_ms", found)

    def test_retention(self) -> None:
        stream = self.new_stream()
        for _ in range(4):
            self.event(stream)
        put = ["retention", "put", stream]
        self.assertEqual(self.good(*put, "--max-count", 2, "--max-age", "1d12h").json()["revision"], 1)
        self.assertEqual([event["version"] for event in self.good("read", stream).lines()], [3, 4])
        found = self.good("retention", "get", stream).json()
        self.assertEqual((found["max_count"], found["max_age_s"], found["from"]), (2, 36 * 3600, "stream"))
        self.bad(REFUSED, "at revision 1: revision 0 was expected", "retention", "remove", stream, "--if-revision", 0)
        self.good("retention", "remove", stream, "--if-revision", 1)
        self.assertEqual(self.good("retention", "get", stream).json()["from"], "none")
        category = self.unique("Keep")  # what is kept of it holds for later tests, too
        self.good("retention", "put", category, "--category", "--max-age", "90d")
        self.assertEqual(self.good("retention", "get", category, "--category").json()["max_age_s"], 90 * 86400)
        self.good("retention", "remove", category, "--category")
        alone = self.good("retention", "put", category, "--max-count", 9)
        self.assertIn(f"all streams whose names start with '{category}-'", alone.err)
        self.bad(USAGE, "--max-age or --max-count is required", *put)
        self.bad(USAGE, "such as 30d", *put, "--max-age", "30")
        self.bad(USAGE, "apply only to `retention put`", "retention", "get", stream, "--max-count", 2)
        self.bad(USAGE, "must not contain '-'", "retention", "put", stream, "--category", "--max-count", 2)


if __name__ == "__main__":
    import unittest

    unittest.main()
