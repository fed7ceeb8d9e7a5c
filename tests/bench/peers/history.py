#!/usr/bin/env python3
"""Provides the events for the `history` workload.

Usage: history.py REPOSITORY...    print the file history of these Git repositories as NDJSON

Each file is a stream, and each change to a file is an event. The format is that of `annal import`.
"""

from __future__ import annotations

import hashlib
import json
import os
import subprocess
import sys
import uuid
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from store import ROOT

Event = dict[str, Any]
TYPES = {"A": "FileAdded", "M": "FileModified", "D": "FileDeleted", "T": "FileTypeChanged"}


class HistoryError(Exception):
    """The history cannot be used. The message says why."""


def output_of(*command: str) -> bytes:
    try:
        done = subprocess.run(command, capture_output=True, check=False)
    except OSError as problem:
        raise HistoryError(f"cannot run {command[0]}: {problem.strerror}") from None
    if done.returncode != 0:
        raise HistoryError(f"{command[0]}: {done.stderr.decode(errors='replace').strip()}")
    return done.stdout


def git_events(repository: str) -> Iterator[Event]:
    name = os.path.basename(os.path.abspath(repository))
    options = ("--reverse", "--raw", "--no-abbrev", "--no-renames", "--no-show-signature", "--format=%H %ct")
    commit = time = ""
    for line in output_of("git", "-C", repository, "log", *options).decode(errors="replace").splitlines():
        if line.startswith(":"):
            change, path = line.split("\t", 1)
            _, _, old, new, status = change.split()
            yield {
                "stream": f"File-{name}/{path}",
                "id": str(uuid.uuid5(uuid.NAMESPACE_URL, f"{name}/{commit}/{path}")),
                "type": TYPES[status],
                "data": {"commit": commit, "old": old, "new": new},
                "metadata": {"correlation": commit, "time": int(time)},
                "tags": [f"repo:{name}", f"dir:{path.split('/')[0]}"],
            }
        elif line:
            commit, time = line.split()


def compact(value: object) -> str:
    return json.dumps(value, separators=(",", ":"), ensure_ascii=False)


def read(path: str) -> bytes:
    if not path:
        return "".join(compact(event) + "\n" for event in git_events(ROOT)).encode()
    if path.endswith(".zst"):
        return output_of("zstd", "--decompress", "--stdout", "--", path)
    try:
        with open(path, "rb") as file:
            return file.read()
    except OSError as problem:
        raise HistoryError(f"cannot read {path}: {problem.strerror}") from None


def fields(event: Event, streams: dict[str, int]) -> list[str]:
    """Returns the event in the layout that history.h describes."""
    tags = event.get("tags", [])
    return [
        str(streams.setdefault(event["stream"], len(streams))),
        uuid.UUID(event["id"]).hex,
        event["stream"],
        event["type"],
        compact(event["data"]),
        compact(event["metadata"]) if "metadata" in event else "",
        compact(tags),
        compact(event),
        str(len(tags)),
        *tags,
    ]


def convert(path: str, content: bytes, prepared: str) -> dict[str, int]:
    lines = content.splitlines()
    streams: dict[str, int] = {}
    if not lines:
        raise HistoryError(f"{path} has no events")
    with open(prepared, "w", encoding="utf-8") as file:
        for number, line in enumerate(lines, 1):
            try:
                file.write("\0".join(fields(json.loads(line), streams)) + "\0")
            except (ValueError, KeyError, TypeError, AttributeError) as problem:
                raise HistoryError(
                    f"{path}, line {number}: expected a JSON object with stream, id, type and data ({problem!r})"
                ) from None
    return {"events": len(lines), "streams": len(streams), "bytes": len(content)}


def prepare(path: str) -> tuple[str, dict[str, Any]]:
    """Converts the file, or by default this repository's history, unless an earlier call has done so.

    Returns the file for the load generators, and a description of the history.
    """
    content = read(path)
    digest = hashlib.sha256(content).hexdigest()
    prepared = Path(ROOT, "build", "history", digest)
    counts = prepared.with_suffix(".json")
    if not counts.exists():
        prepared.parent.mkdir(parents=True, exist_ok=True)
        counts.write_text(json.dumps(convert(path, content, str(prepared))), encoding="utf-8")
    name = os.path.basename(path) or "this repository's file history"
    return str(prepared), {"name": name, "sha256": digest, **json.loads(counts.read_text(encoding="utf-8"))}


if __name__ == "__main__":
    if len(sys.argv) < 2 or sys.argv[1].startswith("-"):
        sys.exit((__doc__ or "").strip())
    try:
        sys.stdout.writelines(compact(event) + "\n" for repository in sys.argv[1:] for event in git_events(repository))
    except HistoryError as problem:
        sys.exit(f"history.py: {problem}")
