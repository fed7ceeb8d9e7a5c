"""What programs rely on in an answer: which keys it has, of which types, and the words that they
compare.

The shape of

    {"state": "live", "nodes": [{"id": 1, "up": null}, {"id": 2, "up": true}], "pair": [1, "a"]}

is

    {"state": ["=live"], "nodes": ["list"], "nodes[]": ["dict"], "nodes[].id": ["int"],
     "nodes[].up": ["bool", "null"], "pair": ["list"], "pair[0]": ["int"], "pair[1]": ["str"]}

A later answer may have more keys, longer arrays of things of different types, and nothing else.
"""

from __future__ import annotations

from typing import Any

Shape = dict[str, list[str]]

# Programs branch on what these say.
WORDS = {"code", "argument", "what", "outcome", "server", "protocol", "duplicate", "end", "reason"}
PROSE = {"checks[].reason"}  # sentences for people, under a key that elsewhere holds a word
STREAM_STATES = {"live", "deleted", "tombstoned", "none"}
# What a node knows of another one depends on the moment.
OF_THE_MOMENT = {"nodes[].match", "nodes[].head", "nodes[].lag", "nodes[].last_contact_ms"}
ABSENT = "absent"


def kind(value: Any, path: str, name: str) -> list[str]:
    if (name in WORDS and path not in PROSE) or (name == "state" and value in STREAM_STATES):
        return [f"={value}"]
    found = "null" if value is None else type(value).__name__.replace("tuple", "list")
    return sorted({found, "null"}) if path in OF_THE_MOMENT else [found]


def union(shapes: list[Shape]) -> Shape:
    """Of answers that may all occur."""
    paths = sorted({path for one in shapes for path in one})
    return {path: sorted({part for one in shapes for part in one.get(path, [ABSENT])}) for path in paths}


def shape(value: Any, path: str = "", name: str = "") -> Shape:
    found: Shape = {path: kind(value, path, name)} if path else {}
    if isinstance(value, dict):
        for key, part in value.items():
            found.update(shape(part, f"{path}.{key}" if path else str(key), str(key)))
    elif isinstance(value, (list, tuple)):
        if len({type(part) for part in value}) > 1:
            for place, part in enumerate(value):
                found.update(shape(part, f"{path}[{place}]"))
        else:
            found.update(union([shape(part, f"{path}[]") for part in value]))
    return found


def differences(then: Shape, now: Shape) -> list[str]:
    """What a program of then would not understand in an answer of now."""
    found = []
    for path, kinds in then.items():
        new = set(now.get(path, [ABSENT])) - set(kinds)
        if new:
            found.append(f"{path}: was {' or '.join(kinds)}, is {' or '.join(sorted(new))}")
    return found
