#!/usr/bin/env python3
"""Makes the set of files by which later versions prove that they can take the place of a release.

usage: make_release.py BUILD NAME

BUILD is a folder with the released annald and annal, NAME the commit or tag that they were built
from. Writes releases/NAME beside this file; commit it. What each file is for stands in release.py,
what the data holds in contents.py, and what is asked in cases.py: a command, flag, setting or
method of the release that has no case there is named, and nothing is made.
"""

from __future__ import annotations

import argparse
import os
import re
import shutil
import subprocess
import sys
import tempfile
from typing import Any

import cases
import contents
import http_cases
from client_apis import python_api_of, typescript_api_of
from kept import to_json
from nodes import ROOT, Addresses, make_cluster, run_tool
from read_models import write_read_models
from reads import all_reads, answer_of
from release import Release, compressed
from release_build import source_of
from secure import write_secure
from services import write_grpc, write_services
from timers import write_timers


def show(name: str, path: str) -> str:
    """A file of the repository as of that commit. Folders may have other names than today."""
    tree = subprocess.run(
        ["git", "-C", ROOT, "ls-tree", "-r", "--name-only", name],
        capture_output=True,
        text=True,
        check=True,
    )
    # Those below tests/ are of earlier releases.
    files = [one for one in tree.stdout.splitlines() if not one.startswith("tests/")]
    # The deepest match is the file itself; a shallower one is a symbolic link to it.
    found = max((one for one in files if one.endswith("/" + path)), key=len)
    return subprocess.run(
        ["git", "-C", ROOT, "show", f"{name}:{found}"], capture_output=True, text=True, check=True
    ).stdout


def without_case(build: str, name: str) -> list[str]:
    """What the release has and cases.py lacks."""
    missing = [f"setting {one}" for one in cases.settings_of(build) if one not in cases.SETTINGS]
    methods = re.findall(r"^#### `([a-z_]+)`", show(name, "protocol.md"), re.MULTILINE)
    missing += [f"method {one}" for one in methods if one not in {method for method, _ in cases.METHODS}]
    for command, flags in cases.options_of(build).items():
        asked = [word for arguments, _ in cases.TOOL if arguments.split()[0] == command for word in arguments.split()]
        names = [re.sub(r".* |\[?=", "", flag) for flag in flags]
        untried = {*cases.COMMON, *cases.UNTRIED.get(command, ())}
        missing += [f"annal {command} {name}" for name in names if name not in asked and name not in untried]
        missing += [] if asked else [f"annal {command}"]
    return missing


def fill(cluster: Any) -> contents.Filler:
    filler = contents.Filler(cluster)
    contents.store_checkpoints(filler)
    contents.store_events(filler)
    contents.store_steps(filler)
    contents.store_lifecycles(filler)
    contents.store_customers(filler)
    contents.erase_before_backup(filler)
    contents.replace_member(cluster)
    contents.store_snapshots(filler)
    # A stop flushes, and superseded checkpoints are dropped behind a flush.
    for node in cluster.nodes.values():
        node.restart()
        cluster.wait_writable(node)
    for node in cluster.nodes.values():
        contents.wait_dropped(node)
    return filler


