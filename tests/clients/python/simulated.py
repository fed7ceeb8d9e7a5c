"""A cluster without sockets, and a clock that jumps: what the client's state machine meets in a second takes none."""

import heapq
import itertools
import random

import msgpack

from annal._connection._address import Address
from annal._connection._io import Io
from annal._connection._machine import Machine
from annal._connection._subscription import Subscription

DELAY_SECONDS = 0.002


class Node:
    """Answers as a node would, and as badly as the dice say."""

    def __init__(self, world, number):
        self.world = world
        self.number = number
        self.address = f"10.0.0.{number}:7001"
        self.frozen = self.down = False
        self.backlog = []  # what came while it was frozen
        self.subscribers = {}  # link → [after, next event's place]

    def receive(self, link, message):
        if self.frozen:
            self.backlog.append((link, message))
            return
        _, msgid, method, params = message
        answer = getattr(self, method)(link, *params)
        if answer is not None:
            error, result = answer
            self.world.send(link, [1, msgid, error, result])

    def thaw(self):
        self.frozen = False
        backlog, self.backlog = self.backlog, []
        for link, message in backlog:
            if not link.closed:
                self.receive(link, message)
        for link in list(self.subscribers):
            self.publish(link)

    def refusal(self, code, **fields):
        return {"code": code, "message": code, **fields}, None

    def hello(self, _link, _params):
        world = self.world
        leader = world.leader
        return None, {
            "server": "annal",
            "protocol": 1,
            "max_level": 21,
            "cluster": "sim",
            "cluster_id": None,
            "role": "leader" if leader is self else "follower",
            "leader_id": leader.number if leader else None,
            "leader": leader.address if leader else None,
            "head": len(world.log),
        }

    def ping(self, _link, params):
        return None, {"head": len(self.world.log)} | params

    def append(self, _link, params):
        world = self.world
        if world.leader is None:
            return self.refusal("NO_LEADER", retry_after_ms=20)
        if world.leader is not self and params.get("forward") is False:
            return self.refusal("NOT_LEADER", leader=world.leader.address)
        [write] = params["writes"]
        [event] = write["events"]
        fate = world.dice.random() if world.faulty else 1.0
        if fate < 0.05:
            return self.refusal("OVERLOADED", retry_after_ms=10, reason="dice")
        if fate < 0.10:  # it happens later, or never
            if world.dice.random() < 0.5:
                world.after(world.dice.random(), lambda: world.store(event["id"]))
            return self.refusal("TIMEOUT", outcome="unknown")
        known = event["id"] in world.log
        position = world.store(event["id"])
        answer = {"first_position": position, "position": position, "versions": {}, "duplicate": known, "created": 0}
        return None if fate < 0.15 else (None, answer)  # an answer that is lost

    def subscribe(self, link, params):
        self.subscribers[link] = params["after"]
        self.world.after(0.001, lambda: self.publish(link))
        return None, {"subscription": 1, "head": len(self.world.log)}

    def credit(self, *_):
        return None

    def publish(self, link):
        """What the subscriber lacks, in batches of any size."""
        log, after = self.world.log, self.subscribers.get(link)
        if after is None or self.frozen or self.down or link.closed:
            return
        while after < len(log):
            count = self.world.dice.randint(1, 5)
            events = [[n + 1, 1, 0, log[n], "S", "T", b"", b"", []] for n in range(after, min(after + count, len(log)))]
            after = events[-1][0]
            self.world.send(link, [2, "events", [1, events, after]])
        self.subscribers[link] = after


class SimulatedIo(Io):
    """Has a client live in that world."""

    suspends = False

    def __init__(self, world, machine):
        self.world = world
        self.machine = world.machine = machine

    def now(self):
        return self.world.now

    def run_until(self, ready, until=float("inf")):
        while not ready() and self.world.now < until:
            self.world.run(0.002)

    async def call(self, call):
        self.machine.now = self.world.now
        self.machine.start(call)
        self.run_until(lambda: call.done)
        if call.error is not None:
            raise call.error
        return call.result

    def follow(self, what, after, reader=""):
        self.machine.now = self.world.now
        return Subscription(self.machine, what, after, reader)

    def repeat(self, _step, _delay):
        """The simulation has no threads, so claims are not renewed."""
        return lambda: None

    def unfollow(self, subscription):
        subscription.end(None)

    def cancel(self, subscription):
        subscription.cancelled = True

    async def next(self, subscription, until=None):
        taken = []

        def ready():
            taken.append(subscription.take())
            return taken[-1] is not None or subscription.ended or subscription.cancelled

        self.run_until(ready, float("inf") if until is None else until)
        if taken[-1] is None and subscription.error is not None:
            raise subscription.error
        return taken[-1]

    async def sleep(self, seconds):
        self.world.run(seconds)


