"""Computes the tags of every event at every position, without any of the server's code.

The model knows what the clients sent. From the log, it takes only the order of the writes, the range and rules of each
tagging, and the positions and fields of each erasure.
"""

import collections
import json

import msgpack

DATA, METADATA, TAGS, MASK = 1, 2, 4, 8
ANY_FIELD = DATA | METADATA | TAGS | MASK
TAGS_MAX = 32


def derive(rule, event):
    if event["type"] not in rule["types"]:
        return []
    source, *keys = rule["field"].split(".")
    values = [json.loads(event[source])]
    for key in keys:
        values = [value.get(key.removesuffix("[]")) for value in values if isinstance(value, dict)]
        if key.endswith("[]"):
            values = [element for value in values if isinstance(value, list) for element in value]
    usable = [value for value in values if isinstance(value, str | int) and value != ""]
    return [rule["prefix"] + (value if isinstance(value, str) else json.dumps(value)) for value in usable]


def by_priority(rules):
    return sorted(rules, key=lambda rule: "[]" in rule["field"])


def masked(event):
    return {**event, "data": json.dumps({**json.loads(event["data"]), "u": "gone"}).encode()}


def derive_all(rules, event):
    return list(dict.fromkeys(tag for rule in rules for tag in derive(rule, event)))


class Model:
    def __init__(self, sent, lives, log, including_masked):
        """`sent` maps positions to events. `lives` has (position, stream, is_live) for deletions and undeletes.

        `including_masked` lists the rules files that were applied with --include-masked."""
        self.sent, self.including_masked = sent, including_masked
        self.since = {position: dict.fromkeys(event["tags"], position) for position, event in sent.items()}
        self.erasures, self.lives, self.index = (collections.defaultdict(list) for _ in range(3))
        for at, stream, is_live in sorted(lives):
            self.lives[stream].append((at, is_live))
        for at, _, _, _, stream, _, data, *_ in log:
            if stream == "$erasures":
                erasure = msgpack.unpackb(data)
                for position in erasure["positions"]:
                    self.erasures[position].append((at, erasure["fields"]))
            elif stream == "$taggings":
                self.take_batch(at, msgpack.unpackb(data))
        for position in sorted(sent):
            for tag in self.since[position]:
                self.index[tag].append(position)

    def take_batch(self, at, batch):
        rules = json.loads(batch["rules"])
        for position in range(batch["from"], batch["to"] + 1):
            if event := self.taggable(rules, position, at):
                tags, new = self.since[position], derive_all(rules, event)
                if len({*tags, *new}) > TAGS_MAX:
                    new = derive_all(by_priority(rules), event)
                for tag in new:
                    if len(tags) < TAGS_MAX:
                        tags.setdefault(tag, at)

    def taggable(self, rules, position, at):
        """Returns the event as these rules see it at head `at`, or None if it can gain no tag."""
        if position not in self.sent or not self.has_lost(position, ANY_FIELD, at):
            return self.sent.get(position)
        is_masked = self.has_lost(position, MASK, at) and not self.has_lost(position, DATA | TAGS, at)
        if not is_masked or rules not in self.including_masked:
            return None
        event = masked(self.sent[position])
        return {**event, "metadata": b"{}"} if self.has_lost(position, METADATA, at) else event

    def is_visible(self, position, at):
        states = [is_live for when, is_live in self.lives[self.sent[position]["stream"]] if when <= at]
        return position <= at and (not states or states[-1])

    def has_lost(self, position, field, at):
        return any(fields & field for when, fields in self.erasures[position] if when <= at)

    def matches(self, tag, at, tagged, erased):
        """Returns the matches at head `at`, after the taggings up to `tagged` and the erasures up to `erased`."""
        return [
            position
            for position in self.index.get(tag, [])
            if self.since[position][tag] <= tagged
            and self.is_visible(position, at)
            and not self.has_lost(position, TAGS, erased)
        ]

    def event(self, position, at, erased):
        """Returns the fields from the ID on, or None if the event cannot be read."""
        if position not in self.sent or not self.is_visible(position, at):
            return None
        event = self.sent[position]
        data, tags = event["data"], [tag for tag, since in self.since[position].items() if since <= at]
        if self.has_lost(position, MASK, erased):
            data = masked(event)["data"]
        return [
            event["id"],
            event["stream"],
            event["type"],
            b"" if self.has_lost(position, DATA, erased) else data,
            b"" if self.has_lost(position, METADATA, erased) else event["metadata"],
            [] if self.has_lost(position, TAGS, erased) else tags,
        ]
