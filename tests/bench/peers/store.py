"""What setting up has in common for all stores that are measured: nodes in a folder, on free ports of
127.0.0.1, taken down by process id. Nothing outside of the folder is touched."""

from __future__ import annotations

import os
import random
import re
import socket
import subprocess
import time
from collections.abc import Callable, Sequence
from typing import Any, TypeVar

ROOT = os.path.dirname(os.path.dirname(os.path.dirname(os.path.dirname(os.path.abspath(__file__)))))
# Below the ports that the kernel gives to outgoing connections.
PORT_FIRST, PORT_LAST = 20000, 32000
READY_SECONDS = 100
NODES = (0, 1, 2)
T = TypeVar("T")


class StoreError(Exception):
    """A store cannot be set up: the text says why."""


def is_free(port: int) -> bool:
    with socket.socket() as probe:
        probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        try:
            probe.bind(("127.0.0.1", port))
            return True
        except OSError:
            return False


def free_ports(offsets: Sequence[int]) -> int:
    """A base such that base + each offset is free."""
    for _ in range(1000):
        base = random.SystemRandom().randrange(PORT_FIRST, PORT_LAST)
        if all(is_free(base + offset) for offset in offsets):
            return base
    raise StoreError(f"no free ports between {PORT_FIRST} and {PORT_LAST}")


def wait_until(condition: Callable[[], T | None], what: str) -> T:
    """What the condition returns, once it is neither None nor False."""
    end = time.monotonic() + READY_SECONDS
    while time.monotonic() < end:
        try:
            value = condition()
        except (OSError, ValueError, KeyError, IndexError):
            value = None
        if value is not None and value is not False:
            return value
        time.sleep(0.1)
    raise StoreError(f"{what} after {READY_SECONDS} seconds")


def allocated_bytes(path: str) -> int:
    """Returns the disk space of a file or of the files below a directory, with preallocated space but without holes."""
    try:
        if os.path.isdir(path):
            return sum(allocated_bytes(os.path.join(path, name)) for name in os.listdir(path))
        return os.lstat(path).st_blocks * 512
    except FileNotFoundError:
        return 0


class Programs:
    """What fetch.sh brought, and what is installed."""

    def __init__(self, folder: str) -> None:
        self.folder = folder
        self.packages = os.path.join(folder, "packages")

    def find(self, place: str) -> str:
        """Of a Debian package: installed, or unpacked."""
        for path in ("/" + place, os.path.join(self.packages, place)):
            if os.access(path, os.X_OK):
                return path
        raise StoreError(f"{place} is neither installed nor in {self.packages}")

    def built(self, store: str, place: str) -> str:
        """Of a store that fetch.sh builds."""
        path = os.path.join(self.folder, store, place)
        if os.path.exists(path):
            return path
        try:
            with open(os.path.join(self.folder, store, "problem"), encoding="utf-8") as file:
                raise StoreError(" ".join(file.read().split())[-300:])
        except OSError:
            raise StoreError(f"{path} is missing: `make bench-peers` builds it") from None

    def version(self, *command: str) -> str:
        """What a program says of itself."""
        done = subprocess.run(command, env=self.environment(), capture_output=True, text=True, check=False)
        match = re.search(r"\d+(\.\d+)+", done.stdout)
        if match is None:
            raise StoreError(f"{command[0]} does not tell its version: {done.stderr.strip()[-300:]}")
        return match.group(0)

    def environment(self) -> dict[str, str]:
        return {**os.environ, "LD_LIBRARY_PATH": os.path.join(self.packages, "lib")}


