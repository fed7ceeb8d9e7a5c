"""The settings of release 1.3 are taken from a configuration file, from the environment and as flags."""

from __future__ import annotations

import os
import signal
import subprocess
import tempfile
import time
from typing import Any

from nodes import PASSING, annal_rpc, cluster_module, program
from release import BASELINE
from released_case import ReleasedCase

USAGE = 1
SOURCES = ("file", "environment", "flags")


def variable(name: str) -> str:
    return "ANNAL_" + name.upper().replace("-", "_")


class SettingsTest(ReleasedCase):
    def launch(self, source: str, settings: dict[str, tuple[str, str]]) -> subprocess.Popen[str]:
        """annald with these, of which each is (section, value)."""
        command = [program("annald")]
        environment = {name: value for name, value in os.environ.items() if not name.startswith("ANNAL_")}
        if source == "file":
            path = os.path.join(self.work, "annald.conf")
            with open(path, "w", encoding="utf-8") as file:
                file.writelines(f"[{section}]\n{name} = {value}\n" for name, (section, value) in settings.items())
            command += ["--config", path]
        elif source == "environment":
            environment.update({variable(name): value for name, (_, value) in settings.items()})
        else:
            for name, (_, value) in settings.items():
                command += ["--" + name, value]
        return subprocess.Popen(command, env=environment, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)

    def ended(self, process: subprocess.Popen[str]) -> str:
        """What it has said. One that does not end is killed."""
        try:
            return process.communicate(timeout=60)[0]
        except subprocess.TimeoutExpired:
            process.kill()
            return process.communicate()[0]

    def test_wrong_values_are_refused(self) -> None:
        """A setting that is not looked at would take them."""
        base = cluster_module.free_base_port()  # others may run here, such as a demo's cluster
        right = {
            "data-dir": ("node", os.path.join(self.work, "wrong")),
            "client-listen": ("client", f"127.0.0.1:{base + 1}"),
            "peer-listen": ("peer", f"127.0.0.1:{base + 101}"),
        }
        for name, (section, _, wrong) in BASELINE.read("settings.json").items():
            for source in SOURCES if wrong else ():
                with self.subTest(setting=name, source=source):
                    process = self.launch(source, {**right, name: (section, wrong)})
                    said = self.ended(process)
                    self.assertEqual(process.returncode, USAGE, said)
                    self.assertIn(wrong, said)

    def test_a_node_starts_with_all_of_them(self) -> None:
        for source in SOURCES:
            with self.subTest(source=source):
                self.check_node(source)

    def check_node(self, source: str) -> None:
        folder = tempfile.mkdtemp(dir=self.work)
        key = os.path.join(folder, "cluster.key")
        subprocess.run([program("annald"), "--make-cluster-key", key], check=True, capture_output=True)
        with open(os.path.join(folder, "providers.json"), "w", encoding="utf-8") as file:
            file.write("[]")
        settings = {
            name: (section, value.format(dir=folder, key=key))
            for name, (section, value, _) in BASELINE.read("settings.json").items()
        }
        process = self.launch(source, settings)
        try:
            greeting = self.greet(settings["client-listen"][1], process)
        finally:
            process.send_signal(signal.SIGTERM)
            said = self.ended(process)
        self.assertEqual(process.returncode, 0, said)
        self.assertNotIn(" info ", said, "log-level is warn")
        self.assertEqual((greeting["cluster"], greeting["node_id"]), ("kept", 7))
        limits = {"max_event": 1 << 20, "max_append": 3 << 20, "max_message": 8 << 20}
        self.assertEqual({name: greeting["limits"][name] for name in limits}, limits)

    def greet(self, address: str, process: subprocess.Popen[str]) -> dict[str, Any]:
        deadline = time.monotonic() + 60
        while True:
            try:
                with annal_rpc.Connection(address) as connection:
                    return dict(connection.call("hello"))
            except PASSING:
                if time.monotonic() > deadline or process.poll() is not None:
                    raise
                time.sleep(0.05)
