"""What the system tests share: a cluster for all tests that leave it alone, and short ways to say things."""

import atexit
import itertools
import os
import time
import unittest

from annal_rpc import RESPONSE_SECONDS, RpcError, event
from cluster import SMALL_SEGMENTS, Cluster

# For several nodes whose tests need one leader throughout. With the default of 500 ms, the followers would rightly
# replace a leader that waits for the CPU of a busy machine. The first election takes about this long too.
STEADY_LEADER = ("election-timeout-ms=3000",)

_shared = {}
_failed = set()
_names = itertools.count(1)


def shared_cluster(nodes, secure=False):
    """Started when first asked for, stopped when the tests end."""
    if (nodes, secure) not in _shared:
        cluster = Cluster(nodes, STEADY_LEADER if nodes > 1 else (), secure=secure, patient=True)
        _shared[nodes, secure] = cluster
        cluster.start()
    return _shared[nodes, secure]


@atexit.register
def close_shared_clusters():
    while _shared:
        _, cluster = _shared.popitem()
        cluster.close(failed=cluster in _failed)


class Case(unittest.TestCase):
    """A test against `self.cluster`, which the subclasses provide."""

    cluster = None

    def run(self, result=None):
        before = len(result.failures) + len(result.errors)
        super().run(result)
        if len(result.failures) + len(result.errors) > before:
            _failed.add(self.cluster)

    # ---- short ways ----

    def connect(self, node=None, **options):
        """A connection that is closed at the end of the test. To the leader unless said otherwise: a
        follower may be behind what it has forwarded."""
        connection = (node or self.cluster.leader()).connect(**options)
        self.addCleanup(connection.close)
        return connection

    def new_stream(self, category="Test"):
        return f"{category}-{os.getpid()}.{next(_names)}"

    def append(self, connection, stream, count=1, events=None, **more):
        """(answer, events sent)"""
        sent = events or [event(data=b"event %d" % number) for number in range(1, count + 1)]
        return connection.append({"stream": stream, "events": sent, **more}), sent

    def read(self, connection, stream, **more):
        return connection.call("read_stream", {"stream": stream, **more})

    def until(self, condition, what="it never came to that", seconds=60):
        """Returns the condition's first true result. A condition that takes much CPU time is polled less often."""
        deadline = time.monotonic() + seconds
        while True:
            cpu_before = time.thread_time()
            if found := condition():
                return found
            self.assertLess(time.monotonic(), deadline, what)
            time.sleep(min(max(0.02, 10 * (time.thread_time() - cpu_before)), 0.25))

    def everywhere(self, position):
        """A connection to each node, each having applied that position."""
        connections = [self.connect(node) for node in self.cluster.nodes.values()]
        for connection in connections:
            connection.call("read_all", {"limit": 1, "consistency": {"at_least": position}, "timeout_ms": 30000})
        return connections

    def assert_error(self, code, connection, method, params=None, timeout=RESPONSE_SECONDS, **fields):
        """The call is answered with this error; returns its fields."""
        with self.assertRaises(RpcError) as caught:
            connection.call(method, params, timeout)
        answer = caught.exception.fields
        self.assertEqual(answer.get("code"), code, answer)
        self.assertIsInstance(answer.get("message"), str)
        self.assertTrue(answer["message"])
        for name, value in fields.items():
            self.assertEqual(answer.get(name), value, answer)
        return answer


class SharedCase(Case):
    """Tests that leave the nodes as they are. An election has no cause here, so it fails the test.

    Some tests require that nothing else writes to the log. The leader writes on its own when it saves a consumer group
    or expires events, so each class's groups are deleted, and a test must remove an age limit that can still apply.
    """

    nodes = 3
    secure = False  # connections are encrypted

    def setUp(self):
        self.cluster = shared_cluster(self.nodes, self.secure)
        self.leader = self.cluster.leader()
        self.client = self.connect(self.leader)
        self.addCleanup(self.assert_elections, self.elections())

    def elections(self):
        return sum(node.log_text().count('msg="this node is the leader"') for node in self.cluster.nodes.values())

    def assert_elections(self, before):
        self.assertEqual(self.elections(), before, "the leader changed without a cause")

    @classmethod
    def tearDownClass(cls):
        if cluster := _shared.get((cls.nodes, cls.secure)):
            with cluster.leader().connect() as client:
                while groups := client.call("group_list")["groups"]:
                    for group in groups:
                        client.call("group_delete", {"group": group["group"]})


class OwnCase(Case):
    """Tests that strike nodes: each has a cluster of its own, or each class, whose tests begin with all nodes up."""

    nodes = 3
    segments = SMALL_SEGMENTS  # () for the default sizes of segments, appends and events
    settings = ()
    secure = False  # connections are encrypted
    one_for_all = False

    @classmethod
    def setUpClass(cls):
        if cls.one_for_all:
            cls.cluster = Cluster(cls.nodes, (*cls.segments, *cls.settings), secure=cls.secure, patient=True)
            cls.addClassCleanup(lambda: cls.cluster.close(failed=cls.cluster in _failed))
            try:
                cls.cluster.start()
                cls.prepare()
            except SystemExit:  # unittest does not clean up after this one
                cls.doClassCleanups()
                raise

    @classmethod
    def prepare(cls):
        """What the tests of a class with one cluster find there."""

    def setUp(self):
        if self.one_for_all:
            for node in self.cluster.nodes.values():
                if node.pid() is None:
                    node.restart()
            return
        self.cluster = Cluster(self.nodes, (*self.segments, *self.settings), secure=self.secure, patient=True)
        self.addCleanup(lambda: self.cluster.close(failed=self.has_failed()))
        self.cluster.start()

    def has_failed(self):
        outcome = self._outcome
        result = getattr(outcome, "result", None)
        errors = (result.failures + result.errors) if result else []
        return not outcome.success or any(test is self for test, _ in errors)
