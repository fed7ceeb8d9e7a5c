"""Writes the histories of people, with a unique marker in every place that can hold personal data, and erases them.

The rules for what an erasure covers follow docs/guides/erasure.md, not the server's code.
"""

import json
from dataclasses import dataclass, field

from annal_rpc import CREATED, event
from expect import require
from markers import new_marker

FIELDS = ("data", "metadata", "tags")
SHARED_TAGS = ("ward:1", "ward:2", "diagnosis:rare")  # other people keep these tags in the index
RULES = [{"types": ["Noted"], "field": f"data.{key}", "prefix": "mail:", "optional": True} for key in ("mail", "old")]
HOUR_MS = 3_600_000


@dataclass
class Event:
    position: int
    version: int
    created: int
    id: bytes
    tags: list
    key: str  # under which it stores the value that a rule turns into a tag
    has_copy: bool  # its writer has put the nickname into a tag
    erased: set = field(default_factory=set)  # fields, and the keys that a mask has overwritten

    def keeps(self, key):
        return not {"data", key} & self.erased


@dataclass
class Secret:
    """A marker, and the events that it is taken from."""

    kind: str
    person: "Person"
    events: list
    version: int = 0  # of a snapshot

    def is_erased(self):
        if self.kind in FIELDS:  # a tag stays as long as one event has it
            return all(self.kind in one.erased for one in self.events)
        if self.kind in ("mail", "nickname"):
            (one,) = self.events
            if self.kind == "mail":  # a mask takes the derived tag with it
                return one.key in one.erased or {"data", "tags"} <= one.erased
            return not one.keeps("nickname") and (not one.has_copy or "tags" in one.erased)
        if self.kind == "stream metadata":
            return self.person.is_erased_whole
        return any(one.erased for one in self.events)

    def must_be_readable(self):
        """An erasure may take more snapshots than it must, and the reasons of deleted events."""
        if self.is_erased() or any(one.version < self.person.first_kept for one in self.events):
            return False
        if self.kind in ("mail", "nickname"):
            return all(one.keeps(one.key if self.kind == "mail" else "nickname") for one in self.events)
        return self.kind in (*FIELDS, "claim's reason", "group's reason")


