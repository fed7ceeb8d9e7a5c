"""What the tests of `annal tag add` share. A failed test keeps its cluster's logs and data, and prints where."""

import collections
import json
import os
import re
import shutil
import time

from annal_rpc import ConnectionLost, NoAnswer, RpcError, event
from cluster import Cluster
from follower import Follower
from test_backup import BackupCase, annald
from test_tool import Tool

RULE = {"types": ["A"], "field": "data.u", "prefix": "u:"}
TRANSIENT = {"TIMEOUT", "NO_LEADER", "NOT_LEADER", "OVERLOADED", "NOT_READY", "SHUTTING_DOWN"}
# A node that misses a few MiB must catch up from a peer, and older events are compressed.
SHORT_LOG = ("log-retained-bytes=1M", "log-trailing-bytes=256K", "uncompressed-bytes=256K", "segment-bytes=3M",
             "max-append=512K", "max-event=64K", "election-timeout-ms=1500")  # fmt: skip


def encode(value):
    return json.dumps(value).encode()


def by(tag):
    return [{"tags": [tag]}]


def ask(node, method, **params):
    """Repeats a call until its outcome is final. `node` can be a function that picks one for each attempt."""
    deadline = time.monotonic() + 120
    while True:
        try:
            return (node() if callable(node) else node).call(method, params)
        except (OSError, ConnectionLost, NoAnswer, RpcError) as error:
            if getattr(error, "code", "TIMEOUT") not in TRANSIENT or time.monotonic() > deadline:
                raise
        time.sleep(0.03)


def head(node):
    return ask(node, "count", consistency="linearizable")["head"]


def read(node, **params):
    events = []
    while True:
        page = ask(node, "read_all", limit=10000, consistency="linearizable", **params)
        events += page["events"]
        if page["end"]:
            return events
        params["from"] = page["next"]


def sell(node, stream, count, user=1, **more):
    """Appends events that RULE covers. Returns the last one's position."""
    events = [event("A", encode({"u": user}), **more) for _ in range(count)]
    return ask(node, "append", stream=stream, events=events)["position"]


def pad(node, count):
    for _ in range(count):
        ask(node, "append", stream="Pad-1", events=[event("Pad", os.urandom(60000))])


def add_batches(node, start=1, rule=RULE, **more):
    """Tags a range without the command's pauses. Returns the last response."""
    while not (result := ask(node, "tag_add", rules=json.dumps([rule]), **{"from": start}, **more))["end"]:
        start = result["next"]
    return result


class TagCase(Tool, BackupCase):
    nodes = 1
    settings = ()

    def setUp(self):
        self.cluster = Cluster(self.nodes, (*self.segments, *self.settings), secure=self.secure, patient=True)
        self.addCleanup(lambda: self.cluster.close(failed=self.has_failed()))
        self.cluster.shift_clocks(0)
        self.node = self.cluster.start().leader()
        self.skipped = collections.Counter()
        self.other = None

    def skip(self, slot, seconds):
        """Advances the monotonic clock of the node with this number, or with 0 the wall clock of all."""
        self.skipped[slot] += seconds
        self.cluster.skip_time(slot, self.skipped[slot])

    def rules_file(self, rules):
        return self.file(json.dumps(rules), "rules.json")

    def tag(self, rules, *options, **more):
        return self.annal("tag", "add", self.rules_file(rules), *options, timeout=600, **more)

    def assert_exit(self, result, code, *words):
        self.assertEqual(result.code, code, result)
        for word in words:
            self.assertIn(word, result.out + result.err)

    def stop_and_verify(self, node):
        node.stop()
        code, output = annald("verify", node.data)
        self.assertEqual(code, 0, output)

    def follow(self):
        follower = Follower(self.path("follow"), self.cluster.url(), "--every", "1")
        self.addCleanup(follower.kill)
        self.wait_backed_up(follower)
        return follower

    def wait_backed_up(self, follower):
        position = head(self.node)
        self.until(lambda: follower.position() >= position, "the continuous backup does not catch up", 120)

    def restored(self, *arguments):
        """Returns the running node of a new cluster, and the position that was restored."""
        self.other = self.other or self.other_cluster(self.segments)
        self.other.environment = self.cluster.environment
        self.other.stop()
        self.restore_output = self.replace_data(self.other[1], *arguments, "--accept-warnings")
        self.other[1].restart()
        return self.other[1], int(re.search(r" position (\d+)", self.restore_output)[1])

    def join(self, number, source=None):
        """Adds a standby, which starts empty, from a backup or from a copy of a database."""
        node = self.cluster.add(number)
        if source:
            node.stop()
            self.replace_data(node, source, "--join")
            node.restart()
        member = {"id": number, "peer_address": node.peer_address, "client_address": node.address}
        self.cluster_call("cluster_add", {**member, "role": "standby"})
        return node

    def join_restored(self):
        """Adds an empty standby to the cluster of restored()."""
        self.other.wait_writable()
        node = self.other.add(2)
        member = {"id": 2, "peer_address": node.peer_address, "client_address": node.address}
        ask(self.other[1], "cluster_add", **member, role="standby")
        return node

    def copy(self, node):
        shutil.rmtree(self.path("copy"), ignore_errors=True)
        return shutil.copytree(node.data, self.path("copy"))

    def wait_scrubbed(self, erasure):
        def is_scrubbed():
            (status,) = ask(self.node, "erasure_status", erasure=erasure, consistency="linearizable")["erasures"]
            late = [node["id"] for node in status["nodes"] if not node["scrubbed"]]
            for number in late:
                self.skip(number, 86401)  # a node rests for up to a day between two scrubs
            time.sleep(3 * bool(late))
            return not late

        self.until(is_scrubbed, "the erasure is not scrubbed", 300)
