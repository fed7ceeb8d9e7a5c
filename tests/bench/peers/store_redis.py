"""Redis: a primary with two replicas."""

from __future__ import annotations

import os
import re
import socket
from functools import partial

from store import NODES, Store, wait_until

SERVER = "usr/bin/redis-server"


class Redis(Store):
    name = program = "redis"
    compression = "LZF, when the append-only file is rewritten. Each event is in two streams"
    lacks = ("batch-100-packed",)
    promise = (
        "Synced on the primary and in the memory of one replica (`WAIT 1`). No consensus or automatic failover, so "
        "acknowledged writes can be lost. All data must fit in memory"
    )

    def version(self) -> str:
        return "Redis " + self.programs.version(self.programs.find(SERVER), "--version")

    def run_node(self, node: int, upstream: int | None = None) -> None:
        folder = self.node_folder(node)
        os.makedirs(folder, exist_ok=True)
        follow = ["--replicaof", f"127.0.0.1 {self.port(upstream)}"] if upstream is not None else []
        self.launch(
            node,
            [
                self.programs.find(SERVER),
                "--port",
                str(self.port(node)),
                "--bind",
                "127.0.0.1",
                "--dir",
                folder,
                "--appendonly",
                "yes",
                "--appendfsync",
                "always",
                "--save",
                "",
                "--repl-diskless-sync-delay",
                "0",
                "--client-output-buffer-limit",
                "replica 0 0 0",
                *follow,
            ],
        )

    def start(self) -> None:
        for node in NODES:
            self.run_node(node, None if node == 0 else 0)
            wait_until(partial(self.role, node), f"redis: node {node} does not answer")
        wait_until(self.is_replicated, "redis: the replicas do not follow")

    def command(self, node: int, *words: str) -> str:
        with socket.create_connection(("127.0.0.1", self.port(node)), timeout=5) as connection:
            connection.sendall((" ".join(words) + "\r\nQUIT\r\n").encode())
            answer = b""
            while part := connection.recv(65536):
                answer += part
        return answer.decode()

    def role(self, node: int) -> str | None:
        match = re.search(r"role:(\w+)", self.command(node, "INFO", "replication"))
        return match.group(1) if match else None

    def is_replicated(self) -> bool:
        self.check_alive()
        answers = [self.command(node, "INFO", "replication") for node in NODES]
        return sum("master_link_status:up" in answer for answer in answers) == 2

    def leader(self) -> int | None:
        for node in NODES:
            if not self.has_ended(node) and self.role(node) == "master":
                return node
        return None

    def compact(self) -> None:
        for node in NODES:
            wait_until(partial(self.has_rewritten, node), "redis: the append-only file is still being rewritten")
            self.command(node, "BGREWRITEAOF")
        for node in NODES:
            wait_until(partial(self.has_rewritten, node), "redis: the append-only file is still being rewritten")

    def has_rewritten(self, node: int) -> bool:
        state = self.command(node, "INFO", "persistence")
        files = os.listdir(os.path.join(self.node_folder(node), "appendonlydir"))
        is_idle = "aof_rewrite_in_progress:0" in state and "aof_rewrite_scheduled:0" in state
        return is_idle and sum(".base." in name for name in files) == 1

    def after_kill(self, leader: int) -> str:
        """The replica that received most leads; the other follows it."""
        one, two = [self.port(node) for node in NODES if node != leader]
        program = self.programs.find("usr/bin/redis-cli")
        script = os.path.join(self.folder, "promote.sh")
        with open(script, "w", encoding="utf-8") as file:
            file.write(f"""export LD_LIBRARY_PATH='{self.programs.packages}/lib'
cli() {{ port=$1; shift; '{program}' -h 127.0.0.1 -p "$port" "$@"; }}
position() {{ cli "$1" info replication | tr -d '\\r' | sed -n 's/^slave_repl_offset://p'; }}
next={one} other={two}
if [ "$(position $next)" -lt "$(position $other)" ]; then next={two} other={one}; fi
cli $next replicaof no one >/dev/null
cli $other replicaof 127.0.0.1 $next >/dev/null
""")
        return f"sh '{script}'"

    def restart(self, node: int) -> None:
        self.run_node(node, wait_until(self.leader, "redis: nobody leads"))
        wait_until(self.is_replicated, "redis: the replicas do not follow")
