"""The fast encoder gives the same bytes, errors, warnings and calls of application code as the general path.

Classes and values are generated from seeds. SEEDS=5000 runs more.
"""

import dataclasses
import enum
import math
import os
import struct
import unittest
import warnings
from collections import Counter
from contextlib import suppress
from datetime import date, datetime, timedelta, timezone, tzinfo
from decimal import Decimal
from functools import partial, wraps
from random import Random
from typing import Annotated, Any, Callable, Literal, NewType, Union
from unittest import mock
from uuid import UUID

import pydantic  # type: ignore[import-not-found]

from annal import Event, _registry

SEEDS = int(os.environ.get("SEEDS", 600))
VALUES_PER_CLASS = 12
Generated = tuple[Any, Callable[[], Any]]  # an annotation, and a function that draws a value for it
calls: list[str] = []  # of application code

Text, Number, Items, Moment = (type("Subclass", (base,), {}) for base in (str, int, list, datetime))
Name = NewType("Name", str)


class Color(enum.Enum):
    RED = 1
    CRIMSON = 1
    BLUE = 'bl"ue'
    NONE = None
    PAIR = (1, 2)
    HUGE = 1 << 70


class Size(str, enum.Enum):
    SMALL = "s"


class Level(enum.IntEnum):
    LOW = 1


class Access(enum.IntFlag):
    READ = 1
    WRITE = 2


class Shifted(enum.Enum):
    """Each member is read back as the next one."""

    ONE = 1
    TWO = 2

    @property
    def value(self) -> int:
        return self._value_ + 1


class Seasonal(tzinfo):
    """Like ZoneInfo, it has an offset only for a given time, and repeats an hour."""

    def __init__(self, has_offset: bool) -> None:
        self.has_offset = has_offset

    def utcoffset(self, when: datetime | None) -> timedelta | None:
        return timedelta(hours=1 - when.fold) if when and self.has_offset else None

    def dst(self, when: datetime | None) -> None:
        return None

    def tzname(self, when: datetime | None) -> None:
        return None


OFFSETS = [0, 3600, -1800, 86340, -86340, 30, -3601, 0.5]
ZONES = [None, timezone.utc, Seasonal(True), Seasonal(False), *(timezone(timedelta(seconds=one)) for one in OFFSETS)]
LEAVES: list[tuple[Any, list[Any]]] = [
    *((kind, ["", "a", " Pad ", 'é"\\/\n\0\x7f\u2028😀', "{x}", "null", "\ud800"]) for kind in (str, str, Name)),
    (int, [0, -1, 7, (1 << 63) - 1, -(1 << 63), 1 << 64, 10**400, 10**4299, 10**5000]),
    (float, [0.0, -0.0, 1.5, 1e16, 1e-7, 5e-324, 1.7976931348623157e308, math.nan, math.inf]),
    (bool, [True, False]),
    (Decimal, [Decimal(text) for text in ("0", "-0", "1.50", "1E+30", "1e-30", "9" * 50, "NaN", "sNaN", "Inf")]),
    (UUID, [UUID(int=0), UUID(int=(1 << 128) - 1)]),
    (date, [date.min, date.max, date(2026, 1, 2)]),
    *((datetime, [datetime.min, datetime.max, datetime(2026, 1, 2, 3, 4, 5)]) for _ in range(3)),
    *((kind, list(kind)) for kind in (Color, Size, Level, Shifted)),
    (Access, [Access.READ, Access.READ | Access.WRITE, Access(0)]),
    (Literal["a", 'b"'], ["a", 'b"', "c"]),
    (Literal[1, "s"], [1, "s", True]),
]
STRANGERS = [None, True, 1, 1.0, "1", "s", b"a", Text("a"), Number(1), Size.SMALL, Level.LOW, Color.RED, Decimal(1)]
STRANGERS += [[], (), {}, [None], Items(), date(2026, 1, 2), datetime(2026, 1, 2), Moment(2026, 1, 2), str(UUID(int=0))]


def note(value: Any) -> Any:
    calls.append(type(value).__name__)
    return value


