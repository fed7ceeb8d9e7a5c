"""/metrics reports a consumer's lag as it is at the time of the scrape."""

import re
import unittest

from case import SharedCase
from test_http import get


class ConsumerLagTest(SharedCase):
    def lag(self, consumer):
        """Returns the lag by unit. A scrape omits it if the node is too busy to measure it in time."""
        pattern = rf'^annal_consumer_lag_(\w+){{consumer="{re.escape(consumer)}"}} (.*)$'
        found = self.until(lambda: re.findall(pattern, get(self.leader.address, "/metrics")[1], re.M))
        return {unit: float(value) for unit, value in found}

    def test_each_scrape_shows_the_latest_checkpoint(self):
        consumer = self.new_stream("consumer")
        for _ in range(3):
            position = self.append(self.client, self.new_stream(), 2)[0]["position"]
            self.client.call("checkpoint_put", {"consumer": consumer, "position": position - 2})
            self.assertEqual(self.lag(consumer)["positions"], 2)
            self.client.call("checkpoint_put", {"consumer": consumer, "position": position})
            self.assertEqual(self.lag(consumer), {"positions": 0, "seconds": 0})

    def test_concurrent_requests_for_fresh_metrics_all_get_a_result(self):
        pending = [self.client.begin("stats", {"fresh": True, "timeout_ms": ms}) for ms in (1, 30000) * 50]
        self.assertTrue(all("tables_bytes" in one.wait() for one in pending))


if __name__ == "__main__":
    unittest.main()
