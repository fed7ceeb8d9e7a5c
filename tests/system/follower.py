"""Runs `annal backup --follow` for a test, and reads its directory by the names in docs/internals/file-formats.md."""

import json
import os
import re
import subprocess
from typing import Any

from cluster import program

NAME = re.compile(r"(?:full|increment-(\d{20}))-(\d{20})\.annal")


class Follower:
    def __init__(self, directory: str, url: str, *options: str) -> None:
        self.directory = directory
        self.command = [program("annal"), "backup", "--follow", directory, "--url", url, *options]
        self.log = f"{directory}.{id(self)}.log"
        self.start()

    def start(self) -> None:
        with open(self.log, "ab") as log:
            self.process = subprocess.Popen(self.command, stdin=subprocess.DEVNULL, stdout=log, stderr=log)

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()

    def stop(self) -> int:
        self.process.terminate()
        return self.process.wait(120)

    def said(self) -> str:
        with open(self.log, encoding="utf-8") as log:
            return log.read()

    def position(self) -> int:
        """Returns the position that the directory's state file names, or -1 before the first full backup."""
        try:
            with open(os.path.join(self.directory, "state"), encoding="ascii") as state:
                return int(dict(line.split() for line in state)["last"])
        except FileNotFoundError:
            return -1


def files(directory: str, kind: str = "") -> list[tuple[int, str]]:
    """Returns the last position and the path of each backup file whose name begins with `kind`, in order."""
    matches = [NAME.fullmatch(name) for name in os.listdir(directory) if name.startswith(kind)]
    return sorted((int(match[2]), os.path.join(directory, match[0])) for match in matches if match)


def verify(path: str) -> tuple[int, dict[str, Any], str]:
    """Returns the exit code, the result and the messages of `annal verify`."""
    done = subprocess.run([program("annal"), "verify", path, "-o", "json"], capture_output=True, text=True, check=False)
    return done.returncode, json.loads(done.stdout or "{}"), done.stderr
