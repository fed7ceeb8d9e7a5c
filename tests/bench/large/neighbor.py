#!/usr/bin/env python3
"""Loads the machine without using annal, as a control for appends beside reads.

Usage: neighbor.py cpu SECONDS                  keeps every CPU busy
       neighbor.py disk SECONDS FILE READERS    reads random pages of the file, bypassing the page cache
"""

from __future__ import annotations

import mmap
import multiprocessing
import os
import random
import sys
import time

PAGE_BYTES = 4096


def spin(end: float) -> None:
    while time.monotonic() < end:
        pass


def read(end: float, path: str) -> None:
    file = os.open(path, os.O_RDONLY | os.O_DIRECT)
    page = mmap.mmap(-1, PAGE_BYTES)  # aligned, as O_DIRECT requires
    pages = os.fstat(file).st_size // PAGE_BYTES
    while time.monotonic() < end:
        os.preadv(file, [page], random.randrange(pages) * PAGE_BYTES)


def main() -> None:
    match sys.argv[1:]:
        case ["cpu", seconds]:
            end = time.monotonic() + float(seconds)
            workers = [multiprocessing.Process(target=spin, args=(end,)) for _ in os.sched_getaffinity(0)]
        case ["disk", seconds, path, readers]:
            end = time.monotonic() + float(seconds)
            workers = [multiprocessing.Process(target=read, args=(end, path)) for _ in range(int(readers))]
        case _:
            sys.exit(__doc__)
    for worker in workers:
        worker.start()
    for worker in workers:
        worker.join()
    if any(worker.exitcode != 0 for worker in workers):
        sys.exit(1)


if __name__ == "__main__":
    main()
