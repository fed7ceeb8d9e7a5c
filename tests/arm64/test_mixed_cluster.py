"""A cluster of x86-64 nodes and arm64 nodes under QEMU, with TLS. `make check-arm64` runs it."""

import os
import shutil
import subprocess
import unittest
from pathlib import Path
from typing import Any

from annal_rpc import event
from case import SMALL_SEGMENTS, STEADY_LEADER, Case
from cluster import Cluster, Node

MARKER = b"Anna Schmidt"
X86, ARM = "x86-64", "arm64"
OTHER = {X86: ARM, ARM: X86}


class MixedClusterTest(Case):
    def setUp(self) -> None:
        self.cluster = Cluster(3, (*SMALL_SEGMENTS, *STEADY_LEADER), secure=True, patient=True)
        self.cluster.keep = True  # until the test has passed
        self.addCleanup(self.cluster.close)
        self.work = Path(self.cluster.parent)
        self.programs = {X86: Path(os.environ["ANNAL_BIN_DIR"]), ARM: self.work / ARM}
        self.programs[ARM].mkdir()
        for name in ("annald", "annal"):
            script = self.programs[ARM] / name
            script.write_text(f'#!/bin/sh\nexec {os.environ["ARM64_QEMU"]} {os.environ["ARM64_BIN_DIR"]}/{name} "$@"\n')
            script.chmod(0o755)
        self.cpus: dict[Node, str] = {}
        self.expected: dict[bytes, bytes] = {}  # the data of each acknowledged event by its ID, in log order

    def command(self, cpu: str, name: str, *arguments: str | Path) -> None:
        result = subprocess.run([self.programs[cpu] / name, *arguments], capture_output=True, text=True, check=False)
        self.assertEqual(result.returncode, 0, result.stdout + result.stderr)

    def restart(self, node: Node, cpu: str) -> None:
        self.cluster.environment = {**os.environ, "ANNAL_BIN_DIR": str(self.programs[cpu])}
        node.restart()
        self.cpus[node] = cpu
        self.assertEqual("qemu" in Path(f"/proc/{node.pid()}/exe").resolve().name, cpu == ARM)

    def write(self, node: Node, stream: str, data: bytes = b"") -> None:
        """Appends events of many sizes, with bytes and names that a signed `char` would order differently."""
        events = [
            event(f"Geändert-{number % 3}", data + os.urandom(number) + b"\xff" * number**2, tags=[f"größe:{number}"])
            for number in range(100)
        ]
        with node.connect() as connection:
            connection.append({"stream": stream, "events": events})
        self.expected |= {one["id"]: one["data"] for one in events}

    def assert_complete(self, nodes: list[Node]) -> None:
        self.cluster.wait_converged(nodes=nodes)
        for node in nodes:
            found = [(record[3], record[6]) for record in self.cluster.read_all(node)]
            self.assertTrue(found == list(self.expected.items()), f"node {node.number} has other events")

    def fail_over_from(self, node: Node) -> None:
        if self.cluster.leader() is not node:
            self.command(ARM, "annal", "cluster", "transfer", str(node.number), "--url", self.cluster.url())
            self.until(lambda: self.cluster.leader() is node)
        self.write(self.cluster.followers()[0], f"Order-{node.number}")
        node.kill()
        self.cluster.wait_writable()
        self.write(self.cluster.followers()[0], f"Überweisung-{node.number}")
        self.restart(node, self.cpus[node])

    def files_with_marker(self) -> list[Path]:
        files = [path for node in self.cpus for path in Path(node.data).rglob("*") if path.is_file()]
        return [path for path in files if MARKER in path.read_bytes()]

    def erase(self) -> None:
        leader = self.cluster.leader()
        self.write(leader, "Customer-1", MARKER)
        self.assertTrue(self.files_with_marker())
        request = {"query": [{"streams": ["Customer-1"]}], "until": leader.call("hello")["head"]}
        erasure = leader.call("erase", request)["erasure"]
        self.expected |= {key: b"" for key, data in self.expected.items() if data.startswith(MARKER)}

        def states() -> Any:
            return self.cluster.leader().call("erasure_status", {"erasure": erasure})["erasures"][0]["nodes"]

        self.until(lambda: all(state["scrubbed"] for state in states()), seconds=600)

    def test_a_failover_an_erasure_and_a_restore(self) -> None:
        self.cluster.start()
        nodes = list(self.cluster.nodes.values())
        self.write(nodes[0], "Order-0")
        for node, cpu in zip(nodes, (X86, ARM, ARM)):
            self.restart(node, cpu)

        for node in nodes:
            self.fail_over_from(node)
        self.assert_complete(nodes)

        self.erase()
        self.assert_complete(nodes)
        for node in nodes[:2]:
            node.call("backup", {"path": str(self.work / f"backup-{node.number}")})
        self.cluster.stop()
        self.assertEqual(self.files_with_marker(), [])
        for node in nodes:
            self.command(OTHER[self.cpus[node]], "annald", "verify", node.data)

        # Each CPU restores the other's backup.
        backed_up = dict(self.expected)
        for node in nodes[:2]:
            cpu, backup = OTHER[self.cpus[node]], self.work / f"backup-{node.number}"
            shutil.rmtree(node.data)
            self.command(cpu, "annald", "restore", backup, "--data", node.data, "--config", node.conf)
            self.restart(node, cpu)
            self.expected = dict(backed_up)
            self.write(node, "Order-4")
            self.assert_complete([node])
            node.stop()
        self.cluster.keep = False


if __name__ == "__main__":
    unittest.main()
