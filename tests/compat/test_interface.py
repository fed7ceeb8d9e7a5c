"""Programs, scripts and configuration files that were written for release 1.3 still work."""

from __future__ import annotations

import os
import re
import shlex
import subprocess
import tempfile
import time
from pathlib import Path
from typing import Any

import cases
import http_cases
from kept import from_json
from nodes import BUILD, HERE, ROOT, program, run_tool, use_build
from release import BASELINE
from release_build import build_of, compile_program
from released_case import ReleasedCase
from shape import differences

# All options that a URL could have.
ALLOWED = ("timeout_ms=20000", "read_from=any", "session=on", "follow=on", "client=uses%20all")
URL_OPTIONS = "?" + "&".join([*ALLOWED, "user=u", "password=p", "token=t"])
PROGRAMS = ("uses_all", "uses_level_9", "uses_level_13", "uses_level_14")
# The current clients refuse these on the release's nodes. The changelog has the upgrade step.
NEED_NEW_NODES = ("erase ", "tag add /dev/stdin --keep --dry-run")
ERASING_PROGRAMS = ("uses_level_9", "uses_level_14")
OLD_LEADER = "the leader runs annal 1.3"


class InterfaceTest(ReleasedCase):
    """Each test starts on the release's data, as it was when the responses were recorded."""

    def test_new_clients_with_new_nodes(self) -> None:
        cluster, folder = self.start(BUILD)
        self.check_commands(BUILD, cluster, folder)
        with cluster.leader().connect() as connection:
            for case in BASELINE.lines("methods.ndjson"):
                with self.subTest(method=case["method"], params=str(case["params"])[:200]):
                    self.check_method(case, connection, folder)
        self.check_http(http_cases.prepare(cluster, folder))
        self.check_programs(cluster, 6, os.path.join(BUILD, "libannal.so"))
        self.check_programs(cluster, 7, os.path.join(BUILD, "libannal.a"))
        (timed,) = (case for case in BASELINE.lines("tool.ndjson") if case["annal"].startswith(cases.TIMED_COMMAND))
        self.check_command(BUILD, cluster, folder, timed)
        cluster.stop()

    def test_released_clients_with_new_nodes(self) -> None:
        self.check_mixed(clients=build_of(BASELINE), nodes=BUILD)

    def test_new_clients_with_released_nodes(self) -> None:
        self.check_mixed(clients=BUILD, nodes=build_of(BASELINE))

    def test_the_released_cli_reads_the_backups_of_new_nodes_that_hold_its_level(self) -> None:
        cluster, folder = self.start(BUILD, hold=BASELINE.read("about.json")["level"])
        # The status was recorded without a hold, and check_mixed compares it.
        self.check_commands(build_of(BASELINE), cluster, folder, skipped=("status", "cluster status"))

    def start(self, nodes: str, hold: int | None = None) -> tuple[Any, str]:
        cluster = self.of_release(BASELINE)
        use_build(cluster, nodes)
        for node in cluster.nodes.values() if hold else ():
            node.configure("node", "max-feature-level", hold)
        cluster.start()
        cluster.add(5)
        return cluster, tempfile.mkdtemp(dir=self.work)

    def check_mixed(self, clients: str, nodes: str) -> None:
        cluster, folder = self.start(nodes)
        # A CLI cannot read a backup of a feature level that it does not know.
        reads_backups = () if clients == BUILD else ("verify {dir}/tool.annal", "verify {dir} --current", "backup --to")
        refused = NEED_NEW_NODES if clients == BUILD else ()
        self.check_commands(clients, cluster, folder, skipped=(*reads_backups, *refused))
        for case in BASELINE.lines("tool.ndjson"):
            if case["annal"].startswith(refused):
                done = run_tool(clients, *shlex.split(case["annal"]), url=cluster.url(), stdin=case["stdin"].encode())
                self.assertEqual(done.returncode, 1, done)
                self.assertIn(OLD_LEADER, done.stderr.decode())
        cluster.leader().call("cluster_remove", {"id": 5, "timeout_ms": 30000}, 40)
        self.check_programs(cluster, 6, os.path.join(clients, "libannal.a"), ERASING_PROGRAMS if refused else ())
        cluster.stop()

    def check_commands(self, build: str, cluster: Any, folder: str, skipped: tuple[str, ...] = ()) -> None:
        for case in BASELINE.lines("tool.ndjson"):
            if not case["annal"].startswith((cases.TIMED_COMMAND, *skipped)):
                self.check_command(build, cluster, folder, case)

    def check_command(self, build: str, cluster: Any, folder: str, case: dict[str, Any]) -> None:
        with self.subTest(annal=case["annal"]):
            now = cases.ask_tool(build, cluster.url(), case["annal"], case["stdin"], folder)
            self.assertEqual(now["code"], case["code"])
            self.assertEqual(differences(case["prints"], now["prints"]), [])

    def check_http(self, address: str) -> None:
        for case in BASELINE.lines("http.ndjson"):
            with self.subTest(request=case["request"]):
                then, now = case["response"], http_cases.ask(address, *case["request"])
                self.assertEqual((now["status"], now["type"]), (then["status"], then["type"]))
                self.assertEqual(differences(then["body"], now["body"]), [])
        with self.subTest(part="metrics"):
            expected, deadline = set(BASELINE.read("metrics.json")), time.monotonic() + 60
            # Some metrics come from a survey that runs in the background.
            while (missing := expected - http_cases.metrics_of(address)) and time.monotonic() < deadline:
                time.sleep(0.2)
            self.assertEqual(missing, set())

    def check_method(self, case: dict[str, Any], connection: Any, folder: str) -> None:
        now = cases.ask_method(connection, case["method"], from_json(case["params"]), folder)
        for part, then in case["answer"].items():
            self.assertIn(part, now)
            self.assertEqual(differences(then, now[part]), [])

    def check_programs(self, cluster: Any, number: int, library: str, refused: tuple[str, ...] = ()) -> None:
        """Compiles the C programs with the release's header, and runs them with `library`.

        Those in `refused` must run up to their erasure, which the library refuses.
        """
        folder = tempfile.mkdtemp(dir=self.work)
        linked, url, new = [library], cluster.url(), cluster.add(number)
        if library.endswith(".so"):
            os.symlink(library, os.path.join(folder, "libannal.so.0"))
            linked.append(f"-Wl,-rpath,{folder}")
            url += URL_OPTIONS
        for name in PROGRAMS:
            with self.subTest(program=name, library=library):
                path = os.path.join(folder, name)
                compile_program(path, "-iquote", ROOT, "-I", BASELINE.folder, os.path.join(HERE, f"{name}.c"), *linked)
                more = [folder, str(number), new.peer_address, new.address] if name == "uses_all" else []
                if name in refused:
                    done = subprocess.run([path, url], capture_output=True, text=True, timeout=120, check=False)
                    self.assertIn(f"== ANNAL_OK: erase: {OLD_LEADER}", done.stdout + done.stderr)
                else:
                    self.run_well([path, url, *more])

    def run_well(self, command: list[str]) -> None:
        done = subprocess.run(command, capture_output=True, text=True, timeout=120, check=False)
        self.assertEqual(done.returncode, 0, done.stdout + done.stderr)

    def test_program_uses_every_function(self) -> None:
        sources = ["uses.h", *(f"{name}.c" for name in PROGRAMS)]
        text = "".join(Path(HERE, name).read_text(encoding="utf-8") for name in sources)
        with open(BASELINE.path("annal.h"), encoding="utf-8") as file:
            functions = re.findall(r"^ANNAL_API [^;]*?\b(annal_\w+)\(", file.read(), re.MULTILINE)
        self.assertGreater(len(functions), 50)
        self.assertEqual([one for one in functions if one + "(" not in text], [])

    def test_node_says_what_it_is(self) -> None:
        for flag in ("--version", "--help", "--print-settings-markdown", "--print-stats-markdown"):
            self.run_well([program("annald"), flag])

    def test_flags(self) -> None:
        now = cases.options_of(BUILD)
        for command, flags in BASELINE.read("options.json").items():
            with self.subTest(command=command):
                offered = now.get(command, [])
                long_forms = ["  " + flag[2:] for flag in offered]  # a flag may gain a short form
                self.assertEqual([flag for flag in flags if flag not in offered + long_forms], [])
