"""The web UI's views of consumer groups and single consumers."""

import os
import sys
import time
import unittest
from urllib.parse import urlencode

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "system"))

from browser import Browser
from case import STEADY_LEADER, OwnCase, SharedCase
from selenium.webdriver.common.keys import Keys
from test_group import GroupCalls

HOUR_MS = 3_600_000
HOSTILE = "<img src=x onerror=\"document.title='caught'\">\u202e"
# Changes the responses to one method, for states that a test cannot wait for or create.
REWRITE = """
    const [method, pattern, replacement, status] = arguments;
    const send = fetch;
    window.fetch = async (path, options) => {
        const response = await send(path, options);
        if (path !== `v1/${method}`) return response;
        const text = (await response.text()).replace(new RegExp(pattern, "g"), replacement);
        return new Response(text, {status});
    };
"""


class Views(GroupCalls):
    """Steps that the tests share. A row can be redrawn at any time, so each click is retried until it succeeds."""

    scheme, patient = "http", True

    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.browser = Browser(arguments=["--ignore-certificate-errors"], patient=cls.patient)
        cls.addClassCleanup(cls.browser.close)

    def setUp(self):
        super().setUp()
        self.node = self.cluster.leader()
        self.client = self.connect(self.node)
        self.name_group()

    def look(self, view, rewrites=(), **search):
        self.browser.open(self.node, "#/append", self.scheme)
        for rewrite in rewrites:
            self.browser.driver.execute_script(REWRITE, *rewrite)
        self.browser.driver.execute_script("location.hash = arguments[0]", f"#/{view}?{urlencode(search)}")

    def see(self, text, selector="main"):
        self.browser.wait_for(text, lambda: text in self.browser.text(selector).replace("\u202f", ","))

    def see_exactly(self, text, selector):
        self.browser.wait_for(text, lambda: self.browser.text(selector) == text)

    def see_status(self, *titles):
        self.see_exactly(" ".join(f"{title}." for title in titles), ".status strong")

    def click(self, label):
        def clicked():
            path = f'//main//*[self::button or self::a][not(@disabled)][@aria-label="{label}" or .="{label}"]'
            self.browser.driver.find_element("xpath", path).click()
            return True

        self.browser.wait_for(label, clicked)

    def confirm(self, label, accepts=True):
        self.click(label)
        deadline = time.monotonic() + 60
        while not (question := self.browser.question()):
            self.assertLess(time.monotonic(), deadline, f"{label} asks for no confirmation")
            time.sleep(0.1)
        question.accept() if accepts else question.dismiss()

    def choose_place(self, place, text=""):
        self.browser.wait_for("the form", lambda: self.browser.all(f"option[value={place}]"))[0].click()
        if text:
            field = self.browser.wait_for("the field", lambda: self.browser.all("input[name=where]"))[0]
            field.send_keys(Keys.CONTROL, "a", Keys.NULL, text)

    def park(self, **params):
        """Parks all events that one fetch returns."""
        lease, fetched = self.fetch(**params)
        failed = [{"position": position, "park": True, "reason": "KeyError"} for position in fetched]
        self.ack(lease, failed=failed, release=True)

    def parked(self):
        return [one["position"] for one in self.call("group_get")["parked_events"]]

    def claim(self, holder="worker-1", ttl_ms=HOUR_MS):
        return self.client.call("claim", {"consumer": self.group, "holder": holder, "ttl_ms": ttl_ms})["epoch"]

    def checkpoint(self):
        return self.client.call("checkpoint_get", {"consumer": self.group})["position"]


