"""KurrentDB's catch-up subscribers hear of deletions, and lose no link to the events that their filter rejects."""

import json
from concurrent.futures import ThreadPoolExecutor

from annal_rpc import event
from kurrent_case import StreamsCase, events_of, next_event, pair, until_caught_up

LAST = 2**63 - 1


class DeletionNoticeTest(StreamsCase):
    def setUp(self) -> None:
        super().setUp()
        self.category = self.new_category()
        self.soft, self.hard = f"{self.category}-soft", f"{self.category}-hard"
        self.append(self.client, self.soft)
        self.start = self.append(self.client, self.hard)[0]["position"]

    def delete(self) -> None:
        self.native("stream_delete", stream=self.soft)
        self.native("stream_tombstone", stream=self.hard)

    def test_all_has_system_events_both_live_and_in_history(self) -> None:
        live = self.follow(None, self.start)
        until_caught_up(live)
        self.delete()
        history = events_of(until_caught_up(self.follow(None, self.start)))
        for events in history, [next_event(live).event for _ in range(2)]:
            self.assertEqual(
                [(one.stream_identifier.stream_name.decode(), pair(one, "type"), one.data) for one in events],
                [("$$" + self.soft, "$metadata", b'{"$tb":%d}' % LAST), (self.hard, "$streamDeleted", b"")],
            )

    def test_history_lacks_a_deletion_that_was_undone(self) -> None:
        for stream in self.soft, self.hard:
            self.native("stream_delete", stream=stream)
        self.native("stream_undelete", stream=self.soft)
        self.append(self.client, self.hard)
        events = events_of(until_caught_up(self.follow(None, self.start)))
        self.assertEqual([one.stream_identifier.stream_name.decode() for one in events], ["$$" + self.hard, self.hard])

    def test_a_filter_applies_to_them(self) -> None:
        self.delete()
        by_stream, by_type = {"stream_identifier": {"prefix": [self.category]}}, {"event_type": {"regex": r"^[^\$]"}}
        for selection, count in (by_stream, 1), (by_type, 0):
            self.assertEqual(len(events_of(until_caught_up(self.follow(None, self.start, filter=selection)))), count)

    def test_a_category_has_deleted_links(self) -> None:
        self.delete()
        call = self.follow(f"$ce-{self.category}", resolve_links=True)
        soft, hard = next_event(call), next_event(call)
        self.assertEqual((pair(soft.event, "type"), hard.HasField("event")), ("$metadata", False))
        self.assertEqual(
            [(one.link.data.decode(), json.loads(one.link.custom_metadata)) for one in (soft, hard)],
            [
                (f"0@$${self.soft}", {"$o": self.soft, "$deleted": -1}),
                (f"{LAST}@{self.hard}", {"$o": self.hard, "$deleted": -1}),
            ],
        )

    def test_a_slow_subscriber_gets_them_in_order(self) -> None:
        call = self.follow(None, self.start)
        until_caught_up(call)
        for step in (lambda: None, self.delete):
            step()
            for _ in range(10):
                self.append(self.client, self.stream, events=[event("T", bytes(10_000)) for _ in range(10)])
        types = [pair(next_event(call).event, "type") for _ in range(202)]
        self.assertEqual(types, ["T"] * 100 + ["$metadata", "$streamDeleted"] + ["T"] * 100)


class CountedLinkTest(StreamsCase):
    def test_rejected_events_crowd_out_no_link(self) -> None:
        def write(number: int) -> None:
            connection, target = self.connect(self.cluster.leader()), f"{self.stream}-{number}"
            for _ in range(10):
                link = {"stream": links, "events": [event("$>", f"0@{self.stream}".encode())]}
                large = {"stream": target, "events": [event("T", bytes(100_000))]}
                connection.call("append", {"writes": [link, large]})

        self.append(self.client, self.stream)
        links = f"{self.new_category()}-links"
        self.native("retention_put", stream=links, max_count=1)
        call = self.follow(None, "end", resolve_links=True, filter={"stream_identifier": {"regex": "-links?$"}})
        until_caught_up(call)
        with ThreadPoolExecutor(6) as pool:
            list(pool.map(write, range(6)))
        for revision in range(60):
            self.assertEqual(next_event(call).link.stream_revision, revision)
