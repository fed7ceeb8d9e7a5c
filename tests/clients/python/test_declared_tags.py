"""Every way to append sets declared tags. tests/declared_tags compares their text with that of a node's rules."""

from dataclasses import dataclass
from datetime import date, datetime
from decimal import Decimal
from enum import Enum, IntEnum
from uuid import uuid4

from support import NodeCase, in_thread

import annal
from annal import Tag, new, query, tag_of
from annal.testing import given

SEAT = Tag("data.seat", "seat:")


@dataclass
class Sold:
    seat: str


class DeclaredTagsTest(NodeCase):
    def test_every_way_to_append_sets_them(self):
        store = self.connect(
            types={"SeatSold": Sold},
            strict_types=["T"],
            renamed={"SeatSold": annal.Renamed("Old", "Old")},
            metadata=lambda: {"tenant": 7},
            tags={Sold: [SEAT, Tag("metadata.tenant", "tenant:")]},
        )

        def sell(_=None):
            return new(f"Sale-{self.name}", Sold(self.name))

        store.append(sell())
        store.unique(self.name, sell())
        store.decide(self.query, sell)
        store.update(self.stream, lambda state, _: state, sell, 0)
        store.process(f"process-{self.name}", self.query)(sell)
        store.group(f"group-{self.name}", self.query)(sell)
        self.append(1)
        running = in_thread(store.run)
        self.until(lambda: store.count(query(tags=[f"seat:{self.name}", "tenant:7"])) == 6)
        store.stop()
        running.result()

    def test_a_retry_from_before_the_declaration_is_a_duplicate(self):
        for stream, tags in ((self.stream, ()), (None, ()), (None, "own:1")):
            id = uuid4()
            self.store.append(new(stream, Sold("A"), tags=tags, id=id))
            self.assertTrue(self.connect(tags={Sold: SEAT}).append(new(stream, Sold("A"), tags=tags, id=id)).duplicate)

    def test_given_sets_them_and_accepts_earlier_forms_only_as_history(self):
        store = given(self.connect(tags={"Sold": SEAT}), new("S-1", Sold("A")), new("S-1", "Sold"))
        store.decide(query(tags="seat:A"), lambda events: new("S-2", Sold(str(len(events)))))
        store.expect(new("S-2", Sold("1")))
        with self.assertRaisesRegex(ValueError, "Sold from data.seat"):
            store.decide(self.query, lambda _: new("S-1", "Sold"))

    def test_tag_of_spells_a_value_as_the_stored_tag(self):
        area, level = Enum("Area", {"north": "27.4.a"}), IntEnum("Level", {"high": 3})
        store = self.connect(tags={"Noted": Tag("data.value", "v:")})
        for value in area.north, level.high, date(2027, 1, 2), True, -7, 2**70, "é", uuid4(), Decimal("1.50"):
            stored = store.event(position=store.append(new(self.stream, "Noted", {"value": value})).position)
            self.assertEqual(list(stored.tags), [tag_of("v:", value)])
        for value in None, "", 1.5, [1], {"a": 1}, "x" * 255:
            self.assertRaises(ValueError, tag_of, "v:", value)
        for value in datetime(2027, 1, 2), b"bytes":
            self.assertRaises(TypeError, tag_of, "v:", value)

    def test_invalid_declarations_are_rejected(self):
        fields = ("seat", "data.", "data.a[0]", "data[][]", "database", "data" + ".a" * 9)
        for tag in ("data.seat", None, Tag("data.a", "$"), *(Tag(field, "") for field in fields)):
            with self.assertRaisesRegex((TypeError, ValueError), r"tags\['Sold'\]"):
                self.connect(tags={"Sold": tag})
        for options in ({"strict_types": ["Other"]}, {"renamed": {"New": annal.Renamed("Sold", "New")}}):
            with self.assertRaisesRegex(ValueError, "Sold"):
                self.connect(tags={"Sold": SEAT}, **options)
