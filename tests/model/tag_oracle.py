"""Predicts what `annald restore --tags` does, from the manual alone: it reads backups and JSON without annal's code."""

import collections
import io
import json
import re
import struct
from dataclasses import dataclass, field
from pathlib import Path

import msgpack
from annal_rpc import DATA, METADATA, POSITION, STREAM, TAGS, TYPE
from stored import decompressed_frames

HEADER_BYTES, FRAME_HEADER_BYTES = 88, 40
OUTCOMES = ("tagged", "already tagged", "erased", "without a value", "missed")
# What a field can hold instead of a tag.
NO_VALUE, UNUSABLE, UNREACHABLE = object(), object(), object()

Stored = collections.namedtuple("Stored", "record date is_emptied")


def read_backup(path):
    """Returns the backup's records by position (base/format/backup_file.h, seal.h)."""
    content, at, found = Path(path).read_bytes(), HEADER_BYTES, {}
    while content[at : at + 4] == b"ANBF":
        begin = at + FRAME_HEADER_BYTES
        at = begin + struct.unpack_from("<I", content, at + 8)[0]
        for item in msgpack.Unpacker(io.BytesIO(next(decompressed_frames(content[begin:at])))):
            if len(item) == 4:  # a hole
                continue
            date, sealed = item if len(item) == 2 and len(item[1]) != 9 else (0, item)
            record = sealed if len(sealed) == 9 else sealed[-1]
            found[record[POSITION]] = Stored(record, date, len(sealed) == 3)
    return found


def is_event(record):
    return not record[STREAM].startswith("$") and record[TYPE] != "$streamDeleted"


def names_of(record):
    return {"types": record[TYPE], "categories": record[STREAM].partition("-")[0]}


def reject(word):
    raise ValueError(word)


def parse(payload):
    """Integers stay as written, and the first of two equal keys counts."""
    options = {"parse_int": str, "parse_constant": reject, "object_pairs_hook": lambda pairs: dict(reversed(pairs))}
    try:
        return json.loads(payload.decode("utf-8-sig"), **options) if payload else None
    except ValueError:
        return UNREACHABLE


def values_at(value, steps):
    if value is None or (value == "" and not steps):
        return [NO_VALUE]
    if not steps and isinstance(value, (str, bool)):
        return [value if isinstance(value, str) else json.dumps(value)]
    if not steps:
        return [UNREACHABLE if value is UNREACHABLE else UNUSABLE]
    if steps[0] == "[]" and isinstance(value, list):
        return [found for each in value for found in values_at(each, steps[1:])] or [NO_VALUE]
    if steps[0] != "[]" and isinstance(value, dict):
        return values_at(value.get(json.loads(steps[0]) if steps[0][0] == '"' else steps[0]), steps[1:])
    return [UNREACHABLE]


def values_of(rule, record):
    if rule["field"] != "annal.tags":
        payload, *steps = re.findall(r'"(?:[^"\\]|\\.)*"|\[\]|[^."[]+', rule["field"])
        return values_at(parse(record[DATA if payload == "data" else METADATA]), steps)
    metadata = parse(record[METADATA])  # only the forms that the workload writes
    listed = metadata.get("annal.tags") if isinstance(metadata, dict) else None
    if not listed:
        return [NO_VALUE]
    return listed.split(",") if isinstance(listed, str) else listed if isinstance(listed, list) else [UNUSABLE]


def is_valid(tag):
    return not re.search(r"^\$|[\0\ud800-\udfff]", tag) and len(tag.encode()) <= 255


@dataclass
class Tally:
    positions: dict = field(default_factory=lambda: {outcome: [] for outcome in OUTCOMES})
    names_with_value: set = field(default_factory=set)


def apply_rule(rule, stored, tags, tally):
    """Extends the tags, and returns the outcome."""
    values, own = values_of(rule, stored.record), stored.record[TAGS]
    wanted = [rule.get("prefix", "") + value for value in values if isinstance(value, str)]
    new = [tag for tag in wanted if tag not in own]
    tally.names_with_value.update(names_of(stored.record).items() if wanted else ())
    if stored.is_emptied:
        return "missed" if new else "already tagged" if wanted else "erased"
    for tag in new:
        if is_valid(tag) and tag not in tags and len(tags) < 32:
            tags.append(tag)
    is_optional = rule.get("optional", rule["field"] == "annal.tags")
    if set(new) - set(tags) or {UNUSABLE, UNREACHABLE} & set(values) or (NO_VALUE in values and not is_optional):
        return "missed"
    return "tagged" if new else "already tagged" if wanted else "without a value"


def covers(rule, record):
    return all(name in rule.get(key, [name]) for key, name in names_of(record).items())


def all_fit(rules, record):
    wanted = {rule.get("prefix", "") + one for rule in rules for one in values_of(rule, record) if isinstance(one, str)}
    return len({*record[TAGS], *filter(is_valid, wanted)}) <= 32


class Prediction:
    def __init__(self, rules, backup):
        self.tags = {position: list(stored.record[TAGS]) for position, stored in backup.items()}
        self.tallies = [Tally() for _ in rules]
        self.is_misspelled = False
        events = {position: stored for position, stored in backup.items() if is_event(stored.record)}
        for position, stored in events.items():
            covering = [(rule, tally) for rule, tally in zip(rules, self.tallies) if covers(rule, stored.record)]
            if not all_fit([rule for rule, _ in covering], stored.record):
                covering.sort(key=lambda pair: ("[]" in pair[0]["field"], pair[0]["field"] == "annal.tags"))
            for rule, tally in covering:
                tally.positions[apply_rule(rule, stored, self.tags[position], tally)].append(position)
        for rule, tally in zip(rules, self.tallies):
            named = {(key, name) for key in ("types", "categories") for name in rule.get(key, [])}
            self.is_misspelled |= not (tally.names_with_value and named <= tally.names_with_value)
        self.has_misses = any(tally.positions["missed"] for tally in self.tallies)
