"""Runs the commands under "Tag the history" in docs/guides/migrating.md, for the test suite of each source."""

import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

from annal_rpc import STREAM, TAGS
from cluster import ROOT, SMALL_SEGMENTS, Cluster, program

GUIDE = Path(ROOT, "docs", "guides", "migrating.md").read_text("utf-8")


def section(heading):
    return GUIDE.split(f"# {heading}\n")[1].split("\n##")[0]


def blocks(heading):
    return re.findall(r"^```\w*\n(.*?)^```$", section(heading), re.M | re.S)


class Preload:
    """A directory with the guide's rules and the configuration of a secure node."""

    def __init__(self, case):
        self.case, self.process = case, None
        self.cluster = Cluster(1, SMALL_SEGMENTS, secure=True)
        case.addCleanup(self.cluster.close)
        self.cluster.start().stop()
        shutil.rmtree(self.cluster[1].data)
        self.directory = Path(self.cluster[1].folder)
        self.rules = self.directory / "rules.json"
        self.rules.write_text(blocks("Tag the history")[0])

    def start(self, command, until=None):
        """Starts the command in its own process group, and waits until it prints the text `until`."""
        path = os.pathsep.join([os.path.dirname(program("annal")), os.path.dirname(sys.executable), os.environ["PATH"]])
        self.process = subprocess.Popen(
            ["sh", "-c", "exec " + command.replace("/var/lib/annal", self.cluster[1].data)],
            cwd=self.directory,
            env={**os.environ, "PATH": path, "PYTHONPATH": os.path.join(ROOT, "client", "python")},
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            start_new_session=True,
        )
        self.case.enterContext(self.process)
        self.case.addCleanup(self.process.terminate)
        output = ""
        while until and until not in output:
            self.case.assertTrue(line := self.process.stdout.readline(), output)
            output += line

    def finish(self, typed=None):
        output, _ = self.process.communicate(typed, timeout=300)
        self.case.assertEqual(self.process.returncode, 0, output)

    def stored_tags(self):
        """Starts the node, and returns each event's stream and tags."""
        self.cluster.start().wait_writable()
        return [(event[STREAM], event[TAGS]) for event in self.cluster.read_all(self.cluster[1])]
