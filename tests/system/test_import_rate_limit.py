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

    def import_events(self, count, secret):
        lines = (json.dumps({"stream": self.stream, "type": "T", "data": number}) + "\n" for number in range(count))
        url = self.cluster.url().replace(self.cluster.token(), secret)
        self.good("import", self.file("".join(lines)), url=url)
        self.assertEqual(self.admin("stream_info", stream=self.stream)["version"], count)

    def test_looking_for_stored_events_does_not_use_the_rate(self):
        before = self.admin("stats")
        for rate in (1, 2):  # a new rate empties the bucket, which then admits one batch
            self.limit(events_per_second=rate)
            self.import_events(20, self.secret)
        after = self.admin("stats")
        for counter in ("limit_delays", "limit_rejections"):
            self.assertEqual(after[counter], before[counter])

    def test_events_that_cannot_be_read_are_still_found(self):
        self.import_events(10, self.admin("token_make", token=self.name + "-blind", grants=["append:*"])["token"])
        self.admin("stream_truncate", stream=self.stream, before=6)
        self.import_events(20, self.secret)
