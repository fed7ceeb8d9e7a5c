"""Measures on one node what pending timers cost, how late timers fire, and how fast a burst is fired and handled."""

import argparse
import os
import random
import statistics
import struct
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime, timedelta
from pathlib import Path

from cluster import Cluster
from history import DUE
from world import HERE, MODULES

import annal

WORKERS = {"Python": [sys.executable, __file__, "--worker"], "TypeScript": ["node", HERE / "bench_worker.js"]}
DAY_S = 86400
BATCH = 1000
RATE = 1000  # timers per second


def work(category):
    store = annal.connect()
    register = store.on_timer(category, concurrency=4, batch=100)
    register(lambda due: annal.new(f"Out-{due.stream}", f"{category}Done"))
    store.run()


def cpu_ms(pid):
    return sum(int(path.read_text().split()[0]) for path in Path(f"/proc/{pid}/task").glob("*/schedstat")) / 1e6


def heap_mib(pid):
    return int(Path(f"/proc/{pid}/status").read_text().split("RssAnon:")[1].split()[0]) / 1024


def p99_ms(seconds):
    return statistics.quantiles(seconds, n=100, method="inclusive")[98] * 1000


class Bench:
    def __init__(self, cluster, seconds):
        self.cluster, self.node, self.seconds = cluster, cluster[1], seconds
        self.store = annal.connect(cluster.url() + "?timeout_ms=600000")
        self.made = self.ahead = 0

    def now(self):
        return datetime.now(UTC) + timedelta(seconds=self.ahead)

    def add(self, category, delays_s):
        now = self.now()
        for start in range(0, len(delays_s), BATCH):
            some = enumerate(delays_s[start : start + BATCH], self.made + start)
            self.store.append(annal.set_timer(f"{category}-{n}", now + timedelta(0, s)) for n, s in some)
        self.made += len(delays_s)

    def jump(self, seconds):
        self.ahead += seconds
        with open(self.cluster.environment["SHIFTED_CLOCK"], "r+b") as file:
            file.write(struct.pack("q", self.ahead))

    def seconds_until(self, query, count):
        """Waits for this many matching events, and returns the time from the first to the last."""
        while self.store.count(query) < count:
            time.sleep(0.2)
        first, last = (next(self.store.read(query, backward=backward, limit=1)) for backward in (False, True))
        return max((last.created - first.created).total_seconds(), 0.001)

    def append_rate(self, count):
        """Returns the events per second of batched appends to a stream each. The requests are built beforehand."""
        event = {"type": "Noted", "data": b"{}"}
        writes = [{"stream": f"Plain-{self.made + n}", "events": [event]} for n in range(count)]
        self.made += count
        with self.node.connect() as connection:
            begun = time.monotonic()
            for start in range(0, count, BATCH):
                connection.call("append", {"writes": writes[start : start + BATCH]})
            return count / (time.monotonic() - begun)

    def light_client(self, is_done):
        """Returns the p99 latency in ms of single appends, until is_done()."""
        latencies = []
        while len(latencies) < 2 or not is_done():
            begun = time.monotonic()
            self.store.append(annal.new("Light-1", "Noted"))
            latencies.append(time.monotonic() - begun)
            time.sleep(0.005)
        return p99_ms(latencies)

    def pending(self):
        """The restart leaves only the memory that the store needs, without that of recent appends."""
        self.node.stop()
        self.node.restart()
        self.add("T", [-1])
        while self.store.stream_info(f"T-{self.made - 1}").version < 2:
            time.sleep(0.1)
        time.sleep(2)
        pid, head = self.node.pid(), self.node.call("ping")["head"]
        before = cpu_ms(pid)
        time.sleep(self.seconds)
        idle, written = (cpu_ms(pid) - before) / self.seconds, self.node.call("ping")["head"] - head
        print(f"  idle: {heap_mib(pid):.0f} MiB, CPU {idle:.1f} ms/s, {written} records written")
        print(f"  batched appends: {self.append_rate(50 * BATCH):,.0f} per second", flush=True)

    def lateness(self, group, count, due_of):
        """Returns the p99 in ms from an event's due time to its delivery."""
        late = []
        while len(late) < count:
            lease = self.store.group_fetch(group, limit=1000, wait_ms=2000)
            now = self.now()
            late += [(now - due_of(event)).total_seconds() for event in lease.events]
            if lease.events:
                self.store.group_ack(lease, [event.position for event in lease.events])
        return p99_ms(late)

    def steady(self):
        count, delay = RATE * self.seconds, timedelta(seconds=2)
        self.store.group_put("timers", annal.query(categories="Steady", types=DUE))
        self.store.group_put("delayed", annal.query(categories="Delayed"), delay_ms=2000)
        for group, make, due_of in (
            (
                "timers",
                lambda n: annal.set_timer(f"Steady-{n}", self.now() + delay),
                lambda event: datetime.fromisoformat(event.data["due"]),
            ),
            ("delayed", lambda n: annal.new(f"Delayed-{n}", "Noted"), lambda event: event.created + delay),
        ):
            with ThreadPoolExecutor(1) as pool:
                late, begun = pool.submit(self.lateness, group, count, due_of), time.monotonic()
                for start in range(0, count, 10):
                    time.sleep(max(0, begun + start / RATE - time.monotonic()))
                    self.store.append(make(n) for n in range(start, start + 10))
                print(f"  {group}: p99 lateness {late.result():.0f} ms", flush=True)

    def burst(self, count):
        self.add("Burst", [3000] * count)
        until = time.monotonic() + self.seconds
        alone = self.light_client(lambda: time.monotonic() > until)
        self.jump(3001)
        with ThreadPoolExecutor(1) as pool:
            firing = pool.submit(self.seconds_until, annal.query(categories="Burst", types=DUE), count)
            beside = self.light_client(firing.done)
        print(f"  fired: {count / firing.result():,.0f} per second; batched appends: {self.append_rate(count):,.0f}")
        print(f"  a light client's p99: {beside:.1f} ms meanwhile, {alone:.1f} ms before", flush=True)

    def handling(self, language, count):
        self.add(language, [-1] * count)
        environment = {**os.environ, "ANNAL_URL": self.cluster.url(), "NODE_PATH": MODULES}
        before = self.node.call("stats")["requests"]
        with subprocess.Popen([*WORKERS[language], language], env=environment) as worker:
            try:
                seconds = self.seconds_until(annal.query(types=f"{language}Done"), count)
            finally:
                worker.terminate()
        requests = (self.node.call("stats")["requests"] - before) / count
        print(f"  {language}: {count / seconds:,.0f} per second, {requests:.2f} requests per timer", flush=True)


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--pending", type=int, nargs="*", default=[1000, 10_000_000], help="in ascending order")
    parser.add_argument("--burst", type=int, default=1_000_000, help="the number of timers with one due time")
    parser.add_argument("--handled", type=int, default=100_000, help="the number of timers for each batch handler")
    parser.add_argument("--seconds", type=int, default=15, help="of each steady measurement")
    parser.add_argument("--worker", help=argparse.SUPPRESS)
    options = parser.parse_args()
    if options.worker:
        work(options.worker)
        return
    cluster = Cluster(1)
    cluster.shift_clocks(0)
    try:
        bench = Bench(cluster.start(), options.seconds)
        for before, count in zip([0, *options.pending], options.pending):
            print(f"{count:,} pending timers", flush=True)
            bench.add("T", [random.randrange(30 * DAY_S, 365 * DAY_S) for _ in range(count - before)])
            bench.pending()
        print(f"{RATE:,} per second", flush=True)
        bench.steady()
        print(f"{options.burst:,} timers with one due time", flush=True)
        bench.burst(options.burst)
        print(f"{options.handled:,} timers for a batch handler", flush=True)
        for language in WORKERS:
            bench.handling(language, options.handled)
    finally:
        cluster.close()


if __name__ == "__main__":
    main()
