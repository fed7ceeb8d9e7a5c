"""While max-feature-level holds the level of release 1.3, a fully upgraded cluster can return to that release."""

from __future__ import annotations

import importlib
import json
import os
import subprocess
import time
import unittest
from typing import Any

from nodes import BUILD, annal_rpc, level_of, run_tool
from upgrade import Upgrade

grpc_client: Any = importlib.import_module("grpc_client")
kurrent_case: Any = importlib.import_module("kurrent_case")

NODES = (1, 2, 3)
PATIENT = ("--timeout", "60000")
IMPORTED = {"stream": "History-1", "type": "T", "data": 1, "created": "2020-01-01T00:00:00Z"}


class RollbackTest(kurrent_case.Calls, unittest.TestCase):  # type: ignore[misc]
    upgrade: Upgrade

    def test_a_held_cluster_returns_to_the_release(self) -> None:
        with Upgrade(seed=2) as self.upgrade:
            self.upgrade_and_roll_back()

    def upgrade_and_roll_back(self) -> None:
        upgrade = self.upgrade
        for number in NODES:
            upgrade.replace(number, "new", hold=True)
        self.use_new_version()
        upgrade.replace(1, "new", kill=True, hold=True)
        stored = self.read_stored()
        self.assertEqual({level_of(node) for node in upgrade.cluster.nodes.values()}, {upgrade.level})

        for number in NODES:
            upgrade.replace(number, "old", kill=number == 2)
        upgrade.wait_for_churn()
        self.assertEqual(self.read_stored(), stored)
        self.run_old("annal", "verify", self.backup_path())
        upgrade.cluster[3].stop()
        self.run_old("annald", "verify", upgrade.cluster[3].data)

        for number in reversed(NODES):
            upgrade.replace(number, "new", hold=True)
        for node in upgrade.cluster.nodes.values():
            node.configure("node", "max-feature-level", None)
            node.reload()
        upgrade.wait_for_new_level()
        self.assertEqual(self.read_stored(), stored)

    def use_new_version(self) -> None:
        """Uses everything that the new version writes differently, or that the release does not have."""
        self.retry(self.append_with_grpc)
        self.good_tool("import", "-", "--shift-times", stdin=json.dumps(IMPORTED).encode())
        self.upgrade.wait_for_churn()
        self.back_up()
        self.good_tool("compact")
        self.upgrade.wait_for_progress()

    def append_with_grpc(self) -> None:
        self.grpc = grpc_client.Channel.to(self.upgrade.cluster.leader())
        try:
            self.written("Grpc-1", [kurrent_case.proposed(), kurrent_case.proposed(b"\xff", metadata=b"\x00")])
            self.written("Grpc-1", [kurrent_case.proposed(b"\xfe", content_type=kurrent_case.BINARY)])
            self.assertTrue(kurrent_case.events_of(self.fetch("Grpc-1")))
        finally:
            self.grpc.close()

    def back_up(self) -> None:
        with open(self.backup_path(), "wb") as file:
            file.write(self.good_tool("backup", "-"))

    def read_stored(self) -> list[Any]:
        """Returns what every node has of the events that use_new_version wrote."""

        def read(node: Any, stream: str) -> Any:
            params = {"stream": stream, "consistency": "linearizable", "timeout_ms": 30000}
            events = self.retry(lambda: node.call("read_stream", params))["events"]
            self.assertTrue(events)
            return [event[: annal_rpc.DATA + 3] for event in events]

        nodes = self.upgrade.cluster.nodes.values()
        return [read(node, stream) for node in nodes for stream in ("Grpc-1", "History-1")]

    def retry(self, action: Any) -> Any:
        """Repeats an action while the restarts leave the cluster without a leader."""
        deadline = time.monotonic() + 120
        while True:
            try:
                return action()
            except (annal_rpc.RpcError, grpc_client.GrpcError) as error:
                code = error.code if isinstance(error, annal_rpc.RpcError) else error.status
                if code not in ("NO_LEADER", "NOT_READY", "UNAVAILABLE") or time.monotonic() > deadline:
                    raise
            time.sleep(0.2)

    def backup_path(self) -> str:
        return os.path.join(self.upgrade.cluster.parent, "held.annal")

    def good_tool(self, *arguments: str, stdin: bytes = b"") -> bytes:
        done = run_tool(BUILD, *arguments, *PATIENT, url=self.upgrade.url(), stdin=stdin)
        self.assertEqual(done.returncode, 0, done.stderr)
        return done.stdout

    def run_old(self, name: str, *arguments: str) -> None:
        command = [os.path.join(self.upgrade.builds["old"], name), *arguments]
        done = subprocess.run(command, capture_output=True, check=False)
        self.assertEqual(done.returncode, 0, done.stderr)
