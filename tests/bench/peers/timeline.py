"""Assigns every instant of a scheduler trace to one cause of latency.

The request path consists of the clients, the event loops, and the apply, log and read threads. An instant belongs to
the first cause in CAUSES that applies. An operation is charged for all instants between its start and its end, so the
causes add up to its latency.
"""

from __future__ import annotations

import bisect
import enum
import re
from collections.abc import Iterable, Mapping

EVENTS = ("sched:sched_switch", "sched:sched_wakeup", "exceptions:page_fault_user")
LINE = re.compile(r"\s*(-?\d+)\s+\[(\d+)\]\s+(\d+)\.(\d{9}):\s+(\S+):\s+(.*)")
SWITCH = re.compile(r"prev_pid=(\d+) .*prev_state=(\S+) ==> next_comm=(.*) next_pid=(\d+)")
WAKEUP = re.compile(r"comm=(.*) pid=(\d+) .*target_cpu=(\d+)")

BEHIND_FLUSH = "waiting for a CPU that a flush uses"
BEHIND_OTHERS = "waiting for a CPU that another process uses"
WAKING = "waiting for an idle CPU to wake up"
LOOP = "running: an event loop"
WORKER = "running: other threads of the request path"
DISK_FLUSH = "disk, shared with a flush"
DISK_LOG_FILES = "disk, shared with preparing a log segment"
DISK = "disk, log writes only"
CAUSES = (BEHIND_FLUSH, BEHIND_OTHERS, LOOP, WORKER, WAKING, DISK_FLUSH, DISK_LOG_FILES, DISK)


class Role(enum.Enum):
    LOOP = enum.auto()
    WORKER = enum.auto()
    FLUSH = enum.auto()
    LOG_FILES = enum.auto()
    KERNEL = enum.auto()
    IDLE = enum.auto()
    OTHER = enum.auto()


REQUEST_PATH = (Role.LOOP, Role.WORKER)


class Timeline:
    def __init__(self, lines: Iterable[str], roles: Mapping[int, Role], client: str) -> None:
        self._roles = {0: Role.IDLE, **roles}
        self._client = client
        self._running: dict[int, Role] = {}  # by CPU
        self._runnable: dict[int, int] = {}  # the CPU that each thread of the request path waits for
        self._in_io: dict[int, Role] = {}  # threads in uninterruptible sleep
        self._fault_times: list[int] = []
        # The times at which the cause changes, the new cause, and the total of each cause until then.
        self._times = [0]
        self._causes = [DISK]
        self._totals = [dict.fromkeys(CAUSES, 0)]
        for line in lines:
            if found := LINE.match(line):
                thread, cpu, seconds, nanoseconds, event, detail = found.groups()
                self._note(int(thread), int(cpu), int(seconds + nanoseconds), event, detail)

    def spent_ns(self, cause: str, begin_ns: int, end_ns: int) -> int:
        return self._total_ns(cause, end_ns) - self._total_ns(cause, begin_ns)

    def faults(self, begin_ns: int, end_ns: int) -> int:
        return bisect.bisect(self._fault_times, end_ns) - bisect.bisect(self._fault_times, begin_ns)

    def _total_ns(self, cause: str, at_ns: int) -> int:
        step = bisect.bisect(self._times, at_ns) - 1
        return self._totals[step][cause] + (at_ns - self._times[step] if self._causes[step] == cause else 0)

    def _role(self, thread: int, name: str) -> Role:
        if name == self._client:
            self._roles[thread] = Role.WORKER
        # Kernel workers complete the log's writes.
        return self._roles.get(thread, Role.KERNEL if name.startswith(("kworker", "ksoftirqd")) else Role.OTHER)

    def _note(self, thread: int, cpu: int, at_ns: int, event: str, detail: str) -> None:
        if event == "sched:sched_switch" and (found := SWITCH.search(detail)):
            self._switch(cpu, int(found[1]), found[2], int(found[4]), found[3])
        elif event == "sched:sched_wakeup" and (found := WAKEUP.search(detail)):
            self._in_io.pop(int(found[2]), None)
            if self._role(int(found[2]), found[1]) in REQUEST_PATH and int(found[2]) != thread:
                self._runnable[int(found[2])] = int(found[3])
        elif self._roles.get(thread) in REQUEST_PATH:
            self._fault_times.append(at_ns)
        cause = self._cause()
        if cause != self._causes[-1]:
            totals = self._totals[-1].copy()
            totals[self._causes[-1]] += at_ns - self._times[-1]
            self._times.append(at_ns)
            self._causes.append(cause)
            self._totals.append(totals)

    def _switch(self, cpu: int, previous: int, state: str, following: int, name: str) -> None:
        role = self._roles.get(previous, Role.OTHER)
        self._runnable.pop(previous, None)
        if state.startswith("R") and role in REQUEST_PATH:
            self._runnable[previous] = cpu
        elif state.startswith("D"):
            self._in_io[previous] = role
        self._runnable.pop(following, None)
        self._running[cpu] = self._role(following, name)

    def _cause(self) -> str:
        obstacles = {self._running.get(cpu) for cpu in self._runnable.values()}
        running = set(self._running.values())
        in_io = set(self._in_io.values()) | running
        applies = (
            Role.FLUSH in obstacles,
            Role.OTHER in obstacles,
            Role.LOOP in running,
            Role.WORKER in running or Role.KERNEL in running,
            Role.IDLE in obstacles,
            Role.FLUSH in in_io,
            Role.LOG_FILES in in_io,
            True,
        )
        return CAUSES[applies.index(True)]
