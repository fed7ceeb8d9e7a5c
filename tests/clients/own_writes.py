"""Checks that a client reads its own writes from a follower that lags.

The methods come from the node's method table, so a new one fails this test until it has a row here. The follower's
link from the leader is frozen before each write, and thaws shortly after the read was sent. A client that does not
wait for its write therefore gets the old state."""

import os
import re
import subprocess
import threading
import time
import unittest
from typing import NamedTuple

from cluster import ROOT, Cluster, program
from proxy import Proxy

LAG_SECONDS = 0.05
WRITE_SECONDS = 1.0  # the link thaws after this time too, because some drivers read as part of a write
EVENT = {"type": "Noted", "data": "1"}
CATEGORY = [{"categories": ["Job"]}]


class Write(NamedTuple):
    params: dict
    read: str  # a method that shows the write
    read_params: dict
    shows: object  # part of that method's result, or its error code
    command: str = ""  # the CLI's write
    read_command: str = ""
    function: dict | None = None  # the drivers' operation for the library's own function


def stream_write(how, shows, **params):
    params = {"stream": "Note-1", **params}
    options = "--before 2" if how == "truncate" else "--yes" if how == "tombstone" else ""
    commands = f"stream {how} Note-1 {options}", "stream Note-1"
    return Write(params, "stream_info", {"stream": "Note-1"}, shows, *commands, {"do": "end", "how": how, **params})


NOTE, CONSUMER, GROUP = {"stream": "Note-1"}, {"consumer": "mail"}, {"group": "jobs"}
HOLDER, LEASE = {**CONSUMER, "holder": "a"}, {**GROUP, "lease": "a"}
# The rows run in this order, and each depends on the earlier ones.
WRITES = {
    "append": Write(
        {**NOTE, "events": [EVENT]},
        "stream_info",
        NOTE,
        {"version": 3},
        "append Note-1 --type Noted --data 1",
        "stream Note-1",
        {"do": "append", "events": [{**NOTE, **EVENT}]},
    ),
    "snapshot_put": Write(
        {**NOTE, "version": 2, "data": "2"},
        "snapshot_get",
        NOTE,
        {"version": 2},
        "snapshot put Note-1 2 --data 2",
        "snapshot get Note-1",
        {"do": "snapshot", **NOTE, "version": 2, "data": 2},
    ),
    "snapshot_delete": Write(NOTE, "snapshot_get", NOTE, "NOT_FOUND", "snapshot delete Note-1", "snapshot get Note-1"),
    "tag_add": Write(
        {"rules": '[{"field": "data", "prefix": "n:"}]', "until": 1},
        "count",
        {"query": [{"tags": ["n:1"]}]},
        {"count": 1},
    ),
    "tag_keep": Write(
        {"rules": '[{"types": ["Sold"], "field": "data", "prefix": "n:"}]'}, "tag_list", {}, {"rules": [{"id": 1}]}
    ),
    "tag_stop": Write({"ids": [1]}, "tag_list", {}, {"rules": []}, "tag stop 1 --yes", "tag list"),
    "erase": Write(
        {**NOTE, "versions": [2]},
        "read_event",
        {**NOTE, "version": 2},
        {"erased": [2]},
        "erase Note-1 --version 2 --yes",
        "event Note-1@2",
        {"do": "erase", **NOTE, "versions": [2]},
    ),
    "retention_put": Write(
        {**NOTE, "max_count": 9},
        "retention_get",
        NOTE,
        {"max_count": 9},
        "retention put Note-1 --max-count 9",
        "retention get Note-1",
        {"do": "retain", **NOTE, "max_count": 9},
    ),
    "metadata_put": Write({**NOTE, "data": "{}"}, "stream_info", {"stream": "$$Note-1"}, {"version": 1}),
    "stream_truncate": stream_write("truncate", {"first_version": 2}, before=2),
    "stream_delete": stream_write("delete", {"state": "deleted"}),
    "stream_undelete": stream_write("undelete", {"state": "live"}),
    "stream_tombstone": stream_write("tombstone", {"state": "tombstoned"}),
    "checkpoint_put": Write(
        {**CONSUMER, "position": 1},
        "checkpoint_get",
        CONSUMER,
        {"position": 1},
        "checkpoint put mail 1",
        "checkpoint get mail",
        {"do": "checkpoint_advance", **CONSUMER, "position": 1},
    ),
    "claim": Write(
        {**HOLDER, "ttl_ms": 600000},
        "checkpoint_get",
        CONSUMER,
        {"position": 1},
        "checkpoint claim mail a --ttl 10m",
        "checkpoint get mail",
    ),
    "claim_fail": Write({**HOLDER, "reason": "Oops"}, "claim_get", CONSUMER, {"failure": {"reason": "Oops"}}),
    "release": Write(
        HOLDER, "checkpoint_get", CONSUMER, {"position": 1}, "checkpoint release mail a", "checkpoint get mail"
    ),
    "checkpoint_delete": Write(
        CONSUMER, "checkpoint_get", CONSUMER, "NOT_FOUND", "checkpoint delete mail", "checkpoint get mail"
    ),
    "group_put": Write(
        {**GROUP, "query": CATEGORY},
        "group_get",
        GROUP,
        {"revision": 1},
        "group put jobs --category Job",
        "group get jobs",
        {"do": "group_put", **GROUP, "query": CATEGORY},
    ),
    "group_fetch": Write({**LEASE, "wait_ms": 10000}, "group_get", GROUP, {"leased": 1}),
    "group_ack": Write({**LEASE, "failed": [{"position": 3, "park": True}]}, "group_get", GROUP, {"parked": 1}),
    "group_unpark": Write(
        GROUP,
        "group_get",
        GROUP,
        {"parked": 0},
        "group unpark jobs --all",
        "group get jobs",
        {"do": "group_unpark", **GROUP},
    ),
    "group_delete": Write(
        GROUP, "group_get", GROUP, "NOT_FOUND", "group delete jobs", "group get jobs", {"do": "group_delete", **GROUP}
    ),
    "user_put": Write(
        {"user": "ada", "password": "a long password", "grants": ["read:*"]},
        "user_list",
        {},
        {"users": [{"user": "ada"}]},
        "user put ada read:* --password=-",
        "user list",
    ),
    "user_delete": Write({"user": "ada"}, "user_list", {}, {"users": []}, "user delete ada", "user list"),
    "token_make": Write(
        {"token": "mail", "grants": ["read:*"]},
        "token_list",
        {},
        {"tokens": [{"token": "mail"}]},
        "token make mail read:*",
        "token list",
    ),
    "limit_put": Write(
        {"token": "mail", "connections": 7},
        "token_list",
        {},
        {"tokens": [{"limits": {"connections": 7}}]},
        "limit put token mail --connections 7",
        "limit list",
    ),
    "token_revoke": Write({"token": "mail"}, "token_list", {}, {"tokens": []}, "token revoke mail", "token list"),
}
# The parameters that reads require. The drivers test `subscribe` through follow().
READ_PARAMS = {
    **dict.fromkeys(["read_stream", "load", "stream_info", "snapshot_get", "retention_get"], NOTE),
    **{"read_event": {"position": 1}, "position_at": {"time": 0}, "checkpoint_get": CONSUMER},
}


