"""Saves the files of each first-service page, runs its commands, and compares what they print.

The packages that other suites have installed take the place of the page's setup. The page for Go needs PostgreSQL, so
tests/read_models/test_go.py runs it.
"""

import os
import re
import sqlite3
import subprocess
import sys
import tempfile
import time
import unittest
from contextlib import closing
from importlib import import_module
from pathlib import Path
from typing import Any

# These modules have no type annotations. The first one adds the second one's directory to the path.
cluster = import_module("cluster")
tutorial = import_module("test_tutorial")

ROOT = Path(__file__).resolve().parents[2]
STEP = re.compile(r"(?:Save this as `([\w.-]+)`:\n\n```\w+|^```console)\n(.*?)^```$", re.M | re.S)
NODE_MODULES = {"@annal": "user", ".bin": "package", "@types": "package", "libsql": "drivers"}
SALES = 40
# Each transaction updates the bookmark twice: first to mark it as unfinished.
COUNT_TRANSACTIONS = """
    CREATE TABLE transactions (counted);
    CREATE TRIGGER counting AFTER UPDATE ON annal_bookmarks BEGIN INSERT INTO transactions VALUES (1); END;
"""


def sell_with_reminder(client: Any, seat: str) -> None:
    """Appends a sale and an event that neither consumer selects, and waits for both consumers."""
    sale = {"type": "SeatSold", "data": f'{{"seat": "{seat}", "customer": "ada"}}'.encode()}
    reminder = {"type": "Set", "data": b"{}"}
    writes = [{"stream": f"Ticket-{seat}", "events": [sale]}, {"stream": f"Reminder-{seat}", "events": [reminder]}]
    position = client.append({"writes": writes})["position"]
    for consumer in "tickets", "billing":
        client.call("checkpoint_wait", {"consumer": consumer, "position": position, "timeout_ms": 60_000}, 70)


def checkpoints_of(client: Any, consumer: str) -> int:
    """Returns how often the consumer has stored its checkpoint, which it does once for each batch."""
    records = client.call("read_all", {"query": "all", "system": True, "limit": 10_000})["events"]
    return int(max(version for _, version, _, _, stream, *_ in records if stream == f"$checkpoint-{consumer}"))


class PageTest(unittest.TestCase):
    def setUp(self) -> None:
        self.project = Path(self.enterContext(tempfile.TemporaryDirectory(prefix="annal-test-")))
        stop = [cluster.SCRIPT, "stop", "--dir", self.project / "cluster"]
        self.addCleanup(subprocess.run, stop, capture_output=True)

    def follow(self, page: str, more_variables: dict[str, str] | None = None) -> None:
        base_port = cluster.free_base_port()
        ports = {"7200": base_port, "7280": base_port + 201}
        text = re.sub(r"\b72[08]0\b", lambda port: str(ports[port[0]]), (ROOT / page).read_text("utf-8"))
        steps = STEP.findall(text)
        self.assertEqual(len(steps), text.count("\n```\n") - 1, "every block but the setup is a step")

        variables = {"REPO": str(ROOT), "PYTHONPATH": str(ROOT / "client/python")}
        variables["PATH"] = os.path.dirname(cluster.program("annal")) + os.pathsep + os.environ["PATH"]
        variables |= {"NO_COLOR": "1", "npm_config_progress": "false", "npm_config_update_notifier": "false"}
        shell = tutorial.Shell(os.environ | variables | (more_variables or {}))
        self.addCleanup(shell.close)
        shell.run(f"cd '{self.project}'")
        for name, block in steps:
            if name:
                (self.project / name).write_text(block, "utf-8")
            else:
                tutorial.check_steps(self, shell, block.replace("python3", sys.executable))


class FirstServiceTest(PageTest):
    def check_one_batch_per_append(self, *command: str) -> None:
        """Runs the page's service. A subscription may also report its position twice per second."""
        nodes = cluster.Cluster(1).start()
        self.addCleanup(nodes.close)
        variables = {"ANNAL_URL": nodes.url(), "PYTHONPATH": str(ROOT / "client/python")}
        service = self.enterContext(subprocess.Popen(command, cwd=self.project, env=os.environ | variables))
        self.addCleanup(service.kill)
        client = self.enterContext(nodes[1].connect())
        sell_with_reminder(client, "first")
        database = self.enterContext(closing(sqlite3.connect(self.project / "counted.db", timeout=60)))
        database.executescript(COUNT_TRANSACTIONS)
        begun, before = time.monotonic(), {name: checkpoints_of(client, name) for name in ("tickets", "billing")}
        for seat in range(SALES):
            sell_with_reminder(client, str(seat))
        counts = {name: checkpoints_of(client, name) - count for name, count in before.items()}
        counts["transactions"] = database.execute("SELECT count(*) / 2 FROM transactions").fetchone()[0]
        most = SALES + 2 * (time.monotonic() - begun) + 2
        self.assertTrue(all(SALES <= count <= most for count in counts.values()), counts)

    def test_python(self) -> None:
        self.follow("docs/first-service-python.md")
        program = "import box_office, time; office = box_office.BoxOffice('counted.db'); time.sleep(3600)"
        self.check_one_batch_per_append(sys.executable, "-c", program)

    def test_typescript(self) -> None:
        modules = self.project / "node_modules"
        modules.mkdir()
        for name, installation in NODE_MODULES.items():
            (modules / name).symlink_to(ROOT / "build/typescript" / installation / "node_modules" / name)
        self.follow("docs/first-service-typescript.md")
        program = "import('./box-office.mts').then((module) => module.openBoxOffice('counted.db'))"
        self.check_one_batch_per_append("node", "-e", program)


if __name__ == "__main__":
    unittest.main()
