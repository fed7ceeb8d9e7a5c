"""Nodes with limited memory, and what the kernel reports about them."""

from __future__ import annotations

import argparse
import os
import signal
import subprocess
import sys
import time
from pathlib import Path
from typing import Any

sys.path.insert(0, str(Path(__file__).resolve().parents[2] / "system"))

from annal_rpc import Connection, ConnectionLost, NoAnswer, RpcError
from cluster import is_free, program

START_SECONDS = 600
PEER_PORT_OFFSET = 50


class MemoryLimit:
    """A child of this process's memory cgroup (v1 or v2). The limit includes the page cache."""

    def __init__(self, name: str, limit_bytes: int) -> None:
        lines = [line.split(":", 2) for line in Path("/proc/self/cgroup").read_text().splitlines()]
        paths = {controller: path for _, controllers, path in lines for controller in controllers.split(",")}
        if "memory" in paths:
            self.path = Path("/sys/fs/cgroup/memory" + paths["memory"], name)
            limit_file = "memory.limit_in_bytes"
        else:
            self.path = self._prepare_v2(Path("/sys/fs/cgroup" + paths[""])) / name
            limit_file = "memory.max"
        self.path.mkdir()
        (self.path / limit_file).write_text(str(limit_bytes))

    @staticmethod
    def _prepare_v2(own: Path) -> Path:
        """Returns the parent for new cgroups. In v2, it must have no processes, so they move to a child."""
        if own.name == "annal-benchmark":
            return own.parent
        if "memory" not in (own / "cgroup.subtree_control").read_text().split():
            if (own / "cgroup.procs").read_text().split() != [str(os.getpid())]:
                sys.exit(f"{own} has other processes; run main.py with `systemd-run --scope -p Delegate=yes`")
            (own / "annal-benchmark").mkdir()
            (own / "annal-benchmark/cgroup.procs").write_text(str(os.getpid()))
            (own / "cgroup.subtree_control").write_text("+memory")
        return own

    def wrap(self, command: list[str]) -> list[str]:
        """Returns a command that runs `command` in this cgroup."""
        return ["sh", "-c", 'echo $$ > "$0" && exec "$@"', str(self.path / "cgroup.procs"), *command]

    def remove(self) -> None:
        self.path.rmdir()


class Node:
    def __init__(self, directory: Path, number: int, options: argparse.Namespace) -> None:
        base_port: int = options.base_port
        memory_bytes: int = options.memory_mib << 20
        self.number = number
        self.directory = directory / f"node-{number}"
        self.database = self.directory / "data/store/data.mdb"
        self.address = f"127.0.0.1:{base_port + number}"
        self.peer_address = f"127.0.0.1:{base_port + PEER_PORT_OFFSET + number}"
        self.url = f"annal://{self.address}?timeout_ms=120000"
        self.memory_bytes = memory_bytes
        self.uncompressed_bytes: int = options.uncompressed_mib << 20
        self.flags: list[str] = []
        self.process: subprocess.Popen[bytes] | None = None
        self.directory.mkdir(parents=True, exist_ok=True)
        self.limit = MemoryLimit(f"annal-large-{os.getpid()}-{number}", memory_bytes) if memory_bytes else None

    def __enter__(self) -> Node:
        return self

    def __exit__(self, *_: object) -> None:
        self.stop()
        if self.limit:
            self.limit.remove()

    def start(self, method: str = "read_all") -> None:
        """Starts the node, and waits until a call of `method` succeeds."""
        if not is_free(int(self.address.rsplit(":", 1)[1])):
            sys.exit(f"{self.address} is in use; choose another --base-port")
        command = [program("annald"), "--node-id", str(self.number), "--data-dir", str(self.directory / "data")]
        command += ["--client-listen", self.address, "--peer-listen", self.peer_address, *self.flags]
        command += ["--uncompressed-bytes", str(self.uncompressed_bytes)]
        command = self.limit.wrap(command) if self.limit else command
        with open(self.directory / "annald.log", "ab") as log:
            self.process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stderr=log)
        deadline = time.monotonic() + START_SECONDS
        while self.process.poll() is None and time.monotonic() < deadline:
            try:
                self.call(method, {"limit": 1} if method == "read_all" else None)
                return
            except (OSError, ConnectionLost, NoAnswer, RpcError):
                time.sleep(0.005)
        sys.exit(f"node {self.number} did not start; see {self.directory}/annald.log")

    def send(self, number: signal.Signals) -> None:
        if self.process is not None:
            self.process.send_signal(number)

    def stop(self, number: signal.Signals = signal.SIGTERM) -> None:
        if self.process is not None:
            self.send(number)
            self.send(signal.SIGCONT)
            self.process.wait()
        self.process = None

    def call(self, method: str, params: dict[str, Any] | None = None) -> Any:
        with Connection(self.address) as connection:
            return connection.call(method, params, timeout=120)

    def evict(self) -> None:
        """Removes the files of this stopped node from the page cache."""
        for path in self.directory.rglob("*"):
            if path.is_file():
                with open(path, "rb") as file:
                    os.fsync(file.fileno())
                    os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)

    def preload(self) -> None:
        """Reads the database into the page cache until this node's memory is full, as it is after running a while."""
        if not self.limit:
            return
        command = ["head", "--bytes", str(self.memory_bytes), str(self.database)]
        subprocess.run(self.limit.wrap(command), stdout=subprocess.DEVNULL, check=True)

    def usage(self) -> dict[str, float]:
        """Returns the totals since the node started. `loop_faults` counts the event loop's major page faults."""
        assert self.process is not None
        proc = Path(f"/proc/{self.process.pid}")
        stat = (proc / "stat").read_text().rsplit(")", 1)[1].split()
        loop = (proc / f"task/{self.process.pid}/stat").read_text().rsplit(")", 1)[1].split()
        io = dict(line.split(": ") for line in (proc / "io").read_text().splitlines())
        return {
            "cpu_seconds": (int(stat[11]) + int(stat[12])) / os.sysconf("SC_CLK_TCK"),
            "read_bytes": int(io["read_bytes"]),
            # Not write_bytes, which counts a whole large folio for each page. This omits the Raft log's asynchronous
            # writes, and includes the responses.
            "written_bytes": int(io["wchar"]),
            "faults": int(stat[9]),
            "loop_faults": int(loop[9]),
        }