def method_table():
    """Returns the text of each public method's row."""
    with open(os.path.join(ROOT, "node", "request", "methods.h"), encoding="utf-8") as file:
        return dict(re.findall(r'X\("(\w+)",(.*?)(?=\bX\(|#define)', file.read(), re.S))


def contains(found, wanted):
    if isinstance(wanted, dict):
        return isinstance(found, dict) and all(contains(found.get(key), part) for key, part in wanted.items())
    if isinstance(wanted, list):
        return len(found or ()) == len(wanted) and all(map(contains, found or (), wanted))
    return found == wanted


class OwnWritesTest(unittest.TestCase):
    """`start(url)` starts the client's driver."""

    def __init__(self, client, start, method):
        super().__init__(method)
        self.client, self.start = client, start

    def __str__(self):
        return f"{self.client}: a lagging follower shows own writes: {self._testMethodName}"

    def setUp(self):
        self.cluster = Cluster(1, ["timeout-ms=120000"]).start()
        self.addCleanup(self.cluster.close)
        self.leader, self.follower = self.cluster[1], self.cluster.add(2)
        self.link = Proxy(self.follower.peer_address)
        self.addCleanup(self.link.close)
        self.follower.configure("peer", "peer-advertise", self.link.address)
        self.follower.stop()
        self.follower.restart()
        member = {"id": 2, "peer_address": self.link.address, "client_address": self.follower.address}
        self.leader.call("cluster_add", {**member, "role": "standby"}, 130)
        writes = [{**NOTE, "events": [EVENT] * 2}, {"stream": "Job-1", "events": [EVENT]}]
        self.leader.call("append", {"writes": writes})
        self.url = self.cluster.url() + "?read_from=follower&timeout_ms=50000"
        table = method_table()
        self.reads = {name for name, row in table.items() if '"consistency"' in row} - {"subscribe"}
        # Operators' methods change the cluster or one node, not the data.
        others = re.compile("METHOD_READS|METHOD_OBSERVES|NEEDS_OPERATE")
        self.assertCountEqual(
            WRITES, [name for name, row in table.items() if "METHOD_BEGINS" in row and not others.search(row)]
        )

    def after_lag(self, write, read):
        """Returns the result of `read`, and whether it has waited for the follower."""
        self.cluster.wait_converged()
        self.link.flowing.clear()
        patience = threading.Timer(WRITE_SECONDS, self.link.flowing.set)
        patience.start()
        write()
        patience.cancel()
        thaw = threading.Timer(LAG_SECONDS, self.link.flowing.set)
        thaw.start()
        found = read(), self.link.flowing.is_set()
        thaw.join()
        return found

    def check_library(self, by_function):
        driver = self.start(self.url)
        self.addCleanup(driver.close)

        def check(request, method, params):
            answer, has_waited = self.after_lag(
                lambda: self.assertIn("result", driver.ask(**request)),
                lambda: driver.ask(do="call", method=method, params=params),
            )
            self.assertTrue(has_waited or method not in self.reads, f"{method} did not wait for {request}")
            return answer["error"]["code"] if "error" in answer else answer["result"]

        for name, row in WRITES.items():
            call = {"do": "call", "method": name, "params": row.params, "write": True}
            found = check(by_function and row.function or call, row.read, row.read_params)
            self.assertTrue(contains(found, row.shows), f"after {name}, {row.read} gives {found}")
        for method in () if by_function else sorted(self.reads):
            append = {"do": "append", "events": [{"stream": "Other-1", **EVENT}]}
            self.assertNotEqual(check(append, method, READ_PARAMS.get(method, {})), "INVALID_ARGUMENT")

    def through_functions(self):
        self.check_library(by_function=True)

    def through_call(self):
        self.check_library(by_function=False)

    def after_a_fetch(self):
        # The write is another worker's output, which is newer than the fetched event.
        driver = self.start(self.url)
        self.addCleanup(driver.close)
        self.leader.call("append", {"stream": "Job-1", "events": [EVENT]})
        self.leader.call("group_put", {**GROUP, "query": CATEGORY})

        def take_turns():
            self.leader.call("group_fetch", {**LEASE, "limit": 1, "wait_ms": 10000})
            self.leader.call("append", {**NOTE, "events": [EVENT], "ack": {**LEASE, "positions": [3]}})
            (fetched,) = driver.ask(do="group_fetch", **GROUP, wait_ms=10000)["result"]["events"]
            self.assertEqual(fetched["position"], 4)

        self.cluster.wait_converged()  # a client avoids a follower that was still joining when it connected
        self.assertIn("result", driver.ask(do="info", **NOTE))  # connects to the follower
        answer, has_waited = self.after_lag(take_turns, lambda: driver.ask(do="info", **NOTE))
        self.assertEqual((answer["result"]["version"], has_waited), (3, True))

        def fetch_a_new_event():
            self.leader.call("append", {"stream": "Job-2", "events": [EVENT]})
            self.assertEqual(len(driver.ask(do="group_fetch", **GROUP, wait_ms=10000)["result"]["events"]), 1)

        answer, has_waited = self.after_lag(fetch_a_new_event, lambda: driver.ask(do="count", query=CATEGORY))
        self.assertEqual((answer["result"], has_waited), (3, True))

    def through_commands(self):
        def annal(command, url):
            words = [program("annal"), *command.split(), "--url", url, "--output", "json"]
            done = subprocess.run(words, input="a long password\n", capture_output=True, text=True, check=False)
            return done.returncode, done.stdout

        def stable(result):
            return result[0], re.sub(r'"(silent_ms|lag_ms|lag_seconds)": ?\d+', "", result[1])

        def ages(result):
            return map(int, re.findall(r'"lag_seconds": ?(\d+)', result[1]))

        for name, row in WRITES.items():
            if not row.command:
                self.leader.call(name, row.params)
                continue
            begun = time.monotonic()
            found, _ = self.after_lag(
                lambda row=row: self.assertEqual(annal(row.command, self.url)[0], 0, row.command),
                lambda row=row: annal(row.read_command, self.url),
            )
            expected = annal(row.read_command, f"annal://{self.leader.address}")
            self.assertEqual(stable(found), stable(expected), name)
            for earlier, later in zip(ages(found), ages(expected)):  # an age grows between the two reads
                self.assertTrue(0 <= later - earlier < time.monotonic() - begun + 1, (name, earlier, later))
            self.assertEqual(found[0], 1 if row.shows == "NOT_FOUND" else 0, name)