def noting(method: Callable[..., Any]) -> Callable[..., Any]:
    return lambda self, *arguments, **options: method(note(self), *arguments, **options)


def subscript(kind: Any, arguments: Any) -> Any:
    return kind[arguments]


def with_handwritten_init(names: list[str]) -> dict[str, Any]:
    """Its file name is that of a generated method, as in a program that runs with `python -c`."""
    scope = {"note": note}
    exec(f"\n\ndef __init__(self, {', '.join(names)}): vars(note(self)).update(locals())", scope)
    return {"__init__": scope["__init__"]}


class Generator:
    def __init__(self, seed: int, uses_models: bool) -> None:
        self.random = Random(seed)
        self.uses_models = uses_models

    def rarely(self, *choices: Any, otherwise: Any = None) -> Any:
        return self.random.choice(choices) if self.random.random() < 0.12 else otherwise

    def leaf_value(self, kind: Any, values: list[Any]) -> Any:
        random = self.random
        value = random.choice(values)
        if kind is datetime:
            microsecond = random.choice([0, 1, 120000, 999999])
            return value.replace(tzinfo=random.choice(ZONES), microsecond=microsecond, fold=random.randrange(2))
        return struct.unpack("d", random.randbytes(8))[0] if kind is float and random.random() < 0.5 else value

    def field(self, depth: int) -> Generated:
        kind, draw = self.annotation(depth)
        return kind, lambda: self.random.choice(STRANGERS) if self.random.random() < 0.08 else draw()

    def annotation(self, depth: int) -> Generated:
        random = self.random
        if depth == 0 or random.random() < 0.5:
            kind, values = random.choice(LEAVES)
            return kind, partial(self.leaf_value, kind, values)
        if random.random() < 0.3:
            return self.event_class(depth - 1)
        a, draw = self.field(depth - 1)
        b, draw_other = self.field(0)
        union, array, row, mapping = (partial(subscript, kind) for kind in (Union, list, tuple, dict))
        usual = [
            (array(a), lambda: [draw() for _ in range(random.randrange(3))]),
            (row((a, ...)), lambda: tuple(draw() for _ in range(random.randrange(3)))),
            (union(random.choice([(a, None), (None, a)])), lambda: random.choice([None, draw()])),
        ]
        unusual = [
            (union((a, b)), lambda: random.choice([draw, draw_other])()),
            (union((a, b, None)), lambda: random.choice([draw, draw_other])()),
            (row((a, b)), lambda: (draw(), draw())),
            (mapping((str, a)), lambda: {"a": draw()}),
            (Any, draw),
        ]
        chosen: Generated = self.rarely(*unusual, otherwise=random.choice(usual))
        return chosen

    def event_class(self, depth: int) -> Generated:
        names = ["a", "value", "x0"][: self.random.choice([0, 1, 1, 1, 2, 2, 3])]
        shared = self.field(depth) if self.random.random() < 0.4 else None  # types cannot tell these fields apart
        fields = {name: shared or self.field(depth) for name in names}
        annotations = {name: kind for name, (kind, _) in fields.items()}
        is_model = self.uses_models != (self.random.random() < 0.03)
        kind = self.model(annotations) if is_model else self.dataclass(annotations)
        subclass = type("Subclass", (kind,), {})

        def draw() -> Any:
            values = {name: draw_field() for name, (_, draw_field) in fields.items()}
            chosen: Any = subclass if self.random.random() < 0.03 else kind
            instance = chosen.model_construct() if is_model else object.__new__(chosen)
            if is_model:
                vars(instance).clear()
            for name in self.rarely(list(values)[::-1], list(values)[1:], [*values, "stray"], otherwise=values):
                with suppress(AttributeError):
                    object.__setattr__(instance, name, values.get(name))
            if is_model and kind.model_config.get("extra") == "allow" and self.random.random() < 0.5:
                instance.__pydantic_extra__["more"] = 1
            if is_model and self.random.random() < 0.3:
                with suppress(Exception):
                    return chosen(**values)
            return instance

        return kind, draw

    def dataclass(self, annotations: dict[str, Any]) -> Any:
        random = self.random
        flags = ["frozen", "slots", "kw_only"]
        options: dict[str, Any] = {flag: random.random() < 0.3 for flag in flags}
        default = self.rarely({"default": None}, {"default_factory": list}, {"init": False}, otherwise={})
        fields = [(name, kind, dataclasses.field(**default)) for name, kind in annotations.items()]
        if not default and random.random() < 0.03:
            fields.append(("secret", dataclasses.InitVar, dataclasses.field()))
        hooks = self.rarely(
            {"__post_init__": note},
            {"__new__": lambda kind, *_, **__: note(object.__new__(kind))},
            {"__getattribute__": lambda self, name: object.__getattribute__(note(self) if name == "a" else self, name)},
            {} if options["frozen"] else {"__setattr__": noting(object.__setattr__)},
            with_handwritten_init(list(annotations)),
            otherwise={},
        )
        inherited = random.choice([0, 0, 1])
        base = dataclasses.make_dataclass("Base", fields[:inherited], namespace=hooks if inherited else {}, **options)
        kind: Any = dataclasses.make_dataclass("Data", fields[inherited:], bases=(base,), namespace=hooks, **options)
        if random.random() < 0.03:
            kind.a = property(lambda self: note(1), lambda self, value: None)
        return kind

    def model(self, annotations: dict[str, Any]) -> Any:
        base, field = pydantic.BaseModel, pydantic.Field
        namespace: dict[str, Any] = {"__module__": __name__, "__annotations__": annotations}
        for name, kind in annotations.items():
            aliases = [{key: f"{name}'{{\""} for key in ("alias", "alias", "validation_alias", "serialization_alias")]
            others = [{"default": None}, {"default_factory": list}, {"exclude": True}, {"deprecated": "old"}]
            namespace[name] = field(**self.rarely(*aliases, {"alias": "a"}, *others, otherwise={}))
            limits = field(max_length=1) if kind is str else field(gt=0) if kind is int else field()
            wrappers = [pydantic.AfterValidator(note), pydantic.BeforeValidator(note), pydantic.PlainSerializer(note)]
            annotated = [Annotated[kind, one] for one in limits.metadata + wrappers]
            annotations[name] = self.rarely(*annotated, otherwise=kind)
        namespace["model_config"] = self.rarely(
            *({"extra": one} for one in ("allow", "forbid")),
            *({key: True} for key in ("frozen", "strict", "populate_by_name", "use_enum_values", "str_to_lower")),
            {"alias_generator": str.upper},
            {"alias_generator": str.upper, "validate_by_alias": False, "validate_by_name": True},
            {"str_strip_whitespace": True},
            {"str_max_length": 0},
            {"ser_json_temporal": "seconds"},
            otherwise={},
        )
        namespace |= self.rarely(
            {"check": pydantic.model_validator(mode="after")(lambda self: note(self))},
            {"dump": pydantic.model_serializer(lambda self: note({}))},
            {"computed": pydantic.computed_field(return_type=int)(property(lambda self: note(1)))},
            {"model_post_init": lambda self, context: note(None)},
            {"_private": pydantic.PrivateAttr(default_factory=object)},
            {"__init__": noting(base.__init__)},
            {"__new__": lambda kind, **_: note(object.__new__(kind))},
            {"model_dump": noting(base.model_dump)},
            {"model_validate_json": classmethod(noting(base.model_validate_json.__func__))},
            otherwise={},
        )
        kind = type("Model", (base,), namespace)
        return self.rarely(type("Derived", (kind,), {"__module__": __name__}), otherwise=kind)


