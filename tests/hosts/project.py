"""A temporary project with the first services as their pages print them, and a node behind a relay.

The files in python/ and typescript/ connect a service to a host. They note each sale that the service reports in
sold.txt, which the tests compare with the log. ANNAL_CLIENT_PYTHON and ANNAL_CLIENT_NODE_MODULES select other clients.
"""

import contextlib
import os
import re
import shutil
import signal
import subprocess
import tempfile
import time
import unittest
from pathlib import Path

from proxy import Proxy

import annal
import annal.testing

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[1]
USER_MODULES = ROOT / "build/typescript/user/node_modules"
HOST_MODULES = ROOT / "build/hosts/node_modules"
PATIENCE = 120  # seconds


def code_block(page, text):
    """Returns the first code block of a page that contains the text."""
    blocks = re.findall(r"^```\w*\n(.*?)^```$", (ROOT / page).read_text("utf-8"), re.M | re.S)
    return next(block for block in blocks if text in block)


class HostCase(unittest.TestCase):
    def setUp(self):
        self.project = Path(self.enterContext(tempfile.TemporaryDirectory(prefix="annal-test-"))).resolve()
        shutil.copytree(HERE / "python", self.project, dirs_exist_ok=True)
        self.write("box_office.py", code_block("docs/first-service-python.md", "class BoxOffice:"))
        address = self.enterContext(annal.testing.node()).removeprefix("annal://")
        self.store = self.enterContext(annal.connect(f"annal://{address}?timeout_ms={PATIENCE}000"))
        self.relay, silent = (self.enterContext(contextlib.closing(Proxy(address))) for _ in range(2))
        silent.flowing.clear()
        self.environment = os.environ | {
            "ANNAL_URL": f"annal://{self.relay.address}?timeout_ms={PATIENCE // 2}000",
            "SILENT_URL": f"annal://{silent.address}",
            "PYTHONPATH": os.environ.get("ANNAL_CLIENT_PYTHON", str(ROOT / "client/python")),
            "PYTHONUNBUFFERED": "1",
            "NO_COLOR": "1",
        }

    def add_typescript(self):
        shutil.copytree(HERE / "typescript", self.project, dirs_exist_ok=True)
        self.write("package.json", "{}")
        self.write("box-office.mts", code_block("docs/first-service-typescript.md", "function openBoxOffice"))
        modules = self.project / "node_modules"
        modules.mkdir()
        (modules / "@annal").symlink_to(Path(os.environ.get("ANNAL_CLIENT_NODE_MODULES", USER_MODULES)) / "@annal")
        for name in ("express", "libsql", "vitest"):
            (modules / name).symlink_to(HOST_MODULES / name)
        self.complete("esbuild", "box-office.mts", "--platform=node", "--format=cjs", "--outfile=box-office.cjs")

    def write(self, name, text):
        (self.project / name).write_text(text, "utf-8")

    def output(self):
        return (self.project / "output").read_text("utf-8", "replace")

    def start(self, *command, **variables):
        with open(self.project / "output", "ab") as output:
            host = subprocess.Popen(
                command,
                cwd=self.project,
                env=self.environment | variables,
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=output,
                start_new_session=True,
            )

        def kill():
            with contextlib.suppress(ProcessLookupError):
                os.killpg(host.pid, signal.SIGKILL)
            host.wait()

        self.addCleanup(kill)
        return host

    def until(self, condition, what):
        deadline = time.monotonic() + PATIENCE
        while not condition():
            self.assertLess(time.monotonic(), deadline, f"still waiting for {what}\n{self.output()}")
            time.sleep(0.05)

    def ended(self, host):
        self.until(lambda: host.poll() is not None, "the end of the host")
        return host.returncode

    def complete(self, *command, **variables):
        self.assertEqual(self.ended(self.start(*command, **variables)), 0, self.output())

    def assert_log_matches(self, seats):
        """Each seat was sold once, to the customer who was told so, and billed once."""
        reported = sorted(tuple(line.split()) for line in (self.project / "sold.txt").read_text().splitlines())
        self.assertEqual([seat for seat, _ in reported], sorted(seats))
        for category in ("Ticket", "Bill"):
            events = self.store.read(annal.query(categories=category), consistency="linearizable")
            stored = sorted((event.stream.partition("-")[2], event.data["customer"]) for event in events)
            self.assertEqual(stored, reported, category)

    def assert_claims_are_released(self, *consumers):
        for consumer in consumers:
            self.assertIsNone(self.store.call("claim_get", {"consumer": consumer}).get("holder"), self.output())
