"""What the parts of the cold-store benchmark share."""

import importlib
import os
from collections.abc import Callable
from pathlib import Path
from typing import NamedTuple

ROOT = Path(__file__).resolve().parents[3]
BUILD = Path(os.environ.get("ANNAL_BIN_DIR", ROOT / "build/release"))
DISK = BUILD / "disks/slow_disk"
# These modules of tests/system have no types.
annal_rpc = importlib.import_module("annal_rpc")
PORT: int = importlib.import_module("cluster").free_base_port()


class Options:
    """See bench_cold.py for their meaning."""

    rows: list[str]
    stores: list[str]
    iops: list[int]
    events: int
    seconds: float
    overload_seconds: float
    overload_workload: str
    slowdown: int
    bin: Path
    dir: Path
    setting: list[str]
    json: Path


class Call(NamedTuple):
    began: float  # on the clock of time.monotonic()
    ended: float
    error: str = ""


Load = Callable[[], list[Call]]  # waits for the end of a running workload
