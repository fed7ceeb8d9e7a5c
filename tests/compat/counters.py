"""Applications of release 1.3's Python and TypeScript clients, as load for rolling upgrades. No call may fail."""

import json
import os
import subprocess
import sys
import threading
from typing import Any

from client_apis import NODE_TOOLS, typescript_modules
from group_workers import positions_by_stream
from nodes import HERE, annal_rpc, cluster_module
from release import BASELINE
from release_build import source_of

PROGRAMS = {"python": (sys.executable, f"{HERE}/counter.py"), "typescript": ("node", f"{HERE}/counter.js")}


def released_libraries() -> dict[str, str]:
    """Returns the environment variables through which programs find the release's clients."""
    source = source_of(BASELINE)
    return {"PYTHONPATH": f"{source}/client/python", "NODE_PATH": f"{typescript_modules(source)}:{NODE_TOOLS}"}


def number_in(event: list[Any]) -> int:
    return int(json.loads(event[annal_rpc.DATA])["number"])


class Counter(threading.Thread):
    """Runs one application until `stop`. Its error messages go to the test's standard error."""

    def __init__(self, language: str, url: str, libraries: dict[str, str]) -> None:
        super().__init__(daemon=True, name=f"{language} counter")
        self.stream = f"Counter-{language}"
        self.count = 0
        command = [*PROGRAMS[language], cluster_module.with_long_timeout(url), self.stream]
        self.process = subprocess.Popen(command, env=os.environ | libraries, stdout=subprocess.PIPE, text=True)

    def run(self) -> None:
        with self.process:
            for line in self.process.stdout or ():
                self.count = int(line)

    def check_is_running(self) -> None:
        if (code := self.process.poll()) is not None:
            raise AssertionError(f"the {self.name} exited with code {code} after number {self.count}")

    def stop(self) -> None:
        self.process.kill()
        self.join()

    def verify(self, node: Any) -> list[str]:
        """The node must have each number once and in order. The last one may not have been printed."""
        found = positions_by_stream(node, [{"streams": [self.stream]}], number_in)
        stored = found.get(self.stream, [])
        if len(stored) - self.count in (0, 1) and stored == list(range(1, len(stored) + 1)):
            return []
        return [f"node {node.number}: the {self.name} reached {self.count}, but {self.stream} has {stored}"]
