"""The CLI as a consumer uses it: lag, erased events, and output that is slow or cannot be written."""

import fcntl
import json
import re
import signal
import struct
import subprocess
import termios
import urllib.request

from case import SharedCase
from cluster import program
from test_tool import DONE, Tool


class ToolConsumersTest(Tool, SharedCase):
    def lag_in_metrics(self, consumer):
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        with opener.open(f"http://{self.cluster.leader().address}/metrics") as response:
            found = re.search(rf'lag_positions{{consumer="{consumer}"}} (\d+)', response.read().decode())
        return found and int(found[1])

    def assert_lag(self, consumer, lag):
        for shown in self.good("checkpoint", "get", consumer), self.good("checkpoint", "list", "--prefix", consumer):
            self.assertEqual(shown.json()["lag"], lag)
            self.assertIn(shown.json()["lag_seconds"], range(600 if lag else 1))
        self.until(lambda: self.lag_in_metrics(consumer) == lag)

    def test_lag_is_shown_as_in_the_metrics(self):
        stream = consumer = self.new_stream()
        first, _, last = (self.good("append", stream, "--type", "A").json()["position"] for _ in range(3))
        self.good("checkpoint", "put", consumer, first)
        self.assert_lag(consumer, last - first)
        self.good("stream", "delete", stream)
        self.assert_lag(consumer, 0)

    def test_the_checkpoint_of_a_postgresql_import_has_no_lag(self):
        stream = self.new_stream()
        self.good("append", stream, "--type", "A")
        for consumer in (f"moved-in:{stream}", stream):
            self.good("checkpoint", "put", consumer, 0)
        self.until(lambda: self.lag_in_metrics(stream))
        self.assertIsNone(self.lag_in_metrics(f"moved-in:{stream}"))
        self.assertNotIn("lag", self.good("consumers", "--prefix", f"moved-in:{stream}").json())
        self.assertIn(stream, self.good("checkpoint", "list", "--prefix", "moved-in:", "-o", "table").out)

    def test_a_single_event_says_that_it_was_erased(self):
        stream = self.new_stream()
        for _ in range(2):
            self.good("append", stream, "--type", "A", "--data", "1")
        self.good("erase", stream, "--version", 1, "--yes")
        self.assertEqual([self.good("event", f"{stream}@{at}").json().get("erased") for at in (1, 2)], [True, None])

    def test_a_stored_append_succeeds_although_its_result_cannot_be_written(self):
        stream = self.new_stream()
        with open("/dev/full", "wb") as full:
            command = [program("annal"), "append", stream, "--type", "A"]
            done = subprocess.run(command, stdout=full, stderr=subprocess.PIPE, env=self.environment(), check=False)
        self.assertEqual((done.returncode, bool(done.stderr)), (DONE, True))
        self.assertEqual(len(self.good("read", stream).lines()), 1)

    def test_tail_that_is_stopped_behind_a_full_pipe_ends_with_a_complete_line(self):
        stream = self.new_stream()
        line = json.dumps({"stream": stream, "type": "A", "data": "x" * 300}) + "\n"
        self.good("append", "--batch", "-", stdin=line.encode() * 1000)
        with subprocess.Popen(
            [program("annal"), "tail", stream], stdout=subprocess.PIPE, env=self.environment()
        ) as tail:
            self.addCleanup(tail.kill)
            nearly_full = fcntl.fcntl(tail.stdout, fcntl.F_GETPIPE_SZ) * 3 // 4
            self.until(
                lambda: struct.unpack("i", fcntl.ioctl(tail.stdout, termios.FIONREAD, bytes(4)))[0] > nearly_full
            )
            tail.send_signal(signal.SIGTERM)
            versions = [json.loads(text)["version"] for text in tail.stdout]
        self.assertEqual((tail.returncode, versions), (DONE, list(range(1, len(versions) + 1))))
