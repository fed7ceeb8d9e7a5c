"""Runs the commands of docs/reference/timers.md, and checks what it promises operators."""

import os
import re
import subprocess
import time
import unittest
from pathlib import Path

from cluster import ROOT, Cluster, program
from test_tutorial import BLOCK, Shell, check_steps

DUE = [{"types": ["annal.TimerDue"]}]


class TimerGuideTest(unittest.TestCase):
    def until(self, condition):
        deadline = time.monotonic() + 60
        while not (result := condition()):
            self.assertLess(time.monotonic(), deadline)
            time.sleep(0.05)
        return result

    def test_another_language_handles_a_timer_and_a_stopped_scheduler_lags(self):
        cluster = Cluster(1).start()
        self.addCleanup(cluster.close)
        node = cluster.leader()
        environment = {
            **os.environ,
            "PATH": os.path.dirname(program("annal")) + os.pathsep + os.environ["PATH"],
            "ANNAL_URL": f"annal://{node.address}?timeout_ms=30000",
        }
        command = [program("annal"), "timers", "run", "Reminder"]
        scheduler = self.enterContext(subprocess.Popen(command, env=environment))
        self.addCleanup(scheduler.kill)
        shell = Shell(environment)
        self.addCleanup(shell.close)
        page = Path(ROOT, "docs/reference/timers.md").read_text("utf-8")
        page = page.replace("127.0.0.1:7001", f"-s {node.address}")
        (block,) = [block for language, block in BLOCK.findall(page) if language == "console"]
        setting, handling = re.split(r"\n(?=\$ )", block, maxsplit=1)

        check_steps(self, shell, setting)
        ((position, *_),) = self.until(lambda: node.call("read_all", {"query": DUE})["events"])
        self.assertIn(f":{scheduler.pid}", shell.run("annal consumers"))
        scheduler.terminate()
        self.assertEqual(scheduler.wait(), 0)
        check_steps(self, shell, re.sub(r"\b4(?=[],])", str(position), handling))  # checkpoints have positions too

        lag = re.compile(r'annal_consumer_lag_seconds\{consumer="Reminder-scheduler"\} [1-9]')
        self.until(lambda: lag.search(shell.run(f"curl -s {node.address}/metrics")))
        shell.run(re.search(r"`(annal checkpoint .*?)`", page)[1])
        self.assertEqual(node.call("checkpoint_get", {"consumer": "Reminder-scheduler"})["position"], 0)


if __name__ == "__main__":
    unittest.main()
