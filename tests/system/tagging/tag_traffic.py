"""The clients that run beside `annal tag add` in test_tag_random, and what they saw."""

import contextlib
import random

from annal_rpc import RpcError, event, new_id
from tag_case import ask, by, encode, head
from tag_model import derive_all

FIELDS = ["data.u", "data.kind", "data.who.id", "data.items[].sku", "metadata.m"]
MASK = {"fields": ["mask"], "replacement": b'{"data.u":"gone"}', "allow_absent": True, "allow_tag_copies": True}
ERASURES = [{}, {"fields": ["metadata"]}, {"fields": ["tags"]}, {"fields": ["data"]}, MASK]


def rules_of(run):
    return [
        {
            "types": ["A", "B"][: 1 + (run + i) % 2],
            "field": FIELDS[(2 * run + i) % 5],
            "prefix": f"r{run}.{i}:",
            "optional": True,
        }
        for i in (0, 1)
    ]


class Traffic:
    def __init__(self, nodes, seed):
        self.random = random.Random(seed)
        self.any_node = lambda: self.random.choice(nodes)
        self.run = 0
        self.sent, self.lives, self.probes, self.reads = {}, [], [], []
        self.is_live = {f"D-{number}": True for number in range(3)}

    def call(self, method, **params):
        return ask(self.any_node, method, timeout_ms=5000, **params)

    def head(self):
        return head(self.any_node)

    def new_event(self):
        draw = self.random
        items = [{"sku": draw.randrange(60)} for _ in range(draw.choice([0, 1, 2, 2, 3] * 8 + [45]))]
        data = {"u": f"Zq{draw.getrandbits(48):012x}", "kind": draw.random() < 0.9, "who": {"id": draw.randrange(40)}}
        metadata = encode({"m": draw.choice([True, None, 1.5, 'é"', ""])})
        made = event(draw.choice("AB"), encode({**data, "items": items}), metadata=metadata)
        tags = derive_all(rules_of(self.run + draw.randrange(2)), made)[:5] if draw.random() < 0.3 else []
        return {**made, "tags": ["own"] * draw.randrange(2) + tags}

    def append(self, stream, count):
        events = [self.new_event() for _ in range(count)]
        last = self.call("append", stream=stream, events=events)["position"]
        self.sent.update({at: {**one, "stream": stream} for at, one in enumerate(events, last - count + 1)})

    def any_position(self):
        return self.random.choice(list(self.sent))

    def any_tag(self):
        while not (tags := derive_all(rules_of(self.run), self.sent[self.any_position()])):
            pass
        return self.random.choice(tags)

    def change_life(self, method, stream):
        position = self.call(method, stream=stream, id=new_id())["position"]
        self.lives.append((position, stream, method == "stream_undelete"))

    # ---- the steps, each of which has its own thread ----

    def write(self):
        self.append(f"S-{self.random.randrange(30)}", self.random.randint(1, 4))
        old = dict(self.sent[position := self.any_position()])
        if (stream := old.pop("stream")).startswith("S-"):
            retry = self.call("append", stream=stream, events=[old])
            assert retry.get("duplicate") and retry["position"] == position, f"a retry returns {retry}"

    def probe(self):
        tag, before = self.any_tag(), max(self.sent)
        after = self.random.choice([0, 0, self.random.randrange(before)])
        probe, later = event("Probe"), None
        try:
            self.call("append", stream="P-1", events=[probe], condition={"fail_if": by(tag), "after": after})
        except RpcError as error:
            assert error.code == "CONDITION_FAILED", error
            later = self.head()
        self.probes.append((probe["id"], tag, after, before, later))

    def look(self):
        tag = self.any_tag()
        count, page = self.call("count", query=by(tag)), self.call("read_all", query=by(tag), limit=10000)
        assert page["end"]
        self.reads.append((tag, count, page["head"], [found[0] for found in page["events"]], self.head()))

    def erase(self):
        positions = sorted({self.any_position() for _ in range(3)})
        with contextlib.suppress(RpcError):  # the events can be gone, or unfit for the mask
            self.call("erase", positions=positions, id=new_id(), **self.random.choice(ERASURES))

    def mask(self, count):
        self.call("erase", positions=sorted(self.random.sample(list(self.sent), count)), id=new_id(), **MASK)

    def flip(self, stream=None):
        stream = stream or self.random.choice(list(self.is_live))
        self.is_live[stream] ^= True
        self.change_life("stream_undelete" if self.is_live[stream] else "stream_delete", stream)
