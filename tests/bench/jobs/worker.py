"""The part that the Python workers share. meter.py describes the exchange."""

import json
import sys
from collections.abc import Callable
from types import SimpleNamespace

job = SimpleNamespace(**json.loads(sys.argv[1]))


def serve(kinds: dict[str, Callable[[], int]], server: int = 0) -> None:
    print(server, flush=True)
    sys.stdin.readline()
    print(sum(kinds[job.kind]() for _ in range(job.repeat)), flush=True)
    sys.stdin.read()
