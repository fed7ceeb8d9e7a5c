"""Data is stored and read as it was given, or the call fails."""

import enum
from dataclasses import dataclass
from datetime import UTC, datetime
from decimal import Decimal
from types import MappingProxyType
from unittest import mock

from support import NodeCase

import annal
from annal import Tag, new, query, tag_of
from annal.testing import given

LONG = "12345678901234567890.123456789"
Room = enum.Enum("Room", {"BLUE": "blue"})


@dataclass
class Paid:
    amounts: list[Decimal | None]
    rate: float


@dataclass
class Measured:
    rate: float


@dataclass
class Priced:
    prices: frozendict[str, Decimal]


class ExactDataTest(NodeCase):
    def test_a_decimal_gets_all_digits_of_a_json_number_and_a_float_stays_a_float(self) -> None:
        for rate in "0.10000000000000001", LONG:
            stored = f'{{"amounts": [{LONG}, 0.1, null], "rate": {rate}}}'.encode()
            position = self.store.append(new(self.stream, "Paid", stored)).position
            data = self.connect(types=[Paid]).event(position=position).data
            self.assertEqual(data, Paid([Decimal(LONG), Decimal("0.1"), None], float(rate)))
            self.assertIs(type(data.rate), float)

    def test_floats_are_parsed_once_unless_a_decimal_may_be_rounded(self) -> None:
        self.store.append(
            new(self.stream, "Measured", f'{{"rate": {LONG}}}'.encode()),
            new(self.stream, "Paid", {"amounts": ["1.5"], "rate": 1 / 3, "ns": 1 << 60}),
        )
        with mock.patch("annal._events.with_exact_decimals", side_effect=AssertionError):
            found = [event.data.rate for event in self.connect(types=[Measured, Paid]).read(self.stream)]
        self.assertEqual(found, [float(LONG), 1 / 3])

    def test_any_mapping_is_a_json_object(self) -> None:
        store, priced = self.connect(types=[Priced], metadata=lambda: {"tenant": 7}), Priced(frozendict(a=Decimal(1)))
        store.append(new(self.stream, priced, metadata=kind({"by": "me"})) for kind in (frozendict, MappingProxyType))
        found = [(event.data, event.metadata) for event in store.read(self.stream)]
        self.assertEqual(found, [(priced, {"tenant": 7, "by": "me"})] * 2)

    def test_a_frozendict_can_be_a_state(self) -> None:
        self.append("a")
        seen = []
        for _ in range(2):
            self.store.update(
                self.stream,
                lambda state, event: state | {event.data: event.version},
                lambda state: seen.append(state) or new(self.stream, "T", "b"),
                frozendict(),
                snapshot_every=1,
                snapshot_type="v1",
            )
        self.assertEqual((type(seen[1]), seen[1]), (frozendict, {"a": 1, "b": 2}))

    def test_a_masked_event_is_upcast_or_raises(self) -> None:
        store = self.connect(upcast={"T": lambda data: {"name": data["name"].upper(), "cents": 100 * data["euros"]}})
        last = self.append({"name": "Anna", "euros": 2}, {"name": "Anna", "euros": 3})
        for position, placeholder in (last - 1, "x"), (last, None):
            self.store.erase(positions=[position], mask={"data.name": placeholder})
        accepted, rejected = store.read(self.stream)
        self.assertEqual(accepted.data, {"name": "X", "cents": 200})
        self.assertRaises(ValueError, getattr, rejected, "data")

    def test_a_query_that_misspells_a_declared_tag_fails_before_the_append(self) -> None:
        store = self.connect(tags={"Booked": Tag("data.rooms[]", "room:")})
        for value in Room.BLUE, True, datetime(2027, 1, 1, tzinfo=UTC):
            wrong, booked = query(tags=f"room:{value}"), new(self.stream, "Booked", {"rooms": [value]})
            for deciding in store, given(store):
                self.assertRaisesRegex(ValueError, "would miss", deciding.decide, wrong, lambda _, one=booked: one)
            self.assertRaisesRegex(ValueError, "would miss", store.append, booked, condition=annal.Condition(wrong))
        self.assertEqual(store.count(self.query), 0)
        both = query(tags=f"room:{Room.BLUE}") | query(tags=tag_of("room:", Room.BLUE)) | query(tags="room:red")
        self.assertEqual(store.decide(both, lambda _: new(self.stream, "Booked", {"rooms": [Room.BLUE]})).version, 1)

    def test_a_tag_that_only_the_queried_type_declares_is_checked_too(self) -> None:
        store = self.connect(tags={"Blocked": Tag("data.room", "room:")})
        blocked, booked = query(types="Blocked", tags=f"room:{Room.BLUE}"), new(self.stream, "T", {"room": Room.BLUE})
        self.assertRaisesRegex(ValueError, "tag_of", store.decide, blocked, lambda _: booked)
