"""Compares widened groups with a model of the manual's rules, under deletions, timers, restarts and restores.

Each widening races with acknowledgments. WIDEN_SEED chooses the workload. `make hunt` tries fresh ones.
"""

import copy
import itertools
import os
import random
import shutil
import struct
import subprocess
from collections import namedtuple

from annal_rpc import POSITION, RpcError, event
from case import OwnCase
from cluster import program

TYPES = "ABCDEFG"
STREAMS = [f"Job-{number}" for number in range(4)]
HOUR = 3600  # the clock moves in such steps, so the test's own duration makes no timer due

Event = namedtuple("Event", "stream type hour")


class Group:
    """The model of one group. Its sets contain positions."""

    def __init__(self, name, key, delay, types):
        self.name, self.key, self.delay, self.types = name, key, delay, types
        self.pending, self.done = set(), set()

    def definition(self):
        delay_ms = max(0, self.delay * HOUR - HOUR // 2) * 1000
        return {"group": self.name, "query": [{"types": self.types}], "key": self.key, "delay_ms": delay_ms}


class WideningModelTest(OwnCase):
    nodes = 1
    seed = int(os.environ.get("WIDEN_SEED", "1"))
    rounds, group_count, batch_sizes = 12, 16, (1, 1, 2, 3)

    def call(self, method, **params):
        return self.client.call(method, params)

    def is_due(self, group, position):
        return self.log[position].hour + group.delay <= self.hour

    def write(self):
        stream = self.random.choice(STREAMS)
        if stream in self.deleted:
            self.call("stream_undelete", stream=stream)
            self.deleted.remove(stream)
        types = self.random.choices(TYPES, k=self.random.choice(self.batch_sizes))
        result = self.call("append", stream=stream, events=[event(name) for name in types])
        for position, name in enumerate(types, result["first_position"]):
            self.log[position] = Event(stream, name, self.hour)
            for group in self.groups:
                if name in group.types:
                    group.pending.add(position)
        if self.random.random() < 0.15:
            self.call("stream_delete", stream=stream)
            self.deleted.add(stream)

    def draw_key(self) -> str:
        return self.random.choice(("stream", "stream", "none"))

    def create(self, name):
        choice = self.random.choice
        group = Group(name, self.draw_key(), choice((0, 0, 1, 2)), [choice(TYPES)])
        after = choice([0, *self.log])
        group.pending = {at for at, one in self.log.items() if at > after and one.type in group.types}
        self.call("group_put", **group.definition(), after=after, lease_ms=HOUR * 1000, max_parked=50_000)
        self.groups.append(group)

    def lease_outputs(self, group: Group) -> list[dict[str, object]]:
        """Leases up to three events, and returns an append that acknowledges each."""
        outputs: list[dict[str, object]] = []
        for lease in map(str, itertools.islice(self.leases, self.random.randrange(4))):
            for one in self.call("group_fetch", group=group.name, lease=lease, limit=1)["events"]:
                at = one[POSITION]
                self.assertIn(at, group.pending, f"{group.name} delivered {at}")
                ack = {"group": group.name, "lease": lease, "positions": [at]}
                outputs.append({"stream": "Output", "events": [event()], "ack": ack})
        return outputs

    def widen(self, group):
        name = self.random.choice([name for name in TYPES if name not in group.types])
        widen = self.random.choice(("deliver", "skip"))
        added = {at for at, one in self.log.items() if one.type == name}
        earlier = {at for at in added if self.is_due(group, at)}
        group.types.append(name)
        outputs = self.lease_outputs(group)
        requests = [("append", output) for output in outputs]
        place = self.random.randint(0, len(requests))
        requests.insert(place, ("group_put", {**group.definition(), "widen": widen}))
        calls = [self.client.begin(*request) for request in requests]
        result = calls.pop(place).wait()
        for output, call in zip(outputs, calls, strict=True):
            try:
                call.wait()
            except RpcError as error:
                self.assertEqual(error.code, "LEASE_LOST")
            else:
                group.done.update(output["ack"]["positions"])
                group.pending.difference_update(output["ack"]["positions"])
        self.assertEqual(result["earlier_events"], len(earlier), group.name)
        group.pending |= added if widen == "deliver" else added - earlier

    def work(self, group, streams):
        """Acknowledges the events of these streams, and parks the others."""
        self.call("group_unpark", group=group.name)
        last = {}
        for lease in map(str, self.leases):
            result = self.call("group_fetch", group=group.name, lease=lease, limit=1000)
            if not result["events"]:
                break
            done, failed = [], {}
            for at in (one[POSITION] for one in result["events"]):
                stream = self.log[at].stream
                key = stream if group.key == "stream" else at
                self.assertIn(at, group.pending, f"{group.name} delivered {at}")
                self.assertTrue(self.is_due(group, at) and stream not in self.deleted, f"{group.name}: {at} is early")
                self.assertGreater(at, last.get(key, 0), group.name)
                last[key] = at
                if stream in streams:
                    done.append(at)
                else:
                    failed.setdefault(key, {"position": at, "park": True})
            self.call("group_ack", group=group.name, lease=lease, positions=done, failed=list(failed.values()))
            group.done.update(done)
            group.pending.difference_update(done)
        readable = set(streams) - self.deleted
        missed = [at for at in group.pending if self.log[at].stream in readable and self.is_due(group, at)]
        self.assertEqual(missed, [], group.name)

    def pass_hour(self):
        self.hour += 1
        with open(self.cluster.environment["SHIFTED_CLOCK"], "r+b") as file:
            file.write(struct.pack("q", self.hour * HOUR))

    def restart(self):
        self.cluster[1].restart()
        self.cluster.wait_writable()
        self.client = self.connect()

    def restore(self):
        """Takes a backup, continues, and goes back to the backup."""
        node, path = self.cluster[1], os.path.join(self.cluster.parent, f"backup-{self.hour}")
        self.call("backup", path=path)
        saved = copy.deepcopy((self.log, self.deleted, self.groups))
        self.run_round()
        node.kill()
        shutil.rmtree(node.data)
        command = [program("annald"), "restore", path, "--data", node.data, "--config", node.conf]
        subprocess.run(command, check=True, capture_output=True, env=self.cluster.environment)
        self.log, self.deleted, self.groups = saved
        self.restart()

    def run_round(self):
        for _ in range(2 * self.group_count):
            if self.random.random() < 0.3:
                self.write()
            group = self.random.choice(self.groups)
            if self.random.random() < 0.6:
                self.work(group, self.random.sample(STREAMS, self.random.randint(2, len(STREAMS))))
            elif len(group.types) < len(TYPES):
                self.widen(group)
            else:
                self.work(group, STREAMS)
                self.call("group_delete", group=group.name)
                self.groups.remove(group)
                self.create(group.name)

    def test_groups_deliver_what_the_model_expects(self):
        self.random, self.leases = random.Random(self.seed), itertools.count()
        self.log, self.deleted, self.groups, self.hour = {}, set(), [], 0
        self.cluster.shift_clocks(0)
        self.restart()
        for number in range(self.group_count):
            self.write()
            self.create(f"group-{number}")
        for number in range(1, self.rounds + 1):
            self.run_round()
            if number % 6 == 0:
                self.restore()
            elif number % 3 == 0:
                self.cluster[1].kill()
                self.restart()
            self.pass_hour()
        self.pass_hour()
        while self.deleted:
            self.call("stream_undelete", stream=self.deleted.pop())
        for group in self.groups:
            self.work(group, STREAMS)


class WideningBacklogModelTest(WideningModelTest):
    """The backlogs exceed a table, so streams are bookmarked, and new leaders find the scans unfinished."""

    rounds, group_count, batch_sizes = 6, 4, (1000,)

    def write(self) -> None:
        for _ in range(16 if len(self.log) < 60_000 else 1):
            super().write()

    def draw_key(self) -> str:
        return "stream"

    def widen(self, group: Group) -> None:
        super().widen(group)
        if self.random.random() < 0.5:
            self.cluster[1].kill()
            self.restart()
