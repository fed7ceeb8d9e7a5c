"""Kills, freezes and partitions the leader while KurrentDB's Python client appends and subscribes. The history checker
then verifies that no acknowledged event was lost, duplicated or reordered."""

import os
import random
import tempfile
import time
import unittest
from uuid import UUID

from kurrentdbclient import KurrentDBClient, NewEvent, StreamState, exceptions
from servers import program

# isort: split
import checker
import workload
from annal_rpc import ID, VERSION, ConnectionLost, NoAnswer, RpcError
from nodes import FaultCluster

WRITERS = 4
STREAMS = 5
CALL_SECONDS = 2
APPENDS_PER_PHASE = 15  # of each writer
PHASE_SECONDS = 180
# The errors that a fault explains. The outcome of an append is then unknown.
TRANSIENT = (exceptions.GrpcError, exceptions.DeadlineExceededError, exceptions.DiscoveryFailedError)


def connect(world, preference):
    """Lists the node that was struck last as the first host, which is the one that discovery asks first."""
    nodes = sorted(world.cluster.nodes.values(), key=lambda node: node.number != world.leader)
    options = f"tls=false&nodePreference={preference}&gossipTimeout=1&maxDiscoverAttempts=1"
    return KurrentDBClient(f"kurrentdb://{','.join(node.address for node in nodes)}?{options}")


class Writer(workload.Client):
    """Repeats each append with the same IDs until it is acknowledged or rejected."""

    kind = "writer"

    def __init__(self, world, number):
        super().__init__(world, number)
        self.preference = "leader" if number % 2 else "random"
        self.acknowledged = 0

    def one_turn(self):
        stream = f"Shared-{self.random.randrange(STREAMS)}"
        events = [
            NewEvent("Tested", self.random.randbytes(20), id=UUID(bytes=self.random.randbytes(16)))
            for _ in range(self.random.randint(1, 3))
        ]
        # The expected version is never ahead of the stream, so a rejected append cannot succeed later.
        known = self.world.known_versions.get(stream, 0)
        expected, revision = self.random.choice(
            [("any", StreamState.ANY), (known, known - 1 if known else StreamState.NO_STREAM)]
        )
        sent = [(stream, event.id.bytes, workload.fingerprint_of(event.type, event.data)) for event in events]
        append = checker.Append(sent, time.monotonic(), expected={stream: expected}, client=self.name)
        with self.world.lock:
            self.world.appends.append(append)
        while append.outcome == "unknown" and not self.world.stop_all.is_set():
            try:
                self.connection = self.connection or connect(self.world, self.preference)
                self.send(append, stream, events, revision)
            except TRANSIENT:
                self.world.counts["unknown"] += 1
                self.disconnect()
                time.sleep(0.1)

    def send(self, append, stream, events, revision):
        try:
            # The client sends a single event with Append, and a list with BatchAppend.
            some = events if events[1:] else events[0]
            position = self.connection.append_to_stream(
                stream, events=some, current_version=revision, timeout=CALL_SECONDS
            )
        except exceptions.WrongCurrentVersionError:
            append.outcome, append.answered = "refused", time.monotonic()
            current = self.connection.get_current_version(stream, timeout=CALL_SECONDS)
            self.world.known_versions[stream] = 0 if current is StreamState.NO_STREAM else current + 1
            return
        append.outcome, append.answered = "ok", time.monotonic()
        append.first_position, append.position = position - len(events) + 1, position
        self.acknowledged += 1


class Subscriber(workload.Subscriber):
    """Follows $all, and resumes after the last event that it received. Its deadline frees it from a frozen node."""

    def run(self):
        while not self.world.stop_all.wait(0.1):
            try:
                with connect(self.world, self.home) as client:
                    for event in client.subscribe_to_all(commit_position=self.after or None, timeout=CALL_SECONDS):
                        self.received.events.append((event.commit_position, event.id.bytes))
                        self.after = event.commit_position
            except TRANSIENT:
                pass
            except exceptions.KurrentDBClientError as error:
                self.world.problem("subscription-ended", f"{self.name}: {error!r}")


def leads(node):
    try:
        return node.call("ping", timeout=2)["role"] == "leader"
    except (OSError, ConnectionLost, NoAnswer, RpcError):
        return False


class Faults(unittest.TestCase):
    def wait_for(self, what, condition):
        deadline = time.monotonic() + PHASE_SECONDS
        while not condition():
            self.assertEqual(self.world.problems, [])
            self.assertLess(time.monotonic(), deadline, f"timed out waiting for {what}")
            time.sleep(0.05)

    def wait_for_appends(self):
        goals = {writer: writer.acknowledged + APPENDS_PER_PHASE for writer in self.writers}
        self.wait_for("appends", lambda: all(writer.acknowledged >= goal for writer, goal in goals.items()))

    def isolate(self, node, **state):
        others = [number for number in self.world.cluster.nodes if number != node.number]
        self.world.cluster.links.set([pair for n in others for pair in ((n, node.number), (node.number, n))], **state)

    def strike_leader(self, fault, repair):
        self.wait_for_appends()
        leader = self.world.cluster.leader()
        others = [node for node in self.world.cluster.nodes.values() if node is not leader]
        self.world.leader = leader.number
        fault(leader)
        self.wait_for("a new leader", lambda: any(map(leads, others)))
        self.wait_for_appends()
        repair(leader)

    def test_no_acknowledged_event_is_lost_or_duplicated(self):
        interpose = os.path.join(os.path.dirname(program("annald")), "faults", "interpose.so")
        cluster = FaultCluster(3, tempfile.mkdtemp(prefix="annal-test-"), interpose, with_links=True)
        self.addCleanup(cluster.close)
        world = self.world = workload.World(cluster.start(), random.SystemRandom().getrandbits(32))
        writers = self.writers = [Writer(world, number) for number in range(WRITERS)]
        subscribers = [Subscriber(world, preference) for preference in ("leader", "random")]
        for thread in writers + subscribers:
            thread.start()
        self.addCleanup(world.stop_all.set)
        self.addCleanup(world.stop_clients.set)

        self.strike_leader(lambda node: node.kill(), lambda node: node.restart())
        self.strike_leader(lambda node: node.pause(), lambda node: node.resume())
        self.strike_leader(lambda node: self.isolate(node, hold=True), self.isolate)
        self.wait_for_appends()
        world.stop_clients.set()
        self.wait_for("the writers", lambda: not any(writer.is_alive() for writer in writers))
        logs, digests = workload.collect(world, subscribers)

        # This client does not return the new revision, so the checker gets it from the log.
        versions = {record[ID]: record[VERSION] for log in logs.values() for record in log}
        for append in world.appends:
            stream, last_id, _ = append.events[-1]
            append.versions = {stream: versions.get(last_id)}
        violations = checker.check(world.appends, logs, digests, **workload.histories(world, subscribers))
        acknowledged = sum(writer.acknowledged for writer in writers)
        print(f"\n{len(world.appends)} appends, {acknowledged} acknowledged, {world.counts['unknown']} retries")
        self.assertEqual(world.problems + [str(violation) for violation in violations], [])


if __name__ == "__main__":
    unittest.main()
