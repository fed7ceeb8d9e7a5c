"""Ordinary and extreme values, and the state that lets later requests refer to the results of earlier ones."""

import collections
import json
import random

KIB, MIB = 1 << 10, 1 << 20
# Each is tried with one less and one more. Large ones are expensive, so they are rare.
SIZES = [1, 16, 64, 200, 255, KIB, 4 * KIB, 64 * KIB]
LARGE_SIZES = [128 * KIB, MIB, 4 * MIB - 512, 4 * MIB, 8 * MIB, 16 * MIB]
COUNTS = [1, 2, 32, 64, 256, 1024]
LARGE_COUNTS = [4096, 10_000, 10_000, 20_000]
NUMBERS = [0, 1, 2**8, 2**16, 2**31, 2**32, 2**52, 2**53, 2**62, 2**63, 2**64 - 2]
ODD_TEXTS = [
    *("", " ", "-", "--", "a-", "-a", "*", "a*", "::", "\0", "a\0b", "\n", "\x7f", "\x85", "%s%n", '"\\', "é€😀"),
    *("$", "$$", "$all", "$$$all", "$ce-", "$et-", "$ce-a-b", "$streams", "$audit", "$category-a", "0@a-0", "\udc80"),
]
DOCUMENT_KEYS = ["$maxAge", "$maxCount", "$tb", "$acl", "$cacheControl", "$correlationId", "other"]
REQUEST_BYTES = 18 * MIB
REQUEST_VALUES = 60_000
STREAM_LIFETIME = 400  # requests; tombstones would otherwise leave no stream to write to


class World:
    """What the responses so far have revealed."""

    def __init__(self):
        self.head = 1
        self.ids = collections.deque([b"\x01" * 16], maxlen=30)
        self.leases = collections.deque(maxlen=4)  # group, lease, positions
        self.subscriptions = collections.deque(maxlen=4)  # persistent ones, as the options that name them
        self.tokens = collections.deque(maxlen=3)
        self.shapes = collections.defaultdict(list)  # for each method, sets of parameters that have succeeded


class Values(random.Random):
    """Draws the values of one request. Each request has its own sequence, so one difference does not spread."""

    def __init__(self, seed, number, world):
        super().__init__(f"{seed}/{number}")
        self.number = number
        self.world = world
        self.extremes = self.choice([0, 0, 0.04, 0.1, 0.3])
        self.options = self.choice([0.1, 0.25, 0.5])
        self.may_be_large = self.chance(0.15)
        self.bytes_left = REQUEST_BYTES
        self.values_left = REQUEST_VALUES

    def chance(self, probability):
        return self.random() < probability

    def is_extreme(self):
        return self.chance(self.extremes)

    def around(self, bounds):
        return self.choice(bounds) + self.choice([-1, 0, 0, 1])

    def size(self, *bounds):
        is_large = self.may_be_large and not bounds and self.chance(0.3)
        size = max(0, min(self.around(LARGE_SIZES if is_large else bounds or SIZES), self.bytes_left))
        self.bytes_left -= size
        return size

    def count(self, *bounds):
        """Returns the length of an extreme list, whose elements will be ordinary so that only the length is wrong."""
        choices = [bound for bound in bounds if self.may_be_large or bound <= COUNTS[-1]]
        count = self.around(choices or (LARGE_COUNTS if self.may_be_large else COUNTS))
        count = max(0, min(count, self.values_left))
        self.values_left -= count
        self.extremes = 0 if count > 8 else self.extremes
        return count

    def integer(self, name, least, most):
        if self.is_extreme():
            return self.around([least, most] if self.chance(0.5) else [*NUMBERS, -1, -(2**63) + 1, self.world.head])
        if name.endswith("_ms"):
            value = self.choice([0, 30, 100, 100, 1000])
        elif "position" in name or name in ("after", "from", "to", "until", "at_least", "erasure"):
            value = self.choice([self.world.head - self.randrange(8), self.randint(0, self.world.head), 0])
        else:
            value = self.choice([0, 1, 1, 2, 3, 5, 100])
        return max(least, min(value, most))

    def stream(self):
        generation = self.number // STREAM_LIFETIME
        return self.choice(
            [f"a-{generation}", f"a-{generation}", f"b-{generation}", f"a-{generation}-x", f"c{generation}"]
        )

    def ordinary_text(self, name):
        if "prefix" in name:
            return self.choice(["a", "a-", "b-", "g", "kurrent/"])
        if "stream" in name:
            return self.stream()
        if "categor" in name:
            return self.choice("abc")
        if name == "grants":
            verb = self.choice(["read", "append", "delete", "erase", "snapshot", "checkpoint", "reader", "writer"])
            return self.choice([f"{verb}:{self.choice(['*', '*', 'a-*', 'c0', 'g*'])}"] * 4 + ["operate", "users"])
        if name in ("group", "consumer"):
            return self.choice(["g0", "g0", "g1", name, f"kurrent/{self.stream()}::g0"])
        if name == "lease":
            return f"lease-{self.number}"
        return f"{name.removesuffix('s')}{self.randrange(2)}"

    def text(self, name, *bounds):
        text = self.ordinary_text(name)
        if not self.is_extreme():
            return text
        if self.chance(0.4):
            return self.choice(ODD_TEXTS) + self.choice(["", "", text])
        size = self.size(*bounds)
        return text[:size].ljust(size, self.choice("xxx-é"))

    def id(self):
        if self.chance(0.03):
            return self.choice([*self.world.ids, bytes(16), b"\xff" * 16])
        return self.randbytes(16)

    def document(self):
        """Returns a JSON value, which may be stream metadata."""
        odd = [None, True, "1", 1.5, 1e300, -1, [], {}, 2**64, *NUMBERS]
        keys = self.sample(DOCUMENT_KEYS, self.randrange(3))
        return {key: self.choice(odd) if self.chance(0.3) else self.randint(1, 5) for key in keys}

    def payload(self):
        if not self.is_extreme():
            return json.dumps(self.document()).encode()
        size = self.size()
        kinds = [
            lambda: self.randbytes(size),
            lambda: b"1" * size,
            lambda: b"[" * (size // 2) + b"]" * (size // 2),
            lambda: b'"' + b"\\u0000" * (size // 6) + b'"',
            lambda: f"{self.choice([0, 1, -1, *NUMBERS])}@{self.stream()}".encode(),
        ]
        return self.choice(kinds)()
