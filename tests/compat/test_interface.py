"""Programs, scripts and configuration files that were written for a release still work."""

from __future__ import annotations

import os
import re
import subprocess
import tempfile
from typing import Any

import cases
from kept import from_json
from nodes import HERE, program
from release import Release, all_releases
from released_case import ReleasedCase
from shape import differences

BUILD = os.path.dirname(program("annal"))
# All options that a URL could have.
ALLOWED = ("timeout_ms=20000", "read_from=any", "session=on", "follow=on", "client=uses%20all")
URL_OPTIONS = "?" + "&".join([*ALLOWED, "user=u", "password=p", "token=t"])
LIBRARIES = os.environ.get("LIBS_library", "-lxxhash").split()


class InterfaceTest(ReleasedCase):
    """One cluster for all that is asked: on the data of the release, as it was when the answers
    were noted."""

    def test_on_a_cluster(self) -> None:
        for release in all_releases():
            cluster = self.of_release(release)
            cluster.start()
            cluster.add(5)
            folder = tempfile.mkdtemp(dir=self.work)
            for case in release.lines("tool.ndjson"):
                with self.subTest(release.name, annal=case["annal"]):
                    self.check_command(case, cluster.url(), folder)
            with cluster.leader().connect() as connection:
                for case in release.lines("methods.ndjson"):
                    with self.subTest(release.name, method=case["method"], params=str(case["params"])[:200]):
                        self.check_method(case, connection, folder)
            for number, how in ((6, "shared"), (7, "static")):
                with self.subTest(release.name, library=how):
                    self.check_program(release, cluster, number, how)
            cluster.stop()

    def check_command(self, case: dict[str, Any], url: str, folder: str) -> None:
        now = cases.ask_tool(BUILD, url, case["annal"], case["stdin"], folder)
        self.assertEqual(now["code"], case["code"])
        self.assertEqual(differences(case["prints"], now["prints"]), [])

    def check_method(self, case: dict[str, Any], connection: Any, folder: str) -> None:
        now = cases.ask_method(connection, case["method"], from_json(case["params"]), folder)
        for part, then in case["answer"].items():
            self.assertIn(part, now)
            self.assertEqual(differences(then, now[part]), [])

    def check_program(self, release: Release, cluster: Any, number: int, how: str) -> None:
        """Compiled with the header of then, it runs with the library of today."""
        folder = tempfile.mkdtemp(dir=self.work)
        used = os.path.join(folder, "uses_all")
        linked = [os.path.join(BUILD, "libannal.a")]
        if how == "shared":
            os.symlink(os.path.join(BUILD, "libannal.so"), os.path.join(folder, "libannal.so.0"))
            linked = [os.path.join(BUILD, "libannal.so"), f"-Wl,-rpath,{folder}"]
        command = [*os.environ.get("CC", "gcc").split(), "-std=c11", "-Wall", "-Wextra", "-Werror"]
        command += ["-I", release.folder, os.path.join(HERE, "uses_all.c"), *linked, "-o", used]
        command += [*os.environ.get("LDFLAGS", "").split(), *LIBRARIES, "-pthread"]
        self.run_well(command)
        new = cluster.add(number)
        url = cluster.url() + (URL_OPTIONS if how == "shared" else "")
        self.run_well([used, url, folder, str(number), new.peer_address, new.address])

    def run_well(self, command: list[str]) -> None:
        done = subprocess.run(command, capture_output=True, text=True, timeout=120, check=False)
        self.assertEqual(done.returncode, 0, done.stdout + done.stderr)

    def test_program_uses_every_function(self) -> None:
        with open(os.path.join(HERE, "uses_all.c"), encoding="utf-8") as file:
            text = file.read()
        for release in all_releases():
            with open(release.path("annal.h"), encoding="utf-8") as file:
                functions = re.findall(r"^ANNAL_API [^;]*?\b(annal_\w+)\(", file.read(), re.MULTILINE)
            self.assertGreater(len(functions), 50)
            self.assertEqual([one for one in functions if one + "(" not in text], [])

    def test_node_says_what_it_is(self) -> None:
        for flag in ("--version", "--help", "--print-settings-markdown", "--print-stats-markdown"):
            self.run_well([program("annald"), flag])

    def test_flags(self) -> None:
        for release in all_releases():
            now = cases.options_of(BUILD)
            for command, flags in release.read("options.json").items():
                with self.subTest(release.name, command=command):
                    self.assertEqual([flag for flag in flags if flag not in now.get(command, [])], [])