class World:
    def __init__(self, seed, nodes=3):
        self.dice = random.Random(seed)
        self.faulty = True
        self.now = 1000.0
        self.log = []  # ids, by position
        self.nodes = {node.address: node for node in (Node(self, number) for number in range(1, nodes + 1))}
        self.leader = next(iter(self.nodes.values()), None)
        self.links = set()
        self.coming = []
        self.order = itertools.count()
        self.machine = Machine(Address(tuple(self.nodes)))  # of this world, until a client brings its own
        self.due = self.now

    def after(self, seconds, action):
        heapq.heappush(self.coming, (self.now + seconds, next(self.order), action))

    def store(self, event_id):
        if event_id not in self.log:
            self.log.append(event_id)
            for node in self.nodes.values():
                for link in list(node.subscribers):
                    self.after(self.dice.random() * 0.01, lambda node=node, link=link: node.publish(link))
        return self.log.index(event_id) + 1

    # ---- the network ----

    def send(self, link, message):
        data = msgpack.packb(message, use_bin_type=True)
        cut = self.dice.randrange(len(data))
        for part in (data[:cut], data[cut:]):  # in order, in pieces
            if part:
                self.after(DELAY_SECONDS, lambda part=part: link.closed or self.machine.received(link, part))

    def apply(self):
        changed = self.machine.changed
        while changed:
            link, _ = changed.popitem()
            if link.closed:
                self.links.discard(link)
            elif link.handle is None:
                link.handle = msgpack.Unpacker()
                self.links.add(link)
                self.after(DELAY_SECONDS, lambda link=link: self.connect(link))
            elif link.is_open and link.out:
                data = bytes(link.out)
                link.out.clear()
                self.after(DELAY_SECONDS, lambda link=link, data=data: self.deliver(link, data))

    def connect(self, link):
        if self.nodes[link.address].down:
            self.machine.lost(link, "Connection refused")
        elif not link.closed:
            self.machine.opened(link)

    def deliver(self, link, data):
        node = self.nodes[link.address]
        if link not in self.links or node.down:
            return
        link.handle.feed(data)
        for message in link.handle:
            if message[0] == 0:
                node.receive(link, message)

    # ---- faults ----

    def strike(self):
        """Something happens to a node, and is over after a while."""
        node = self.dice.choice(list(self.nodes.values()))
        if self.dice.random() < 0.5:
            node.frozen = True
        else:
            node.down = True
            node.backlog.clear()
            for link in [link for link in self.links if link.address == node.address]:
                self.machine.lost(link, "Connection reset by peer")
        if self.leader is node:
            self.leader = None
            self.after(0.3 + self.dice.random(), self.elect)
        self.after(self.dice.random() * 5, lambda: self.mend(node))

    def mend(self, node):
        node.down = False
        if node.frozen:
            node.thaw()

    def elect(self):
        alive = [node for node in self.nodes.values() if not (node.frozen or node.down)]
        if len(alive) * 2 > len(self.nodes):
            self.leader = self.dice.choice(alive)
        else:
            self.after(0.2, self.elect)

    # ---- time ----

    def run(self, seconds):
        """As whoever has the sockets does it."""
        end = self.now + seconds
        while True:
            self.machine.now = self.now
            self.due = self.machine.work()
            self.apply()
            upcoming = min(self.due, self.coming[0][0] if self.coming else end, end)
            self.now = max(self.now, upcoming)
            self.machine.now = self.now
            if self.now >= end:
                return
            while self.coming and self.coming[0][0] <= self.now:
                heapq.heappop(self.coming)[2]()
