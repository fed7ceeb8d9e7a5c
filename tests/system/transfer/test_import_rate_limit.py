"""`annal import` treats a rate limit as a reason to wait, and never as an outage."""

import json
import subprocess

import test_limits
from cluster import program
from test_tool import Tool


class ImportRateLimitTest(Tool, test_limits.LimitCase):
    nodes = 1

    def test_an_import_waits_for_longer_than_give_up(self):
        self.limit(events_per_second=1)
        url = self.cluster.url().replace(self.cluster.token(), self.secret)
        lines = (json.dumps({"stream": self.stream, "type": "T", "data": number}) + "\n" for number in range(3000))
        command = [program("annal"), "import", self.file("".join(lines)), "--url", url, "--give-up", "1"]
        command += ["--timeout", "5s"]
        process = subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True)
        self.enterContext(process)
        self.addCleanup(process.kill)
        self.assertTrue(any("waiting for the rate limit" in line for line in process.stderr))
        self.limit(events_per_second=0)
        self.assertEqual(process.wait(120), 0)
        self.assertEqual(self.admin("stream_info", stream=self.stream)["version"], 3000)
