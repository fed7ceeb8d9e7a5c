"""Checks that a client's writes keep their order, whatever their method, behind a backlog of over half the timeout.

The methods come from the node's method table, and their parameters from own_writes.py. A paused voter holds the backlog
until every first attempt has timed out. Each write is followed by a marker, and its record must precede that marker.
libannal is left out, because only its appends return before they have finished."""

import json
import re
import time
import unittest

from annal_rpc import DATA, STREAM, event
from cluster import Cluster
from own_writes import WRITES, method_table

TIMEOUT_MS = 30_000
# The manual lists these: they do not wait, or they take effect in order but are recorded later.
OVERTAKES = re.compile("METHOD_UNORDERED|NEEDS_USERS|method_claim,")
RECORDED_LATER = re.compile("erase|tag_.*|snapshot_delete|release|claim_fail|group_.*")
OBJECTS = {"stream": "Note-1", "consumer": "mail", "group": "jobs"}


def renamed(value, method):
    """Gives each method its own stream, consumer and group, so that the writes do not depend on each other."""
    text = json.dumps(value)
    for name in OBJECTS.values():
        text = text.replace(f'"{name}"', f'"Of-{method}."')
    return json.loads(text)


class WriteOrderTest(unittest.TestCase):
    """`start(url)` starts the client's driver."""

    def __init__(self, client, start):
        super().__init__("check_order")
        self.client, self.start = client, start

    def __str__(self):
        return f"{self.client}: writes of every method keep their order behind a backlog"

    def setUp(self):
        cluster = Cluster(1, ["election-timeout-ms=60000"], patient=True).start()
        self.addCleanup(cluster.close)
        self.voter, self.standby, self.address = cluster.add(2), cluster.add(3), cluster[1].address
        self.admin = self.enterContext(cluster[1].connect())
        for node, role in (self.standby, "standby"), (self.voter, "voter"):
            addresses = {"peer_address": node.peer_address, "client_address": node.address}
            self.admin.call("cluster_add", {"id": node.number, "role": role, **addresses})
        for stream in "Other-1", "Other-1", "Job-1":  # the rows expect the job at position 3
            self.admin.append({"stream": stream, "events": [event(data=b"1")]})
        for _ in range(20):  # enough to make a deletion need a worker
            self.admin.append({"stream": "Other-1", "events": [{"type": "T", "data": b""}] * 5000})
        table = method_table()
        self.methods = [name for name in WRITES if not OVERTAKES.search(table[name])]

    def prepare(self, method):
        """Runs the earlier rows that concern the same object."""
        self.admin.append({"stream": f"Of-{method}.", "events": [event(data=b"1"), event(data=b"1")]})
        keys = OBJECTS.keys() & WRITES[method].params.keys()
        for name in list(WRITES)[: list(WRITES).index(method)]:
            if keys & WRITES[name].params.keys() or (name, method) == ("tag_keep", "tag_stop"):
                self.admin.call(name, renamed(WRITES[name].params, method))

    def wait_for(self, metric, count):
        deadline = time.monotonic() + TIMEOUT_MS / 1000
        while (found := self.admin.call("stats", {"fresh": True})[metric]) < count:
            self.assertLess(time.monotonic(), deadline, f"{metric} is {found}, not {count}")
            time.sleep(0.005)

    def fill_window(self):
        """Returns the number of writes that wait."""
        self.voter.pause()
        self.addCleanup(self.voter.resume)
        scan = {"fail_if": [{"stream_prefix": "none/"}], "after": 98_000}
        for _ in range(400):
            append = {"stream": "Other-1", "events": [event()], "condition": scan, "timeout_ms": 4 * TIMEOUT_MS}
            self.admin.begin("append", append)
        waiting = self.admin.call("stats", {"fresh": True})["writes_waiting"]
        self.assertGreater(waiting, 0)
        return waiting

    def requests(self):
        for method in self.methods:
            row = WRITES[method]
            yield renamed(row.function or {"do": "call", "method": method, "params": row.params, "write": True}, method)
            if method == "snapshot_delete":  # it is recorded later, but must not remove this snapshot
                yield renamed(WRITES["snapshot_put"].function, method)
            marker = {"stream": f"After-{method}", "type": "Marked"}
            yield {"do": "append", "events": [marker], "condition": {"query": [{"tags": ["none"]}]}}

    def check_order(self):
        for method in self.methods:
            self.prepare(method)
        driver = self.start(f"annal://{self.address},{self.standby.address}?timeout_ms={TIMEOUT_MS}")
        self.addCleanup(driver.close)
        head = driver.ask(do="call", method="ping", params={}, write=True)["result"]["head"]
        errors = self.standby.call("stats")["errors"]
        waiting, requests = self.fill_window(), list(self.requests())
        for number, request in enumerate(requests, 1):
            driver.ask(do="start", request=request)
            self.wait_for("writes_waiting", waiting + number)
        # Counting would not tell when this is over, because the clients differ in which calls they retry.
        time.sleep(TIMEOUT_MS / 2000)
        self.wait_for("timeouts", len(self.methods))
        self.voter.resume()
        for request, answer in zip(requests, driver.ask(do="finish")["result"], strict=True):
            self.assertIn("result", answer, request)

        records = self.admin.call("read_all", {"from": head + 1, "system": True, "limit": 10_000})["events"]
        texts = [record[STREAM] + record[DATA].decode("latin-1") for record in records]
        markers = [number for number, record in enumerate(records) if record[STREAM].startswith("After-")]
        self.assertEqual([records[number][STREAM] for number in markers], [f"After-{name}" for name in self.methods])
        misplaced = [
            method
            for method, first, last in zip(self.methods, [0, *markers], markers)
            if not RECORDED_LATER.fullmatch(method) and not any(f"Of-{method}." in text for text in texts[first:last])
        ]
        self.assertEqual(misplaced, [])
        self.assertEqual(self.admin.call("snapshot_get", {"stream": "Of-snapshot_delete."})["version"], 2)
        self.assertEqual(self.admin.call("stats", {"fresh": True})["writes_expired"], 0, "a write has lost its place")
        self.assertEqual(self.standby.call("stats")["errors"], errors, "a detour lets later calls overtake")
