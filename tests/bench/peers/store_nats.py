"""NATS JetStream: a stream with three replicas in files."""

from __future__ import annotations

import json
import os
import socket
from typing import Any

from store import NODES, Store, wait_until


class Nats(Store):
    name = "nats"
    program = "nats"
    promise = "Replicated with Raft on three nodes, but not yet synced; by default, NATS syncs every 2 minutes"
    syncs = False
    compression = "S2. The newest block, of up to 8 MB, stays uncompressed"
    data_directory = "jetstream/$G/streams/EV"
    first_survives = True
    settings = ""  # of its files

    def server(self) -> str:
        return self.programs.built("nats", "nats-server")

    def version(self) -> str:
        return "NATS JetStream " + self.programs.version(self.server(), "--version")

    def start(self) -> None:
        routes = ", ".join(f"nats://{self.address(node, 1)}" for node in NODES)
        for node in NODES:
            folder = self.node_folder(node)
            os.makedirs(folder)
            with open(folder + ".conf", "w", encoding="utf-8") as file:
                file.write(
                    f"server_name: n{node}\nlisten: {self.address(node)}\n"
                    f'jetstream {{ store_dir: "{folder}", max_mem: 1G, max_file: 50G{self.settings} }}\n'
                    f"cluster {{ name: bench, listen: {self.address(node, 1)}, routes: [{routes}] }}\n"
                )
            self.run_node(node)
        wait_until(self.create_stream, "nats: no stream can be made")
        wait_until(self.is_current, "nats: the replicas are not current")

    def run_node(self, node: int) -> None:
        self.launch(node, [self.server(), "-c", self.node_folder(node) + ".conf"])

    def request(self, node: int, subject: str, body: str) -> dict[str, Any]:
        """One question and its answer, by the text protocol."""
        with socket.create_connection(("127.0.0.1", self.port(node)), timeout=5) as connection:
            file = connection.makefile("rwb")
            file.readline()
            file.write(
                b'CONNECT {"verbose":false}\r\nSUB _INBOX.setup 1\r\n'
                + f"PUB {subject} _INBOX.setup {len(body)}\r\n{body}\r\n".encode()
            )
            file.flush()
            while line := file.readline():
                if line.startswith(b"PING"):
                    file.write(b"PONG\r\n")
                    file.flush()
                if line.startswith(b"MSG"):
                    answer: dict[str, Any] = json.loads(file.read(int(line.split()[-1])))
                    return answer
        return {}

    def create_stream(self) -> bool:
        self.check_alive()
        wanted = {
            "name": "EV",
            "subjects": ["ev.>"],
            "num_replicas": 3,
            "storage": "file",
            "retention": "limits",
            "discard": "old",
            "max_age": 0,
            "allow_direct": True,
            "allow_atomic": True,
            "compression": "s2" if self.compresses else "none",
        }
        answer = self.request(0, "$JS.API.STREAM.CREATE.EV", json.dumps(wanted))
        return "error" not in answer and bool(answer)

    def cluster(self) -> dict[str, Any]:
        for node in NODES:
            if not self.has_ended(node):
                cluster: dict[str, Any] = self.request(node, "$JS.API.STREAM.INFO.EV", "").get("cluster", {})
                if cluster:
                    return cluster
        return {}

    def is_current(self) -> bool:
        cluster = self.cluster()
        replicas = cluster.get("replicas", [])
        return bool(cluster.get("leader")) and len(replicas) == 2 and all(one.get("current") for one in replicas)

    def leader(self) -> int | None:
        leader = self.cluster().get("leader", "")
        return int(leader[1:]) if leader else None

    def restart(self, node: int) -> None:
        self.run_node(node)
        wait_until(self.is_current, "nats: the replicas are not current")


class NatsSynced(Nats):
    name = "nats-sync"
    promise = "Replicated with Raft and synced (`sync_interval: always`)"
    syncs = True
    same_as = "nats"
    same_rows = ("read-all", "read-stream-1", "read-stream-16")
    settings = ", sync_interval: always"

    def version(self) -> str:
        return super().version() + ", synced"
