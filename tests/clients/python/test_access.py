"""Logins by user and password, and by token; what a client may not do, as typed errors."""

import os
import shutil
import subprocess
import tempfile
import unittest
from concurrent.futures import ThreadPoolExecutor, wait

import annal
import annal.testing
from annal import new, query


class AccessTest(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        folder = tempfile.mkdtemp(prefix="annal-test-")
        cls.addClassCleanup(shutil.rmtree, folder)
        key = os.path.join(folder, "key")
        annald = os.path.join(os.environ["ANNAL_BIN_DIR"], "annald")
        subprocess.run([annald, "--make-cluster-key", key], check=True, stdout=subprocess.DEVNULL)
        url = cls.enterClassContext(annal.testing.node({"cluster-key-file": key}))
        url += "&timeout_ms=180000"  # a busy machine takes long to hash a password
        cls.url = url
        cls.bare = url.replace(url[len("annals://") : url.index("@") + 1], "", 1)
        with annal.connect(url) as admin:
            anna = {"user": "anna", "password": "correct horse", "grants": ["writer:Order-*"]}
            admin.call("user_put", anna, write=True)
            cls.token = admin.call("token_make", {"token": "shop", "grants": ["append:Order-*"]})["token"]
            clerk = {"token": "clerk", "grants": ["writer:Order-*", "checkpoint:*"]}
            cls.clerk = admin.call("token_make", clerk)["token"]
            admin.append([new("Order-1", "T", 1, tags="x"), new("Account-1", "T", 2, tags="x")])

    def connect(self, login):
        client = annal.connect(f"{self.bare}&{login}")
        self.addCleanup(client.close)
        return client

    def test_a_user_reads_what_the_grants_say(self):
        anna = self.connect("user=anna&password=correct%20horse")
        self.assertEqual({event.stream[:6] for event in anna.read()}, {"Order-"})
        with self.assertRaises(annal.AccessDenied) as caught:
            anna.append(new("Account-1", "T", 3))
        self.assertEqual((caught.exception.needs, caught.exception.stream), ("append", "Account-1"))

    def test_an_account_that_may_only_append_sees_the_tag_rules(self):
        self.assertEqual(self.connect(f"token={self.token}").call("tag_list")["rules"], [])

    def test_nothing_is_decided_on_a_part_of_what_matches(self):
        anna = self.connect("user=anna&password=correct%20horse")
        self.assertRaisesRegex(annal.AccessDenied, "all matching", anna.decide, query(tags="x"), lambda events: [])
        anna.decide(query(categories="Order"), lambda events: new("Order-2", "U", len(events)))

    def test_a_consumer_does_not_pass_over_events_that_it_may_not_read(self):
        clerk, handled = self.connect(f"token={self.clerk}"), []
        clerk.process("narrow", query(tags="x"), on_error="skip")(handled.append)
        with self.assertLogs("annal", "ERROR"):
            self.assertRaises(annal.AccessDenied, clerk.run)
        self.assertEqual((handled, clerk.checkpoint_get("narrow").position), ([], 0))
        self.assertRaises(annal.AccessDenied, next, clerk.follow(query(tags="x")))

    def test_any_reader_may_read_the_taggings_but_no_other_system_stream(self):
        clerk = self.connect(f"token={self.clerk}")
        self.assertEqual(list(clerk.read("$taggings")), [])
        self.assertRaises(annal.AccessDenied, list, clerk.read("$audit"))

    def test_a_limited_worker_handles_every_event_once(self):
        admin = annal.connect(self.url)
        self.addCleanup(admin.close)
        token = admin.call("token_make", {"token": "slow", "grants": ["writer:*"]})["token"]
        admin.call("limit_put", {"token": "slow", "subscriptions": 1, "events_per_second": 20})
        admin.append([new(f"Job-{number}", "In", number) for number in range(30)])
        worker = self.connect(f"token={token}")
        register = worker.group("limited", query(categories="Job"), concurrency=4, lease_ms=600_000)
        register(lambda event: new("Done-1", "Out", event.data))
        with ThreadPoolExecutor() as pool:
            running = pool.submit(worker.run)
            while admin.count(query(streams="Done-1")) < 30 and not wait([running], 0.05).done:
                pass
            worker.stop()
            running.result()
        self.assertEqual(sorted(event.data for event in admin.read("Done-1")), list(range(30)))

    def test_a_token_logs_in(self):
        shop = self.connect(f"token={self.token}")
        shop.append(new("Order-3", "V", 1))
        self.assertRaises(annal.AccessDenied, lambda: list(shop.read("Order-3")))

    def test_wrong_secrets_are_told(self):
        for login in ("user=anna&password=wrong", "token=shop.00", "client=nobody"):
            with self.subTest(login=login):
                self.assertRaises(annal.Unauthenticated, self.connect(login).append, new("Order-1", "T", 1))


if __name__ == "__main__":
    unittest.main()
