"""What operators see of a consumer group: its details, its metrics, and its methods over HTTP."""

import re
import time
import unittest

from case import SharedCase
from test_group import GroupCalls
from test_http import get, post

HOUR_MS = 3_600_000


class GroupStatusTest(GroupCalls, SharedCase):
    nodes = 1  # A new leader would restart the counters and the retry delays.

    def setUp(self):
        super().setUp()
        self.name_group()

    def details(self):
        return self.call("group_get", details=True)["details"]

    def metrics(self):
        """Returns the group's series by name, followed by the state if there is one."""
        label = re.escape(self.group.replace("\\", "\\\\").replace('"', '\\"'))
        pattern = rf'^annal_group_(\w+){{group="{label}"(?:,state="(\w+)")?}} (.*)$'
        found = re.findall(pattern, get(self.leader.address, "/metrics")[1], re.M)
        return {f"{name} {state}".strip(): float(value) for name, state, value in found}

    def test_details_have_the_age_of_the_oldest_blocked_event(self):
        (parked,) = self.write("a")
        self.put()
        self.ack(self.fetch()[0], failed=[{"position": parked, "park": True}])
        self.assertNotIn("blocked_ms", self.details())
        began = time.time()
        self.write("a", 2)
        blocked_ms = self.until(lambda: self.details().get("blocked_ms"))
        self.assertLessEqual(blocked_ms, (time.time() - began) * 1000)
        self.assertEqual(self.call("group_get")["lag_ms"], 0)
        self.call("group_unpark", positions=[parked], skip=True)
        self.assertNotIn("blocked_ms", self.details())

    def test_details_tell_parked_failing_and_leased_events_apart(self):
        parked, held, failing = self.write("parked", 3), self.write("held"), self.write("failing", 2)
        self.put(lease_ms=HOUR_MS, retry_ms=HOUR_MS)
        lease, _ = self.fetch(member="anna")
        self.ack(lease, failed=[{"position": parked[0], "park": True}, {"position": failing[0], "reason": "KeyError"}])
        details = self.details()
        self.assertEqual((details["blocked"], details["retrying"], details["full"]), (2, 1, False))
        self.assertEqual(details["failing"], {"position": failing[0], "attempts": 1, "reason": "KeyError"})
        self.assertEqual((details["oldest"]["position"], details["oldest"]["member"]), (held[0], "anna"))
        self.until(lambda: self.details()["oldest"]["leased_ms"] > details["oldest"]["leased_ms"])
        self.assertNotIn("details", self.call("group_get"))
        (listed,) = self.client.call("group_list", {"prefix": self.group, "details": True, "limit": 1})["groups"]
        self.assertEqual(listed["details"]["failing"], details["failing"])

    def test_an_idle_worker_is_listed_and_a_missing_one_is_silent(self):
        self.put()
        self.until(lambda: self.details()["silent_ms"] > 0)
        worker = self.connect()

        def while_fetching():
            lease = self.new_stream("lease")
            worker.begin("group_fetch", {"group": self.group, "lease": lease, "member": "anna", "wait_ms": 10_000})
            return (details := self.details())["fetching"] and details

        details = self.until(while_fetching)
        self.assertEqual((details["fetching"], details["silent_ms"], "oldest" in details), (["anna"], 0, False))
        worker.close()
        self.until(lambda: not self.details()["fetching"])

    def test_a_group_without_room_is_full(self):
        self.write("a", 8193)
        self.put()
        self.until(lambda: self.details()["full"])

    def test_metrics_follow_each_outcome_and_end_with_the_group(self):
        self.group += ' "a\\b"'
        a, b, c, d = self.write("a", 2), self.write("b"), self.write("c", 2), self.write("d")
        self.put(lease_ms=HOUR_MS, max_attempts=1, max_parked=2)
        lease, _ = self.fetch()
        self.ack(lease, [a[0]], failed=[{"position": c[0]}])
        self.client.call("append", self.output(lease, b))
        self.ack(lease, d)
        self.until(lambda: self.metrics()["lag_seconds"] > 0)
        expected = {"events waiting": 1, "events leased": 1, "events parked": 1, "halted": 0}
        expected |= {"delivered_total": 6, "acked_total": 3, "failed_total": 1, "expired_total": 0}
        self.assertEqual(self.metrics() | {"lag_seconds": 0}, expected | {"lag_seconds": 0})
        self.put(lease_ms=100)
        self.until(lambda: self.metrics()["halted"])
        expected |= {"events leased": 0, "events parked": 2, "halted": 1, "expired_total": 1}
        halted = self.metrics()
        self.assertGreater(halted.pop("lag_seconds"), 0)
        self.assertEqual(halted, expected)
        self.call("group_delete")
        self.assertEqual(self.metrics(), {})

    def test_a_worker_needs_only_http(self):
        def call(method, status=200, **params):
            named = {} if method == "append" else {"group": self.group}
            got, body = post(self.leader.address, method, {**named, "timeout_ms": 30000, **params})
            self.assertEqual(got, status, body)
            return body

        a = self.write("a", 2, data=b'{"total": 12}')
        lease = "16 bytes of name"  # the length of a UUID, which JSON responses format differently
        call("group_put", query=[{"categories": [self.category]}], lease_ms=HOUR_MS, metadata={"team": "billing"})
        fetched = call("group_fetch", lease=lease, member=lease, wait_ms=10_000)
        self.assertEqual([(one["position"], one["data"]) for one in fetched["events"]], [(p, {"total": 12}) for p in a])
        status = call("group_get")
        self.assertEqual(status["members"], [{"member": lease, "leased": 2}])
        self.assertEqual(status["metadata"], {"team": "billing"})
        output = {"stream": f"Out-{self.group}", "events": [{"type": "Billed"}]}
        output["ack"] = {"group": self.group, "lease": lease, "positions": [a[0]]}
        self.assertEqual(call("append", **output)["version"], 1)
        lost = call("append", 409, **output)
        self.assertEqual((lost["code"], lost["lease"]), ("LEASE_LOST", lease))
        self.assertEqual(call("group_ack", lease=lease, failed=[{"position": a[1], "park": True}])["held"], 0)
        self.assertEqual(call("group_unpark"), {"count": 1})
        call("group_delete")
        self.assertEqual(call("group_get", 404)["what"], "group")


if __name__ == "__main__":
    unittest.main()
