"""The workloads. Each returns its results by name, and raises StoreError unless every event was handled."""

from __future__ import annotations

import contextlib
import os
import signal
import statistics
import threading
import time
from collections.abc import Sequence
from pathlib import Path

from driver import Driver, Trace
from store import StoreError, wait_until

Results = dict[str, float]

LIVE_RATE = 1000
IDLE_GROUPS = 1000
DAY_MS = 86_400_000
TABLE_ENTRIES = 8192  # a group's table in annal


def percentile(values: Sequence[float], share: float) -> float:
    return sorted(values)[int(share * (len(values) - 1))]


def cpu_seconds(pids: Sequence[int]) -> float:
    # Linux encodes a process's CPU clock in a negative clock ID, as clock_getcpuclockid does.
    return sum(time.clock_gettime(~pid << 3 | 2) for pid in pids)


def compiler_seconds(pids: Sequence[int]) -> float:
    """Returns the CPU time of the JVM's compiler threads, which shows whether a warm-up was long enough."""
    total_ns = 0
    for task in (task for pid in pids for task in Path(f"/proc/{pid}/task").iterdir()):
        with contextlib.suppress(OSError):  # the thread has ended
            if "CompilerThre" in (task / "comm").read_text():
                total_ns += int((task / "schedstat").read_text().split()[0])
    return total_ns / 1e9


def private_mib(pid: int) -> float:
    with open(f"/proc/{pid}/status", encoding="ascii") as file:
        return next(int(line.split()[1]) for line in file if line.startswith("RssAnon:")) / 1024