class GroupViewTest(Views, SharedCase):
    nodes = 1

    def test_the_status_follows_a_group_from_no_worker_to_halted(self):
        a, b = self.write("a", 2), self.write("b")
        self.put(lease_ms=HOUR_MS, retry_ms=HOUR_MS, max_parked=2)
        self.look("consumers", prefix=self.group)
        self.see_status("No worker")
        lease, _ = self.fetch(member="anna")
        self.see("1", "[data-name=workers]")
        self.assertNotIn("No worker", self.browser.text())
        self.ack(lease, failed=[{"position": a[0], "park": True}])
        self.see("blocking at least 1 later event", ".status")
        self.ack(lease, failed=[{"position": b[0], "reason": "KeyError"}])
        self.see(f"1 attempt to handle event {b[0]} failed: KeyError", ".status")
        self.put(max_parked=1)
        self.see_status("Halted", "Retrying")

    def test_the_lag_includes_the_events_that_a_parked_event_blocks(self):
        self.write("a", 129)
        self.put()
        self.park(limit=1)
        self.look("consumers", prefix=self.group)
        self.see_status("Parked")
        self.assertRegex(self.browser.text("[data-name=lag]"), r"^\d+ (s|min)$")

    def test_a_pending_timer_is_shown_and_is_no_lag(self):
        self.put(delay_ms=HOUR_MS)
        self.write("a")
        self.look("group", name=self.group)
        self.see("1 h; the next event is due at", ".delay")
        self.see_status("Up to date")

    def test_an_idle_worker_counts_as_active(self):
        self.put()
        self.look("group", name=self.group)
        worker = self.connect()

        def is_shown_while_fetching():
            lease = self.new_stream("lease")
            worker.begin("group_fetch", {"group": self.group, "lease": lease, "member": "anna", "wait_ms": 10_000})
            return self.browser.text(".workers tbody") == "anna idle"

        self.browser.wait_for("the worker", is_shown_while_fetching)
        self.see_status("Up to date")

    def test_a_long_lease_and_a_long_backlog_are_told_apart(self):
        (position,) = self.write("a")
        self.put(lease_ms=HOUR_MS)
        self.fetch(member="anna")
        late = ("group_get", r'"lag_ms":\d+', '"lag_ms":120000', 200)
        self.look("group", [late, ("group_get", r'"leased_ms":\d+', '"leased_ms":120000', 200)], name=self.group)
        self.see(f"Slow worker. Worker anna has held event {position} for 2 min")
        self.look("group", [late, ("group_get", r'"leased_ms":\d+', '"leased_ms":10', 200)], name=self.group)
        self.see_status("Behind")

    def test_parked_events_are_inspected_retried_and_skipped(self):
        a, b, c, d = (self.write(name, data=b'{"city": "Ulm"}')[0] for name in "abcd")
        self.put()
        self.park()
        self.look("group", name=self.group)
        self.click(f"event {a}")
        self.see('city: "Ulm"', ".details")
        self.confirm(f"Skip event {b}", accepts=False)
        self.click(f"Retry event {a}")
        self.see("Queued 1 event")
        self.assertEqual(self.parked(), [b, c, d])
        self.confirm(f"Skip event {b}")
        self.see("Skipped 1 event")
        self.confirm("Retry all 2…")
        self.see("No event is parked")
        self.assertEqual(self.fetch()[1], [a, c, d])

    def test_erased_and_deleted_parked_events(self):
        erased, deleted = self.write("a", data=b"secret"), self.write("b")
        self.put()
        self.park()
        self.client.call("erase", {"positions": erased})
        self.look("group", name=self.group)
        self.see("erased", ".parked .brief")
        self.assertNotIn("secret", self.browser.text())
        self.client.call("stream_delete", {"stream": f"{self.category}-b"})
        self.browser.wait_for("one parked event", lambda: len(self.browser.all(".parked")) == 1)
        self.assertNotIn(f"Event {deleted[0]} ", self.browser.text())

    def test_hostile_text_stays_text_and_fits_a_phone(self):
        self.group += f"&?#%{HOSTILE}{'w' * 900}"
        a, b, _ = self.write("a"), self.write("b"), self.write("c")
        self.put(lease_ms=HOUR_MS, retry_ms=HOUR_MS)
        lease, _ = self.fetch(member=HOSTILE)
        reason = f"{HOSTILE}\x1b{'w' * 140}"
        self.ack(
            lease, failed=[{"position": a[0], "park": True, "reason": reason}, {"position": b[0], "reason": reason}]
        )
        self.claim(HOSTILE)
        self.client.call("claim_fail", {"consumer": self.group, "holder": HOSTILE, "reason": reason})
        self.addCleanup(self.browser.driver.set_window_size, **self.browser.driver.get_window_size())
        self.browser.driver.set_window_size(500, 850)
        for view, search in (("consumers", "prefix"), ("group", "name"), ("consumer", "name")):
            self.look(view, **{search: self.group})
            self.see("'caught'\">U+202EU+001Bwww", ".status")
            self.assertEqual(self.browser.all("main img"), [])
            self.assertLessEqual(self.browser.overflow(), 0, view)
        self.assertEqual(self.browser.complaints(), [])

    def test_a_group_is_rewound_and_deleted_after_confirmation(self):
        positions = self.write("a", 3)
        self.put(lease_ms=HOUR_MS)
        self.ack(*self.fetch())
        self.look("group", name=self.group)
        self.confirm("Rewind…", accepts=False)
        self.choose_place("position", "1e3")
        self.click("Rewind…")
        self.see("Enter a position from 0 to", "[role=alert]")
        self.assertEqual(self.call("group_get")["revision"], 1)
        self.choose_place("position", str(positions[0]))
        self.confirm("Rewind…")
        self.see("The group was reset")
        self.assertEqual((self.fetch()[1], self.last["lease_ms"]), (positions[1:], HOUR_MS))
        self.confirm("Delete the group…")
        self.see("Single consumers")
        self.rejected("NOT_FOUND", "group_get")

    def test_a_corrupt_group_can_be_deleted(self):
        self.put()
        error = '{"code": "INTERNAL", "message": "the state is corrupt", "reason": "corrupt"}'
        self.look("group", [("group_get", "^.+", error, 500)], name=self.group)
        self.see("the state is corrupt")
        self.confirm("Delete the group…")
        self.see("Single consumers")
        self.rejected("NOT_FOUND", "group_get")

    def test_the_error_that_stopped_a_worker_is_shown(self):
        self.put()
        self.ack("stopped", stopped="AccessDenied (a grant is missing)")
        self.look("consumers", prefix=self.group)
        self.see("Stopped. A worker stopped with AccessDenied (a grant is missing)")

    def test_single_consumers_are_shown_without_a_leader(self):
        self.claim()
        self.write("a")
        error = '{"code": "NO_LEADER", "message": "there is no leader"}'
        self.look("consumers", [(one, "^[^]+$", error, 503) for one in ("group_list", "claim_get")], prefix=self.group)
        self.see("no leader", ".groups")
        self.see("unknown whether an instance is running", ".singles")