class Store:
    """Node 0, 1, 2; one of them leads."""

    name = ""  # in the results
    program = ""  # bench-PROGRAM measures it
    promise = ""  # what an acknowledged append means
    syncs = True  # before it acknowledges
    compression = "None available"  # in the history workload
    data_directory = ""  # below a node's directory: the events and their indexes, without a write-ahead log
    nodes: Sequence[int] = NODES
    same_as = ""  # a store which does the same in some rows:
    same_rows: tuple[str, ...] = ()
    lacks: tuple[str, ...] = ()  # rows for which it has nothing
    warm_up_seconds = 0  # under load, before the first row
    first_survives = False  # after a kill the client stays with a node that lives

    def __init__(self, programs: Programs, folder: str) -> None:
        self.programs = programs
        self.folder = folder
        self.compresses = False  # set before start()
        self.warm_up_seconds_left = self.warm_up_seconds
        self.processes: dict[int, subprocess.Popen[bytes]] = {}
        self.base = free_ports([kind * 10 + node for kind in range(3) for node in NODES])

    def port(self, node: int, kind: int = 0) -> int:
        return self.base + kind * 10 + node

    def address(self, node: int, kind: int = 0) -> str:
        return f"127.0.0.1:{self.port(node, kind)}"

    def node_folder(self, node: int) -> str:
        return os.path.join(self.folder, f"node-{node}")

    def launch(self, node: int, command: Sequence[str], **options: Any) -> None:
        with open(os.path.join(self.folder, f"node-{node}.log"), "ab") as output:
            self.processes[node] = subprocess.Popen(
                command,
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=output,
                env=self.programs.environment(),
                start_new_session=True,  # the scheduler shares a processor between sessions: each node has its own
                **options,
            )

    def has_ended(self, node: int) -> bool:
        return node in self.processes and self.processes[node].poll() is not None

    def log_end(self, node: int) -> str:
        path = os.path.join(self.folder, f"node-{node}.log")
        with open(path, encoding="utf-8", errors="replace") as file:
            return " | ".join(line.strip() for line in file.read().splitlines()[-3:])

    def check_alive(self) -> None:
        for node in self.processes:
            if self.has_ended(node):
                raise StoreError(f"{self.name}: node {node} has ended: {self.log_end(node)}")

    def stop(self) -> None:
        """At once: nobody needs what it has stored."""
        for process in self.processes.values():
            process.kill()
        for process in self.processes.values():
            process.wait()

    # What a store has of its own:

    def version(self) -> str:
        raise NotImplementedError

    def start(self) -> None:
        raise NotImplementedError

    def leader(self) -> int | None:
        """The node that leads now; None when there is none."""
        raise NotImplementedError

    def restart(self, node: int) -> None:
        """Bring a killed node back, and wait until it has caught up."""
        raise NotImplementedError

    def prepare_reads(self) -> None:
        """What somebody who looks after the store would do after many appends."""

    def renew(self, kind: type[Store], compresses: bool) -> bool:
        """Turns this cluster into an empty one of that kind. Returns False if starting a new cluster is as cheap."""
        del kind, compresses
        return False

    def compact(self) -> None:
        """Brings the files into the form that they have in the long run."""

    def age(self) -> None:
        """Brings the files into the form that they have once much newer data has followed, if that differs."""

    def data_bytes(self, node: int) -> int:
        return allocated_bytes(os.path.normpath(os.path.join(self.node_folder(node), self.data_directory)))

    def after_kill(self, leader: int) -> str:
        """A shell command that makes another node lead, for stores that do not by themselves."""
        del leader
        return ""

    # What is the same for all:

    def process_ids(self) -> list[int]:
        return [process.pid for process in self.processes.values() if process.poll() is None]

    def process_id(self, node: int) -> int:
        return self.processes[node].pid

    def servers(self, survivors_of: int | None = None) -> list[str]:
        """Addresses, the leader first; or, when that is to be killed, one that stays first."""
        if survivors_of is not None and self.first_survives:
            return [self.address(node) for node in self.nodes if node != survivors_of]
        leader = wait_until(self.leader, f"{self.name} has no leader")
        return [self.address(leader)] + [self.address(node) for node in self.nodes if node != leader]
