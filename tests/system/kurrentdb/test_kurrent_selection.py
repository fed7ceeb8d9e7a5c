"""KurrentDB's filters use the indexes, and return what filtering the unfiltered log returns."""

import itertools
import re
from collections.abc import Iterable
from typing import Any

from annal_rpc import event
from case import STEADY_LEADER, OwnCase
from grpc_client import Channel, GrpcError
from kurrent_case import Calls, events_of, kind, pair, until_caught_up

type Filter = dict[str, dict[str, Any]]
type Entry = tuple[int, str, str]  # position, stream, type

ROUNDS, NOISE = 12, 500


def by_type(**expression: str | list[str]) -> Filter:
    return {"event_type": expression}


def by_stream(regex: str) -> Filter:
    return {"stream_identifier": {"regex": regex}}


def entries(responses: Iterable[Any]) -> list[Entry]:
    return [
        (one.commit_position, one.stream_identifier.stream_name.decode(), pair(one, "type"))
        for one in events_of(responses)
    ]


def accepted(selection: Filter, log: Iterable[Entry]) -> list[Entry]:
    ((key, expression),) = selection.items()
    pattern = re.compile(expression.get("regex") or "|".join("^" + re.escape(each) for each in expression["prefix"]))
    return [entry for entry in log if pattern.search(entry[2 if key == "event_type" else 1])]


INDEXED = (
    by_type(regex="^Rare$"),
    by_type(regex=r"(?i)are\d|^\$"),
    by_type(prefix=["Rare1", "Never"]),
    by_type(prefix=["Never"]),
    by_stream(r"^Order-\d$"),
    by_stream(r"^(?:Order-1|Ord\.er)|^Cart[|(]?-[0-4]"),
    by_stream("^Orders?-"),
)
# A careless search for literal prefixes loses events of these patterns.
SCANNED = (
    *map(by_stream, ("^Order-1|art-", "^(Order)?Cart", "^(Order|)Cart", "^X{0}Cart", "^X*Cart", r"^X[\]|(]|Cart")),
    *map(by_stream, ("^X(?#)?Cart", "(?i)^cart", r"^\$\$|^Cart", r"^\w+t-")),
)