class ConsumerViewTest(Views, SharedCase):
    nodes = 1

    def test_the_status_follows_a_consumer_until_its_event_is_skipped(self):
        first, second = self.write("a", 2)
        epoch, named = self.claim(), {"consumer": self.group, "holder": "worker-1"}
        self.client.call("checkpoint_put", {"consumer": self.group, "position": second, "epoch": epoch})
        self.look("consumers", prefix=self.group)
        self.see_status("Up to date")
        self.see("worker-1", ".instance")
        self.client.call("checkpoint_put", {"consumer": self.group, "position": first - 1, "epoch": epoch})
        self.client.call("claim_fail", {**named, "position": first, "reason": "KeyError"})
        self.see(f"Retrying. It failed on event {first} with KeyError")
        self.see_exactly("2", "[data-name=behind]")
        self.client.call("release", named)
        self.click(self.group)
        self.see_status("Stopped")
        self.confirm(f"Skip event {first}…")
        self.see_status("No worker")
        self.assertEqual(self.checkpoint(), first)

    def test_a_dead_instance_is_not_active(self):
        self.claim(ttl_ms=1)
        self.write("a")
        self.look("consumers", prefix=self.group)
        self.see_status("No worker")
        self.see_exactly("none", ".instance")

    def test_a_checkpoint_that_does_not_move_is_stalled(self):
        self.claim()
        self.write("a")
        later = f'"time":{time.time_ns() + HOUR_MS * 10**6}'
        self.look("consumer", [("ping", r'"time":\d+', later, 200)], name=self.group)
        self.see_status("Stalled")

    def test_a_claimed_consumer_is_rewound_and_deleted_after_confirmation(self):
        first, second = self.write("a", 2)
        self.client.call("checkpoint_put", {"consumer": self.group, "position": second, "epoch": self.claim()})
        self.look("consumer", name=self.group)
        self.confirm("Rewind…", accepts=False)
        self.choose_place("time", "12")
        self.click("Rewind…")
        self.see("Enter a time", "[role=alert]")
        self.assertEqual(self.checkpoint(), second)
        start = self.client.call("position_at", {"time": 0})["position"] - 1
        for place, text, position in (("position", str(first), first), ("time", "2001-01-01", start)):
            self.choose_place(place, text)
            self.confirm("Rewind…")
            self.see(f"moved to position {position:,}.")
            self.assertEqual(self.checkpoint(), position)
        self.assertEqual(self.client.call("claim_get", {"consumer": self.group})["holder"], "worker-1")
        self.confirm("Delete the checkpoint…")
        self.see("Single consumers")
        self.assert_error("NOT_FOUND", self.client, "checkpoint_get", {"consumer": self.group})


