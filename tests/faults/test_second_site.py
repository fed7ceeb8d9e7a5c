"""Runs the second-site runbook word for word on six machines, with a round trip of 100 ms between the sites.

Start it with `make check-second-site`. Each code block runs on the hosts that the sentence before it names.
"""

import os
import re
import sys
import tempfile
import time
import unittest
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
sys.path.append(str(ROOT / "tests" / "system"))

from annal_rpc import ID, Connection, ConnectionLost, NoAnswer, RpcError, event  # noqa: E402
from machines import Machines  # noqa: E402

PRIMARY, SECOND = ("db1", "db2", "db3"), ("dr1", "dr2", "dr3")
ONE_WAY_SECONDS = 0.05
OUTAGE_SECONDS = int(os.environ.get("OUTAGE_SECONDS", "15"))
# A few megabytes are enough to compact this Raft log.
SETTINGS = {
    "ANNAL_MAX_EVENT": "64K",
    "ANNAL_MAX_APPEND": "128K",
    "ANNAL_SEGMENT_BYTES": "3M",
    "ANNAL_LOG_RETAINED_BYTES": "1M",
    "ANNAL_LOG_TRAILING_BYTES": "256K",
    "ANNAL_DISK_FREE_BYTES": "16M",
    "ANNAL_ELECTION_TIMEOUT_MS": "2000",  # the test relays every packet, and may have to wait for the CPU
}
TEMPORARY = ("NO_LEADER", "NOT_LEADER", "NOT_READY", "TIMEOUT", "OVERLOADED", "UNKNOWN_METHOD")


def blocks_of(page, heading):
    """Returns (the text before it, its commands) for each code block after a heading."""
    parts = (ROOT / "docs" / "operations" / page).read_text("utf-8").split(f"\n{heading}\n")[1].split("```\n")
    return list(zip(parts[::2], parts[1::2], strict=False))


