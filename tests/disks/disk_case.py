"""Runs nodes whose data directories are on the test's own disks. The limits are the defaults, scaled down."""

import os
import signal
import subprocess
import sys
import tempfile
import time
import unittest
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any

from file_systems import MIB, Disk, run

sys.path.append(str(Path(__file__).resolve().parents[1] / "system"))

from annal_rpc import Connection, ConnectionLost, NoAnswer, RpcError, event  # noqa: E402
from cluster import free_base_port, program  # noqa: E402

RESERVE_BYTES = 32 * MIB
SETTINGS = {
    "log-retained-bytes": "1M",
    "log-trailing-bytes": "256K",
    "segment-bytes": "2304K",
    "max-append": "256K",
    "max-event": "64K",
    "tail-bytes": "2M",
    "uncompressed-bytes": "256K",
    "disk-free-bytes": str(RESERVE_BYTES),
    "election-timeout-ms": "2000",
}
TEMPORARY = {"TIMEOUT", "NO_LEADER", "NOT_LEADER", "OVERLOADED", "NOT_READY"}
FAILURES = (OSError, ConnectionLost, NoAnswer, RpcError)
WAIT_SECONDS = 120


class Node:
    def __init__(self, case: "DiskCase", number: int, parent: Path, count: int = 1) -> None:
        def address(offset: int) -> str:
            return f"127.0.0.1:{case.base_port + offset}"

        self.case, self.number, self.address = case, number, address(number)
        self.data, self.log = parent / f"node-{number}", case.directory / f"node-{number}.log"
        members = ",".join(f"{one}={address(100 + one)}/{address(one)}" for one in range(1, count + 1))
        own = {"node-id": number, "client-listen": self.address, "peer-listen": address(100 + number)}
        settings = SETTINGS | own | {"initial-members": members}
        self.flags = [word for name, value in settings.items() for word in (f"--{name}", str(value))]

    def start(self, *flags: str) -> None:
        self.process = self.case.spawn(self.log, self.case.annald, "--data-dir", self.data, *self.flags, *flags)

    def stop(self, how: signal.Signals = signal.SIGTERM) -> None:
        self.process.send_signal(how)
        self.process.wait(WAIT_SECONDS)

    def call_once(self, method: str, **params: Any) -> Any:
        with Connection(self.address) as connection:
            return connection.call(method, params)

    def call(self, method: str, **params: Any) -> Any:
        """Waits for a node that is starting, electing a leader or catching up, as a client library does."""
        deadline = time.monotonic() + WAIT_SECONDS
        while True:
            try:
                return self.call_once(method, **params)
            except FAILURES as error:
                is_final = isinstance(error, RpcError) and error.code not in TEMPORARY
                if is_final or self.process.poll() is not None or time.monotonic() > deadline:
                    error.add_note(f"{method} on node {self.number}{self.case.logs()}")
                    raise
            time.sleep(0.1)

    def write(self, mebibytes: int) -> None:
        for _ in range(5 * mebibytes):
            self.call("append", stream="Log-1", events=[event(data=os.urandom(MIB // 20)) for _ in range(4)])

    def is_full(self) -> bool:
        return "disk_full" in self.call("ping")


class DiskCase(unittest.TestCase):
    def setUp(self) -> None:
        self.directory = Path(self.enterContext(tempfile.TemporaryDirectory(prefix="annal-disks-")))
        self.base_port = free_base_port()
        self.annald = program("annald")
        self.environment = {name: value for name, value in os.environ.items() if not name.startswith("ANNAL_")}
        self.environment["ANNAL_URL"] = f"annal://127.0.0.1:{self.base_port + 1}?timeout_ms=30000"

    def spawn(self, log: Path, *words: str | Path) -> subprocess.Popen[bytes]:
        with log.open("a") as file:
            process = subprocess.Popen(words, stdin=subprocess.DEVNULL, stdout=file, stderr=file, env=self.environment)
        self.addCleanup(process.wait)
        self.addCleanup(process.kill)
        return process

    def succeeds(self, *words: str | Path) -> bool:
        return self.spawn(self.directory / "commands.log", *words).wait(WAIT_SECONDS) == 0

    def start_nodes(self, *parents: Path) -> list[Node]:
        nodes = [Node(self, number, parent, len(parents)) for number, parent in enumerate(parents, 1)]
        for node in nodes:
            node.start()
        self.until(lambda: all(one.call("cluster_status")["level"] == one.call("hello")["max_level"] for one in nodes))
        return nodes

    def logs(self) -> str:
        tails = {path: path.read_text(errors="replace").splitlines()[-12:] for path in self.directory.glob("*.log")}
        return "".join(f"\n--- {path.name}\n" + "\n".join(tail) for path, tail in sorted(tails.items()))

    def until(self, condition: Callable[[], object]) -> None:
        deadline = time.monotonic() + WAIT_SECONDS
        while not condition():
            if time.monotonic() > deadline:
                self.fail(f"the condition does not hold{self.logs()}")
            time.sleep(0.05)


class VolatileDiskCase(DiskCase):
    """Adds disks that lose unflushed writes when their power is cut (volatile_disk.c)."""

    def setUp(self) -> None:
        super().setUp()
        self.images, self.devices = self.directory / "images", self.directory / "devices"
        self.images.mkdir()
        self.devices.mkdir()
        self.spawn(self.directory / "disks.log", program("disks/volatile_disk"), self.images, self.devices)
        self.until((self.devices / "control").exists)
        self.addCleanup(run, "umount", "--lazy", self.devices)

    def new_disk(self, kind: str) -> Disk:
        name = str(len(list(self.images.iterdir())))
        disk = Disk(self.images / name, self.directory / f"disk-{name}", kind, 1024)
        disk.device = self.devices / name
        disk.mount()
        self.addCleanup(disk.unmount)
        return disk

    def control(self, command: str, disks: Sequence[Disk], flushes: int = 0) -> None:
        mask = sum(1 << int(disk.device.name) for disk in disks)
        with (self.devices / "control").open("r+b", buffering=0) as file:
            file.write(f"{command} {mask} {flushes}\n".encode())

    def power_is_cut(self) -> bool:
        return int((self.devices / "control").read_text()) != 0

    def reboot(self, *disks: Disk) -> None:
        """Cuts the power if it is still on, and mounts the disks again. No process may be using them."""
        self.control("cut", disks)
        for disk in disks:
            disk.unmount()
            self.control("on", [disk])
            disk.mount()
