"""Years pass with constant live data. Only what the manual lists under "What grows with age" may remain.

YEARS and STREAMS in the environment make the run larger.
"""

import collections
import os
import pathlib
import re
import struct
import subprocess
import time
import uuid

from annal_rpc import STREAM, event
from case import Case
from cluster import SMALL_SEGMENTS, Cluster, program
from http_client import Http
from test_tool import Tool

YEARS, STREAMS = int(os.environ.get("YEARS", "3")), int(os.environ.get("STREAMS", "70"))
DAY = 86400
# The system records that each year leaves behind, by the prefix of their stream.
LEFT = {
    "$truncated-Session": STREAMS,
    "$truncated-$snapshot-Session": STREAMS,
    "$stream-Trial": STREAMS,
    "$retention-stream-Trial": STREAMS,
    "$stream-Person": 1,
    "$erasures": 1,
    "$token-app": 2,
}
# Each stream that has ended also keeps its last record, emptied: sessions, trials, their snapshots, and the person.
EMPTIED = 4 * STREAMS + 1
BACKUP_BYTES, DATABASE_BYTES = 250, 450  # for each record that remains


def bulk():
    return os.urandom(2000)


class AgingCase(Tool, Case):
    def start(self, *settings):
        self.cluster = Cluster(1, (*SMALL_SEGMENTS, "audit-days=30", *settings), secure=True, patient=True)
        self.addCleanup(self.cluster.close)
        self.cluster.shift_clocks(0)
        self.node = self.cluster.start()[1]
        self.days = self.hours = 0

    def call(self, method, **params):
        return self.node.call(method, params)

    def pass_days(self, days):
        self.days += days
        with open(os.path.join(self.cluster.parent, "clock"), "r+b") as file:
            file.write(struct.pack("q", self.days * DAY))

    def settle(self, condition):
        """Makes the node's periodic work due until the condition holds."""

        def step():
            self.hours += 25
            self.cluster.skip_time(1, self.hours * 3600)
            time.sleep(0.3)
            return condition()

        self.until(step, "the node's periodic work does not finish", 120 + STREAMS)

    def make_token(self, name):
        self.call(
            "token_make", token=name, grants=["writer:*"], expires=time.time_ns() + (self.days + 90) * DAY * 10**9
        )

    def metrics(self):
        http = Http(self.node, self.cluster.token())
        self.addCleanup(http.close)
        http.send(http.head("/metrics", verb="GET"))
        return {
            name: float(value) for name, value in re.findall(r"(?m)^(annal_.*) (\S+)$", http.response()[1].decode())
        }


