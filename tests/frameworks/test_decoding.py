"""Generated event types give the same values, errors, stored bytes and calls of user code as in release 1.3.

There are two exceptions: a placeholder that the type rejects is an error, and a Decimal gets all digits of a number.

SEEDS=5000 runs more types.
"""

import collections
import dataclasses
import enum
import importlib.util
import json
import os
import random
import re
import subprocess
import sys
import tempfile
import typing
import unittest
from collections import abc
from datetime import date, datetime, time
from decimal import Decimal
from pathlib import Path
from uuid import UUID

ROOT = Path(__file__).resolve().parents[2]
sys.path.insert(0, str(ROOT / "client" / "python"))

import pydantic  # noqa: E402

import annal  # noqa: E402

RELEASE = "58fee1f8"
SEEDS = int(os.environ.get("SEEDS", 300))
calls = []  # what constructors, validators and upcasters have seen


class Color(enum.Enum):
    RED = 1
    BLUE = "blue"


@dataclasses.dataclass
class Tree:
    children: list["Tree"]


@dataclasses.dataclass
class Unresolved:
    part: "Missing"  # noqa: F821


@dataclasses.dataclass
class Swapped:
    a: int
    b: int

    def __init__(self, b, a):
        self.a, self.b = a, b


KEYS = [(str, "a"), (int, "7"), (Color, "1"), (date, "2026-01-02"), (UUID, str(UUID(int=5)))]
LEAVES = [
    *((type(value), value) for value in (7, 1.5, "é\n", True, None, [1], {"a": 1}, 1 << 70)),
    *((Decimal, value) for value in ("1.50", 1.5, 7)),
    *((kind, "2026-01-02") for kind in (str, date, datetime, typing.NewType("Day", date), typing.Annotated[date, 1])),
    (datetime, "2026-01-02T03:04:05Z"),
    (time, "03:04:05"),
    (UUID, str(UUID(int=5))),
    (Color, "blue"),
    (typing.Any, {"a": [1.5]}),
    (typing.Literal["a", Color.RED], "a"),
    (tuple, [1, 2]),
    (frozenset[Color], [1]),
    (Swapped, {"a": 1, "b": 2}),
    (Tree, {"children": [{"children": []}]}),
]
UNDECODABLE = [(Unresolved, {}), (typing.Literal[b"a"], "a"), (typing.SupportsAbs[int], None), (bytes, "a")]
WRONG = [None, 0, 1.5, "", "a", True, [], [None], {}, {"a": 1}]
LONG_NUMBERS = [b"0.12345678901234567890123", b"12345678901234567890.0"]
NUMBERS = [*b"1.50 15e-1 1E2 -0 -0.0 1e400 1e-400 NaN".split(), *LONG_NUMBERS]


def note(value):
    calls.append(repr(value))
    return value


def draw_type(draw, depth, in_model):
    """Returns an annotation, and data that fits it."""
    if depth == 0 or draw.random() < 0.3:
        return draw.choice(LEAVES if in_model else LEAVES + UNDECODABLE)
    if draw.random() < 0.25:
        return draw_class(draw, depth - 1, in_model or draw.random() < 0.2)
    (a, x), (b, y), (key, text) = (*(draw_type(draw, depth - 1, in_model) for _ in range(2)), draw.choice(KEYS))
    choices = [
        *((kind, [x, x]) for kind in (list[a], abc.Sequence[a], tuple[a, ...])),
        *((kind[key, a], {text: x}) for kind in (dict, abc.Mapping, collections.OrderedDict)),
        *((typing.Union[pair], draw.choice([x, y])) for pair in ((a, b), (b, a), (a, None))),  # noqa: UP007
        (tuple[a, b], [x, y]),
        (abc.Set[key], [text]),
        (typing.NamedTuple("Pair", [("a", a), ("b", b)]), [x, y]),
    ]
    return draw.choice(choices if in_model else [*choices, (typing.TypedDict("Named", {"a": a}), {"a": x, "b": y})])


def draw_class(draw, depth, is_model):
    parts = {name: draw_type(draw, depth, is_model) for name in "abcd"[: draw.randint(1, 4)]}
    data = {name: value for name, (_, value) in parts.items()}
    if is_model:
        fields = {name: (kind, draw.choice([..., None])) for name, (kind, _) in parts.items()}
        validate = draw.choice([pydantic.model_validator, lambda mode: pydantic.field_validator("a", mode=mode)])
        validators = {"note": validate(mode=draw.choice(["before", "after"]))(note)}
        config = {"strict": draw.random() < 0.2, "extra": draw.choice(["ignore", "allow", "forbid"])}
        return pydantic.create_model("Model", __config__=config, __validators__=validators, **fields), data
    mixed = [{}, {"default": None, "kw_only": True}, {"default": None, "init": False}]
    options = draw.choice([[{}], [{"default": None}], mixed])
    fields = [(name, kind, dataclasses.field(**draw.choice(options))) for name, (kind, _) in parts.items()]
    flags = {name: draw.random() < 0.3 for name in ("frozen", "slots", "kw_only")}
    return dataclasses.make_dataclass("Data", fields, namespace={"__post_init__": note}, **flags), data


