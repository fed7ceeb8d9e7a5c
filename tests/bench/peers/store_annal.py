"""annal, as cluster/local.sh sets it up."""

from __future__ import annotations

import json
import os
import subprocess

from store import NODES, ROOT, Programs, Store, StoreError, free_ports


def built_commit(build: str) -> str:
    """Returns the commit that annald reports. It ends with `.changed` if the build had uncommitted changes."""
    done = subprocess.run([os.path.join(build, "annald"), "--version"], capture_output=True, text=True, check=False)
    return done.stdout.strip().partition("+")[2] or "unknown"


class Annal(Store):
    name = program = "annal"
    promise = "Synced on a majority (Raft), with an expected version checked and all indexes updated"
    compression = "LZ4 in the Raft log, and zstd for older events in the database"
    data_directory = "data/store"
    lacks = ("batch-100-packed",)

    def __init__(self, programs: Programs, folder: str) -> None:
        super().__init__(programs, folder)
        self.base = free_ports([of + node for of in (1, 101, 201) for node in NODES])
        self.url = ""

    def port(self, node: int, kind: int = 0) -> int:
        return self.base + kind * 100 + node + 1

    def node_folder(self, node: int) -> str:
        return os.path.join(self.folder, "cluster", f"node-{node + 1}")

    def local(self, *arguments: str) -> str:
        script = os.path.join(ROOT, "cluster", "local.sh")
        done = subprocess.run(
            [script, *arguments, "--dir", os.path.join(self.folder, "cluster")],
            capture_output=True,
            text=True,
            check=False,
        )
        if done.returncode != 0:
            raise StoreError(f"annal: local.sh {arguments[0]}: {done.stderr.strip()}")
        return done.stdout.strip()

    def version(self) -> str:
        return "annal " + built_commit(os.environ["ANNAL_BIN_DIR"])

    def start(self) -> None:
        self.url = self.local("start", "--nodes", "3", "--base-port", str(self.base))

    def stop(self) -> None:
        if os.path.exists(os.path.join(self.folder, "cluster", "cluster")):
            self.local("stop")

    def process_id(self, node: int) -> int:
        with open(os.path.join(self.node_folder(node), "annald.pid"), encoding="ascii") as file:
            return int(file.read())

    def process_ids(self) -> list[int]:
        return [
            self.process_id(node)
            for node in NODES
            if os.path.exists(os.path.join(self.node_folder(node), "annald.pid"))
        ]

    def leader(self) -> int | None:
        program = os.path.join(os.environ["ANNAL_BIN_DIR"], "annal")
        done = subprocess.run(
            [program, "status", "-o", "json", "--url", self.url], capture_output=True, text=True, check=False
        )
        leader: int = json.loads(done.stdout)["leader_id"]
        return leader - 1 if leader else None

    def age(self) -> None:
        """Compresses all events, as if they had left the uncompressed window, and returns the pages that this frees."""
        for node in NODES:
            with open(os.path.join(self.node_folder(node), "annald.conf"), "a", encoding="utf-8") as file:
                file.write("[limits]\nuncompressed-bytes = 0\n")
            self.restart(node)
        program = os.path.join(os.environ["ANNAL_BIN_DIR"], "annal")
        done = subprocess.run([program, "compact", "--url", self.url], capture_output=True, text=True, check=False)
        if done.returncode != 0:
            raise StoreError(f"annal compact: {done.stderr.strip()}")

    def restart(self, node: int) -> None:
        self.local("restart", str(node + 1))
        self.local("start")
