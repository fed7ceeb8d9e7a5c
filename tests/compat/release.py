"""A set of files that an earlier release has written, in releases/NAME.

cluster.tar.zst    data directories of three nodes, one of them killed, and their configuration
backup.annal       what `annal backup` wrote, while the cluster worked
events.ndjson.zst  what `annal export` wrote
reads.ndjson.zst   reads of the store, with the answers of then
about.json         what the data has to come to: positions and running hashes
annal.h            the header that programs of then were compiled with
tool.ndjson        commands of `annal`, what they printed and how they ended
methods.ndjson     methods of the protocol and their answers
options.json       flags of all commands
settings.json      settings of `annald`, with a value that it took and one that it refused
"""

from __future__ import annotations

import glob
import json
import os
import subprocess
from collections.abc import Iterable
from typing import Any

from nodes import HERE, make_cluster

RELEASES = os.path.join(HERE, "releases")
PLACE = "@FOLDER@"  # of the cluster, in configuration files
NUMBERS = (1, 2, 4)  # node 3 was replaced


def compressed(source: bytes) -> bytes:
    return subprocess.run(["zstd", "-qc", "-19"], input=source, check=True, capture_output=True).stdout


def expanded(path: str) -> bytes:
    return subprocess.run(["zstd", "-qdc", path], check=True, capture_output=True).stdout


def replace_in(path: str, old: str, new: str) -> None:
    with open(path, encoding="utf-8") as file:
        text = file.read()
    with open(path, "w", encoding="utf-8") as file:
        file.write(text.replace(old, new))


class Release:
    def __init__(self, name: str) -> None:
        self.name = name
        self.folder = os.path.join(RELEASES, name)

    def path(self, name: str) -> str:
        return os.path.join(self.folder, name)

    def has(self, name: str) -> bool:
        """Returns False for a file that covers a feature which this release lacks."""
        return os.path.exists(self.path(name))

    def read(self, name: str) -> Any:
        with open(self.path(name), encoding="utf-8") as file:
            return json.load(file)

    def lines(self, name: str) -> list[Any]:
        if name.endswith(".zst"):
            return [json.loads(line) for line in expanded(self.path(name)).splitlines()]
        with open(self.path(name), encoding="utf-8") as file:
            return [json.loads(line) for line in file]

    def write(self, name: str, value: Any) -> None:
        with open(self.path(name), "w", encoding="utf-8") as file:
            file.write(json.dumps(value, indent=1, sort_keys=True, ensure_ascii=False) + "\n")

    def write_lines(self, name: str, values: Iterable[Any]) -> None:
        text = "".join(json.dumps(one, sort_keys=True, ensure_ascii=False) + "\n" for one in values).encode()
        with open(self.path(name), "wb") as file:
            file.write(compressed(text) if name.endswith(".zst") else text)

    def pack_cluster(self, folder: str) -> None:
        """The folder of a cluster whose nodes have ended."""
        for path in glob.glob(f"{folder}/node-*/annald.conf"):
            replace_in(path, folder, PLACE)
        command = ["tar", "--create", "--file", self.path("cluster.tar.zst"), "--directory", folder]
        command += [
            "--sparse",
            "--sort=name",
            "--owner=0",
            "--group=0",
            "--numeric-owner",
            "--mtime=@0",
        ]
        command += [
            "--use-compress-program=zstd -q --ultra -22 --long=27 -T1",
            "--exclude=annald.log",
        ]
        subprocess.run([*command, "--exclude=annald.pid", "."], check=True)

    def unpack_cluster(self, parent: str) -> Any:
        """The cluster of then in a folder below `parent`. It does not run yet."""
        folder = os.path.join(parent, "cluster")
        os.mkdir(folder)
        command = [
            "tar",
            "--extract",
            "--file",
            self.path("cluster.tar.zst"),
            "--directory",
            folder,
        ]
        command += ["--no-same-owner", "--use-compress-program=zstd -q --long=27"]
        subprocess.run(command, check=True)
        for path in glob.glob(f"{folder}/node-*/annald.conf"):
            replace_in(path, PLACE, folder)
        return make_cluster(parent, NUMBERS)


def all_releases() -> list[Release]:
    return [Release(name) for name in sorted(os.listdir(RELEASES)) if os.path.isdir(os.path.join(RELEASES, name))]
