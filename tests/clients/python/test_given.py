"""annal.testing.given() runs decisions without a server, on the events that a server would select."""

import asyncio
import functools
import operator
import random
import time
import unittest
from dataclasses import dataclass
from uuid import UUID

from support import NodeCase

import annal
from annal import new, query
from annal.testing import given


@dataclass
class Sold:
    seat: int


def sell(store, seat, read="seat", written="seat"):
    sold = new(f"Sale-{seat}", Sold(seat), tags=f"{written}:{seat}", metadata={"by": "test"})
    return store.decide(query(types="Sold", tags=f"{read}:{seat}"), lambda events: None if events else sold)


class GivenTest(unittest.TestCase):
    def setUp(self):
        renamed = {"Sold": annal.Renamed("Bought", "Sold")}
        self.client = self.enterContext(annal.connect(types=[Sold], renamed=renamed, strict_types=True))
        self.store = given(self.client, new("Sale-1", "Bought", {"seat": 1}, tags="seat:1"))

    def test_a_decision_sees_the_given_events_and_its_own(self):
        self.assertEqual([sell(self.store, 1), sell(self.store, 2).position, sell(self.store, 2)], [None, 2, None])
        self.store.expect(new("Sale-2", Sold(2), tags="seat:2"))
        self.store.expect()
        self.assertFalse(any(node.link for node in self.client._client._machine.nodes))

    def test_only_the_events_of_decisions_have_the_current_time(self):
        began, seen = time.time_ns(), []
        sell(self.store, 2)
        self.store.decide(query(types="Sold"), seen.extend)
        self.assertEqual([event.created_ns >= began for event in seen], [False, True])

    def test_a_wrong_tag_in_the_query_fails(self):
        sell(self.store, 1, read="saet")
        self.assertRaisesRegex(AssertionError, "(?s)no events.*Sold in Sale-1", self.store.expect)

    def test_each_difference_in_the_result_fails(self):
        right = {"stream": "Sale-2", "type": "Sold", "data": {"seat": 2}, "tags": "seat:2"}
        for wrong in {"stream": "S"}, {"type": "T"}, {"data": {"seat": 3}}, {"tags": "t"}, {"metadata": {}}:
            store = given(self.client)
            sell(store, 2)
            self.assertRaises(AssertionError, store.expect, new(**right | wrong))

    def test_update_folds_one_stream_and_rejects_unknown_types(self):
        store = given(self.client, new("A", Sold(1)), new("B", Sold(2)), new("A", Sold(4)), new("C", "Surprise"))
        add = lambda total, event: total + event.data.seat  # noqa: E731
        sold = store.update("A", add, lambda total: new("A", Sold(total)), 0, snapshot_every=1, snapshot_type="v1")
        self.assertEqual(sold.version, 3)
        store.expect(new("A", Sold(5)))
        self.assertRaises(annal.UnknownEventType, store.update, "C", add, self.fail, 0)

    def test_an_async_client_gives_an_async_stand_in(self):
        store = given(annal.AsyncClient(types=[Sold]))
        asyncio.run(sell(store, 2))
        store.expect(new("Sale-2", Sold(2), tags="seat:2"))


class MatchingTest(NodeCase):
    def test_generated_queries_select_what_the_server_selects(self):
        draw = random.Random(64)
        streams = ["A", "A-", "A-1", "A-12", "A-1-2", "AB-1", "a-1", "B-1", "-1", "É-1"]
        names = {"types": ["T", "t", "TT", "Old", "New"], "tags": ["x", "x:1", "x:12", "y", "é"], "streams": streams}
        names["categories"] = ["A", "AB", "a", "B", "É", "C"]
        events = [
            new(draw.choice(streams), draw.choice(names["types"]), n, draw.sample(names["tags"], draw.randrange(4)))
            for n in range(200)
        ]
        store = self.connect(renamed={"New": annal.Renamed("Old", "New")})
        store.append(events)
        stand_in, sizes = given(store, events), set()

        def item():
            parts = {part: draw.sample(some, draw.randint(1, 2)) for part, some in names.items() if draw.random() < 0.3}
            prefix = draw.choice([None] * 8 + ["A", "A-", "A-1", "É"])
            return query(**parts, **({"stream_prefix": prefix} if prefix else {}))

        for _ in range(500):
            wanted, found = functools.reduce(operator.or_, [item() for _ in range(draw.randint(1, 3))]), ([], [])
            store.decide(wanted, found[0].extend)
            stand_in.decide(wanted, found[1].extend)
            served, selected = ([(one.stream, one.version, one.type, one.data) for one in some] for some in found)
            self.assertEqual(selected, served, wanted)
            sizes.add(len(served))
        self.assertGreater(len(sizes), 50)


class IdTest(NodeCase):
    def test_generated_ids_have_the_outcome_that_they_have_on_the_server(self):
        def outcome(store, events):
            try:
                appended = store.decide(query(tags="none"), lambda _: events)
            except annal.EventIdConflict:
                return "conflict", {}
            return "duplicate" if appended.duplicate else "new", appended.versions

        draw, seen = random.Random(6), set()
        store = self.connect()
        stand_in = given(store)
        for step in range(400):
            ids = [UUID(int=step // 8 * 3 + n) for n in draw.sample((1, 2, 3), draw.randint(1, 2))]
            events = [new(draw.choice(["Id-1"] * 4 + ["Id-2"]), "Paid", id=one) for one in ids]
            served = outcome(store, events)
            self.assertEqual(outcome(stand_in, events), served, step)
            seen.add(served[0])
        self.assertEqual(seen, {"new", "duplicate", "conflict"})
