"""ext4 on the simulated network disk of slow_disk.c. Use it as root, in a private mount namespace."""

import errno
import fcntl
import functools
import mmap
import os
import struct
import subprocess
import tempfile
import time
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path
from typing import NamedTuple

from file_systems import run

LOOP_ADD, LOOP_REMOVE = 0x4C80, 0x4C81
QUEUE = {
    "scheduler": "none",
    "nr_requests": "64",
    "max_sectors_kb": "256",
    "read_ahead_kb": "128",
    "nomerges": "0",
    "write_cache": "write through",
}


class Limits(NamedTuple):
    latency_ns: int
    bytes_per_second: int
    iops: int


class Counts(NamedTuple):
    reads: int
    read_bytes: int
    writes: int
    depth_sum: int
    late_ns: int


def wait_for(what: str, condition: Callable[[], object], seconds: float = 600) -> None:
    """Treats an OSError as a condition that is still false."""
    deadline, problem = time.monotonic() + seconds, None
    while time.monotonic() < deadline:
        try:
            if condition():
                return
        except OSError as error:
            problem = error
        time.sleep(0.05)
    raise TimeoutError(f"waited {seconds} s for {what}") from problem


def stop_at_exit(stack: ExitStack, process: "subprocess.Popen[bytes]") -> None:
    stack.callback(process.wait)
    stack.callback(process.kill)


def make_image(directory: Path, image: Path) -> None:
    """Makes a sparse image of the directory, with room for two more copies."""
    mebibytes = 4096 + 3 * (sum(path.stat().st_size for path in directory.rglob("*")) >> 20)
    partial = image.with_suffix(".partial")
    partial.unlink(missing_ok=True)
    run("mkfs.ext4", "-q", "-b", "4096", "-N", "8192", "-d", directory, partial, f"{mebibytes}M")
    partial.rename(image)


@functools.cache
def preload(image: Path) -> None:
    """Reads the image without its holes, so that the simulated disk does not wait for the real one."""
    with image.open("rb", buffering=0) as file:
        try:
            while file.read(1 << 20):
                file.seek(file.tell(), os.SEEK_DATA)
        except OSError as error:
            if error.errno != errno.ENXIO:
                raise


def control_loop(request: int, number: int) -> bool:
    with open("/dev/loop-control", "rb") as control:
        return fcntl.ioctl(control, request, number) >= 0


class SlowDisk:
    """Is mounted at `path` until the stack closes, at first without limits. The image never changes."""

    def __init__(self, stack: ExitStack, program: Path, image: Path) -> None:
        preload(image)
        home = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="annal-disk-")))
        home.chmod(0o755)
        file, self.path = home / "disk", home / "mount"
        file.touch()
        self.path.mkdir()
        with tempfile.TemporaryFile(dir="/dev/shm") as control:
            control.truncate(mmap.PAGESIZE)
            self.control = mmap.mmap(control.fileno(), 0)
            # In its own session, the disk survives Ctrl-C until it is unmounted.
            server = subprocess.Popen([program, image, "/proc/self/fd/0", file], stdin=control, start_new_session=True)
        stop_at_exit(stack, server)
        wait_for("the FUSE disk", lambda: file.stat().st_size, 30)
        stack.callback(run, "umount", "--lazy", file)
        # A loop device keeps its queue settings, so this disk gets a new device that nobody inherits.
        number = 1000 + server.pid % 30000
        control_loop(LOOP_ADD, number)
        stack.callback(wait_for, "the loop device's removal", lambda: control_loop(LOOP_REMOVE, number), 30)
        run("losetup", "--direct-io=on", f"/dev/loop{number}", file)
        stack.callback(run, "losetup", "--detach", f"/dev/loop{number}")
        for name, value in QUEUE.items():
            Path(f"/sys/block/loop{number}/queue/{name}").write_text(value, encoding="ascii")
        run("mount", "-o", "noatime,noinit_itable", f"/dev/loop{number}", self.path)
        stack.callback(run, "umount", self.path)

    def limit(self, limits: Limits) -> None:
        """Also resets the counts."""
        run("sync", "--file-system", self.path)
        self.control[24:64] = bytes(40)
        self.control[:16] = struct.pack("2q", limits.latency_ns, limits.bytes_per_second)
        self.control[16:24] = struct.pack("q", limits.iops)

    def unlimit(self) -> None:
        self.control[16:24] = bytes(8)

    def counts(self) -> Counts:
        return Counts(*struct.unpack_from("5q", self.control, 24))
