"""The Python and TypeScript APIs of releases still exist, and clients work with nodes of the other version."""

from __future__ import annotations

import glob
import os
import shutil
import sys
import tempfile
import unittest
from concurrent.futures import ThreadPoolExecutor

import python_api
from client_apis import NODE_TOOLS, TSC, output_of, python_api_of, typescript_api_of, typescript_modules
from nodes import BUILD, HERE, ROOT
from release import Release, releases_with
from release_build import build_of, commits_in, compile_program, source_of, upgrade_sources


class ApiTest(unittest.TestCase):
    def test_python_calls_stay_valid(self) -> None:
        now = python_api_of(ROOT)
        for release in releases_with("python.ndjson"):
            with self.subTest(release.name):
                self.assertEqual(python_api.breaks(dict(release.lines("python.ndjson")), now), [])

    def test_named_tuples_keep_their_length_and_order(self) -> None:
        newest = max(releases_with("python.ndjson"), key=commits_in)
        then = {name for name in python_api_of(source_of(newest)) if " unpacks to " in name}
        self.assertGreaterEqual(len(then), 20)
        self.assertEqual(then - python_api_of(ROOT).keys(), set())

    def test_python_breaks_are_detected(self) -> None:
        a, b = ["a", "POSITIONAL_OR_KEYWORD", True], ["b", "POSITIONAL_OR_KEYWORD", False]
        then = {"f": [a, b]}
        self.assertEqual(python_api.breaks(then, {"f": [a, b, ["c", "KEYWORD_ONLY", False]], "g": None}), [])
        for now in ({}, {"f": [a]}, {"f": [b, a]}, {"f": [a, b, ["c", "KEYWORD_ONLY", True]]}):
            self.assertNotEqual(python_api.breaks(then, now), [], now)

    def test_typescript_names_stay_and_require_no_more_arguments(self) -> None:
        now = typescript_api_of(ROOT)
        for release in releases_with("typescript.ndjson"):
            with self.subTest(release.name):
                then = release.lines("typescript.ndjson")
                self.assertEqual([name for name, required in then if name not in now or now[name] > required], [])

    def test_a_released_typescript_program_still_compiles(self) -> None:
        for release in releases_with("typescript.ndjson"):
            with self.subTest(release.name), tempfile.TemporaryDirectory(prefix="annal-compat-") as work:
                os.symlink(typescript_modules(ROOT), os.path.join(work, "node_modules"))
                program = shutil.copy(os.path.join(source_of(release), "tests/clients/typescript/types.ts"), work)
                options = ["--noEmit", "--strict", "--skipLibCheck", "--module", "node16", "--target", "es2022"]
                options += ["--lib", "es2022"]  # without the browser's declarations, which are slow to load
                output_of(TSC, *options, "--typeRoots", os.path.join(NODE_TOOLS, "@types"), "--types", "node", program)


class MixedClientsTest(unittest.TestCase):
    extent = "quick"

    def test_released_clients_with_new_nodes(self) -> None:
        for release in upgrade_sources(releases_with("python.ndjson")):
            self.check_cases(release, source_of(release), clients=build_of(release), nodes=BUILD)

    def test_new_clients_with_released_nodes(self) -> None:
        for release in upgrade_sources(releases_with("python.ndjson")):
            self.check_cases(release, ROOT, clients=BUILD, nodes=build_of(release))

    def check_cases(self, release: Release, libraries: str, clients: str, nodes: str) -> None:
        """`libraries` is the source tree of the Python and TypeScript clients; `clients` and `nodes` are builds."""
        source = source_of(release)
        programs = self.enterContext(tempfile.TemporaryDirectory(prefix="annal-compat-"))
        os.symlink(os.path.join(nodes, "annald"), os.path.join(programs, "annald"))
        os.symlink(os.path.join(clients, "annal"), os.path.join(programs, "annal"))
        driver = [*glob.glob(f"{source}/tests/clients/c/*.c"), "-D_GNU_SOURCE", "-I", source, "-I", release.folder]
        linked = [os.path.join(clients, "libannal.a"), os.path.join(build_of(release), "base.a"), "-ljansson", "-lzstd"]
        linked += os.environ.get("LIBS_base", "").split()
        compile_program(os.path.join(programs, "client-c"), *driver, *linked)

        def run(client: str) -> str:
            return output_of(
                *(sys.executable, os.path.join(HERE, "client_cases.py"), source, self.extent, client),
                ANNAL_BIN_DIR=programs,
                CLIENT_PYTHON=os.path.join(libraries, "client", "python"),
                CLIENT_NODE=f"{typescript_modules(libraries)}:{NODE_TOOLS}" if client == "typescript" else "",
            )

        # Each client has its own nodes, and mostly waits for them.
        with ThreadPoolExecutor(3) as pool:
            runs = {client: pool.submit(run, client) for client in ("typescript", "python", "c", "tool", "http")}
        for client, done in runs.items():
            with self.subTest(release.name, client=client):
                done.result()
