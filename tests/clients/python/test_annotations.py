"""Annotations at run time: the client's own, and those of an application's event classes."""

import inspect
import sys
import types
import unittest
from decimal import Decimal
from unittest import mock

import annal
from annal._codecs import decoder_for
from annal._registry import Registry

# Every annotation names something that is defined later.
EVENTS = """
from dataclasses import dataclass
from decimal import Decimal

@dataclass
class Placed:
    lines: Lines
    gift: Line | None
    extras: list["Line"]

type Lines = list[Line]

@dataclass
class Line:
    price: Decimal
"""


class AnnotationTest(unittest.TestCase):
    def test_every_public_signature_can_be_inspected(self) -> None:
        """Web frameworks and mock.create_autospec() evaluate annotations, so each name must exist at run time."""
        public = [getattr(annal, name) for name in annal.__all__]
        public += [value for name, value in vars(annal.testing).items() if not name.startswith("_")]
        members = [member for one in public if inspect.isclass(one) for _, member in inspect.getmembers(one)]
        functions = [one for one in public + members if inspect.isfunction(one) and one.__module__.startswith("annal")]
        self.assertIn(annal.Client.update, functions)
        for function in functions:
            with self.subTest(function.__qualname__):
                self.assertIsInstance(inspect.signature(function), inspect.Signature)

    def test_a_generic_alias_binds_its_parameters_by_name(self) -> None:
        type Id[T] = str
        type Same[T] = T
        type ByKey[V, K] = dict[K, V]
        for hint, stored, wanted in (
            (Id[Decimal], "1", "1"),
            (Same[Decimal], "1", Decimal(1)),
            (ByKey[Decimal, str], {"1": "2"}, {"1": Decimal(2)}),
        ):
            self.assertEqual(decoder_for(hint)(stored), wanted)

    def test_event_classes_can_have_deferred_or_string_annotations(self) -> None:
        for header in "", "from __future__ import annotations":
            module = types.ModuleType("events")
            with self.subTest(header), mock.patch.dict(sys.modules, events=module):
                exec(header + EVENTS, vars(module))
                line, registry = module.Line(Decimal("1.50")), Registry([module.Placed], {})
                placed = module.Placed([line], line, [line])
                name, data = registry.encode("Placed", placed)
                event = annal.Event([1, 1, 0, bytes(16), "S-1", name, data, b"", []], registry.decoders)
                self.assertEqual(event.data, placed)
