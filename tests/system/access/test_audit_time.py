"""Audit entries say when a request was made, and do not keep an imported history from reaching a secure cluster."""

import json
import os
import shutil
import subprocess

from cluster import Cluster, program
from test_login import LoginCase
from test_tool import Tool


class AuditTimeTest(Tool, LoginCase):
    nodes = 1

    def test_the_time_of_an_entry_precedes_the_effect_of_its_request(self):
        self.event("Order-1")
        self.event("Order-2")
        self.good("stream", "delete", "Order-1")
        (stored,) = self.wait_audit("stream_delete", b"Order-1")
        times = {record["stream"]: record["created"] for record in self.good("read", "--all", "--system").lines()}
        (shown,) = [entry["time"] for entry in self.good("audit").lines() if entry["what"] == "stream_delete"]
        self.assertLess(times["Order-2"], shown)
        self.assertLess(shown, times["$stream-Order-1"])
        self.assertEqual(json.loads(stored[6])["time"], shown)

    def test_a_history_from_a_temporary_node_keeps_its_timestamps(self):
        line = {"stream": "Order-1", "type": "T", "version": 7, "created": "2020-01-01T00:00:00.000000Z"}
        backup = os.path.join(self.folder(), "history.annal")
        temporary = Cluster(1)
        self.addCleanup(temporary.close)
        self.good("import", self.file(json.dumps(line)), url=temporary.start().url())
        self.good("backup", backup, url=temporary.url())
        node = self.cluster[1]
        node.stop()
        shutil.rmtree(node.data)
        restore = [program("annald"), "restore", backup, "--data", node.data, "--config", node.conf]
        subprocess.run(restore, check=True, capture_output=True)
        self.cluster.start()
        self.wait_audit("login", b"OK")
        stored = self.good("read", "Order-1").json()
        self.assertEqual({name: stored[name] for name in line}, line)
