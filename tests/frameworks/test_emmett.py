"""Runs the Emmett adapter's tests in emmett/ against a node, and the example while the leader is killed."""

import os
import signal
import subprocess
import sys
import unittest

HERE = os.path.dirname(os.path.abspath(__file__))
ROOT = os.path.dirname(os.path.dirname(HERE))
sys.path[:0] = [os.path.join(ROOT, place) for place in ("client/python", "tests/system")]

from cluster import Cluster  # noqa: E402

import annal  # noqa: E402
import annal.testing  # noqa: E402

FOLDER = os.path.join(ROOT, "build", "emmett")
PATIENCE = "?timeout_ms=60000"  # machines have other work
SECONDS = 300
# Runs the example, and stops its process when it has sent its 20th append. The test then cannot be too late.
STOPS_MIDWAY = """
import { Socket } from "node:net";
const { write } = Socket.prototype;
let appends = 0;
Socket.prototype.write = function (data, ...rest) {
  const result = write.call(this, data, ...rest);
  if (data.includes("SeatSold") && ++appends === 20) process.kill(process.pid, "SIGSTOP");
  return result;
};
await import("./cinema.mjs");
"""


class Adapter(unittest.TestCase):
    def run_file(self, name):
        with annal.testing.node() as url:
            command = ["node", "--test", "--test-reporter=tap", name]
            env = {**os.environ, "ANNAL_URL": url + PATIENCE}
            done = subprocess.run(command, cwd=FOLDER, env=env, timeout=SECONDS, capture_output=True, text=True)
        self.assertEqual(done.returncode, 0, done.stdout + done.stderr)
        self.assertRegex(done.stdout, r"\n# pass [1-9]")

    def test_the_store_behaves_like_the_in_memory_store(self):
        self.run_file("store.test.mjs")

    def test_consumers(self):
        self.run_file("consumer.test.mjs")

    def test_ranges_lost_responses_and_claims(self):
        self.run_file("adapter.test.js")


class Example(unittest.TestCase):
    def test_with_the_leader_killed_each_seat_is_sold_once(self):
        cluster = Cluster(3)
        self.addCleanup(cluster.close)
        cluster.start()
        url = "annal://" + ",".join(node.address for node in cluster.nodes.values()) + PATIENCE
        command = ["node", "--input-type=module", "--eval", STOPS_MIDWAY]
        with annal.connect(url) as store:
            env = {**os.environ, "ANNAL_URL": url}
            example = subprocess.Popen(command, cwd=FOLDER, env=env, stdout=subprocess.PIPE, text=True)
            self.addCleanup(example.kill)
            self.assertTrue(os.WIFSTOPPED(os.waitpid(example.pid, os.WUNTRACED)[1]))
            cluster.leader().kill()
            example.send_signal(signal.SIGCONT)
            printed, _ = example.communicate(timeout=SECONDS)
            self.assertEqual(store.call("count", {"consistency": "linearizable"})["count"], 100)
        emmetts = r"Starting processor income-.*\nProcessor income-.* starting from: BEGINNING\n"  # Emmett's own log
        self.assertRegex(printed, rf"\A{emmetts}sold: 100 refused: 100 income: 1200\n\Z")


if __name__ == "__main__":
    unittest.main()
