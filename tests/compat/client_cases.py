"""Runs a release's own client cases (tests/clients/cases) with a client library and nodes of different versions.

usage: client_cases.py SOURCE quick|all CLIENT...

SOURCE is the release's source tree. Its driver programs stand for applications that were written for the release.
The environment chooses the rest: ANNAL_BIN_DIR has annald, annal, client-c and client-go; CLIENT_PYTHON and
CLIENT_NODE are the module paths of the two other clients. `quick` leaves out the cases that inject faults, sleep or
measure time.
"""

from __future__ import annotations

import importlib
import json
import os
import sys
import unittest
from pathlib import Path
from typing import Any

SLOW = {"fault", "within_ms", "sleep_ms"}
# The release's cases that the current libraries reject on purpose. The changelog has their upgrade steps.
REJECTED_BY_NEW_LIBRARIES = {
    "a retried decision sees truncations and erasures": {"c", "go", "python", "typescript"},
    "a snapshot that is denied does not fail the update": {"python", "typescript"},
    "an update does not load the snapshot of another fold": {"python", "typescript"},
    "an update fails if only an unusable snapshot has the truncated events": {"python", "typescript"},
    "an update of a truncated stream keeps using an untyped snapshot": {"python", "typescript"},
    "a wrong address is never silent": {"typescript"},
    "a wrong certificate is never silent": {"typescript"},
}
# The release's libraries keep `allow_absent` to themselves, so a current node rejects the mask.
REJECTED_BY_NEW_NODES = {"a mask may match nothing if absent paths are allowed": {"c", "go", "python", "typescript"}}
# These erase only on a node that checks the erasure, and otherwise fail with this code. The other drivers send the
# plain request.
UNCHECKED_ERASURE = {
    "c": "UNKNOWN_METHOD",
    "python": "UNSUPPORTED",
    "typescript": "UNSUPPORTED",
    "tool": "UNKNOWN_METHOD",
}


def rejected_erasure(erase: dict[str, Any]) -> dict[str, Any]:
    """Returns a case in which an erasure fails with `erase["error"]`, and changes nothing."""
    event = {"stream": "Rejected-1", "type": "A", "data": {"total": 120}}
    steps = [
        {"do": "append", "events": [event]},
        {"do": "erase", "stream": "Rejected-1", "versions": [1], **erase},
        {"do": "read", "stream": "Rejected-1", "marks": True, "result": [event | {"erased": False}]},
    ]
    return {"case": "an erasure is rejected on purpose", "steps": steps}


def rejections(client: str, has_new_libraries: bool) -> list[dict[str, Any]]:
    """Returns the cases that stand in for the erasures that the client skips."""
    if has_new_libraries and client in UNCHECKED_ERASURE:
        return [rejected_erasure({"error": {"code": UNCHECKED_ERASURE[client]}})]
    if has_new_libraries or not any(client in clients for clients in REJECTED_BY_NEW_NODES.values()):
        return []
    error = {"code": "INVALID_ARGUMENT", "message": "…allow_absent…"}
    return [rejected_erasure({"mask": {"data.name": None}, "allow_absent": True, "error": error})]


def erases(case: dict[str, Any]) -> bool:
    return '"do": "erase"' in json.dumps(case["steps"])


def is_quick(case: dict[str, Any]) -> bool:
    return not any(SLOW & set(step) for step in case["steps"])


def close_stores(runner: Any) -> None:
    while runner._stores:
        runner._stores.popitem()[1].close()


def main(source: str, extent: str, *clients: str) -> int:
    sys.path.insert(0, os.path.join(source, "tests", "clients"))
    runner: Any = importlib.import_module("run")
    runner.PYTHON_PATH["PYTHONPATH"] = os.environ["CLIENT_PYTHON"]
    runner.NODE_PATH["NODE_PATH"] = os.environ["CLIENT_NODE"]
    runner.CLIENTS["go"] = ([os.path.join(os.environ["ANNAL_BIN_DIR"], "client-go")], {})
    has_new_libraries = not Path(os.environ["CLIENT_PYTHON"]).is_relative_to(source)
    rejected = REJECTED_BY_NEW_LIBRARIES if has_new_libraries else REJECTED_BY_NEW_NODES
    results = []
    for path in sorted(Path(source, "tests", "clients", "cases").glob("*.json")):  # each file gets new clusters
        suite = unittest.TestSuite(
            runner.CaseTest(client, case)
            for client in clients
            for case in json.loads(path.read_text(encoding="utf-8"))
            if client in case.get("clients", runner.LIBRARIES) and (extent == "all" or is_quick(case))
            if client not in rejected.get(case["case"], ())
            if not (has_new_libraries and client in UNCHECKED_ERASURE and erases(case))
        )
        if path.name == "life.json":
            suite.addTests(
                runner.CaseTest(client, case) for client in clients for case in rejections(client, has_new_libraries)
            )
        try:
            results.append(unittest.TextTestRunner().run(suite))
        finally:
            close_stores(runner)
    ran = sum(result.testsRun - len(result.skipped) for result in results)
    return 0 if ran and all(result.wasSuccessful() for result in results) else 1


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
