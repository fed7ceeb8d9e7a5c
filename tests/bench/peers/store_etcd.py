"""etcd, as shipped but for a larger quota."""

from __future__ import annotations

import json
import urllib.request
from typing import Any

from store import NODES, Store, wait_until


class Etcd(Store):
    name = program = "etcd"
    promise = (
        "Synced on a majority (Raft). Reads are in key order, history lasts only until compaction, and all data is in "
        "one memory-mapped file"
    )
    data_directory = "member/snap"
    first_survives = True
    lacks = ("batch-100-packed",)

    def server(self) -> str:
        return self.programs.built("etcd", "etcd")

    def version(self) -> str:
        return "etcd " + self.programs.version(self.server(), "--version")

    def start(self) -> None:
        for node in NODES:
            self.run_node(node, "new")
        wait_until(self.is_healthy, "etcd: not healthy")

    def run_node(self, node: int, state: str) -> None:
        client = f"http://{self.address(node)}"
        peer = f"http://{self.address(node, 1)}"
        options = {
            "name": f"n{node}",
            "data-dir": self.node_folder(node),
            "listen-client-urls": client,
            "advertise-client-urls": client,
            "listen-peer-urls": peer,
            "initial-advertise-peer-urls": peer,
            "initial-cluster": ",".join(f"n{n}=http://{self.address(n, 1)}" for n in NODES),
            "initial-cluster-state": state,
            "initial-cluster-token": str(self.base),
            "quota-backend-bytes": "8000000000",
            "log-level": "error",
        }
        self.launch(node, [self.server(), *(f"--{name}={value}" for name, value in options.items())])

    def status(self, node: int) -> dict[str, Any]:
        question = urllib.request.Request(f"http://{self.address(node)}/v3/maintenance/status", data=b"{}")
        with urllib.request.urlopen(question, timeout=5) as answer:
            status: dict[str, Any] = json.load(answer)
            return status

    def is_healthy(self) -> bool:
        self.check_alive()
        states = [self.status(node) for node in NODES]
        applied = [int(state["raftAppliedIndex"]) for state in states]
        return all(state.get("leader", "0") != "0" for state in states) and max(applied) - min(applied) < 100

    def leader(self) -> int | None:
        for node in NODES:
            if not self.has_ended(node):
                status = self.status(node)
                if status["leader"] == status["header"]["member_id"]:
                    return node
        return None

    def restart(self, node: int) -> None:
        self.run_node(node, "existing")
        wait_until(self.is_healthy, "etcd: not healthy")