def outcome(registry: _registry.Registry, name: str, value: Any) -> tuple[Any, ...]:
    calls.clear()
    with warnings.catch_warnings(record=True) as warned:
        warnings.simplefilter("always")
        try:
            result: Any = registry.encode(name, value)
        except Exception as error:
            result = (type(error), str(error), type(error.__cause__))
    return result, list(calls), [str(one.message) for one in warned]


class FastEncoderTest(unittest.TestCase):
    maxDiff = None

    def compare(self, fast: _registry.Registry, general: _registry.Registry, name: str, value: Any) -> str:
        """Returns "rejected", or the path that encoded the value."""
        with mock.patch.object(_registry, "compile_encoder", return_value=None):
            expected = outcome(general, name, value)
        with mock.patch.object(_registry, "to_bytes", wraps=vars(_registry)["to_bytes"]) as general_path:
            self.assertEqual(outcome(fast, name, value), expected)
        return "rejected" if len(expected[0]) == 3 else "general" if general_path.called else "fast"

    def compare_generated(self, uses_models: bool) -> None:
        paths: Counter[str] = Counter()
        for seed in range(SEEDS):
            generator = Generator(seed, uses_models)
            with warnings.catch_warnings():
                warnings.simplefilter("ignore")
                kind, draw = generator.event_class(seed % 3)
                values = [draw() for _ in range(VALUES_PER_CLASS)]
            upcast = generator.rarely({"T": note}, otherwise={})
            renamed = generator.rarely(*({"T": _registry.Renamed("Old", one)} for one in ("Old", "T")), otherwise={})
            fast, general = (_registry.Registry({"T": kind}, upcast, renamed) for _ in range(2))
            with self.subTest(seed=seed):
                for value in values * 2:
                    paths[self.compare(fast, general, generator.rarely("Old", otherwise="T"), value)] += 1
        self.assertGreater(min(paths["general"], paths["rejected"]), SEEDS, paths)
        self.assertGreater(paths["fast"], SEEDS, paths)

    def test_dataclasses(self) -> None:
        self.compare_generated(uses_models=False)

    def test_the_exception_of_a_signal_handler_is_not_swallowed(self) -> None:
        kind = dataclasses.make_dataclass("Plain", [("a", float)])
        registry = _registry.Registry({"T": kind}, {})
        registry.encode("T", kind(1.0), b"")
        encoder: Any = registry._fast_encoders["T"]
        with mock.patch.dict(encoder.__globals__, isfinite=mock.Mock(side_effect=TimeoutError)):
            self.assertRaises(TimeoutError, registry.encode, "T", kind(1.0), b"")

    def test_pydantic_models(self) -> None:
        self.compare_generated(uses_models=True)

    def test_a_one_way_alias_is_rejected_although_the_default_was_read_back(self) -> None:
        kind = pydantic.create_model("Model", a=(int, pydantic.Field(0, serialization_alias="b")))
        fast, general = (_registry.Registry({"T": kind}, {}) for _ in range(2))
        self.assertEqual([self.compare(fast, general, "T", kind(a=a)) for a in (0, 1)], ["general", "rejected"])

    def test_an_override_that_looks_like_pydantics_method_is_called(self) -> None:
        kind = pydantic.create_model("Model", a=(int, ...))
        parse = kind.model_validate_json.__func__
        kind.model_validate_json = classmethod(wraps(parse)(noting(parse)))
        fast, general = (_registry.Registry({"T": kind}, {}) for _ in range(2))
        self.assertEqual([self.compare(fast, general, "T", kind(a=1)) for _ in range(2)], ["general"] * 2)
        calls.clear()
        event = Event([1, 1, 0, bytes(16), "S-1", "T", b'{"a":1}', b"", []], fast.decoders)
        self.assertEqual((event.data, len(calls)), (kind(a=1), 1))

    def test_a_rebuilt_model_is_validated_by_its_new_rules(self) -> None:
        kind: Any = type("Model", (pydantic.BaseModel,), {"__module__": __name__, "__annotations__": {"a": str}})
        value = kind(a="long")
        fast, general = (_registry.Registry({"T": kind}, {}) for _ in range(2))
        paths = [self.compare(fast, general, "T", value) for _ in range(2)]
        self.assertEqual(paths[-1], "fast")
        kind.model_config["str_max_length"] = 1
        kind.model_rebuild(force=True)
        self.assertEqual(self.compare(fast, general, "T", value), "rejected")


if __name__ == "__main__":
    unittest.main()