class Workloads:
    def __init__(self, driver: Driver, size: float) -> None:
        self.driver = driver
        self.store = driver.store
        self.size = size

    def scaled(self, count: float) -> int:
        """Returns an even number, so that a hot stream gets exactly half."""
        return 2 * max(1, round(count * self.size / 2))

    def warm_up_seconds(self, usual: float, jvm: float) -> float:
        return (jvm if self.store.program == "kafka" else usual) * self.size

    def leader_pid(self) -> int:
        if self.store.program != "annal":
            return self.store.process_id(self.driver.call("leader")[0])
        return self.store.process_id(wait_until(self.store.leader, "annal has no leader"))

    # ---- backlogs ----

    def work_off(self, expected: range) -> Results:
        sides = {"cpu_us": self.store.process_ids(), "client_cpu_us": [self.driver.process.pid]}
        before = {side: cpu_seconds(pids) for side, pids in sides.items()}
        self.driver.start()
        self.driver.await_all()
        used = {side: (cpu_seconds(pids) - before[side]) * 1e6 / len(expected) for side, pids in sides.items()}
        trace = self.driver.stop()
        trace.verify(expected)
        return {"rate": trace.rate(), **used, "events": len(expected)}

    def backlog(self, events: int, batch_step: int, seconds: float, warm_up: float) -> Results:
        """Warms up, then works off `events` events, or as many as the store can append and deliver in `seconds`."""
        count, end = 2 * batch_step, time.monotonic() + warm_up
        while True:
            begun = time.monotonic()
            expected = self.driver.append(count)
            fill_seconds = time.monotonic() - begun
            per_second = count / (fill_seconds + count / self.work_off(expected)["rate"])
            left = end - time.monotonic()
            count = min(self.scaled(events), int(per_second * (min(left, 3) if left > 1 else seconds * self.size)))
            count = (count // batch_step + (count < batch_step)) * batch_step  # a partial batch makes NATS wait
            if left <= 1:
                break
        expected = self.driver.append(count)
        pids = [*self.store.process_ids(), self.driver.process.pid]
        compiler_before, before = compiler_seconds(pids), cpu_seconds(pids)
        results = self.work_off(expected)
        return results | {"jit_share": (compiler_seconds(pids) - compiler_before) / (cpu_seconds(pids) - before)}

    def drain(self) -> Results:
        self.driver.open("backlog", workers=8, batch=100)
        results = self.backlog(1_000_000, 4000, 15, self.warm_up_seconds(3, 32))
        self.driver.close()
        return results

    def single(self) -> Results:
        self.driver.open("backlog", workers=64, batch=1)
        results = self.backlog(100_000, 250, 4, self.warm_up_seconds(2.5, 8))
        self.driver.close()
        return results

    def output(self) -> Results:
        self.driver.open("output", workers=64, batch=100)
        count, ratios, rates = self.scaled(64_000), [], []
        for _ in range(3):
            plain_rate = count / self.driver.timed("plain", count)
            rates.append(self.work_off(self.driver.append(count))["rate"])
            ratios.append(rates[-1] / plain_rate)
        (outputs,) = self.driver.call("outputs")
        if outputs != self.driver.appended:
            raise StoreError(f"{self.driver.appended} inputs produced {outputs} outputs")
        self.driver.close()
        return {"rate": statistics.median(rates), "ratio": statistics.median(ratios)}

    # ---- live traffic ----

    def follow(self, count: int) -> Trace:
        self.driver.start()
        time.sleep(0.1)  # until the workers wait
        expected = self.driver.append(count, LIVE_RATE)
        self.driver.await_all()
        trace = self.driver.stop()
        trace.verify(expected)
        return trace

    def latency(self) -> Results:
        self.driver.open("live", workers=8, batch=100)
        self.follow(round(LIVE_RATE * self.warm_up_seconds(1, 5)) + 1)
        latencies = self.follow(self.scaled(4 * LIVE_RATE)).latencies_ms()
        self.driver.close()
        return {"p50_ms": percentile(latencies, 0.5), "p99_ms": percentile(latencies, 0.99)}

    def other_streams_p99(self, mode: str) -> float:
        """Odd events go to the hot stream. When it is parked, its events fill the group's table halfway through."""
        count = min(self.scaled(4 * LIVE_RATE), TABLE_ENTRIES)
        share = 2 if mode == "park" else 1
        self.driver.open(mode, workers=8, batch=100)
        self.driver.start()
        first = self.driver.append(2 * (TABLE_ENTRIES - count // 4)).stop
        self.driver.call("await", first // share)
        end = self.driver.append(count, 2 * LIVE_RATE).stop
        self.driver.call("await", end // share)
        trace = self.driver.stop()
        trace.verify(range(0, end, share))
        if mode == "park":
            self.driver.call("unpark")
            self.work_off(range(1, end, 2))
        self.driver.close()
        latencies = zip(trace.events, trace.latencies_ms())
        return percentile([latency for event, latency in latencies if event >= first and event % 2 == 0], 0.99)

    def parked(self) -> Results:
        pairs = [(self.other_streams_p99("hot"), self.other_streams_p99("park")) for _ in range(3)]
        healthy, parked = (statistics.median(side) for side in zip(*pairs))
        return {"p99_ms": parked, "ratio": parked / healthy}

    def failover(self) -> Results:
        lease_ms = 5000
        self.driver.open("live", workers=8, batch=100, lease_ms=lease_ms)
        self.follow(LIVE_RATE // 2)
        pid, killed_ns = self.leader_pid(), []

        def kill() -> None:
            os.kill(pid, signal.SIGKILL)
            killed_ns.append(time.time_ns())

        timer = threading.Timer(1, kill)
        self.driver.start()
        timer.start()
        expected = self.driver.append(2 * LIVE_RATE, LIVE_RATE)
        timer.join()
        self.driver.await_all()
        time.sleep(lease_ms / 1000 + 1.5)  # an event whose ack was lost returns when its lease has expired
        trace = self.driver.stop()
        duplicates = trace.verify(expected, allow_duplicates=True)
        self.driver.verify_acknowledged()
        resumed_ns = min(received for sent, received in zip(trace.sent_ns, trace.received_ns) if sent > killed_ns[0])
        return {"resume_s": (resumed_ns - killed_ns[0]) / 1e9, "duplicates": duplicates}

    # ---- timers ----

    def timers(self) -> Results:
        """Lateness counts from the append call plus the delay."""
        delay_ms = 1000
        self.driver.open("timers", workers=8, batch=100)
        self.driver.call("delay", delay_ms)
        self.follow(LIVE_RATE // 2)
        lateness = [one - delay_ms for one in self.follow(self.scaled(4 * LIVE_RATE)).latencies_ms()]
        self.driver.close()
        return {"p50_ms": percentile(lateness, 0.5), "p99_ms": percentile(lateness, 0.99), "min_ms": min(lateness)}

    def overdue(self) -> Results:
        self.driver.open("backlog", workers=8, batch=100)
        rates: dict[int, list[float]] = {0: [], 1: []}
        for delay_ms in (0, 1, 1, 0, 0, 1):
            self.driver.call("delay", delay_ms)
            rates[delay_ms].append(self.work_off(self.driver.append(self.scaled(300_000)))["rate"])
        self.driver.close()
        return {"ratio": statistics.median(rates[1]) / statistics.median(rates[0])}

    def pending_schedules(self) -> Results:
        """NATS gets fewer timers, and its memory growth includes storing the messages."""
        count = self.scaled(500_000)
        self.driver.open("timers", workers=0, batch=1)
        plain_seconds = self.driver.timed("append", count // 10, 0) * 10
        pid = self.leader_pid()
        before = private_mib(pid)
        self.driver.call("delay", DAY_MS)
        seconds = self.driver.timed("append", count, 0)
        return {"timers": count, "mib": private_mib(pid) - before, "append_ratio": plain_seconds / seconds}

    def pending(self) -> Results:
        """In annal, stored events become timers when a group with a delay is created."""
        if self.store.program != "annal":
            return self.pending_schedules()
        count, ratios = self.scaled(10_000_000), []
        self.driver.open("backlog", workers=0, batch=1, groups=0)
        self.driver.append(count)
        time.sleep(3)  # until the events are flushed
        pid = self.leader_pid()
        before = private_mib(pid)
        self.driver.call("hold", DAY_MS)
        time.sleep(1)
        mib = private_mib(pid) - before
        for _ in range(3):
            seconds = {0: 0.0, DAY_MS: 0.0}
            for delay_ms in (0, DAY_MS):
                seconds[DAY_MS - delay_ms] += self.driver.timed("append", self.scaled(150_000), 0)
                self.driver.call("hold", delay_ms)
                seconds[delay_ms] += self.driver.timed("append", self.scaled(150_000), 0)
            ratios.append(seconds[0] / seconds[DAY_MS])
        self.driver.close()
        return {"timers": count, "mib": mib, "append_ratio": statistics.median(ratios), **self.failover()}

    # ---- many groups and workers ----

    def append_cost(self, count: int) -> tuple[float, float]:
        """Returns the elapsed time and the nodes' CPU time."""
        before = cpu_seconds(self.store.process_ids())
        return self.driver.timed("append", count, 0), cpu_seconds(self.store.process_ids()) - before

    def idle(self) -> Results:
        """NATS gets one pair of measurements, because it needs many seconds to create the consumers."""
        is_annal = self.store.program == "annal"
        count = self.scaled(150_000 if is_annal else 60_000)
        without, with_idle = [], []
        self.driver.open("backlog", workers=0, batch=1, groups=0)
        self.append_cost(count // 4)
        for pair in range(10 if is_annal else 1):
            for groups in (0, IDLE_GROUPS) if pair % 2 == 0 else (IDLE_GROUPS, 0):
                self.driver.call("idle", groups)
                time.sleep(0 if is_annal else 2)  # until the consumers have finished their elections
                (with_idle if groups else without).append(self.append_cost(count))
        self.driver.close()
        return {
            "ratio": statistics.median(a[0] / b[0] for a, b in zip(without, with_idle)),
            "cpu_ratio": statistics.median(b[1] / a[1] for a, b in zip(without, with_idle)),
        }

    def footprint(self, groups: int, workers: int, batch: int, events: int) -> Results:
        """Measures a new cluster while the workers wait, when the backlog is in the tables, and after the work."""
        pid = self.leader_pid()
        before = private_mib(pid)
        self.driver.open("backlog", workers=workers, batch=batch, groups=groups)
        self.driver.start()
        time.sleep(0.6)
        samples = [private_mib(pid)]
        self.driver.stop()
        cpu_before = cpu_seconds(self.store.process_ids())
        expected = self.driver.append(self.scaled(events))
        fill_cpu = cpu_seconds(self.store.process_ids()) - cpu_before
        samples.append(private_mib(pid))
        cpu_us = self.work_off(expected)["cpu_us"]
        samples.append(private_mib(pid))
        self.driver.close()
        return {"mib": max(samples) - before, "cpu_s": fill_cpu + cpu_us * len(expected) / 1e6}

    def groups(self, count: int) -> Results:
        return self.footprint(groups=count, workers=count, batch=10, events=500)

    def workers(self, count: int) -> Results:
        return self.footprint(groups=1, workers=count, batch=1, events=100 * count)