class Person:
    """One stream, with the groups and consumers that have failed on its events."""

    def __init__(self, world, stream):
        self.world, self.random, self.stream = world, world.random, stream
        self.events, self.groups, self.consumers = [], [], []
        self.first_kept = 1  # earlier versions are truncated, or have been deleted at some time
        self.incarnation = []  # the events since the stream was last recreated
        self.state = "live"
        self.is_erased_whole = False
        self.with_tag = []
        self.tag = self.plant("tags", self.with_tag)

    def plant(self, kind, events, version=0):
        marker = new_marker(self.random)
        self.world.secrets[marker.encode()] = Secret(kind, self, events, version)
        return marker

    def readable(self):
        return [one for one in self.events if one.version >= self.first_kept]

    # ---- steps of a history ----

    def append(self):
        own = []
        tags = [self.plant("tags", own), self.random.choice(SHARED_TAGS)]
        if not self.events or self.random.random() < 0.4:
            tags.append(self.tag)
        key, has_copy = self.random.choices(("mail", "old"), (5, 1))[0], self.random.random() < 0.15
        data = {"text": self.plant("data", own), key: self.plant("mail", own), "nickname": self.plant("nickname", own)}
        metadata = {"text": self.plant("metadata", own)}
        tags += [f"nick:{data['nickname']}"] * has_copy
        if self.random.random() < 0.3:  # as KurrentDB's clients do
            metadata["annal.tags"] = [*tags, f"mail:{data[key]}"]
        new = event("Noted", json.dumps(data).encode(), metadata=json.dumps(metadata).encode(), tags=tags)
        result = self.world.call("append", stream=self.stream, events=[new])
        record = self.world.call("read_event", position=result["position"])["event"]
        own.append(Event(result["position"], result["version"], record[CREATED], new["id"], tags, key, has_copy))
        if self.state == "deleted":
            self.state, self.incarnation = "live", []
        self.events += own
        self.incarnation += own
        self.with_tag += own if self.tag in tags else []

    def snapshot(self):
        version = self.events[-1].version
        data = self.plant("snapshot", list(self.incarnation), version).encode()
        self.world.call("snapshot_put", stream=self.stream, version=version, data=data)

    def describe(self):
        self.world.call("metadata_put", stream=self.stream, data=self.plant("stream metadata", []).encode())

    def fail_in_group(self):
        group, failed = f"{self.stream}-group-{len(self.groups)}", self.random.choice(self.readable())
        self.groups.append(group)
        self.world.call("group_put", group=group, query=[{"streams": [self.stream]}], key="none", lease_ms=HOUR_MS)
        for _ in self.world.bed.attempts(f"group {group} delivers position {failed.position}"):
            fetched = self.world.call("group_fetch", group=group, lease="a", limit=100, wait_ms=1000)
            if failed.position in (record[0] for record in fetched["events"]):
                break
        failure = {"position": failed.position, "reason": self.plant("group's reason", [failed]), "park": True}
        self.world.call("group_ack", group=group, lease="a", failed=[failure], release=True)

    def fail_in_consumer(self):
        claim = {"consumer": f"{self.stream}-consumer-{len(self.consumers)}", "holder": "a"}
        failed, is_released = self.random.choice(self.readable()), self.random.random() < 0.7
        reason = self.plant("claim's reason" if is_released else "holder's reason", [failed])
        self.consumers.append(claim["consumer"])
        self.world.call("claim", **claim, ttl_ms=60_000)
        self.world.call("claim_fail", **claim, position=failed.position, reason=reason)
        if is_released:  # only the release stores the reason
            self.world.call("release", **claim)

    def truncate(self):
        self.first_kept = self.random.choice(self.readable()).version + 1
        self.world.call("stream_truncate", stream=self.stream, before=self.first_kept)

    def delete(self):
        self.world.call("stream_delete", stream=self.stream)
        self.state, self.first_kept = "deleted", len(self.events) + 1

    def tombstone(self):
        self.world.call("stream_tombstone", stream=self.stream)
        self.state, self.first_kept = "tombstoned", len(self.events) + 1

    def live_on(self, steps):
        """Takes random steps that the stream's state allows."""
        for _ in range(steps):
            weights = {self.append: 3}
            if self.state == "tombstoned":
                return
            if self.state == "live" and self.events:
                weights |= {self.snapshot: 3, self.describe: 1.5, self.delete: 1, self.tombstone: 0.4}
            if self.state == "live" and self.readable():
                weights |= {self.fail_in_group: 1.5, self.fail_in_consumer: 1.5, self.truncate: 2}
            self.random.choices(list(weights), list(weights.values()))[0]()

    def lose_first_event(self):
        """Begins a history that random steps rarely produce: only a snapshot keeps the data of a collected event."""
        for _ in range(self.random.choice((1, 2, 2))):
            self.append()
        self.first_kept = 2
        self.world.call("stream_truncate", stream=self.stream, before=2)

    def hide_snapshot(self):
        """Continues that history after the garbage collection."""
        self.snapshot()
        recreate = [self.delete, self.append]
        for step in self.random.choice(([], [self.delete], [self.tombstone], recreate, [*recreate, self.snapshot])):
            step()

    # ---- erasures ----

    def select(self):
        """Returns the parameters of a random erasure, and the events that it covers."""
        some = sorted(self.random.sample(self.events, min(2, len(self.events))), key=lambda one: one.position)
        tagged = [one for one in self.with_tag if "tags" not in one.erased]
        until = self.world.call("ping")["head"]
        by_tag = {"query": [{"tags": [self.tag]}], "until": until}, tagged
        return self.random.choice([
            ({"positions": [self.events[0].position]}, self.events[:1]),
            by_tag,
            by_tag,
            ({"query": [{"streams": [self.stream]}], "until": until}, self.events),
            ({"stream": self.stream, "versions": [one.version for one in some]}, some),
            ({"positions": [one.position for one in some]}, some),
            ({"ids": [one.id for one in some]}, some),
        ])  # fmt: skip

    def only_state(self):
        """Returns the snapshot that stands in for the stream's truncated events, or None."""
        is_cut = self.state == "live" and self.incarnation[0].version < self.first_kept
        return self.world.call("load", stream=self.stream)["snapshot"] if is_cut else None

    def insist(self, params):
        """Repeats an erasure as each rejection advises. Returns the request that has succeeded, and its result."""
        while "code" in (result := self.world.try_to_erase(params)):
            option = result.get("argument", "")
            require(option.startswith("allow_") and option not in params, f"erase {params} fails: {result}")
            if option == "allow_tag_copies":
                require("tags" not in params["fields"], f"erase {params} fails: {result}")
                params = params | {"fields": [*params["fields"], "tags"]}
            else:
                params = params | {option: True}
            if option == "allow_absent":
                params["replacement"] = json.dumps(dict.fromkeys(f"data.{key}" for key in ("mail", "old", "nickname")))
        return params, result

    def check_mask(self, params, covered):
        """A mask that succeeds has missed nothing in the events that the leader certainly has."""
        for one in (one for one in covered if one in self.readable() and "data" not in one.erased):
            if one.keeps(one.key) and f"data.{one.key}" not in json.loads(params["replacement"]):
                self.world.report("former key", f"a mask has missed the former key at position {one.position}")
            if one.has_copy and one.keeps("nickname") and "tags" not in (*one.erased, *params["fields"]):
                self.world.report("own tag", f"a mask has left its value in a tag at position {one.position}")

    def check_state(self, params, covered):
        """Call this after an erasure if only_state() had a result before it."""
        lost = [one for one in self.incarnation if one.version < self.first_kept]
        is_selected = "data" in params["fields"] and all(one in covered for one in lost)
        if not (self.only_state() or is_selected or params.get("allow_state_loss")):
            self.world.report("state", f"an erasure has destroyed the only state of {self.stream}")

    def erase(self):
        params, covered = self.select()
        params["fields"] = self.random.sample(FIELDS, self.random.choice((1, 2, 3, 3, 3)))
        if self.random.random() < 0.4:
            params |= {"fields": ["mask"], "replacement": '{"data.mail": "erased", "data.nickname": null}'}
        had_only_state = self.only_state()
        params, result = self.insist(params)
        remains, fields = result["remains"], params["fields"]
        require(not remains.get("next_unverified"), "the list of unverified snapshots is longer than expected")
        if had_only_state:
            self.check_state(params, covered)
        if "mask" in fields:
            self.check_mask(params, covered)
        masked = [path.removeprefix("data.") for path in json.loads(params.get("replacement", "{}"))]
        for one in covered:
            one.erased.update([] if "data" in one.erased else masked, fields)
        self.is_erased_whole |= "streams" in params.get("query", [{}])[0] and "data" in fields
        # Without that option, no snapshot may stay, so the searches fail if one does.
        if params.get("allow_unverified") and self.stream in remains.get("unverified_snapshots", ()):
            self.world.erase(stream=self.stream, versions=[1], allow_state_loss=True)  # as the error advises
            self.events[0].erased.update(FIELDS)
