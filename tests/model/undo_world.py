"""The model of the undo test: what a store contains after a history of requests, according to the manual."""

from dataclasses import dataclass, field


def category_of(name):
    return name.partition("-")[0]


@dataclass
class Event:
    position: int
    version: int
    created: int
    id: bytes
    data: bytes


@dataclass
class Stream:
    state: str = "none"
    events: list = field(default_factory=list)  # all that it ever had
    first: int = 1  # earlier versions are gone permanently
    begun: int = 1  # the version that created or recreated it
    snapshots: list = field(default_factory=list)  # (version, state), oldest first
    documents: list = field(default_factory=list)

    @property
    def version(self):
        return len(self.events)

    def readable(self):
        return self.events[self.first - 1 :] if self.state == "live" else []

    def folded(self):
        """Returns the state that an application computes: the positions of the events that it includes."""
        usable = [each for each in self.snapshots if each[0] + 1 >= self.first and self.state == "live"]
        version, state = usable[-1] if usable else (0, [])
        return state + [event.position for event in self.readable() if event.version > version]


class World:
    """Each method applies a request that the cluster has accepted, and returns False if that has no effect."""

    def __init__(self, names):
        self.streams = {name: Stream() for name in names}
        self.limits = {}  # the name of a stream or category → its count limit

    def keep_last(self, name, limit):
        stream = self.streams[name]
        if limit:
            stream.first = max(stream.first, stream.version - limit + 1)

    def append(self, name, position, created, event_id, data):
        stream = self.streams[name]
        if stream.state == "deleted":
            stream.first = stream.begun = stream.version + 1
            stream.snapshots = []
        stream.state = "live"
        stream.events.append(Event(position, stream.version + 1, created, event_id, data))
        self.keep_last(name, self.limits.get(name) or self.limits.get(category_of(name)))

    def change_state(self, name, before, after):
        stream = self.streams[name]
        applies = stream.state in before
        if applies:
            stream.state = after
        return applies

    def delete(self, name):
        return self.change_state(name, ["live"], "deleted")

    def undelete(self, name):
        return self.change_state(name, ["deleted"], "live")

    def tombstone(self, name):
        if self.streams[name].state == "none":
            self.append(name, 0, 0, b"", b"")  # the placeholder
        return self.change_state(name, ["live", "deleted"], "tombstoned")

    def truncate(self, name, before):
        stream = self.streams[name]
        applies = stream.state == "live" and before > stream.first
        if applies:
            stream.first = before
        return applies

    def limit(self, name, count):
        self.limits[name] = count
        if name in self.streams:
            self.keep_last(name, count)
        return True

    def snapshot(self, name):
        stream = self.streams[name]
        stream.snapshots.append((stream.version, stream.folded()))

    def erase(self, name, version):
        stream = self.streams[name]
        stream.events[version - 1].data = b""
        stream.snapshots = [each for each in stream.snapshots if each[0] < version]
