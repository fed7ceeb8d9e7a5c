"""Audit entries say when a request was made."""

import json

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
