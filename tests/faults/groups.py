"""A consumer group over the shared streams, whose workers are killed and frozen while the scenario's faults strike."""

import json
import os
import signal
import subprocess
import sys
import time
from typing import Any

from checker import GroupRun
from workload import CALL_TIMEOUT_MS, CALM_SECONDS, Client, World

GROUP, CATEGORY = "handler", "Shared"
WORKERS = 3
LEASE_MS = 1000
PROGRAM = os.path.join(os.path.dirname(os.path.abspath(__file__)), "group_worker.py")


class GroupSupervisor(Client):
    """Keeps the workers running, strikes one of them every second or two, and retries parked events."""

    kind = "group supervisor"
    pause_seconds = 1.5

    def __init__(self, world: World) -> None:
        super().__init__(world, 0)
        self.counts = {"killed": 0, "frozen": 0}
        self.floor = 0
        options = {"lease_ms": LEASE_MS, "max_attempts": 0, "retry_ms": 10}
        world.cluster.leader().call("group_put", {"group": GROUP, "query": [{"categories": [CATEGORY]}], **options})
        self.workers = [self.start_worker() for _ in range(WORKERS)]

    def start_worker(self) -> "subprocess.Popen[str]":
        addresses = [node.address for node in list(self.world.cluster.nodes.values())]
        command = [sys.executable, PROGRAM, GROUP, str(self.random.random()), *addresses]
        return subprocess.Popen(command, stdout=subprocess.PIPE, text=True)

    def end_worker(self, worker: "subprocess.Popen[str]") -> None:
        worker.kill()
        output, _ = worker.communicate()
        if worker.returncode == -signal.SIGKILL and not output:
            return
        if not output or json.loads(output)["code"] not in {code for _, code in self.world.allowed}:
            self.world.problem("group-worker-failed", f"exit code {worker.returncode}: {output}")

    def replace_worker(self, index: int) -> None:
        self.end_worker(self.workers[index])
        self.workers[index] = self.start_worker()

    def call(self, method: str) -> Any:
        return self.attempt({"group": GROUP, "timeout_ms": CALL_TIMEOUT_MS}, method).answer

    def one_turn(self) -> None:
        index = self.random.randrange(WORKERS)
        if self.random.random() < 0.7 or self.workers[index].poll() is not None:
            self.replace_worker(index)
            self.counts["killed"] += 1
        else:
            self.workers[index].send_signal(signal.SIGSTOP)
            self.world.stop_clients.wait(self.random.uniform(0.5, 2) * LEASE_MS / 1000)
            self.workers[index].send_signal(signal.SIGCONT)
            self.counts["frozen"] += 1
        self.call("group_unpark")
        self.world.stop_clients.wait(0.5)

    def drain(self) -> GroupRun:
        """Lets the workers handle every acknowledged input, and ends them. Call it after the faults and the clients."""
        deadline = time.monotonic() + CALM_SECONDS
        for index in range(WORKERS):
            self.replace_worker(index)  # the members may have changed
        while self.floor < self.world.last_position:
            if time.monotonic() > deadline:
                self.world.problem("group-stuck", f"the group is not drained: {self.call('group_get')}")
                break
            time.sleep(0.2)
            self.call("group_unpark")
            self.floor = (self.call("group_get") or {"floor": 0})["floor"]
        self.close()
        return GroupRun(CATEGORY, self.floor)

    def close(self) -> None:
        self.disconnect()
        while self.workers:
            self.end_worker(self.workers.pop())