class SecondSiteTest(unittest.TestCase):
    def setUp(self):
        directory = self.enterContext(tempfile.TemporaryDirectory(prefix="annal-sites-"))
        self.machines = Machines(directory, PRIMARY + SECOND, SETTINGS)
        self.addCleanup(self.machines.close)
        self.link = self.machines.links(PRIMARY, SECOND)
        self.machines.fabric.set(self.link, by="distance", delay=ONE_WAY_SECONDS)
        self.steps = blocks_of("disaster-recovery.md", "## A standby at a second site")
        self.url = self.token = ""
        self.sent = []

    # ---- commands ----

    def shell(self, host, script):
        """Runs a script, and keeps the ANNAL_URL that it exports."""
        done = self.machines.run(host, f'{script}\necho "$ANNAL_URL"', ANNAL_URL=self.url)
        if done.returncode == 0:
            self.url = done.stdout.splitlines()[-1]
        return done

    def must(self, host, script):
        """A busy machine can make `annal` time out. It is then repeated, as an operator would repeat it."""
        script = 'annal() { for _ in 1 2 3 4 5; do command annal "$@" && return; sleep 2; done; false; }\n' + script
        done = self.shell(host, script)
        self.assertEqual(done.returncode, 0, f"{host}: {script}\n{done.stdout}{done.stderr}\n{self.machines.log(host)}")
        print(done.stderr, end="", flush=True)
        return done.stdout

    def follow(self, until=None):
        """Runs the runbook's next blocks, up to a heading or to the end. Returns their output."""
        self.assertTrue(until is None or any(f"# {until}\n" in text for text, _ in self.steps), until)
        output = ""
        while self.steps and f"# {until}\n" not in self.steps[0][0]:
            text, script = self.steps.pop(0)
            for host in re.findall(r"\w+\d", re.findall(r"On\s((?:`\w+`(?:,\s|\sand\s)?)+)", text)[-1]):
                output += self.must(host, script)
        return output

    # ---- requests ----

    def connect(self, host, token=None):
        key = self.machines.directory / "db1" / "etc" / "annal" / "cluster.key"
        connection = Connection(f"{self.machines.address(host)}:7001", certificate=str(key))
        self.addCleanup(connection.close)
        connection.call("hello", {"token": token or self.token})
        return connection

    def until(self, condition):
        deadline = time.monotonic() + 180
        while True:
            try:
                if found := condition():
                    return found
            except RpcError as error:
                found = error
                self.assertIn(error.code, TEMPORARY, error)
            except (OSError, ConnectionLost, NoAnswer) as error:
                found = error
            self.assertLess(time.monotonic(), deadline, found)
            time.sleep(0.2)

    def call(self, host, method, token=None, **params):
        def attempt():
            with self.connect(host, token) as connection:
                return connection.call(method, params)

        return self.until(attempt)

    def append(self, host, count=20):
        events = [event(data=os.urandom(4096)) for _ in range(count)]
        self.call(host, "append", self.writer, stream="Order-1", events=events)
        self.sent += [one["id"] for one in events]
        return events

    def assert_has_what_was_sent(self, host):
        stored = []
        while page := self.call(
            host, "read_stream", stream="Order-1", consistency="linearizable", **{"from": len(stored) + 1}
        )["events"]:
            stored += [one[ID] for one in page]
        self.assertEqual(stored, self.sent)

    def roles(self, host):
        return {member["id"]: member["role"] for member in self.call(host, "cluster_status")["nodes"]}

    def cut_link(self):
        self.machines.fabric.set(self.link, by="outage", hold=True)

    def repair_link(self):
        self.machines.fabric.set(self.link, by="outage")

    # ---- the story ----

    def set_up_primary_site(self):
        scripts = [script for _, script in blocks_of("deployment.md", "## Set up a three-node cluster")]
        self.must("db1", next(script for script in scripts if "--make-cluster-key" in script))
        for host in PRIMARY:
            self.must(host, next(script for script in scripts if "cat >/etc/annal/annald.conf" in script))
        self.must("db1", "ANNAL_URL=$(annald --print-connection --config /etc/annal/annald.conf)")
        self.token = bootstrap = re.match(r"annals://(\w+)@", self.url)[1]
        self.writer = self.make_token("writer", "writer:*")
        self.token = self.make_token("admin", "admin")
        self.url = self.url.replace(bootstrap, self.token)
        self.append("db1")

    def make_token(self, name, grant):
        """The request is sent once, because a repetition could not return the secret."""
        self.until(lambda: self.call("db1", "cluster_status")["level"] >= 13)
        params = {"token": name, "grants": [grant], "timeout_ms": 120_000}
        return self.until(lambda: self.connect("db1").call("token_make", params, 130))["token"]

    def survive_an_outage(self):
        self.append("db1")
        self.assert_has_what_was_sent("dr1")
        self.cut_link()
        cut_at = time.monotonic()
        known = max(self.call(host, "stats")["last_index"] for host in PRIMARY)
        for _ in range(40):
            self.append("db1")
        while time.monotonic() - cut_at < OUTAGE_SECONDS or any(
            self.call(host, "stats")["snapshot_index"] < known + 20 for host in PRIMARY
        ):
            self.assertLess(time.monotonic() - cut_at, OUTAGE_SECONDS + 300)
            self.append("db1", 1)
            time.sleep(0.5)
        status = self.until(lambda: "unreachable" in (done := self.shell("db1", self.status_script)).stdout and done)
        self.assertEqual(status.returncode, 1)
        with self.assertRaises(RpcError) as caught:
            self.connect("dr1", self.writer)
        self.assertIn(caught.exception.code, TEMPORARY)
        terms = [self.call(host, "stats")["term"] for host in ("dr1", *PRIMARY)]
        self.assertLessEqual(terms[0], max(terms[1:]), "the standby would force an election when it returns")
        copies = self.machines.log("dr1").count("to=pulling")

        self.repair_link()
        repaired_at = time.monotonic()
        self.append("db1")
        self.assert_has_what_was_sent("dr1")
        print(f"caught up {time.monotonic() - repaired_at:.1f} s after an outage of {repaired_at - cut_at:.0f} s")
        self.assertGreater(self.machines.log("dr1").count("to=pulling"), copies)

    def fail_over(self):
        checkpoint = self.call("db1", "stream_info", stream="Order-1", consistency="linearizable")["head"]
        self.call("db1", "checkpoint_put", consumer="billing", position=checkpoint)
        self.call("db1", "group_put", group="mailer", query=[{"streams": ["Order-1"]}], after=checkpoint)
        survivors = self.append("db1", 3)
        self.assert_has_what_was_sent("dr1")
        old_cluster = self.call("db1", "hello")["cluster_id"]
        self.cut_link()
        lost = self.append("db1", 2)
        del self.sent[-2:]

        output = self.follow(until="Return to the primary site")
        self.assertIn("catching_up: no", output)
        self.until(lambda: self.roles("dr1") == {11: "voter", 12: "voter", 13: "voter"})
        self.assertNotEqual(self.call("dr1", "hello")["cluster_id"], old_cluster)
        self.assert_has_what_was_sent("dr3")
        self.assertEqual(
            self.call("dr2", "checkpoint_get", consumer="billing", consistency="linearizable")["position"], checkpoint
        )
        fetched = self.until(
            lambda: self.call("dr1", "group_fetch", group="mailer", lease=os.urandom(8).hex())["events"]
        )
        self.assertEqual(fetched[0][ID], survivors[0]["id"])
        for events in (survivors, lost):
            self.call("dr1", "append", self.writer, stream="Order-1", events=events)
        self.sent += [one["id"] for one in lost]
        self.assert_has_what_was_sent("dr2")

    def test_the_runbook(self):
        self.set_up_primary_site()
        self.follow(until="Monitor the standby")
        self.until(lambda: self.roles("db1") == {1: "voter", 2: "voter", 3: "voter", 11: "standby"})
        self.status_script = self.steps[0][1]
        self.assertIn("standby", self.follow(until="Fail over"))
        self.assertGreater(self.machines.fabric.counts(self.link)["delayed"], 0)
        self.survive_an_outage()
        self.fail_over()

        self.repair_link()
        self.follow()
        self.until(lambda: self.roles("db1") == {21: "voter", 22: "voter", 23: "voter", 11: "standby"})
        self.append("db1")
        for host in (*PRIMARY, "dr1"):
            self.assert_has_what_was_sent(host)


if __name__ == "__main__":
    unittest.main()
