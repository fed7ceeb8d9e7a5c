"""The processes of a timer test: three nodes, each with a wall clock of its own, and workers."""

import os
import struct
import subprocess
import sys
import time
from contextlib import suppress
from datetime import UTC, datetime
from pathlib import Path

from cluster import ROOT, Cluster, program
from history import Violation, judge

import annal

HERE = Path(__file__).resolve().parent
MODULES = Path(ROOT, "build/typescript/user/node_modules")
LIBRARIES = {
    "python": Path(ROOT, "client/python/annal"),
    "typescript": MODULES / "@annal/client/dist",
    "cli": Path(program("annal")),
}
PATIENCE_S = 180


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
        for node in self.cluster.nodes.values():
            self.start_node(node)
        self.start_workers()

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
        node.restart()

    def start_worker(self, kind, options=""):
        command = [sys.executable, HERE / "worker.py", kind]
        if kind == "typescript":
            command = ["node", HERE / "worker.js", self.libraries[kind]]
        elif kind == "cli":
            command = [self.libraries[kind], "timers", "run", "T", "Unused"]
        paths = {"PYTHONPATH": self.libraries["python"].parent, "NODE_PATH": MODULES}
        environment = {**os.environ, **paths, "ANNAL_URL": self.cluster.url() + options}
        with open(os.path.join(self.cluster.parent, f"{kind}.log"), "ab") as log:
            self.workers[kind] = subprocess.Popen(command, env=environment, stderr=log)

    def kill_worker(self, kind):
        worker = self.workers.pop(kind)
        worker.kill()
        worker.wait()

    def start_workers(self):
        """Starts one worker of each kind. The kinds take turns at being the active scheduler."""
        first, *others = self.kinds
        self.kinds = [*others, first]
        epoch = self.checkpoint().epoch
        self.start_worker(first)
        self.until("a scheduler has the claim", lambda: self.checkpoint().epoch > epoch)
        for kind in others or ["handler"] * (first == "cli"):  # the CLI only fires timers
            self.start_worker(kind)

    def stop_workers(self):
        for worker in self.workers.values():
            worker.terminate()
        for kind, worker in self.workers.items():
            if worker.wait(PATIENCE_S) != 0 and kind == "cli":
                raise Violation("unclean stop", kind)
        self.workers.clear()

    # ---- timers ----

    def timer(self, name, seconds):
        return annal.set_timer(f"T-{name}", datetime.fromtimestamp(self.now() + seconds, UTC))

    def checkpoint(self):
        return self.store.checkpoint_get("T-scheduler", consistency="linearizable") or annal.Checkpoint("", 0)

    def until(self, goal, condition):
        deadline = time.monotonic() + PATIENCE_S
        while True:
            with suppress(annal.NotFound):
                if condition():
                    return
            for kind, worker in self.workers.items():
                if worker.poll() is not None:
                    raise Violation("worker ended", kind)
            if time.monotonic() > deadline:
                raise Violation("stalled", f"waited in vain until {goal}")
            time.sleep(0.1)

    def tick(self):
        """Waits until a timer in the near future has fired."""
        version = self.store.append(self.timer("tick", 1)).version
        self.until("a timer fires", lambda: self.store.stream_info("T-tick").version > version)

    def settle(self):
        """Waits until the consumers claim to have handled all that is due now, and then judges the log."""
        second = int(self.now())
        position = self.store.append(annal.cancel_timer("T-mark")).position
        self.until("the scheduler has caught up", lambda: self.checkpoint().position >= position)
        head = self.store.head()
        self.until("the handlers have caught up", lambda: self.store.group_get("T-handler").floor >= head)
        return judge(self.store.read(consistency="linearizable"), position, second)