class YearsTest(AgingCase):
    def work(self, year):
        client = self.connect()
        for _ in range(STREAMS):
            session, trial = (f"{category}-{uuid.uuid4()}" for category in ("Session", "Trial"))
            for stream in session, trial, "Sensor-1":
                version = self.append(client, stream, events=[event(data=bulk()) for _ in range(3)])[0]["version"]
                client.call("snapshot_put", {"stream": stream, "version": version - 1, "data": bulk()})
            client.call("retention_put", {"stream": trial, "max_age_s": DAY})
            client.call("stream_tombstone", {"stream": trial})
            client.call("checkpoint_put", {"consumer": "busy", "position": version})
        covered = self.append(client, "Sensor-1", 5)[0]["version"] - 5
        self.call("snapshot_put", stream="Sensor-1", version=covered, data=b"usable")
        self.call("snapshot_put", stream="Account-1", version=1, data=bulk())
        self.call("snapshot_delete", stream="Account-1")
        self.call("snapshot_put", stream="Account-1", version=1, data=b"usable")
        self.call("checkpoint_put", consumer=f"abandoned-{year}", position=1)
        self.call("group_put", group=f"group-{year}", query=[{"categories": ["Session"]}])
        self.call("group_fetch", group=f"group-{year}", lease="first", wait_ms=10000)
        self.call("group_delete", group=f"group-{year}")
        self.make_token(f"app-{year}")
        self.call("token_revoke", token=f"app-{year}")
        position = self.append(client, f"Person-{year}", events=[event(data=bulk())])[0]["position"]
        self.call("erase", query=[{"streams": [f"Person-{year}"]}], until=position)
        self.call("stream_tombstone", stream=f"Person-{year}")
        return session

    def readable(self):
        records = self.cluster.read_all(self.node, system=True)
        return collections.Counter(re.sub(r"-[0-9a-f][-0-9a-f]*$", "", record[STREAM]) for record in records)

    def has_expired(self):
        found = self.readable()
        return [found[f"$snapshot-{name}"] for name in ("Session", "Sensor", "Account")] == [0, 1, 2]

    def measure(self, year):
        self.pass_days(1)
        self.call("checkpoint_put", consumer="busy", position=1)
        self.good("compact", "--timeout", "300s")
        path = pathlib.Path(self.call("backup", path=os.path.join(self.cluster.parent, f"{year}.annal"))["path"])
        records = self.good("verify", str(path)).lines()[0]["records"]
        readable = self.readable()
        self.node.stop()
        found = subprocess.run([program("annald"), "verify", self.node.data], capture_output=True, check=False)
        self.assertEqual(found.returncode, 0, found.stderr)
        database = pathlib.Path(self.node.data, "store", "data.mdb")
        sizes = {"records": records, "backup": path.stat().st_size, "database": database.stat().st_size}
        self.node.restart()
        self.cluster.wait_writable()
        return readable, sizes

    def test_only_the_listed_records_accumulate(self):
        self.start()
        self.call("retention_put", category="Session", max_age_s=DAY)
        self.call("retention_put", category="Sensor", max_count=5)
        self.call("append", stream="Account-1", events=[event()])
        years = []
        for year in range(YEARS):
            session = self.work(year)
            written = self.call("ping")["head"]
            self.pass_days(364)
            self.settle(self.has_expired)
            self.assertLess(self.call("ping")["head"] - written, 2 * STREAMS + 60, "the leader repeats its work")
            years.append(self.measure(year))
            for stream in "Sensor-1", "Account-1":
                self.assertEqual(self.call("load", stream=stream)["snapshot"]["data"], b"usable")
            self.assertEqual(self.call("stream_info", stream=session)["version"], 3)
        self.call("snapshot_delete", stream=session)

        (first, first_sizes), (last, last_sizes) = years[0], years[-1]
        grown = {name: count / (YEARS - 1) for name, count in (last - first).items()}
        # The number of these depends on when the node has flushed, but not on the number of streams.
        few = {name: grown.pop(name) for name in list(grown) if name.startswith(("$checkpoint-", "$audit", "$clock"))}
        self.assertEqual(grown, LEFT)
        self.assertLess(sum(few.values()), 20, few)
        allowed = (sum(LEFT.values()) + EMPTIED + 20) * (YEARS - 1)
        for name, each in ("records", 1), ("backup", BACKUP_BYTES), ("database", DATABASE_BYTES):
            self.assertLessEqual(last_sizes[name] - first_sizes[name], allowed * each, name)


class WarningsTest(AgingCase):
    def test_a_token_is_announced_before_it_expires(self):
        self.start()
        name = 'annal_token_expiry_timestamp_seconds{token="checkout"}'
        self.make_token("checkout")
        self.assertEqual(round((self.metrics()[name] - time.time()) / DAY), 90)
        self.pass_days(80)
        self.settle(lambda: re.search("a token expires soon.*checkout", self.node.log_text()))
        self.call("token_revoke", token="checkout")
        self.assertNotIn(name, self.metrics())

    def test_an_erasure_is_reported_until_it_is_scrubbed(self):
        self.start()
        name = "annal_erasure_unscrubbed_seconds"
        position = self.call("append", stream="Person-1", events=[event(data=bulk())])["position"]
        self.node.configure("limits", "disk-free-bytes", "1000T")
        self.node.reload()
        self.until(lambda: "disk_full" in self.call("ping"))
        self.call("erase", positions=[position])
        self.pass_days(3)
        self.until(lambda: round(self.metrics().get(name, 0) / DAY) == 3)
        self.node.configure("limits", "disk-free-bytes", None)
        self.node.reload()
        self.settle(lambda: self.metrics().get(name) == 0)

    def test_lag_counts_undeleted_events_again(self):
        self.start()
        for stream in "Order-1", "Order-2":
            position = self.call("append", stream=stream, events=[event()])["position"]
            self.call("checkpoint_put", consumer=stream, position=position - 1)
            self.pass_days(1)

        def lags():
            found = self.metrics()
            days = [found.get(f'annal_consumer_lag_seconds{{consumer="Order-{n}"}}', 0) / DAY for n in (1, 2)]
            return [*map(round, days), found["annal_metrics_incomplete"]]

        for method, wanted in ("stream_delete", [1, 1, 0]), ("stream_undelete", [2, 1, 0]):
            self.call(method, stream="Order-1")
            self.until(lambda wanted=wanted: lags() == wanted)
