"""/metrics reports a consumer's lag as it is at the time of the scrape."""

import re
import unittest

from case import OwnCase, SharedCase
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


class ManyConsumersTest(OwnCase):
    nodes = 1

    def test_the_metrics_cover_the_consumers_with_the_most_lag(self):
        node = self.cluster[1]
        client = self.connect(node)
        last = self.append(client, "Order-1", 3)[0]["position"]
        positions = {f"c{number:04}": last - (number % 800 == 99) for number in range(2500)}
        for pending in [client.begin("checkpoint_put", {"consumer": c, "position": p}) for c, p in positions.items()]:
            pending.wait()
        text = self.until(lambda: re.search("(?s).*annal_consumers_left_out.*", get(node.address, "/metrics")[1]))[0]
        lags = dict(re.findall(r'(?m)^annal_consumer_lag_positions{consumer="(.*)"} (.*)$', text))
        self.assertEqual({name for name, lag in lags.items() if lag == "1"}, {"c0099", "c0899", "c1699", "c2499"})
        self.assertEqual(len(lags), 1000)
        self.assertIn("\nannal_consumers_left_out 1500\n", text)


if __name__ == "__main__":
    unittest.main()
