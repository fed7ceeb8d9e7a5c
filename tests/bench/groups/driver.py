"""Controls a driver: a program that runs a producer and workers through one store's client library.

A driver reads one command per line, with tabs between the words, and responds with one line of numbers. If a command
fails, the driver prints the reason to standard error and exits.

  open NAME GROUPS WORKERS BATCH LEASE_MS MODE
                      Creates a topic and its groups, and connects the workers. MODE is `backlog` or `live`; annal also
                      has `output` (append an event with each ack), `hot` (odd events go to one stream) and `park` (the
                      same, and the workers park that stream). Only annal supports more than one group. In the
                      mode `timers`, NATS gets a stream that allows message schedules.
  delay MS            Delays the deliveries: by the group's `delay_ms` (annal), or by scheduling later appends (NATS).
  hold MS             Adds a group without workers, with this delay, on all events since `open`; 0 deletes it (annal).
  start               Starts the workers.
  append COUNT RATE   Appends events, numbered consecutively since `open`, at RATE per second. 0 means at full speed.
  await COUNT         Waits until COUNT distinct events have been handled since `open`, or until a minute passes without
                      progress.
  stop FILE           Stops the workers and writes their trace. Responds with the time of the last ack and the number of
                      acks that the store did not confirm.
  pending             Responds with the number of events that the store considers unacknowledged.
  close               Disconnects the workers.
  leader              Responds with the node that leads the group (NATS and Kafka).
  idle COUNT          Sets the number of groups that match no event (annal and NATS; NATS can only add them).
  plain COUNT         Makes the workers append events without acks (annal).
  outputs             Responds with the number of events that were appended with an ack (annal).
  unpark              Stops parking, and responds with the number of unparked events (annal).

A trace has three 64-bit integers per delivery: the event's number times GROUPS plus the group's number, the time of
the append call, and the time of the delivery. Times are nanoseconds since the Unix epoch.
"""

from __future__ import annotations

import os
import select
import subprocess
import time
from array import array
from collections.abc import Sequence
from dataclasses import dataclass

from store import Store, StoreError

COMMAND_SECONDS = 300


@dataclass
class Trace:
    """The deliveries between `start` and `stop`."""

    events: Sequence[int]
    sent_ns: Sequence[int]
    received_ns: Sequence[int]
    started_ns: int
    last_ack_ns: int
    unconfirmed: int

    def verify(self, expected: range, *, allow_duplicates: bool = False) -> int:
        """Raises StoreError unless exactly the expected events were handled. Returns the number of duplicates."""
        distinct = set(self.events)
        missing = sum(1 for event in expected if event not in distinct)
        duplicates = len(self.events) - len(distinct)
        if missing > 0 or len(distinct) > len(expected):
            unexpected = len(distinct) + missing - len(expected)
            raise StoreError(f"{missing} of {len(expected)} events were not handled, and {unexpected} were unexpected")
        if not allow_duplicates and duplicates + self.unconfirmed > 0:
            raise StoreError(f"{duplicates} events were handled twice, and {self.unconfirmed} acks were not confirmed")
        return duplicates

    def rate(self) -> float:
        """Returns events per second, from the start of the workers to the last confirmed ack."""
        return len(self.events) * 1e9 / (self.last_ack_ns - self.started_ns)

    def latencies_ms(self) -> list[float]:
        return [(received - sent) / 1e6 for sent, received in zip(self.sent_ns, self.received_ns)]


class Driver:
    def __init__(self, store: Store, command: Sequence[str]) -> None:
        self.store = store
        self.log = os.path.join(store.folder, "driver.log")
        self.sessions = self.groups = self.appended = self.started_ns = 0
        servers = ",".join(store.address(node) for node in store.nodes)
        with open(self.log, "wb") as log:
            self.process = subprocess.Popen(
                [*command, servers],
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=log,
                text=True,
                start_new_session=True,  # like each node, because the scheduler may divide CPU time by session
            )

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()

    def call(self, *words: object) -> list[int]:
        assert self.process.stdin is not None and self.process.stdout is not None
        try:
            os.write(self.process.stdin.fileno(), "\t".join(map(str, words)).encode() + b"\n")
        except BrokenPipeError:
            pass  # the log has the reason
        if not select.select([self.process.stdout], [], [], COMMAND_SECONDS)[0]:
            raise StoreError(f"{words[0]}: no response after {COMMAND_SECONDS} seconds")
        line = self.process.stdout.readline()
        if not line:
            with open(self.log, encoding="utf-8", errors="replace") as log:
                raise StoreError(f"{words[0]}: the driver exited: {' '.join(log.read().split())[-300:]}")
        return [int(word) for word in line.split()]

    def timed(self, *words: object) -> float:
        """Returns the seconds that a command takes."""
        begun = time.monotonic()
        self.call(*words)
        return time.monotonic() - begun

    def open(self, mode: str, *, workers: int, batch: int, groups: int = 1, lease_ms: int = 60000) -> None:
        """The lease must outlast the append of a backlog, because a stopped Kafka consumer prefetches a batch."""
        self.sessions += 1
        self.groups, self.appended = groups, 0
        self.call("open", f"input{self.process.pid}x{self.sessions}", groups, workers, batch, lease_ms, mode)

    def start(self) -> None:
        self.started_ns = time.time_ns()
        self.call("start")

    def append(self, count: int, rate: int = 0) -> range:
        """Returns the numbers that the new events have in a trace."""
        self.call("append", count, rate)
        self.appended += count
        return range((self.appended - count) * self.groups, self.appended * self.groups)

    def await_all(self) -> None:
        self.call("await", self.appended * self.groups)

    def stop(self) -> Trace:
        path = os.path.join(self.store.folder, "trace")
        last_ack_ns, unconfirmed = self.call("stop", path)
        numbers = array("q")
        with open(path, "rb") as file:
            numbers.frombytes(file.read())
        os.remove(path)
        return Trace(numbers[0::3], numbers[1::3], numbers[2::3], self.started_ns, last_ack_ns, unconfirmed)

    def verify_acknowledged(self) -> None:
        (pending,) = self.call("pending")
        if pending > 0:
            raise StoreError(f"the store reports {pending} unacknowledged events")

    def close(self) -> None:
        if self.groups > 0:
            self.verify_acknowledged()
        self.call("close")
