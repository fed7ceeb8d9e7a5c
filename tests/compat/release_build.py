"""Builds a release from the repository itself, to run its nodes and its tool beside those of
today."""

from __future__ import annotations

import fcntl
import os
import subprocess
import unittest

from nodes import ROOT
from release import Release

# Compilers of today may warn of what was fine then, and less optimized it is there sooner.
FLAGS = ("WARNINGS=-w", "FLAGS_release=-O1")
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


def build_of(release: Release) -> str:
    """The folder with its annald and annal. Built once, and kept below build/."""
    commit = str(release.read("about.json")["commit"])
    folder = os.path.join(ROOT, "build", "compat", release.name)
    programs = os.path.join(folder, "build", "release")
    done = os.path.join(folder, "built")
    os.makedirs(os.path.dirname(folder), exist_ok=True)
    with open(folder + ".lock", "w", encoding="ascii") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not os.path.exists(done):
            unpack_source(commit, folder)
            make(folder)
            with open(done, "w", encoding="ascii") as file:
                file.write(commit + "\n")
    return programs


def make(folder: str) -> None:
    handed = [f"{name}={os.environ[name]}" for name in HANDED_ON if os.environ.get(name)]
    command = ["nice", "make", "-j2", "-C", folder, *FLAGS, *handed]
    # Those are of the make that runs this.
    inherited = ("MAKEFLAGS", "MFLAGS", "MAKELEVEL", "FLAVOUR", *HANDED_ON)
    environment = {name: value for name, value in os.environ.items() if name not in inherited}
    done = subprocess.run(
        [*command, "build/release/annald", "build/release/annal"],
        env=environment,
        capture_output=True,
        text=True,
        check=False,
    )
    if done.returncode != 0:
        raise AssertionError(f"the release does not build:\n{done.stdout[-2000:]}{done.stderr[-4000:]}")