class SelectionCase(Calls, OwnCase):
    nodes = 1
    segments = ()

    def setUp(self) -> None:
        super().setUp()
        self.client = self.connect()
        self.use(self.cluster.leader())

    def use(self, node: Any, **options: str) -> None:
        self.grpc = Channel.to(node, **options)
        self.addCleanup(self.grpc.close)

    def add(self, stream: str, *types: str) -> None:
        self.append(self.client, stream, events=[event(name) for name in types])

    def fill(self, noise_types: int = 1) -> None:
        noise = (f"Noise{number % noise_types}" for number in itertools.count())
        for number in range(ROUNDS):
            self.add(f"Order-{number}", "Rare", f"Rare{number}")
            self.add("Noise-1", *itertools.islice(noise, NOISE))
            self.add(("Cart-%d", "Ord.er-%d", "Orders-%d")[number % 3] % number, "Rare")

    def history(self, start: str | int = "start", **options: Filter) -> list[Entry]:
        call = self.follow(None, start, **options)
        responses = until_caught_up(call)
        call.cancel()
        passed = 0
        for response in responses:
            if kind(response) == "checkpoint":
                self.assertGreaterEqual(response.checkpoint.commit_position, passed)
                passed = response.checkpoint.commit_position
            elif kind(response) == "event":
                self.assertGreater(response.event.commit_position, passed)
                passed = response.event.commit_position
        self.assertEqual(responses[-1].caught_up.position.commit_position, passed)
        return entries(responses)

    def count_fetched(self) -> int:
        return self.client.call("stats")["read_events"]

    def compare(self, selections: Iterable[Filter], is_indexed: bool = False) -> None:
        log = entries(self.fetch(None))
        call = self.follow(None)
        with_deletions = entries(until_caught_up(call))
        call.cancel()
        middle = log[len(log) * 3 // 4][0]
        for selection in selections:
            with self.subTest(selection):
                expected, before = accepted(selection, log), self.count_fetched()
                self.assertEqual(entries(self.fetch(None, count=100, filter=selection)), expected[:100])
                self.assertEqual(entries(self.fetch(None, "end", True, 100, filter=selection)), expected[::-1][:100])
                if is_indexed:
                    self.assertLess(self.count_fetched() - before, len(log) // 2)
                earlier = [entry for entry in reversed(expected) if entry[0] < middle]
                self.assertEqual(entries(self.fetch(None, middle, True, 7, filter=selection)), earlier[:7])
                self.assertEqual(self.history(filter=selection), accepted(selection, with_deletions))


class SelectionTest(SelectionCase):
    def test_results_are_those_of_a_scan_before_and_after_deletions(self) -> None:
        self.fill()
        self.compare(INDEXED, is_indexed=True)
        self.compare(SCANNED)
        for method, stream in ("delete", "Order-7"), ("tombstone", "Order-8"), ("delete", "Order-10"):
            self.client.call("stream_" + method, {"stream": stream})
        self.client.call("stream_undelete", {"stream": "Order-10"})
        self.add("Order-9", "Rare")
        self.compare(INDEXED, is_indexed=True)
        self.compare(SCANNED[-2:])
        # This asks for a checkpoint after each event that the filter tests.
        selection = {**by_type(regex="^Rare$"), "max": 1}
        self.assertLess(len(until_caught_up(self.follow(None, filter=selection))), ROUNDS * NOISE // 2)

    def test_thousands_of_types(self) -> None:
        self.fill(noise_types=2500)
        self.compare(INDEXED[:1], is_indexed=True)
        self.compare([by_type(regex=r"^Noise(1\d\d\d|2[01]\d\d)$")])  # more than a query can name

    def test_a_type_can_first_appear_while_the_client_is_reading(self) -> None:
        self.fill()
        for _ in range(3):  # these exceed the flow control window, so the node must wait within its selection
            self.append(self.client, "Order-0", events=[event("Rare", bytes(100_000)) for _ in range(10)])
        selection = by_type(prefix=["Rare"])
        for number in range(2):  # a deletion changes how subscriptions catch up
            call = self.follow(None, filter=selection)
            responses = [call.receive()]
            while not responses[-1].event.event.data:
                responses.append(call.receive())
            self.add("Order-0", f"RareDuring{number}", "Rare")
            responses += until_caught_up(call)
            self.add("Order-0", f"RareAfter{number}")
            while [entry[2] for entry in entries(responses[-1:])] != [f"RareAfter{number}"]:
                responses.append(call.receive())
            call.cancel()
            self.assertEqual(entries(responses), accepted(selection, entries(self.fetch(None))))
            self.client.call("stream_delete", {"stream": f"Order-{number + 1}"})


class GrantTest(SelectionCase):
    secure = True

    def test_a_narrow_token_gets_the_same_results(self) -> None:
        self.fill(noise_types=100)
        # The token may read nothing of the second filter, and its grants make the third too large for a query.
        grants = ["read:Noise-*", "read:Order-1*", *(f"read:Other{number}-*" for number in range(60))]
        token = self.client.call("token_make", {"token": "narrow", "grants": grants})["token"]
        self.use(self.cluster.leader(), authorization="Bearer " + token)
        self.compare([by_type(regex="^Rare$")], is_indexed=True)
        self.compare([by_stream("^Cart-"), by_type(regex=r"^Noise[12]\d$")])


class FollowerTest(SelectionCase):
    nodes = 3
    settings = STEADY_LEADER

    def test_a_follower_that_is_behind_finds_newer_types(self) -> None:
        follower, selection = self.cluster.followers()[0], by_type(regex="^Rare")
        self.fill()
        follower.stop()
        self.add("Order-0", "RareLater")
        expected = accepted(selection, entries(self.fetch(None)))
        follower.restart()

        def read() -> list[Entry] | None:
            try:
                return entries(self.fetch(None, filter=selection))
            except GrpcError as error:
                self.assertIn(error.status, ("UNAVAILABLE", "DEADLINE_EXCEEDED"))
                return None

        self.use(follower)
        self.assertEqual(self.until(read), expected)
