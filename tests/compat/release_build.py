"""Builds release 1.3 from the repository, to run its nodes and clients next to the current ones."""

from __future__ import annotations

import contextlib
import fcntl
import os
import subprocess
import unittest
from collections.abc import Callable
from pathlib import Path

import unity
from nodes import ROOT
from release import BASELINE, Release

# Newer compilers may have new warnings, and an unoptimized build takes a fraction of the time.
# CFLAGS and LDFLAGS name the pinned libraft, so a release need not download its own.
FLAGS = ("WARNINGS=-w", "FLAGS_release=-O0", "LIBRAFT=")
# The sources of the programs. Those of libannal stay apart, because the Makefiles select some of them by name.
COMBINED = ("storage/**/*.c", "raft/**/*.c", "node/**/*.c", "client/tool/**/*.c", "base/*/*.c")
TARGETS = ("annald", "annal", "libannal.a")
# What the Makefile hands on: where this system has its compiler and libraries.
HANDED_ON = ("CC", "CFLAGS", "LDFLAGS", "LIBS_base", "LIBS_library")


class NoSource(unittest.SkipTest):
    """The clone lacks the commit: what needs its nodes is left out, and said."""


def unpack_source(commit: str, folder: str) -> None:
    command = ["git", "-C", ROOT, "cat-file", "-e", f"{commit}^{{commit}}"]
    known = subprocess.run(command, capture_output=True, text=True, check=False)
    if known.returncode != 0:
        raise NoSource(
            f"this clone lacks the released commit {commit}, so its nodes cannot be built and no"
            " upgrade be tried. In a shallow clone `git fetch --unshallow` brings it."
            f" git says: {known.stderr.strip()}"
        )
    os.makedirs(folder, exist_ok=True)
    archive = subprocess.run(["git", "-C", ROOT, "archive", commit], capture_output=True, check=True)
    subprocess.run(["tar", "--extract", "--directory", folder], input=archive.stdout, check=True)
    combine_sources(folder)


def run_once(folder: str, step: str, work: Callable[[], None]) -> None:
    """Does the work unless an earlier run, or one in another process, has completed it."""
    done = os.path.join(folder, step)
    os.makedirs(os.path.dirname(folder), exist_ok=True)
    with open(folder + ".lock", "w", encoding="ascii") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not os.path.exists(done):
            work()
            open(done, "wb").close()


def source_of(release: Release) -> str:
    """Returns the release's source tree, which is kept below build/."""
    folder = os.path.join(ROOT, "build", "compat", release.name)
    run_once(folder, "unpacked", lambda: unpack_source(release.read("about.json")["commit"], folder))
    return folder


def build_of(release: Release) -> str:
    """Returns the directory with the release's annald, annal and libannal.a."""
    folder = source_of(release)
    run_once(folder, "compiled", lambda: make(folder))
    return os.path.join(folder, "build", "release")


def compile_program(path: str, *arguments: str) -> None:
    """Compiles and links a program that uses libannal."""
    command = [*os.environ.get("CC", "gcc").split(), "-std=c11", "-Wall", "-Wextra", "-Werror", "-o", path, *arguments]
    for variable, default in (("LDFLAGS", ""), ("LIBS_library", "-lxxhash")):
        command += os.environ.get(variable, default).split()
    done = subprocess.run([*command, "-pthread"], capture_output=True, text=True, check=False)
    if done.returncode != 0:
        raise AssertionError(f"{path} does not compile:\n{done.stderr[-4000:]}")


def combine_sources(folder: str) -> None:
    """Replaces the release's C files by fewer and larger ones, which compile in half the time.

    A file that the Makefile names stays apart."""
    named = Path(folder, "Makefile").read_text(encoding="utf-8").split()
    for pattern in COMBINED:
        sources = [path for path in Path(folder).glob(pattern) if str(path.relative_to(folder)) not in named]
        sources = [path for path in sources if path.name != "main.c"]
        for files in unity.groups_of(sources, Path(folder)):
            parts = [file.rename(file.with_suffix(".part")) for file in files]
            files[0].with_suffix(".unit.c").write_text(unity.unit_of(parts), encoding="utf-8")


def make(folder: str) -> None:
    handed = [f"{name}={os.environ[name]}" for name in HANDED_ON if os.environ.get(name)]
    command = ["make", "--no-builtin-rules", f"-j{len(os.sched_getaffinity(0))}", "-C", folder, *FLAGS, *handed]
    # Those are of the make that runs this.
    inherited = ("MAKEFLAGS", "MFLAGS", "MAKELEVEL", "FLAVOUR", *HANDED_ON)
    environment = {name: value for name, value in os.environ.items() if name not in inherited}
    done = subprocess.run(
        [*command, *(f"build/release/{name}" for name in TARGETS)],
        env=environment,
        capture_output=True,
        text=True,
        check=False,
    )
    if done.returncode != 0:
        raise AssertionError(f"the release does not build:\n{done.stdout[-2000:]}{done.stderr[-4000:]}")


if __name__ == "__main__":
    with contextlib.suppress(NoSource):  # the tests report it
        print(f"  BUILD release {BASELINE.name}", flush=True)
        build_of(BASELINE)
