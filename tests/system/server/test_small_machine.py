"""A node under tight limits. `make bench-memory` measures its peaks, and tests/packages runs it under a real limit."""

import os
import re
import subprocess
import unittest
import uuid

from annal_rpc import event
from case import OwnCase
from cluster import Cluster, program

MIB, GIB = 1 << 20, 1 << 30


class SmallNodeTest(OwnCase):
    nodes = 1
    segments = ()
    settings = ("memory-bytes=512M",)

    def test_a_burst_of_new_tags_waits_instead_of_being_rejected(self):
        connection = self.connect()
        batches = [[event(tags=[uuid.uuid4().hex for _ in range(8)]) for _ in range(2000)] for _ in range(12)]
        for call in [
            connection.begin("append", {"stream": "a", "events": one, "timeout_ms": 60_000}) for one in batches
        ]:
            call.wait()
        stats = connection.call("stats")
        self.assertEqual(stats["append_overloads"], 0)
        self.assertEqual(stats["memory_limit_bytes"], 512 * MIB)
        self.assertLess(stats["memory_bound_bytes"], 5 * GIB)

    def test_a_log_that_a_larger_node_has_left_is_replayed_in_small_flushes(self):
        node = self.cluster[1]
        node.stop()
        with node.launch("--memory-bytes", "8G", "--tail-bytes", "1G") as process:
            try:
                self.cluster.wait_writable(node)
                batches = [[event(tags=[uuid.uuid4().hex for _ in range(8)]) for _ in range(2000)] for _ in range(12)]
                with node.connect() as connection:
                    head = [connection.append({"stream": "b", "events": one}) for one in batches][-1]["position"]
            finally:
                process.kill()
        node.restart()
        self.until(lambda: node.call("stats")["durable_position"] >= head)
        replayed = head - int(re.findall(r'msg="started".* head=(\d+)', node.log_text())[-1])
        # A flush has at most twice tail-bytes and one more append, which is three of these appends.
        self.assertGreaterEqual(node.call("stats")["flushes"], replayed // 2000 // 3)

    def test_a_setting_above_the_real_limit_is_reported(self):
        node = self.cluster[1]
        self.assertNotIn("memory-bytes exceeds", node.log_text())
        node.stop()
        with node.launch("--memory-bytes", "1000.5Ti") as process:
            try:
                self.cluster.wait_writable(node)
                limit = node.call("stats")["memory_limit_bytes"]
            finally:
                process.terminate()
            self.assertIn(f"memory_bytes={2001 << 39} limit_bytes={limit}", process.communicate()[0])
        node.restart()

    def test_the_largest_append_is_stored_and_read(self):
        connection, data = self.connect(), os.urandom(4 * MIB - 100)
        connection.append({"stream": "large", "events": [event(data=data), event(data=data)]})
        page = connection.call("read_stream", {"stream": "large", "max_bytes": 15 * MIB})
        self.assertEqual(len(page["events"]), 2)

    def test_a_reload_reports_no_change(self):
        self.assertIn("changed=0 need_restart=0", self.cluster[1].reload())


class AddressSpaceTest(unittest.TestCase):
    def setUp(self):
        if "san" in os.path.basename(os.path.dirname(program("annald"))):
            self.skipTest("a sanitizer needs terabytes of address space")
        self.cluster = Cluster(1, patient=True).start()
        self.addCleanup(self.cluster.close)
        self.cluster.stop()

    def command(self, gib):
        return ["prlimit", f"--as={gib * GIB}", program("annald"), "--config", self.cluster[1].conf]

    def test_a_node_starts_under_any_limit_that_is_large_enough_and_names_a_smaller_one(self):
        for gib in 3, 5, 9:
            with self.subTest(gib=gib), subprocess.Popen(self.command(gib), stderr=subprocess.DEVNULL) as process:
                try:
                    self.cluster.wait_writable(self.cluster[1])
                finally:
                    process.terminate()
                self.assertEqual(process.wait(), 0)
        ended = subprocess.run(self.command(1), capture_output=True, text=True, timeout=60)
        self.assertIn("the address space is limited to 1024 MiB", ended.stderr)
