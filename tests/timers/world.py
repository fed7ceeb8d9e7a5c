"""The processes of a timer test: three nodes, each with a wall clock of its own, and workers."""

import os
import struct
import subprocess
import sys
import time
from contextlib import suppress
from datetime import UTC, datetime
from itertools import takewhile
from pathlib import Path

from annal_rpc import STREAM
from cluster import ROOT, Cluster, program
from history import Violation, judge, judge_list, second_of

import annal

HERE = Path(__file__).resolve().parent
MODULES = Path(ROOT, "build/typescript/user/node_modules")
LIBRARIES = {
    "python": Path(ROOT, "client/python/annal"),
    "typescript": MODULES / "@annal/client/dist",
    "node": Path(program("annald")),
}
PATIENCE_S = 180
MUTANT_PATIENCE_S = 30


class World:
    def __init__(self, kinds, libraries):
        self.kinds, self.libraries = list(kinds), libraries
        self.cluster = Cluster(3)
        self.workers = {}
        self.ahead = 0
        self.store = annal.connect(f"{self.cluster.url()}?timeout_ms={PATIENCE_S}000")

    def start(self):
        self.cluster.shift_clocks(0)
        self.cluster.start().stop()
        for node in self.cluster.nodes.values():
            Path(self.clock_of(node)).write_bytes(bytes(16 * 8))
        self.jump(86400)  # so the workers' own clocks are wrong
        self.start_nodes()
        for kind in self.kinds:
            self.start_worker(kind)

    def close(self, failed):
        for kind in list(self.workers):
            self.kill_worker(kind)
        self.store.close()
        self.cluster.close(failed)

    # ---- clocks ----

    def clock_of(self, node):
        return os.path.join(self.cluster.parent, f"clock-{node.number}")

    def skew(self, node, seconds):
        with open(self.clock_of(node), "r+b") as file:
            file.write(struct.pack("q", self.ahead + seconds))

    def jump(self, seconds):
        self.ahead += seconds
        for node in self.cluster.nodes.values():
            self.skew(node, 0)

    def now(self):
        return time.time() + self.ahead

    def wait_for_clocks(self):
        def agrees(node):
            return abs(node.call("ping").get("cluster_time", 0) / 1e9 - self.now()) < 60

        self.until("the nodes agree on the time", lambda: all(map(agrees, self.cluster.running())))

    # ---- processes ----

    def start_node(self, node):
        self.cluster.environment["SHIFTED_CLOCK"] = self.clock_of(node)
        self.cluster.environment["ANNAL_BIN_DIR"] = str(self.libraries["node"].parent)
        node.restart()

    def start_nodes(self):
        for node in self.cluster.nodes.values():
            self.start_node(node)

    def start_worker(self, kind, options=""):
        command = [sys.executable, HERE / "worker.py", kind]
        if kind == "typescript":
            command = ["node", HERE / "worker.js", self.libraries[kind]]
        paths = {"PYTHONPATH": self.libraries["python"].parent, "NODE_PATH": MODULES}
        environment = {**os.environ, **paths, "ANNAL_URL": self.cluster.url() + options}
        with open(os.path.join(self.cluster.parent, f"{kind}.log"), "ab") as log:
            self.workers[kind] = subprocess.Popen(command, env=environment, stderr=log)

    def kill_worker(self, kind):
        worker = self.workers.pop(kind)
        worker.kill()
        worker.wait()

    # ---- timers ----

    def timer(self, name, seconds, category="T"):
        return annal.set_timer(f"{category}-{name}", datetime.fromtimestamp(self.now() + seconds, UTC))

    def has_cursor_after(self, position):
        records = self.cluster.leader().call("read_all", {"system": True, "from": position})["events"]
        return any(record[STREAM].startswith("$checkpoint-$timers-") for record in records)

    def listed(self):
        page = {"end": False, "next": None}
        while not page["end"]:
            page = self.store.call("timer_list", {"after": page["next"], "consistency": "linearizable"})
            yield from page["timers"]

    def until(self, goal, condition, rule="stalled"):
        deadline = time.monotonic() + (PATIENCE_S if self.libraries is LIBRARIES else MUTANT_PATIENCE_S)
        while True:
            with suppress(annal.NotFound):
                if condition():
                    return
            for kind, worker in self.workers.items():
                if worker.poll() is not None:
                    raise Violation("worker ended", kind)
            if time.monotonic() > deadline:
                raise Violation(rule, f"waited in vain until {goal}")
            time.sleep(0.1)

    def tick(self):
        """Waits until a timer in the near future has fired."""
        version = self.store.append(self.timer("tick", 1)).version
        self.until("a timer fires", lambda: self.store.stream_info("T-tick").version > version, "lost")

    def settle(self):
        """Waits until the cluster claims to have handled all that is due now, and then judges the log."""
        second = int(self.now())
        position = self.store.append(annal.cancel_timer("T-mark")).position

        def have_fired():
            due = takewhile(lambda timer: second_of(timer["due"]) <= second, self.listed())
            return all(timer["position"] > position for timer in due)

        self.until("the due timers have fired", have_fired, "lost")
        head = self.store.head()
        self.until("the handlers have caught up", lambda: self.store.group_get("T-handler").floor >= head)
        events = list(self.store.read(consistency="linearizable"))
        judge_list(events, list(self.listed()), self.now() + PATIENCE_S)
        return judge(events, position, second)