def write_data(release: Release, build: str, work: str) -> None:
    """Ends with one node killed, and the others stopped behind one more append."""
    cluster = make_cluster(work, settings=contents.SETTINGS)
    try:
        cluster.start()
        filler = fill(cluster)
        backup = filler.call("backup", path=os.path.join(work, "backup.annal"))
        backup_hash = filler.call("digest", position=backup["position"])["hash"]
        shutil.move(backup["path"], release.path("backup.annal"))
        contents.erase_after_backup(filler)
        contents.store_last(filler)
        cluster.wait_converged()
        cluster.followers()[0].kill()
        filler.append("Last-2", filler.event("Last", b"one node never heard of it"))
        digest = filler.call("digest")
        level = filler.call("hello")["max_level"]
        leader = cluster.leader().address
        exported = run_tool(build, "export", "-", url=f"annal://{leader}")
        erasures = run_tool(build, "erasures", "--export", url=f"annal://{leader}")
        answers = [(method, params, filler.call(method, **params)) for method, params in all_reads()]
    finally:
        cluster.stop()
    with open(release.path("events.ndjson.zst"), "wb") as file:
        file.write(compressed(exported.stdout))
    os.mkdir(release.path("later"))
    with open(release.path("later/erasures.list"), "wb") as file:
        file.write(erasures.stdout)
    release.write_lines(
        "reads.ndjson.zst",
        ({"method": m, "params": p, "result": answer_of(r)} for m, p, r in answers),
    )
    about = {
        "position": digest["position"],
        "hash": digest["hash"],
        "commit": commit_of(release.name),
        "level": level,
    }
    release.write("about.json", {**about, "backup": {"position": backup["position"], "hash": backup_hash}})
    shutil.rmtree(os.path.join(cluster.folder, "node-3"))
    release.pack_cluster(cluster.folder)


def write_cases(release: Release, build: str, work: str) -> None:
    cluster = release.unpack_cluster(work)
    folder = os.path.join(work, "files")
    os.mkdir(folder)

    def run_commands(*, timed: bool) -> list[dict[str, Any]]:
        return [
            {"annal": one, "stdin": stdin, **cases.ask_tool(build, cluster.url(), one, stdin, folder)}
            for one, stdin in cases.TOOL
            if one.startswith(cases.TIMED_COMMAND) == timed
        ]

    try:
        cluster.start()
        cluster.add(5)
        tool = run_commands(timed=False)
        with cluster.leader().connect() as connection:
            methods = [
                {
                    "method": one,
                    "params": to_json(params),
                    "answer": cases.ask_method(connection, one, params, folder),
                }
                for one, params in cases.METHODS
            ]
        leader = http_cases.prepare(cluster, folder)
        requests = [{"request": one, "response": http_cases.ask(leader, *one)} for one in http_cases.REQUESTS]
        metrics = http_cases.metrics_of(leader)
        tool += run_commands(timed=True)
    finally:
        cluster.stop()
    release.write_lines("http.ndjson", requests)
    release.write("metrics.json", sorted(metrics))
    release.write_lines("tool.ndjson", tool)
    release.write_lines("methods.ndjson", methods)
    release.write("options.json", cases.options_of(build))
    sections = cases.settings_of(build)
    settings = {name: (section, *cases.SETTINGS[name]) for name, section in sections.items()}
    release.write("settings.json", settings)


def commit_of(name: str) -> str:
    command = ["git", "-C", ROOT, "rev-parse", f"{name}^{{commit}}"]
    return subprocess.run(command, capture_output=True, text=True, check=True).stdout.strip()


def main() -> int:
    parser = argparse.ArgumentParser(description=(__doc__ or "").split("\n\n", maxsplit=1)[0])
    parser.add_argument("build", type=os.path.abspath)
    parser.add_argument("name")
    arguments = parser.parse_args()
    os.environ["ANNAL_BIN_DIR"] = arguments.build
    missing = without_case(arguments.build, arguments.name)
    if missing:
        print("cases.py lacks: " + ", ".join(missing), file=sys.stderr)
        return 1
    release = Release(arguments.name)
    os.makedirs(release.folder, exist_ok=True)
    addresses = Addresses()
    for write in (write_data, write_cases, write_secure, write_services, write_grpc, write_timers, write_read_models):
        with tempfile.TemporaryDirectory(prefix="annal-release-") as work:
            write(release, arguments.build, work)
    addresses.close()
    release.write_lines("python.ndjson", sorted(python_api_of(source_of(release)).items()))
    release.write_lines("typescript.ndjson", sorted(typescript_api_of(source_of(release)).items()))
    with open(release.path("annal.h"), "w", encoding="utf-8") as file:
        file.write(show(release.name, "annal.h"))
    return 0


if __name__ == "__main__":
    sys.exit(main())
