"""The base of the cluster's tests: a namespace, a shell that runs the manual's commands, and checked writers."""

import json
import os
import re
import shutil
import subprocess
import sys
import tempfile
import time
import unittest
import uuid
from collections.abc import Callable
from pathlib import Path
from typing import Any

from writer import Writer

ROOT = Path(__file__).resolve().parents[2]
WAIT_SECONDS = 600


def manual(heading: str, index: int = 0) -> str:
    """Returns a command block from a section of the Kubernetes pages."""
    page = "".join((ROOT / "docs" / part / "kubernetes.md").read_text() for part in ("operations", "reference"))
    section = page.split(f"# {heading}\n")[1].split("\n#")[0]
    return section.split("```")[1::2][index].strip()


class Scenario(unittest.TestCase):
    release = "orders"

    def setUp(self) -> None:
        print(file=sys.stderr)
        self.work = Path(tempfile.mkdtemp(dir=os.environ["CLUSTER_STATE"]))
        (self.work / "cluster").symlink_to(ROOT / "cluster")
        self.namespace = f"test-{uuid.uuid4().hex[:8]}"
        kubeconfig = str(shutil.copy(os.environ["KUBECONFIG"], self.work))
        self.variables = dict(os.environ, KUBECONFIG=kubeconfig, NAMESPACE=self.namespace)
        self.writers: list[Writer] = []
        self.query("""kubectl create namespace $NAMESPACE
            kubectl label namespace $NAMESPACE pod-security.kubernetes.io/enforce=restricted
            kubectl config set-context --current --namespace $NAMESPACE
            kubectl wait --for create serviceaccount/default""")
        self.addCleanup(self.query, "kubectl delete namespace $NAMESPACE")

    def tearDown(self) -> None:
        self.shell("""kubectl get pods,pvc,events -o wide
            for pod in $(kubectl get pods -o name); do kubectl logs --prefix $pod || true; done""")

    def shell(self, commands: str) -> subprocess.CompletedProcess[str]:
        """Runs commands until one fails, and records their output in the scenario's log."""
        bash = ["bash", "-euo", "pipefail", "-c", commands]
        result = subprocess.run(
            bash, cwd=self.work, env=self.variables, input="", capture_output=True, text=True, timeout=WAIT_SECONDS
        )
        with Path(os.environ["CLUSTER_LOGS"], f"{self._testMethodName}.log").open("a") as log:
            log.write(f"$ {commands}\n{'' if commands.endswith(' json') else result.stdout}{result.stderr}")
        return result

    def query(self, commands: str) -> str:
        result = self.shell(commands)
        self.assertEqual(result.returncode, 0, f"\n$ {commands}\n{result.stdout}{result.stderr}")
        return result.stdout.strip()

    def step(self, commands: str) -> str:
        """Like `query`, but shows the commands as progress."""
        print(re.sub(r"(?m)^ *", time.strftime("  %X  "), commands), file=sys.stderr)
        return self.query(commands)

    def assert_fails(self, commands: str, message: str) -> None:
        print(time.strftime("  %X  must fail:"), commands, file=sys.stderr)
        result = self.shell(commands)
        self.assertNotEqual(result.returncode, 0, result.stdout)
        self.assertIn(message, result.stdout + result.stderr)

    def until(self, condition: Callable[[], object], description: str) -> None:
        deadline = time.monotonic() + WAIT_SECONDS
        while not condition():
            self.assertLess(time.monotonic(), deadline, f"gave up waiting for {description}")
            time.sleep(2)

    def upgrade(self, options: str) -> str:
        """Returns the command that changes the release's values."""
        return f"helm upgrade {self.release} cluster/packaging/chart --reuse-values {options}"

    def install(self, options: str = "") -> None:
        self.follow_notes(self.step(f"{manual('Install')} {options}"))
        self.start_writer()

    def follow_notes(self, output: str) -> None:
        commands = re.findall(r"(?m)^    (.*)", output.partition("NOTES:")[2])
        self.variables["URL"] = self.step("\n".join(commands)).splitlines()[0]

    def pods(self) -> list[Any]:
        label = "annal" if self.release == "annal" else f"{self.release}.annal"
        return list(json.loads(self.query(f"kubectl get pods -l app={label} -o json"))["items"])

    def ready_pods(self) -> set[str]:
        """Returns the UID and the restart count of each ready pod, so that any restart changes the result."""
        return {
            f"{pod['metadata']['uid']}/{container['restartCount']}"
            for pod in self.pods()
            for container in pod["status"].get("containerStatuses", [])
            if container["ready"] and "deletionTimestamp" not in pod["metadata"]
        }

    def await_pods(self) -> None:
        self.until(lambda: len(self.ready_pods()) == 3, "three ready pods")
        self.until(lambda: self.shell('annal status --url "$URL"').returncode == 0, "the pods' names to resolve")

    def status(self) -> Any:
        return json.loads(self.query('annal status --url "$URL" -o json'))

    def start_writer(self) -> None:
        self.writers.append(Writer(self.variables["URL"]))
        self.addCleanup(self.writers[-1].stop)
        self.await_appends()

    def await_appends(self) -> None:
        acknowledged = self.writers[-1].acknowledged
        goal = len(acknowledged) + 5
        self.until(lambda: len(acknowledged) >= goal, "more appends")

    def check_events(self, voters: int = 3, after_outage: bool = False) -> None:
        """Stops the writer. Every node must have each event that any writer had acknowledged, once and in its place."""
        self.await_appends()
        last = self.writers[-1]
        last.stop()
        nodes = self.status()["nodes"]
        self.assertEqual([node["member"] for node in nodes], ["voter"] * voters)
        for node in nodes:
            url = re.sub(r"@.*\?", f"@{node['address']}?follow=off&read_from=any&", self.variables["URL"])
            for writer in self.writers:
                self.assertEqual(writer.read_back(url), writer.acknowledged, node["address"])
        print(f"  {len(last.acknowledged)} appends read back, {len(last.failed)} failed", file=sys.stderr)
        if not after_outage:
            self.assertEqual(last.failed, {})
