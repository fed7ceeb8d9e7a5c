"""Random requests of the undo test. They go to the cluster, and to a model with the mistake and one without."""

import collections
import copy
import json
import uuid

from annal_rpc import POSITION, event
from expect import require
from state import SECOND
from undo_world import World, category_of

NAMES = [f"{category}-{number}" for category in ("Account", "Cart") for number in range(1, 7)]
STEP_S = 2400  # the clocks jump by multiples of this, and every time limit lies halfway between two multiples
GROUP = "lagging"
KINDS = {
    "delete": ["deletion"],
    "tombstone": ["deletion"],
    "truncate": ["truncation", "retention"],
    "limit": ["retention"],
}


class Workload:
    def __init__(self, bed, random, trace):
        self.bed, self.random, self.trace = bed, random, trace
        self.names = list(NAMES)
        self.actual, self.intended = World(NAMES), World(NAMES)
        self.mistakes = []  # (kind, name), from the moment of the mistake on
        self.effective = set()  # the mistakes that have changed something
        self.undone_documents = set()  # names of streams
        self.delivered = set()  # positions
        self.counts = collections.Counter()
        self.before_collection = lambda: None

    def request(self, method, **params):
        """Returns the response, or None if the request was rejected or was a duplicate."""
        if method == "erase":  # an undo must cope with whatever an erasure has taken or left
            params |= {"allow_state_loss": True, "allow_unverified": True}
        response = self.bed.call(self.bed.leader(), method, {"timeout_ms": 60000, **params})
        print(method, params, "→", response, file=self.trace, flush=True)
        require(response.get("code") not in ("INVALID_ARGUMENT", "INTERNAL"), f"{method} {params}: {response}")
        return None if "code" in response or response.get("duplicate") else response

    def apply(self, change, name, *arguments):
        """Changes both models, or only the actual one if this is part of the mistake. Returns whether it is."""
        covering = {
            (kind, covered)
            for kind, covered in self.mistakes
            if kind in KINDS.get(change, []) and covered in ("*", name, category_of(name))
        }
        self.counts[change] += 1
        if getattr(self.actual, change)(name, *arguments) is False:
            return False  # it wrote nothing that a restore could keep or leave out
        self.effective |= covering
        if not covering:
            getattr(self.intended, change)(name, *arguments)
        return bool(covering)

    def forget_mistake(self):
        self.actual, self.mistakes, self.undone_documents = copy.deepcopy(self.intended), [], set()

    def new_id(self):
        return uuid.UUID(int=self.random.getrandbits(128), version=4).bytes

    def name_in(self, *states):
        names = [name for name in self.names if self.actual.streams[name].state in states]
        return self.random.choice(names or self.names)

    # ---- steps ----

    def append(self, name=None, event_id=None):
        # The last stream of each category often stays without events.
        names = [each for each in self.names if each[-1] != "6" or self.random.random() < 0.1]
        name = name or self.random.choice(names)
        event_id, data = event_id or self.new_id(), self.random.randbytes(4).hex().encode()
        response = self.request(
            "append", stream=name, events=[{**event(data=data, tags=[data.decode()]), "id": event_id}]
        )
        if response:
            self.apply("append", name, response["position"], response["created"], event_id, data)
        return response

    def reuse_id(self):
        gone = [
            each.id
            for name in self.names
            for each in self.actual.streams[name].events[: self.actual.streams[name].first - 1]
            if each.id
        ]
        back = {each.id for stream in self.intended.streams.values() for each in stream.readable()}
        if gone and self.append(event_id=self.random.choice([each for each in gone if each in back] or gone)):
            self.counts["reused IDs"] += 1

    def snapshot(self):
        name = self.name_in("live")
        version, state = self.actual.streams[name].version, self.folded(self.bed.leader(), name)
        if version and self.request("snapshot_put", stream=name, version=version, data=json.dumps(state).encode()):
            self.apply("snapshot", name)
            if self.actual.streams[name].first < self.intended.streams[name].first:
                # An undone policy had kept more events, so the snapshot is more complete than the model's.
                self.intended.streams[name].snapshots[-1] = (version, state)

    def delete(self, name=None):
        name = name or self.name_in("live", "deleted")
        if self.request("stream_delete", stream=name, id=self.new_id()):
            self.apply("delete", name)

    def undelete(self):
        name = self.name_in("deleted")
        if self.request("stream_undelete", stream=name, id=self.new_id()):
            self.apply("undelete", name)

    def tombstone(self):
        alive = [name for name in self.names if self.actual.streams[name].state != "tombstoned"]
        name = self.random.choice(alive)
        unwritten = self.actual.streams[name].state == "none"
        if len(alive) > len(self.names) // 2 and self.request("stream_tombstone", stream=name, unwritten=unwritten):
            self.apply("tombstone", name)

    def some_version(self, name):
        return self.random.randint(1, self.actual.streams[name].version + 1)

    def truncate(self, name=None):
        name = name or self.name_in("live")
        before = self.some_version(name)
        if self.request("stream_truncate", stream=name, before=before):
            self.apply("truncate", name, before)

    def limit(self, name=None, count=None, **more):
        name = name or self.random.choice([*self.names, "Account", "Cart"])
        count = self.random.choice((0, 0, 1, 2, 5)) if count is None else count
        params = {"stream" if "-" in name else "category": name, "max_count": count or None, **more}
        if self.request("retention_put", **params):
            self.apply("limit", name, count)

    def expire(self):
        """Lets all events of a stream expire."""
        if len(self.bed.up) > 1:
            return  # hurrying the leader would cause an election
        name = self.name_in("live")
        count, stream = self.actual.limits.get(name, 0), self.actual.streams[name]
        self.jump(1)
        self.limit(name, count, max_age_s=STEP_S // 2)
        self.bed.hurry(self.bed.leader(), 60)
        for _ in self.bed.attempts(f"the events of {name} have expired"):
            if not self.bed.call(self.bed.leader(), "stream_info", {"stream": name}).get("count"):
                break
        self.apply("truncate", name, stream.version + 1)
        self.limit(name, count)

    def document(self):
        name, data = self.name_in("live"), self.random.randbytes(4)
        choices = [("max_count", "limit", self.random.choice((0, 2, 5)))]
        choices += [
            self.random.choice([("truncate_before", "truncate", self.some_version(name)), ("delete", "delete")])
        ]
        chosen = [each for each in choices if self.random.random() < 0.5]
        if self.actual.streams[name].state != "live":
            return
        params = {parameter: arguments[0] if arguments else True for parameter, _, *arguments in chosen}
        if not self.request("metadata_put", stream=name, data=data, id=self.new_id(), **params):
            return
        if any([self.apply(change, name, *arguments) for _, change, *arguments in chosen]):
            self.undone_documents.add(name)
        self.actual.streams[name].documents.append(data)
        if name not in self.undone_documents:
            self.intended.streams[name].documents.append(data)

    def erase(self):
        """Erases an event that would be readable without the mistake."""
        events = [(name, each) for name in self.names for each in self.intended.streams[name].readable() if each.data]
        if not events:
            return
        name, erased = self.random.choice(events)
        head = self.bed.result(self.bed.leader(), "ping")["head"]
        selections = [
            {"stream": name, "versions": [erased.version]},
            {"query": [{"tags": [erased.data.decode()]}], "until": head},
        ]
        self.before_collection()
        if self.request("erase", **self.random.choice(selections)):
            self.apply("erase", name, erased.version)

    def deliver(self):
        lease = self.new_id().hex()
        response = self.request("group_fetch", group=GROUP, lease=lease, wait_ms=50, limit=self.random.choice((3, 100)))
        positions = [each[POSITION] for each in response["events"]] if response else []
        if positions:
            self.request("group_ack", group=GROUP, lease=lease, positions=positions)
        self.delivered |= set(positions)
        self.counts["delivered"] += len(positions)

    def jump(self, steps=2):
        self.before_collection()
        self.bed.jump(steps * STEP_S)
        self.tick()

    def collect_garbage(self):
        """Uses an erasure, which is complete only after a pass of the garbage collector."""
        self.jump()
        number = self.request("erase", positions=[self.tick()])["erasure"]
        for _ in self.bed.attempts("the nodes have collected their garbage"):
            status = self.bed.result(self.bed.leader(), "erasure_status", erasure=number)["erasures"][0]
            if all(node["removed"] for node in status["nodes"]):
                break

    def run(self, steps):
        weights = {
            self.append: 40, self.snapshot: 14, self.delete: 7, self.undelete: 6, self.truncate: 5, self.limit: 3,
            self.document: 4, self.tombstone: 2, self.erase: 2, self.reuse_id: 6, self.deliver: 6, self.jump: 2,
            self.expire: 1, self.collect_garbage: 1,
        }  # fmt: skip
        for step in self.random.choices(list(weights), list(weights.values()), k=steps):
            step()

    # ---- helpers ----

    def create_group(self):
        query = [{"categories": ["Account", "Cart"]}]
        self.request("group_put", group=GROUP, query=query, key="none")

    def tick(self):
        """Brings the log's time up to the clock's. Returns the new head."""
        for _ in self.bed.attempts("the log's time has followed the clock"):
            response = self.bed.result(self.bed.leader(), "append", stream="Tick", events=[event()])
            if response["created"] > self.bed.now() - STEP_S // 4 * SECOND:
                break
        return response["position"]

    def folded(self, node, name):
        """Returns the state that an application computes from the stream's snapshot and events."""
        response = self.bed.call(node, "load", {"stream": name, "consistency": "linearizable"})
        snapshot = response.get("snapshot")
        return (json.loads(snapshot["data"]) if snapshot else []) + [
            each[POSITION] for each in response.get("events", [])
        ]
