"""The files that a release wrote, in releases/NAME. A release has only those for the features that it had.

cluster.tar.zst    data directories and configuration of three nodes, one of them killed
backup.annal       a backup, taken while the cluster was running
later/erasures.list the output of `annal erasures --export`, with erasures that a restore would apply beside the backup
events.ndjson.zst  the output of `annal export`
reads.ndjson.zst   reads and their responses
about.json         commit, feature level, and the expected positions and running hashes
secure.tar.zst     data directories of a cluster with users and tokens, without its key
secure.json        its tokens, account listings, audit log and running hash
services.tar.zst   the data directory of a killed node with groups, subscriptions, metadata and events from gRPC
continuous.tar.zst a continuous backup of that node
services.json      the work that its groups have left, reads, and running hashes
grpc.ndjson        gRPC requests to that node, and their responses
timers.tar.zst     the data directory of a node with timers and compressed records
uploaded.tar.zst   a continuous backup of that node, its upload program, and the uploaded copy
timers.json        the timers that are due or pending, and the running hash
compressed.ndjson.zst  a read of the compressed records
models.tar.zst     the data directory of a node that four read models have followed
databases.tar.zst  their tables and bookmarks: an SQLite file and a PostgreSQL dump
held-LEVEL.tar.zst the data directories of three nodes that were killed while held at that feature level
held.ndjson        their records and running hashes

From release 1.3 on, these files describe the interface:

annal.h            the C header
python.ndjson      the Python API
typescript.ndjson  the TypeScript API
tool.ndjson        CLI commands, with their exit codes and the shapes of their output
methods.ndjson     protocol methods and the shapes of their responses
http.ndjson        HTTP requests and the shapes of their responses
metrics.json       metric names, types and labels
options.json       the flags of all commands
settings.json      the settings of `annald`, each with a valid and an invalid value
"""

from __future__ import annotations

import glob
import json
import os
import subprocess
import tarfile
from collections.abc import Iterable
from compression import zstd
from pathlib import Path
from typing import Any

from nodes import HERE, cluster_module, make_cluster

RELEASES = os.path.join(HERE, "releases")
PLACE = "@FOLDER@"  # of the cluster, in configuration files
# The long window finds what the nodes of a cluster have in common.
COMPRESSION: dict[int, int] = {
    zstd.CompressionParameter.compression_level: 19,
    zstd.CompressionParameter.enable_long_distance_matching: 1,
    zstd.CompressionParameter.window_log: 27,
    zstd.CompressionParameter.checksum_flag: 1,
}


def compressed(source: bytes) -> bytes:
    return zstd.compress(source, options=COMPRESSION)


def expanded(path: str) -> bytes:
    return zstd.decompress(Path(path).read_bytes())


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

    def pack_cluster(self, folder: str, name: str = "cluster.tar.zst") -> None:
        """The folder of a cluster whose nodes have ended."""
        for path in glob.glob(f"{folder}/node-*/annald.conf"):
            replace_in(path, folder, PLACE)
        command = ["tar", "--create", "--directory", folder, "--sparse", "--sort=name", "--mtime=@0"]
        command += ["--owner=0", "--group=0", "--numeric-owner", "--exclude=annald.log", "--exclude=annald.pid", "."]
        archive = subprocess.run(command, stdout=subprocess.PIPE, check=True).stdout
        Path(self.path(name)).write_bytes(compressed(archive))

    def unpack(self, name: str, folder: str) -> None:
        with tarfile.open(self.path(name), "r:zst") as archive:
            archive.extractall(folder, filter="data")

    def unpack_cluster(self, parent: str, name: str = "cluster.tar.zst") -> Any:
        """The cluster of then in a folder below `parent`. It does not run yet."""
        folder = os.path.join(parent, "cluster")
        os.mkdir(folder)
        self.unpack(name, folder)
        for path in glob.glob(f"{folder}/node-*/annald.conf"):
            replace_in(path, PLACE, folder)
        with open(os.path.join(folder, "cluster"), "a", encoding="utf-8") as file:
            file.write(f"set={cluster_module.LONG_TIMEOUT}\n")
        numbers = sorted(int(path.rpartition("-")[2]) for path in glob.glob(f"{folder}/node-*"))
        return make_cluster(parent, tuple(numbers))


# Release 1.3, the oldest release whose programs keep working, and whose nodes can run beside this version's.
BASELINE = Release("58fee1f")


def all_releases() -> list[Release]:
    return [Release(name) for name in sorted(os.listdir(RELEASES)) if os.path.isdir(os.path.join(RELEASES, name))]


def releases_with(name: str) -> list[Release]:
    return [release for release in all_releases() if release.has(name)]