def mutate(draw, data):
    if draw.random() < 0.12:
        return draw.choice(WRONG)
    if isinstance(data, dict):
        pairs = [(key, mutate(draw, part)) for key, part in data.items() if draw.random() < 0.9]
        return dict(draw.sample(pairs, len(pairs))) | ({"z": 1} if draw.random() < 0.1 else {})
    return [mutate(draw, part) for part in data if draw.random() < 0.9] if isinstance(data, list) else data


def compact(data):
    return json.dumps(data, ensure_ascii=False, separators=(",", ":")).encode()


def other_spellings(data):
    """Returns payloads that only other writers produce."""
    text = compact(data)
    payloads = [b"", text[:-1], text + b"x", text + b"\n", b"\xef\xbb\xbf" + text, text.decode().encode("utf-16-le")]
    payloads += [json.dumps(data, indent=1).encode(), text.replace(b'{"a":', b'{"a":[[]],"a":')]
    payloads += [text.replace("é".encode(), other) for other in (b"\\ud800", b"\xff")]
    return sorted({*payloads, *(re.sub(rb'(?<!")1\.5', number, text) for number in NUMBERS)} - {text})


def outcome(client, kind, style, payload, erased):
    """Reads an event, and encodes its data again. Returns all that an application could observe."""
    upcasters = {"upcast": note, "envelope": client.with_envelope(lambda data, about: note((data, about.type))[0])}
    upcast = {"T": upcasters[style]} if style in upcasters else {}
    registry = client._registry.Registry({"T": kind}, upcast, {"T": client.Renamed("Former", "T")})
    stored = "Former" if style == "renamed" else "T"
    event = client.Event([1, 1, 0, bytes(16), "S-1", stored, payload, b"", []], registry.decoders)
    if erased:
        event.mark_erased()
    calls.clear()
    seen = {}
    try:
        seen["value"] = repr(event.data)
        seen["stored"] = registry.encode("T", event.data)
    except Exception as error:
        seen["error"] = (type(error).__name__, str(error), type(error.__cause__).__name__)
    return seen, list(calls)


def rounded(text):
    """Replaces each Decimal in the text with the nearest float."""
    return re.sub(r"Decimal\('([^']+)'\)", lambda found: repr(float(found[1])), text)


class Decoding(unittest.TestCase):
    maxDiff = None

    @classmethod
    def setUpClass(cls):
        command = ["git", "-C", ROOT, "archive", f"{RELEASE}:client/python/annal"]
        archive = subprocess.run(command, stdout=subprocess.PIPE)
        if archive.returncode:
            raise unittest.SkipTest(f"this clone lacks the commit {RELEASE}; run `git fetch --unshallow`")
        directory = cls.enterClassContext(tempfile.TemporaryDirectory())
        subprocess.run(["tar", "--extract", "--directory", directory], input=archive.stdout, check=True)
        spec = importlib.util.spec_from_file_location("released", f"{directory}/__init__.py")
        cls.released = sys.modules["released"] = importlib.util.module_from_spec(spec)
        spec.loader.exec_module(cls.released)

    def compare(self, kind, payload, style="plain", erased=False):
        old, new = (outcome(client, kind, style, payload, erased) for client in (self.released, annal))
        if erased and "which was erased" in str(new[0].get("error")):
            self.assertEqual((old[0]["value"], "value" in new[0]), (repr(json.loads(payload)), False))
            return new[0]
        if any(number in payload for number in LONG_NUMBERS) and "Decimal(" in old[0].get("value", ""):
            self.assertEqual(rounded(old[0]["value"]), rounded(new[0]["value"]), payload)
            return new[0]
        self.assertEqual(old[0], new[0], payload)
        self.assertEqual(old[1], new[1], payload)
        return new[0]

    def test_generated_types(self):
        counts = collections.Counter()
        for seed in range(SEEDS):
            draw, is_model = random.Random(seed), seed % 3 == 0
            kind, data = draw_class(draw, draw.randint(0, 3), is_model)
            style = draw.choice(["plain"] * 4 + ["upcast", "envelope", "renamed"])
            with self.subTest(seed=seed):
                for one in [data, *(mutate(draw, data) for _ in range(8))]:
                    counts.update(list(self.compare(kind, compact(one), style, erased=draw.random() < 0.15)))
                for payload in other_spellings(data):
                    self.compare(kind, payload, style)
        self.assertGreater(min(counts[name] for name in ("value", "stored", "error")), SEEDS)

    def test_numbers_of_other_writers(self):
        for kind in (Decimal, float, int, str, typing.Any):
            model = pydantic.create_model("Model", a=(kind, ...), __config__={"coerce_numbers_to_str": True})
            for number in NUMBERS:
                with self.subTest(kind=kind, number=number):
                    seen = self.compare(model, b'{"a":%s}' % number)
                    if kind is Decimal and number in LONG_NUMBERS:
                        self.assertEqual(seen["value"], f"Model(a=Decimal('{number.decode()}'))")

    def test_an_overridden_parser_gets_the_same_text(self):
        class Model(pydantic.BaseModel):
            a: int

            @classmethod
            def model_validate_json(cls, text):
                return super().model_validate_json(note(text))

        self.assertEqual(self.compare(Model, b'{"a":1}')["value"], "Model(a=1)")


if __name__ == "__main__":
    unittest.main(warnings="ignore")  # pydantic warns when it serializes the mutated values
