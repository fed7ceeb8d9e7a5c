"""Decides which pages of the benchmark's own files are in memory."""

import ctypes
import os
import struct
from pathlib import Path

from pidfd import pidfd_open

PAGE = os.sysconf("SC_PAGE_SIZE")
SYS_PROCESS_MADVISE, MADV_PAGEOUT = 440, 21
GIB = 1 << 30


def evict(path: Path, pid: int) -> None:
    """Removes the file from the maps of the process, and from the page cache."""
    libc = ctypes.CDLL(None, use_errno=True)
    process = pidfd_open(pid)
    for line in Path(f"/proc/{pid}/maps").read_text(encoding="utf-8").splitlines():
        if line.endswith(str(path)):
            start, end = (int(address, 16) for address in line.split()[0].split("-"))
            for at in range(start, min(end, start + path.stat().st_size), GIB):
                part = struct.pack("QQ", at, min(GIB, end - at))
                if libc.syscall(SYS_PROCESS_MADVISE, process, part, 1, MADV_PAGEOUT, 0) < 0:
                    raise OSError(ctypes.get_errno(), "process_madvise failed")
    os.close(process)
    with path.open("rb") as file:
        os.fdatasync(file.fileno())
        os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


def load(path: Path, numbers: list[int], size: int = PAGE) -> list[bytes]:
    """Reads these pages, and no others."""
    with path.open("rb") as file:
        os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_RANDOM)
        for number in sorted(numbers):
            os.posix_fadvise(file.fileno(), number * size, size, os.POSIX_FADV_WILLNEED)
        return [os.pread(file.fileno(), size, number * size) for number in numbers]


def load_all(path: Path) -> None:
    with path.open("rb") as file:
        while file.read(1 << 20):
            pass


def node_offsets(page: bytes) -> tuple[int, ...]:
    (lower,) = struct.unpack_from("H", page, 12)
    return struct.unpack_from(f"{(lower - 16) // 2}H", page, 16)


def load_branches(path: Path, tree: bytes) -> list[int]:
    """Reads the branch pages of an LMDB tree, and returns the numbers of its leaves."""
    depth, root = struct.unpack_from("6xH32xQ", tree)
    level = [root] if depth else []
    for _ in range(depth - 1):
        level = [int.from_bytes(page[at : at + 6], "little") for page in load(path, level) for at in node_offsets(page)]
    return level


def load_lmdb(path: Path, with_leaves: tuple[str, ...]) -> None:
    """Reads all branch pages, and the leaves of the named tables."""
    meta = max(load(path, [0, 1]), key=lambda page: struct.unpack_from("Q", page, 144))
    for page in load(path, load_branches(path, meta[88:])):
        for at in node_offsets(page):
            value = at + 8 + struct.unpack_from("H", page, at + 6)[0]
            leaves = load_branches(path, page[value:])
            if page[at + 8 : value].decode() in with_leaves:
                load(path, leaves)