class NarrowTokenTest(Views, SharedCase):
    nodes, secure, scheme = 1, True, "https"

    def test_a_token_for_one_name_sees_that_name_but_no_events(self):
        (position,) = self.write("a", data=b"secret")
        self.put()
        self.park()
        self.claim()
        grants = [f"checkpoint:{self.group}", "read:Other-*"]
        token = self.client.call("token_make", {"token": f"narrow{os.getpid()}", "grants": grants})["token"]
        self.look("consumers")
        self.browser.wait_for("the login", lambda: self.browser.all("input[name=token]"))[0].send_keys(
            token, Keys.ENTER
        )
        self.see("Enter a name or a prefix", ".groups")
        self.browser.all("input[name=prefix]")[0].send_keys(self.group, Keys.ENTER)
        self.see_status("Parked", "Running")
        self.see_exactly("unknown", ".singles [data-name=lag]")
        self.click(self.group)
        self.see("token may not read", ".parked")
        self.assertNotIn("secret", self.browser.text())
        self.click(f"Retry event {position}")
        self.see("No event is parked")


class LargeTest(Views, OwnCase):
    nodes = 1

    def test_a_thousand_groups_are_sorted_by_lag_and_do_not_hide_consumers(self):
        self.append(self.client, "Old-1")
        categories = {f"g{number:04}": "None" for number in range(1000)} | {"y": "New", "z": "Old"}
        puts = [{"group": name, "query": [{"categories": [one]}]} for name, one in categories.items()]
        for pending in [self.client.begin("group_put", {**put, "timeout_ms": 120_000}) for put in puts]:
            pending.wait(150)
        self.until(lambda: self.client.call("group_get", {"group": "z"})["lag_ms"] > 1000)
        self.append(self.client, "New-1")
        self.until(lambda: self.client.call("group_get", {"group": "y"})["lag_ms"] > 1000)
        self.client.call("checkpoint_put", {"consumer": "mailer", "position": 0})
        self.look("consumers")
        self.see("1,002 groups, sorted by lag. 2 need attention.")
        self.browser.wait_for("the order", lambda: self.browser.text(".groups .name").split()[:2] == ["z", "y"])
        self.assertEqual(len(self.browser.all(".groups .name")), 50)
        self.see("mailer", ".singles")
        self.click("Next")
        self.see("g0048", ".groups tbody tr:first-child")
        self.click("Show only those")
        self.browser.wait_for("two groups", lambda: len(self.browser.all(".groups .name")) == 2)

    def test_fifty_thousand_parked_events_are_paged_and_retried(self):
        positions = [position for _ in range(5) for position in self.write("a", 10_000)]
        self.put(key="none", max_parked=50_000, lease_ms=HOUR_MS)
        while not self.call("group_get")["halted"]:
            self.park(limit=1000, wait_ms=1000)
        self.look("group", name=self.group)
        self.see("Halted. 50,000 events are parked")
        self.click("Next")
        self.see(f"Event {positions[20]} ", ".parked:first-child")
        self.confirm("Skip these 20…")
        self.see("Skipped 20 events")
        self.assertEqual(self.parked()[19:21], [positions[19], positions[40]])
        self.confirm("Retry all 49\u202f980…")
        self.see("Queued 49,980 events")
        self.assertEqual(self.call("group_get")["parked"], 0)


class FailoverTest(Views, OwnCase):
    settings, patient = STEADY_LEADER, False

    def test_a_follower_shows_groups_across_a_failover_and_reports_a_missing_leader(self):
        self.write("a")
        self.put(lease_ms=HOUR_MS)
        self.park()
        self.claim()
        leader, (self.node, other) = self.cluster.leader(), self.cluster.followers()
        self.look("consumers")
        self.see("Parked", ".groups")
        leader.kill()
        self.see("Unconfirmed", ".singles")
        self.see("Parked", ".groups")
        other.kill()
        self.browser.wait_for("an error", lambda: self.browser.all(".groups [role=alert]"))
        self.see("unknown whether an instance is running", ".singles")


if __name__ == "__main__":
    unittest.main(verbosity=2)
