"""Draws random requests. It looks at the model only to aim at the values where behavior changes."""

import json

from markers import new_marker
from query_model import category_of
from rules import remembered_events
from state import FIELDS, MINUTE

# Clocks jump by multiples of TIME_STEP, and every time limit lies halfway between two multiples. A seed runs for less
# than half a step, so the model always knows on which side of a limit a request falls.
TIME_STEP = 40 * MINUTE
AGES_S = (60 * 60, 140 * 60, 1460 * 60)

CATEGORIES = ("Customer", "Order", "Orders", "Sensor", "Ärger")
TYPES = ("Created", "Changed", "Moved", "Closed", "Rare")
TAGS = ("red", "green", "blue")
PREFIXES = ("Order", "Order-", "Customer-1", "S", "Ä", "Nothing")
CONSUMERS = ("billing", "billing-eu", "mailer")
HOLDERS = ("first", "second")
LOGINS = ("anna", "ben")
MASKS = ({"data.name": "erased"}, {"data.name": "gone"}, {"data.name": "erased", "data.nmae": "erased"})


class Requests:
    def __init__(self, random, session):
        self.random, self.session = random, session
        self.emails = [self.new_tag() for _ in range(4)]
        self.names = [self.new_name() for _ in range(7)]
        self.repeatable = []  # (method, params) of earlier requests with ids

    @property
    def state(self):
        return self.session.state

    def chance(self, probability):
        return self.random.random() < probability

    def some(self, probability, **choices):
        """Returns each argument with the given probability, with one of its values."""
        return {key: self.random.choice(values) for key, values in choices.items() if self.chance(probability)}

    def sample(self, values, most):
        return self.random.sample(values, self.random.randint(1, min(most, len(values))))

    # ---- names and numbers ----

    def new_name(self):
        return f"{self.random.choice(CATEGORIES)}-{self.random.randint(1, 199)}"

    def new_tag(self):
        return f"email:{new_marker(self.random)}"

    def name(self):
        """Returns a stream name, mostly from a small set in which tombstoned streams are gradually replaced."""
        index = self.random.randrange(len(self.names))
        if self.state.stream(self.names[index]).state == "tombstoned" and self.chance(0.3):
            self.names[index] = self.new_name()
        return self.names[index]

    def any_name(self):
        return self.random.choice([self.name(), *self.state.streams])

    def version(self, name):
        stream = self.state.stream(name)
        near = self.random.choice((stream.first, stream.version)) + self.random.randint(-1, 1)
        return max(1, near if self.chance(0.6) else self.random.randint(stream.version - 8, stream.version))

    def old_event(self):
        """Returns any event that was ever stored. Long streams are not preferred."""
        events = self.random.choice(list(self.state.streams.values())).events
        return self.random.choice(events[-40:])

    def position(self):
        return min(self.state.head, max(1, self.old_event().position + self.random.randint(-1, 1)))

    def new_id(self):
        """Returns a random UUID, or one that is ordered by time. Nodes index the two kinds differently."""
        id = bytearray(self.random.randbytes(16))
        id[6], id[8] = id[6] & 0x0F | self.random.choice((0x40, 0x70)), id[8] & 0x3F | 0x80
        if id[6] >> 4 == 7:
            id[:6] = (self.session.bed.now() // 10**6).to_bytes(6, "big")
        return bytes(id)

    def expectation(self, name):
        version = self.state.stream(name).version
        return self.random.choice((version, version, version, version, version + 1, 0, "no_stream", "stream_exists"))

    def query(self):
        def item():
            tags = [*TAGS, *self.emails, *self.old_event().tags]
            parts = {
                "types": self.sample(TYPES, 2),
                "tags": self.sample(tags, 1 if self.chance(0.7) else 2),
                "categories": self.sample(CATEGORIES, 2),
                "streams": [self.any_name() for _ in range(self.random.randint(1, 2))],
                "stream_prefix": self.random.choice(PREFIXES),
            }
            return {key: parts[key] for key in self.sample(list(parts), 1 if self.chance(0.6) else 3)}

        return [item() for _ in range(self.random.choice((1, 1, 2, 3)))]

    # ---- writes ----

    def event(self):
        data = f'{{"name":"{new_marker(self.random)}","note":"{"ab" * self.random.choice((0, 5, 1500))}"}}'
        event = {"type": self.random.choice(TYPES[:-1] if self.chance(0.9) else TYPES), "data": data.encode()}
        if self.chance(0.5):
            marker = new_marker(self.random)
            event["metadata"] = self.random.choice((json.dumps({"by": marker}, separators=(",", ":")), marker)).encode()
        tags = [*TAGS, self.random.choice(self.emails), f"card:{new_marker(self.random)}"]
        return {**event, "id": self.new_id(), "tags": self.random.sample(tags, self.random.randint(0, 3))}

    def write(self, name):
        write = {"stream": name, "events": [self.event() for _ in range(self.random.choice((1, 1, 2, 3, 6)))]}
        return {**write, **self.some(0.4, expected_version=[self.expectation(name)])}

    def checkpoint(self):
        consumer = self.random.choice(CONSUMERS)
        stored = self.state.checkpoints.get(consumer, {"position": 0, "epoch": 0})
        epoch = self.random.choice((0, stored["epoch"], stored["epoch"], stored["epoch"]))
        guard = self.some(0.3, if_position=(stored["position"], stored["position"], 1))
        return {"consumer": consumer, "position": self.position(), "epoch": epoch, **guard}

    def condition(self):
        query = "all" if self.chance(0.1) else self.query()
        recent = max(0, self.state.head - self.random.randint(0, 6))
        return {"fail_if": query, "after": self.random.choice((0, self.position(), recent, recent))}

    def append(self):
        names = list(dict.fromkeys(self.name() for _ in range(self.random.choice((1, 1, 1, 2, 3)))))
        params = self.write(names[0]) if len(names) == 1 else {"writes": [self.write(name) for name in names]}
        if "writes" in params and self.chance(0.3):
            params["writes"].append({"stream": names[0], "events": [self.event()]})
        if self.chance(0.15) and (checked := self.any_name()) not in names:
            params["checks"] = [{"stream": checked, "expected_version": self.expectation(checked)}]
        if self.chance(0.25):
            params["condition"] = self.condition() if self.chance(0.7) else [self.condition(), self.condition()]
        if self.chance(0.15):
            params["checkpoint"] = self.checkpoint()
        return "append", params

    def append_without_events(self):
        name = self.any_name()
        params = {"checks": [{"stream": name, "expected_version": self.expectation(name)}]}
        return "append", {**params, **self.some(0.5, condition=[self.condition()], checkpoint=[self.checkpoint()])}

    def append_without_id(self):
        event = self.event()
        del event["id"]
        return "append", {"stream": self.name(), "events": [event]}

    def stale_append(self):
        """Returns an append that is a few versions behind, and asks for the events that it has not seen."""
        name = self.name()
        expected = max(0, self.state.stream(name).version - self.random.randint(1, 4))
        return "append", {**self.write(name), "expected_version": expected, "on_conflict": "events"}

    def history(self):
        """Returns an append of imported events. Times before the end of the log are moved up to it by the cluster."""
        name = self.name() if self.chance(0.6) else self.new_name()
        version = self.state.stream(name).version
        events = [self.event() for _ in range(self.random.randint(1, 3))]
        now = self.session.bed.now()
        times = sorted(now - self.random.choice((1, 2, 3, 36, 72)) * TIME_STEP for _ in events)
        params = {"stream": name, "events": events, "created": times if self.chance(0.5) else times[0]}
        first_versions = (version + 1, version + 1, version + 2) if version else (1, 5, 1000)
        return "append", {**params, **self.some(0.6, first_version=first_versions)}

    def retry(self):
        method, params = self.random.choice(self.repeatable[-self.random.choice((3, 30, 1000)) :])
        if "events" in params and self.chance(0.15):  # only some of the ids are known
            return method, {"stream": params["stream"], "events": [*params["events"], self.event()]}
        if method == "append" and any(remembered_events(self.state, params, self.session.bed.now())):
            return method, {**params, **self.some(0.15, on_duplicate=["refuse"])}
        return method, params

    def checkpoint_put(self):
        return "checkpoint_put", {**self.checkpoint(), **self.some(0.3, advance=[True])}

    def consumer_change(self):
        params = {"consumer": self.random.choice(CONSUMERS)}
        holder = {**params, "holder": self.random.choice(HOLDERS)}
        claim = ("claim", {**holder, "ttl_ms": 3600000, **self.some(0.4, at_end=[True])})
        return self.random.choice((("checkpoint_delete", params), claim, claim, ("release", holder)))

    def snapshot_put(self, name=None):
        name = name or self.name()
        data = f"state of {new_marker(self.random)}".encode()
        params = {"stream": name, "version": self.version(name), "type": "State", "data": data}
        erased = [one.status["position"] for one in self.state.erasures[-3:]]
        heads = [self.state.head, *erased, *(position - 1 for position in erased)]
        return "snapshot_put", {**params, **self.some(0.4, head=heads)}

    def snapshot_delete(self):
        return "snapshot_delete", {"stream": self.name()}

    def lifecycle(self, method, name, **more):
        guard = self.some(0.25, expected_version=[self.expectation(name)]) if method != "stream_undelete" else {}
        return method, {"stream": name, "id": self.new_id(), **guard, **more}

    def truncate(self):
        name = self.name()
        return self.lifecycle("stream_truncate", name, before=self.version(name))

    def delete(self):
        return self.lifecycle("stream_delete", self.name())

    def undelete(self):
        deleted = [name for name, stream in self.state.streams.items() if stream.state == "deleted"]
        return self.lifecycle("stream_undelete", self.random.choice([*deleted, self.name()]))

    def tombstone(self):
        return self.lifecycle("stream_tombstone", self.name())

    def retention(self):
        name = self.name()
        target = {"stream": name} if self.chance(0.7) else {"category": category_of(name)}
        limits = {**self.some(0.5, max_count=(1, 2, 5)), **self.some(0.25, max_age_s=AGES_S)}
        return "retention_put", {**target, **limits, **self.some(0.2, if_revision=(0, 1)), "id": self.new_id()}

    def erase_options(self):
        options = self.some(0.2, fields=[self.sample(FIELDS, 2)], keep_snapshots=[True], reason=["request 7"])
        if self.chance(0.35):  # every mask fits; test_mask_model covers those that do not
            fields = [name for name in options.get("fields", ()) if name != "data"]
            options |= {"fields": [*fields, "mask"], "replacement": json.dumps(self.random.choice(MASKS)).encode()}
        if "data" in options.get("fields", FIELDS):
            options |= self.some(0.2, replacement=[b'{"name":"erased"}'])
        return {**options, "id": self.new_id()}

    def erase_stream(self, name):
        return "erase", {"query": [{"streams": [name]}], "until": self.state.head, "id": self.new_id()}

    def erase(self):
        events = list({event.position: event for event in (self.old_event() for _ in range(3))}.values())
        name, until = events[0].stream, self.state.head if self.chance(0.7) else self.position()
        forms = [
            {"positions": sorted({self.position(), *(event.position for event in events)})},
            {"ids": list({event.id: 0 for event in events}) + [self.new_id()] * self.random.randint(0, 1)},
            {"stream": name, "versions": sorted({events[0].version, self.version(name)})},
            {"query": [{"streams": [name]}], "until": until},
            {"query": [{"tags": [self.random.choice([*self.emails, *events[0].tags])]}], "until": until},
            {"query": self.query(), "until": until, **self.some(0.3, **{"from": [min(until, self.position())]})},
        ]
        params = self.random.choice(forms)
        if "query" in params and sum(event.matches(params["query"]) for event in self.state.events.values()) > 4096:
            params = forms[0]  # the model predicts erasures of one record
        if self.chance(0.1):
            return "erase", {**params, "dry_run": True}
        # Later events get another address, or the erased one would never leave the files.
        self.emails[self.random.randrange(len(self.emails))] = self.new_tag()
        return "erase", {**params, **self.erase_options()}

    def login_change(self):
        name, grants = self.random.choice(LOGINS), [f"reader:{self.random.choice(CATEGORIES[:-1])}-*"]
        token = ("token_make", {"token": name, "grants": grants})
        user = ("user_put", {"user": name, "password": "correct horse", "grants": grants})
        removals = (("token_revoke", {"token": name}), ("user_delete", {"user": name}))
        return self.random.choice((token, token, user, *removals))

    def any_write(self):
        weights = {
            self.append: 36, self.append_without_events: 2, self.history: 3, self.retry: 10, self.checkpoint_put: 4,
            self.consumer_change: 4, self.snapshot_put: 9, self.snapshot_delete: 1, self.truncate: 7, self.delete: 4,
            self.undelete: 3, self.tombstone: 1.5, self.retention: 3, self.erase: 5, self.login_change: 1,
            self.append_without_id: 1.5, self.stale_append: 1.5,
        }  # fmt: skip
        return self.random.choices(list(weights), list(weights.values()))[0]()

    # ---- reads ----

    def page(self, bound):
        options = {"from": [bound()], "to": [bound()], "direction": ["backward"], "limit": (1, 2, 7)}
        return {**self.some(0.35, **options), **self.some(0.1, max_bytes=(1, 4000)), "marks": True}

    def listing(self, prefixes, names):
        return {"limit": 100, **self.some(0.25, prefix=prefixes, after=names, limit=(1, 2))}

    def stream_reads(self, name):
        return [
            ("read_stream", {"stream": name, **self.page(lambda: self.version(name))}),
            ("read_event", {"stream": name, "version": self.version(name)}),
            ("load", {"stream": name, "marks": True, **self.some(0.2, limit=(1, 3))}),
            ("stream_info", {"stream": name}),
            ("snapshot_get", {"stream": name, **self.some(0.5, max_version=[self.version(name)])}),
            ("retention_get", {"stream": name}),
        ]

    def log_reads(self):
        event = self.old_event()
        filters = self.some(0.2, erased=["skip"], text=("ABAB", "erased", event.data[9:25].decode() or "name"))
        return [
            ("read_all", {"query": self.query(), **self.page(self.position), **filters}),
            ("count", {"query": self.query()}),
            ("read_event", {"id": event.id}),
            ("read_event", {"position": self.old_event().position}),
            ("position_at", {"time": event.created + self.random.randint(0, 1)}),
        ]

    def all_reads(self):
        """Returns requests that cover every read method except subscribe."""
        reads = [
            ("read_all", {"marks": True}),
            ("read_all", {"system": True, "from": self.random.choice((1, self.position()))}),
            ("read_all", self.page(self.position)),
            ("count", {}),
            ("stream_list", {**self.listing(PREFIXES, self.names), **self.some(0.3, category=CATEGORIES)}),
            ("stream_list", {"deleted": True, "limit": 100}),
            ("category_list", self.listing(PREFIXES, CATEGORIES)),
            ("type_list", self.listing(("C", "Mo"), TYPES)),
            ("checkpoint_list", self.listing(("bill", "x"), CONSUMERS)),
            ("user_list", {}),
            ("token_list", {}),
            ("tag_list", {}),
            ("timer_list", {}),
            ("retention_get", {"category": self.random.choice(CATEGORIES)}),
            ("digest", {}),
        ]
        reads += [("checkpoint_get", {"consumer": consumer}) for consumer in CONSUMERS]
        for consumer, stored in self.state.checkpoints.items():
            reads.append(("checkpoint_wait", {"consumer": consumer, "position": stored["position"]}))
        number = self.random.randint(1, len(self.state.erasures) + 1)
        reads.append(("erasure_status", {"erasure": number} if self.chance(0.5) else {"limit": 5}))
        reads.append(("erasure_list", {"from": number}))
        for name in dict.fromkeys([*self.names, *(self.any_name() for _ in range(3))]):
            reads += self.stream_reads(name)
        for _ in range(6):
            reads += self.log_reads()
        return reads

    def subscription(self):
        if self.chance(0.25):
            name = self.any_name()
            return {"stream": name, "after": min(self.version(name) - 1, self.state.stream(name).version)}
        query = "all" if self.chance(0.3) else self.query()
        return {"query": query, "after": self.random.choice((0, self.position())), **self.some(0.3, batch=(3, 50))}
