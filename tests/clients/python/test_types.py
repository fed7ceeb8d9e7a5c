"""Typed events, the metadata hook, erased events, and the state that decide() and update() see."""

import contextvars
import enum
import pickle
from collections.abc import Sequence, Set
from dataclasses import dataclass, field, make_dataclass
from datetime import date, datetime, timedelta, timezone, tzinfo
from decimal import Decimal
from typing import Literal, NamedTuple, Optional, TypedDict, Union
from unittest import mock
from uuid import UUID, uuid4

from support import NodeCase, in_thread, skip_time

import annal
from annal import Codec, Event, new


class Color(enum.Enum):
    RED = 1


class Point(NamedTuple):
    x: int
    on: date


@dataclass(frozen=True)
class Card:
    number: str


@dataclass(frozen=True)
class Voucher:
    number: str
    value: Decimal


@dataclass
class Placed:
    total: Decimal
    payment: Union[Card, Voucher, None] = None
    at: Optional[datetime] = None
    by_seat: dict[int, Color] = field(default_factory=dict)
    by_id: dict[UUID, tuple[int, ...]] = field(default_factory=dict)
    marks: Set[Point] = frozenset()
    kind: Literal["web", "shop"] = "web"
    parts: list["Placed"] = field(default_factory=list)


class TypesTest(NodeCase):
    def test_a_dataclass_comes_back_as_it_was(self):
        placed = Placed(
            Decimal("12.50"),
            Voucher("7", Decimal(3)),
            datetime.now(timezone.utc),
            {3: Color.RED},
            {uuid4(): (1, 2)},
            frozenset([Point(1, date(2026, 1, 2))]),
            "shop",
            [Placed(Decimal(1), Card("9"))],
        )
        store = self.connect(types=[Placed])
        store.append(new(self.stream, placed), new(self.stream, "Other", {"a": 1}))
        found = [(event.type, event.data) for event in store.read(self.stream)]
        self.assertEqual(found, [("Placed", placed), ("Other", {"a": 1})])
        self.assertEqual(next(self.store.read(self.stream)).data["total"], "12.50")

    def test_a_field_comes_back_as_its_own_class_or_is_rejected(self):
        class Line(TypedDict):
            price: Decimal

        def kinds(*fields):
            return [make_dataclass(name, [("amount", int), *more]) for name, more in zip(("In", "Out"), fields)]

        def round_trip(annotation, value):
            kind = make_dataclass("T", [("value", annotation)])
            store = self.connect(types=[kind])
            store.append(new(self.stream, kind(value)))
            self.assertEqual(next(store.read(self.stream, backward=True)).data, kind(value))

        first, second = kinds([("kind", Literal["in"], "in")], [("kind", Literal["out"], "out")])
        round_trip(first | second, second(1))
        round_trip(Literal["cash"] | Card, Card("1"))
        round_trip(Line, {"price": Decimal(1)})
        round_trip(date | str, "soon")
        first, second = kinds([], [])
        self.assertRaises(ValueError, round_trip, list[first | second], [second(1)])
        self.assertRaises(ValueError, round_trip, Card, type("Gold", (Card,), {})("1"))
        self.assertRaises(ValueError, round_trip, Color | None, 7)

    def test_a_dataclass_that_would_be_read_back_changed_is_rejected(self):
        def append(annotation, value, *, upcast=(), **options):
            kind = make_dataclass("T", [("value", annotation, field(compare=False))], **options)
            self.connect(types=[kind], upcast=dict(upcast)).append(new(self.stream, kind(value)))

        def double(event):
            event.value *= 2

        for annotation, value in (
            (object, Card("1")),
            (dict, {"at": date(2026, 1, 2)}),
            (dict, {1: "one"}),
            (list, [(1, 2)]),
            (str | Decimal, Decimal(1)),
            (frozenset[Card], frozenset([type("Gold", (Card,), {})("1")])),
        ):
            self.assertRaises(ValueError, append, annotation, value)
        self.assertRaises(ValueError, append, int, 1, namespace={"__post_init__": double})
        self.assertRaises(ValueError, append, int, 1, upcast={"T": lambda data: {"value": data["value"] * 100}})
        gold = make_dataclass("Gold", [("level", int)], bases=(Card,), frozen=True)
        self.assertRaises(ValueError, self.connect(types=[Card]).append, new(self.stream, "Card", gold("1", 2)))
        self.assertEqual(self.store.count(self.query), 0)
        for annotation, value in ((float, 1), (Decimal, 1), (Decimal, Decimal("NaN")), (Set[int], frozenset([1]))):
            append(annotation, value)

    def test_a_value_may_have_another_form_of_its_declared_type(self):
        def read_back(annotation, value):
            kind = make_dataclass("T", [("value", annotation)])
            store = self.connect(types=[kind])
            store.append(new(self.stream, kind(value)))
            return list(store.read(self.stream))[-1].data.value

        key = uuid4()
        for annotation, value, expected in (
            (Sequence[str], ("a",), ["a"]),
            (dict[str, list[int]] | None, {"a": (1,)}, {"a": [1]}),
            (tuple[int, ...], [1], (1,)),
            (UUID, key.hex, key),
            (date, "2026-01-02", date(2026, 1, 2)),
            (Decimal, 0.1, Decimal("0.1")),
            (Decimal, "1.50", Decimal("1.50")),
            (Card, {"number": "1"}, Card("1")),
        ):
            self.assertEqual(read_back(annotation, value), expected)
        self.assertRaises(ValueError, read_back, Card, {"number": "1", "holder": "Ada"})
        self.assertRaises(ValueError, read_back, object, (1,))

    def test_names_codecs_and_upcasters_combine(self):
        self.store.append(new(self.stream, "card.used", {"no": "1", "later": True}))
        store = self.connect(
            types={"card.used": Card, "Moved": Codec(lambda z: [z.real, z.imag], lambda pair: complex(*pair))},
            upcast={"card.used": lambda data: {"number": data.get("no"), **data}},
        )
        store.append(new(self.stream, Card("2")), new(self.stream, "Moved", 1 + 2j))
        found = [(event.type, event.data) for event in store.read(self.stream)]
        self.assertEqual(found, [("card.used", Card("1")), ("card.used", Card("2")), ("Moved", 1 + 2j)])
        self.assertEqual(pickle.loads(pickle.dumps(next(store.read(self.stream)))).data, Card("1"))

    def test_data_that_could_not_be_read_back_is_not_stored(self):
        store = self.connect(types=[Card])
        for data in ({"no": "1"}, None, [1]):
            self.assertRaises(ValueError, store.append, new(self.stream, "Card", data))
        self.assertEqual(store.count(self.query), 0)
        self.assertRaises(TypeError, new, self.stream, Card)
        self.assertRaises(TypeError, annal.connect, types=["Card"])
        self.assertRaises(ValueError, annal.connect, types=[Card, Card])

    def test_an_event_can_be_built_from_its_fields(self):
        event = Event.of(Card("1"), stream="Order-7", version=2, metadata={"by": "me"}, tags="a:b")
        self.assertEqual((event.type, event.data, event.category, event.tags), ("Card", Card("1"), "Order", ["a:b"]))
        fields = {name: getattr(event, name) for name in ("id", "stream", "version", "created", "metadata", "tags")}
        self.assertEqual(Event.of(event.type, event.data, **fields), event)
        self.assertTrue(Event.of("T", erased=True).erased)

    def test_erased_events_say_so_and_only_a_replacement_is_converted(self):
        store = self.connect(types=[Card], upcast={"Card": lambda data: {"number": data["number"]}})
        last = store.append([new(self.stream, Card(number)) for number in "123"]).position
        store.erase(stream=self.stream, versions=[1])
        store.erase(stream=self.stream, versions=[2], replacement={"number": "gone"})
        seen = {"read": list(store.read(self.stream)), "load": store.load(self.stream).events, "process": []}
        seen["follow"] = next(batch for batch in store.follow(self.stream) if batch)
        store.decide(self.query, lambda events: seen.update(decide=events))
        store.update(self.stream, lambda state, event: [*state, event], lambda state: seen.update(update=state), [])
        store.process(self.name, self.query)(seen["process"].append)
        in_thread(store.run)
        store.checkpoint_wait(self.name, last)
        for where, events in seen.items():
            found = [(event.erased, event.data) for event in events]
            self.assertEqual(found, [(True, None), (True, Card("gone")), (False, Card("3"))], where)

    # ---- the metadata hook ----

    def test_the_hook_adds_the_callers_context_without_overriding_or_changing_events(self):
        trace = contextvars.ContextVar("trace", default=None)
        store = self.connect(metadata=trace.get)
        store.append(new(self.stream, "T"))
        trace.set({"traceparent": "00-1", "by": "hook"})
        events = [new(self.stream, "T", metadata=metadata) for metadata in (None, {"by": "me"}, [1], Card("1"))]
        store.append(events)
        added = trace.get()
        expected = [None, added, {**added, "by": "me"}, [1], {**added, "number": "1"}]
        self.assertEqual([event.metadata for event in store.read(self.stream)], expected)
        self.assertEqual([event.metadata for event in events[:2]], [None, {"by": "me"}])
        trace.set({"traceparent": "00-2"})
        self.assertTrue(store.append(new(self.stream, "T", id=event.id) for event in events).duplicate)
        trace.set("00-3")
        self.assertRaises(TypeError, store.append, new(self.stream, "T"))

    def test_a_process_keeps_the_correlation_id_of_the_cause(self):
        store = self.connect(metadata=lambda: {"correlation_id": "worker", "host": "h"})
        store.process(self.name, self.query)(lambda event: new(f"Out-{self.name}", "T"))
        in_thread(store.run)
        cause = new(self.stream, "T", metadata={"correlation_id": "request"})
        store.checkpoint_wait(self.name, store.append(cause).position)
        expected = {"correlation_id": "request", "causation_id": str(cause.id), "host": "h"}
        self.assertEqual(next(store.read(f"Out-{self.name}")).metadata, expected)

    # ---- decisions ----

    def sell(self, seat, fold, initial, **options):
        def decision(sold):
            return None if seat in sold else new(self.stream, "Sold", seat)

        return self.store.update(self.stream, fold, decision, initial, snapshot_every=1, snapshot_type="", **options)

    def test_state_that_a_snapshot_would_change_is_rejected_before_the_append(self):
        self.append(1)
        for fold in (
            lambda sold, event: {event.data: "sold"},
            lambda sold, event: {"seats": (event.data,)},
            lambda sold, event: {"seats": {event.data}},
            lambda sold, event: {"price": Decimal(1)},
            lambda sold, event: {"on": date.today()},
            lambda sold, event: {"card": Card("1")},
            lambda sold, event: {"lock": object()},
        ):
            self.assertRaises(TypeError, self.sell, 2, fold, {})
        self.assertEqual(self.store.count(self.query), 1)

    def test_state_with_more_than_its_json_form_is_rejected(self):
        @dataclass
        class Hall:
            name: str = ""

            def __post_init__(self):
                self.sold = set()

            def __contains__(self, seat):
                return seat in self.sold

        class Zone(tzinfo):
            def utcoffset(self, when):
                return timedelta(hours=2 if 3 < when.month < 11 else 1)

        self.append(1)
        self.assertRaises(TypeError, self.sell, 1, lambda hall, event: hall.sold.add(event.data) or hall, Hall())
        opens = [datetime(2026, 6, 1, tzinfo=Zone())]
        self.assertRaises(TypeError, self.sell, 1, lambda *_: opens, [], snapshot_codec=list[datetime])
        self.assertEqual(self.store.count(self.query), 1)

    def test_snapshots_use_codecs(self):
        for initial, fold, codec in (
            ({}, lambda sold, event: {**sold, event.data: Card("1")}, dict[int, Card]),
            (set(), lambda sold, event: sold | {event.data}, None),
            (range(0), lambda sold, event: range(event.data + 1), Codec(len, range)),
        ):
            self.stream += "x"
            sold = [self.sell(seat, fold, initial, snapshot_codec=codec) is not None for seat in (1, 2, 3, 1)]
            self.assertEqual(sold, [True, True, True, False])
            self.assertEqual(self.store.snapshot_get(self.stream).version, 2)

    def test_the_snapshot_of_another_state_class_is_ignored(self):
        @dataclass
        class Seats:
            taken: frozenset[int] = frozenset()

        def sell(seat):
            def decision(seats):
                return None if seat in seats.taken else new(self.stream, "T", seat)

            return self.store.update(
                self.stream,
                lambda seats, event: Seats(seats.taken | {event.data}),
                decision,
                Seats(),
                snapshot_every=9,
                snapshot_type="",
            )

        self.append(1, 2)
        self.store.snapshot_put(self.stream, 2, {"count": 2})
        self.assertIsNone(sell(1))
        self.store.snapshot_put(self.stream, 2, {"taken": [7, 2, 1]})  # the order of a set does not matter
        self.assertIsNone(sell(7))

    def test_an_event_that_cannot_be_decoded_is_named(self):
        position = self.append({"unknown": 1})
        event = next(self.connect(types={"T": Card}).read(self.stream))
        with self.assertRaisesRegex(ValueError, f"{position}.*{self.stream}"):
            _ = event.data

    def test_a_snapshot_has_the_state_from_before_the_decision(self):
        def decision(seats):
            seats.append("not stored yet")
            return new(self.stream, "T", 2)

        self.append(1)
        self.store.update(
            self.stream, lambda seats, event: [*seats, event.data], decision, [], snapshot_every=1, snapshot_type="v1"
        )
        self.assertEqual(self.store.snapshot_get(self.stream).data, [1])

    def test_a_snapshot_that_cannot_be_read_or_stored_does_not_fail_the_update(self):
        self.append(1)
        self.store.snapshot_put(self.stream, 1, b"\xff")
        appended = self.sell(2, lambda sold, event: ["x" * (5 << 20)], [])
        self.assertEqual((appended.version, len(self.logged)), (2, 2))

    def test_a_slow_decision_is_stored_and_reported(self):
        def decision(_):
            skip_time(self, 61)
            return new(self.stream, "T")

        with mock.patch.object(self.store._client, "_call", wraps=self.store._client._call) as call:
            self.store.decide(self.query, decision, timeout=60)
        self.assertEqual([timeout for (method, _, timeout), _ in call.call_args_list if method == "append"], [60])

    def test_a_retry_forgets_deleted_events(self):
        def pay_out(balance):
            if balance == 100:
                self.store.stream_delete(self.stream)
                self.append(5)
            return new(self.stream, "T", -balance)

        for pay in (
            lambda: self.store.update(self.stream, lambda total, one: total + one.data, pay_out, 0),
            lambda: self.store.decide(self.query, lambda events: pay_out(sum(one.data for one in events))),
        ):
            self.append(100)
            pay()
            self.assertEqual([event.data for event in self.store.read(self.stream)], [5, -5])

    def test_a_stream_that_is_recreated_between_two_pages_is_read_again(self):
        def fold(total, event):
            if event.version == 1:
                self.store.stream_delete(self.stream)
                self.append(5)
            return total + event.data

        self.append(*[1] * 1001)
        totals = []
        self.store.update(self.stream, fold, totals.append, 0)
        self.assertEqual(totals, [5])
