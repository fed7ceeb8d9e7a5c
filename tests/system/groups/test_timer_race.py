"""Payments race the deadlines of docs/guides/timers.md while leaders and workers are killed."""

import os
import random
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from annal_rpc import CREATED, STREAM, TYPE
from case import OwnCase
from cluster import ROOT

sys.path.insert(0, os.path.join(ROOT, "client", "python"))

import annal  # noqa: E402

DELAY_MS, ORDERS, ROUNDS = 200, 24, 3
WORKER = f"""
import annal
store = annal.connect()

@store.group("timeouts", annal.query(types="Placed"), delay_ms={DELAY_MS}, lease_ms=500, retry_ms=10, max_attempts=0)
def cancel(placed):
    last = list(store.read(placed.stream))[-1]
    if last.type == "Placed":
        return annal.Output(annal.new(placed.stream, "Canceled"), expect=last.version)

store.run()
"""


class TimerRaceTest(OwnCase):
    def start_worker(self) -> "subprocess.Popen[bytes]":
        environment = {**os.environ, "ANNAL_URL": self.url, "PYTHONPATH": os.path.join(ROOT, "client", "python")}
        worker = subprocess.Popen([sys.executable, "-c", WORKER], env=environment, stderr=subprocess.DEVNULL)
        self.addCleanup(worker.wait)
        self.addCleanup(worker.kill)
        return worker

    def order(self, store: annal.Client, number: int) -> str:
        """Returns how the order must end. Every fourth one is never paid, and the others around their deadline."""
        store.append(annal.new(f"Sale-{number}", "Placed"), expect=0)
        if number % 4 == 0:
            return "Canceled"
        time.sleep(DELAY_MS / 1000 * random.Random(number).uniform(0.8, 1.3))
        try:
            store.append(annal.new(f"Sale-{number}", "Paid"), expect=1)
        except annal.WrongExpectedVersion:
            return "Canceled"
        return "Paid"

    def test_each_order_is_either_paid_or_canceled(self) -> None:
        self.url = self.cluster.url() + "?timeout_ms=60000"
        store = self.enterContext(annal.connect(self.url))
        workers, endings = [self.start_worker() for _ in range(2)], []
        self.until(lambda: list(store.groups()))
        with ThreadPoolExecutor(8) as pool:
            for first in range(0, ROUNDS * ORDERS, ORDERS):
                orders = [pool.submit(self.order, store, first + number) for number in range(ORDERS)]
                orders[ORDERS // 4].result()
                leader = self.cluster.leader()
                workers.pop(0).kill()
                leader.kill()
                workers.append(self.start_worker())
                leader.restart()
                endings += [order.result() for order in orders]
        head = store.head()
        self.until(lambda: store.group_get("timeouts").floor >= head)
        streams: dict[str, list[Any]] = {}
        for event in self.cluster.read_all(self.cluster.leader()):
            streams.setdefault(event[STREAM], []).append(event)
        for number, ending in enumerate(endings):
            events = streams[f"Sale-{number}"]
            self.assertEqual([event[TYPE] for event in events], ["Placed", ending])
            if ending == "Canceled":
                self.assertGreaterEqual(events[1][CREATED] - events[0][CREATED], DELAY_MS * 10**6)
