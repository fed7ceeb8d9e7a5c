"""The model's state: what the manual says a cluster holds. It knows nothing of nodes, files or garbage collection."""

from dataclasses import dataclass, field

from markers import markers_in
from query_model import category_of, matches

SECOND = 10**9
MINUTE = 60 * SECOND
ID_RETENTION = 60 * MINUTE
UNDELETE_TIME = 180 * MINUTE
FIELDS = ("data", "metadata", "tags")


@dataclass(slots=True)
class Event:
    position: int
    version: int
    created: int
    id: bytes
    stream: str
    type: str
    data: bytes
    metadata: bytes
    tags: list
    written: int  # differs from `created` for imported history
    erased: bool = False
    hidden_at: int = 0  # the last position that made it unreadable
    shown_at: int = 0  # the last position that made it readable again
    earlier: tuple = ()  # (position of an erasure, the record before that erasure), oldest first

    def record(self):
        return [
            self.position, self.version, self.created, self.id, self.stream, self.type,
            self.data, self.metadata, self.tags,
        ]  # fmt: skip

    def matches(self, query):
        return query == "all" or matches(query, self.record())

    def markers(self):
        return markers_in(b" ".join((self.data, self.metadata, *map(str.encode, self.tags))))


@dataclass
class Snapshot:
    version: int
    type: str
    data: bytes
    created: object
    position: int
    dropped: bool = False  # deleted or erased, or the stream was recreated


@dataclass
class Stream:
    name: str
    state: str = "none"
    version: int = 0
    first: int = 1  # versions below this one are gone permanently
    begun: int = 0  # the version that recreated it after a deletion
    events: list = field(default_factory=list)  # every event that it ever had
    kinds: set = field(default_factory=set)  # (type, tags) of these events, to skip long streams quickly
    snapshots: list = field(default_factory=list)
    undelete_until: object = None
    just_undeleted: bool = False

    def kept(self):
        """Returns the events that are not truncated, whether or not the stream is deleted."""
        return self.events[max(0, len(self.events) - (self.version + 1 - self.first)) :]

    def readable(self):
        return self.kept() if self.state == "live" else []

    def matching(self, query):
        if not any(matches(query, [None] * 4 + [self.name, type, None, None, tags]) for type, tags in self.kinds):
            return []
        return [event for event in self.readable() if event.matches(query)]

    def first_version(self):
        return self.first if self.state == "live" else self.version + 1

    def event(self, version):
        index = len(self.events) - 1 - (self.version - version)
        return self.events[index] if 0 <= index < len(self.events) else None

    def can_undelete(self, now):
        return self.state == "deleted" and now < self.undelete_until.low

    def truncate(self, before, position):
        before = min(before, self.version + 1)
        if self.state == "live":
            for version in range(self.first, before):
                self.event(version).hidden_at = position
        self.first = max(self.first, before)

    def snapshot(self, max_version=None):
        """Returns the snapshot that a read finds, or None."""
        for snapshot in reversed(self.snapshots if self.state == "live" else []):
            if not snapshot.dropped and self.first - 1 <= snapshot.version <= (max_version or self.version):
                return snapshot
        return None


class State:
    def __init__(self):
        self.head = 0
        self.last_event = 0
        self.last_created = 0  # a lower bound when the last record is a system record
        self.streams = {}
        self.events = {}  # by position
        self.ids = {}  # the latest event of each id
        self.retentions = {}  # ("stream" or "category", name): {max_age_s, max_count, revision}
        self.checkpoints = {}  # consumer: {position, epoch, updated}
        self.deleted_checkpoints = {}  # consumer: the position of its last deletion
        self.claims = {}  # consumer: Claim
        self.users = {}
        self.tokens = {}
        self.account_changes = {}  # the stream of a user or token: the position of its last record
        self.requests = {}  # id: Request, for the methods other than append that take an id
        self.notices = []  # Notice: what a subscription with `life` is told
        self.erasures = []
        self.erased_markers = {}  # marker: number of the erasure whose scrub must remove it

    def next_position(self):
        self.head += 1
        return self.head

    def change_account(self, stream):
        self.account_changes[stream] = self.next_position()
        return self.head

    def stream(self, name):
        return self.streams.get(name) or Stream(name)

    def readable(self, query="all"):
        """Returns the readable events that match, in log order."""
        found = [event for stream in self.streams.values() for event in stream.matching(query)]
        return sorted(found, key=lambda event: event.position)

    def is_readable(self, event):
        return event.version >= self.streams[event.stream].first_version()

    def is_expired(self, event, now):
        """Tells whether the event is gone permanently and an hour old: its id is forgotten and nodes may remove it."""
        stream = self.streams[event.stream]
        may_return = stream.can_undelete(now) and event.version >= stream.first
        return not self.is_readable(event) and not may_return and now > event.written + ID_RETENTION

    def limit(self, name, key):
        """Returns the `max_age_s` or `max_count` in effect for a stream, or None."""
        own = self.retentions.get(("stream", name), {})
        return own.get(key) or self.retentions.get(("category", category_of(name)), {}).get(key)

    def is_too_old(self, event, now):
        age_s = self.limit(event.stream, "max_age_s")
        return age_s is not None and event.created + age_s * SECOND < now

    def overdue(self, now):
        """Returns the streams that the leader has to truncate because of their age limit."""
        return [
            stream
            for stream in self.streams.values()
            if stream.first_version() <= stream.version and self.is_too_old(stream.event(stream.first), now)
        ]

    def markers(self, streams_part):
        """Returns the markers of the events and snapshots that `streams_part` selects from each stream."""
        found = set()
        for stream in self.streams.values():
            for item in streams_part(stream):
                found |= item.markers() if isinstance(item, Event) else markers_in(item.data)
        return found

    def readable_markers(self):
        return self.markers(lambda stream: filter(None, [*stream.readable(), stream.snapshot()]))

    def forbidden_markers(self, scrubbed=None):
        """Returns the markers that must be gone once erasure `scrubbed` is. Without it: all erased markers."""
        due = {marker for marker, number in self.erased_markers.items() if scrubbed is None or number <= scrubbed}
        return due - self.markers(lambda stream: stream.events + stream.snapshots)
