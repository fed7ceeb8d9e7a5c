"""Runs the commands of docs/reference/timers.md."""

import os
import re
from pathlib import Path

from case import OwnCase
from cluster import ROOT, program
from test_tutorial import BLOCK, Shell, check_steps


class TimerGuideTest(OwnCase):
    nodes = 1

    def test_another_language_handles_a_timer_and_an_operator_lists_one(self) -> None:
        node = self.cluster.leader()
        shell = Shell(
            {
                **os.environ,
                "PATH": os.path.dirname(program("annal")) + os.pathsep + os.environ["PATH"],
                "ANNAL_URL": f"annal://{node.address}?timeout_ms=30000",
            }
        )
        self.addCleanup(shell.close)
        page = Path(ROOT, "docs/reference/timers.md").read_text("utf-8").replace("127.0.0.1:7001", f"-s {node.address}")
        handling, listing = [block for language, block in BLOCK.findall(page) if language == "console"]
        setting, handling = re.split(r"\n(?=\$ )", handling, maxsplit=1)

        check_steps(self, shell, setting)
        self.until(lambda: node.call("stream_info", {"stream": "Reminder-7"})["version"] == 2)
        check_steps(self, shell, handling)
        check_steps(self, shell, listing)
