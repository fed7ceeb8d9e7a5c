"""The Python and TypeScript APIs of release 1.3 still exist, and clients work with nodes of the other version."""

from __future__ import annotations

import glob
import os
import re
import shutil
import sys
import tempfile
import unittest
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import python_api
from client_apis import NODE_TOOLS, TSC, output_of, python_api_of, typescript_api_of, typescript_modules
from nodes import BUILD, HERE, ROOT
from release import BASELINE
from release_build import build_of, compile_program, source_of

# The changelog has the upgrade step.
REMOVED = re.compile(r"\.timer_?[sS]cheduler\b")


def promised(file: str) -> list[Any]:
    return [entry for entry in BASELINE.lines(file) if not REMOVED.search(entry[0])]


class ApiTest(unittest.TestCase):
    def test_python_calls_stay_valid(self) -> None:
        now = python_api_of(ROOT)
        self.assertEqual(python_api.breaks(dict(promised("python.ndjson")), now), [])

    def test_named_tuples_keep_their_length_and_order(self) -> None:
        then = {name for name, _ in BASELINE.lines("python.ndjson") if " unpacks to " in name}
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
        then = promised("typescript.ndjson")
        self.assertEqual([name for name, required in then if name not in now or now[name] > required], [])

    def test_a_released_typescript_program_still_compiles(self) -> None:
        with tempfile.TemporaryDirectory(prefix="annal-compat-") as work:
            os.symlink(typescript_modules(ROOT), os.path.join(work, "node_modules"))
            program = shutil.copy(os.path.join(source_of(BASELINE), "tests/clients/typescript/types.ts"), work)
            options = ["--noEmit", "--strict", "--skipLibCheck", "--module", "node16", "--target", "es2022"]
            options += ["--lib", "es2022"]  # without the browser's declarations, which are slow to load
            output_of(TSC, *options, "--typeRoots", os.path.join(NODE_TOOLS, "@types"), "--types", "node", program)


# The changelog's upgrade steps for Go, as they apply to the release's driver.
GO_MODULE = "annal.example/annal.git/client/go"
GO_UPGRADE = {
    '\t"annal"\n': f'\tannal "{GO_MODULE}"\n',
    "var options []annal.AppendOption": "var options []annal.Condition",
    "value any) annal.AppendOption": "value any) annal.Condition",
    "Subscribe(ctx, r.Query.convert(), r.readOptions()": "Subscribe(ctx, r.Query.convert(), r.subscribeOptions()",
    "SubscribeStream(ctx, r.Stream, r.readOptions()": "SubscribeStream(ctx, r.Stream, r.subscribeOptions()",
    "func (r *request) readOptions()": """func (r *request) subscribeOptions() (options []annal.SubscribeOption) {
            for _, option := range r.readOptions() { options = append(options, option.(annal.SubscribeOption)) }
            return options
        }
        func (r *request) readOptions()""",
    "annal.Query{{Tags: []string{r.Tag}}}": "annal.Tags(r.Tag)",
    "converted = append(converted, annal.Filter(filter))": """item := annal.All()
        if filter.Types != nil { item = item.Types(filter.Types...) }
        if filter.Tags != nil { item = item.Tags(filter.Tags...) }
        if filter.Categories != nil { item = item.Categories(filter.Categories...) }
        if filter.Streams != nil { item = item.Streams(filter.Streams...) }
        if filter.StreamPrefix != "" { item = item.StreamPrefix(filter.StreamPrefix) }
        converted = converted.Or(item)""",
}


def upgrade_go_driver(directory: str) -> None:
    for path in Path(directory).glob("*.go"):
        text = path.read_text("utf-8")
        for old, new in GO_UPGRADE.items():
            text = text.replace(old, new)
        path.write_text(text, "utf-8")


def compile_go_driver(path: str, source: str, libraries: str) -> None:
    """Compiles the Go driver of the source tree `source` with the client of the source tree `libraries`."""
    module = shutil.copytree(os.path.join(source, "tests", "clients", "go"), f"{path}-source")
    go = (os.path.join(ROOT, "tests", "clients", "go", "go.sh"), "go", "-C", module)
    name = "annal"
    if libraries != source:
        name = GO_MODULE
        upgrade_go_driver(os.path.join(module, "driver"))
        output_of(*go, "mod", "edit", "-droprequire=annal", "-dropreplace=annal", f"-require={name}@v0.0.0")
    output_of(*go, "mod", "edit", f"-replace={name}={libraries}/client/go")
    output_of(*go, "build", "-mod=mod", "-o", path, "./driver")


class MixedClientsTest(unittest.TestCase):
    extent = "quick"

    def test_released_clients_with_new_nodes(self) -> None:
        self.check_cases(source_of(BASELINE), clients=build_of(BASELINE), nodes=BUILD)

    def test_new_clients_with_released_nodes(self) -> None:
        self.check_cases(ROOT, clients=BUILD, nodes=build_of(BASELINE))

    def check_cases(self, libraries: str, clients: str, nodes: str) -> None:
        """`libraries` is the source tree of the Go, Python and TypeScript clients; `clients` and `nodes` are builds."""
        source = source_of(BASELINE)
        programs = self.enterContext(tempfile.TemporaryDirectory(prefix="annal-compat-"))
        os.symlink(os.path.join(nodes, "annald"), os.path.join(programs, "annald"))
        os.symlink(os.path.join(clients, "annal"), os.path.join(programs, "annal"))
        driver = [*glob.glob(f"{source}/tests/clients/c/*.c"), "-D_GNU_SOURCE", "-I", source, "-I", BASELINE.folder]
        linked = [
            os.path.join(clients, "libannal.a"),
            os.path.join(build_of(BASELINE), "base.a"),
            "-ljansson",
            "-lzstd",
        ]
        linked += os.environ.get("LIBS_base", "").split()
        compile_program(os.path.join(programs, "client-c"), *driver, *linked)
        compile_go_driver(os.path.join(programs, "client-go"), source, libraries)

        def run(client: str) -> str:
            return output_of(
                *(sys.executable, os.path.join(HERE, "client_cases.py"), source, self.extent, client),
                ANNAL_BIN_DIR=programs,
                CLIENT_PYTHON=os.path.join(libraries, "client", "python"),
                CLIENT_NODE=f"{typescript_modules(libraries)}:{NODE_TOOLS}" if client == "typescript" else "",
            )

        # Each client has its own nodes, and mostly waits for them.
        with ThreadPoolExecutor(3) as pool:
            runs = {client: pool.submit(run, client) for client in ("typescript", "python", "go", "c", "tool", "http")}
        for client, done in runs.items():
            with self.subTest(client=client):
                done.result()
