"""One node's wrong clock does not move the cluster's time."""

import os
import struct
import time
from datetime import datetime

from annal_rpc import Connection, RpcError, event
from case import OwnCase
from follower import verify
from grpc_client import Channel, GrpcError
from http_client import Http
from kurrent_case import Calls, events_of, pair, proposed

MONTH = 30 * 86400
SLACK_NS = 3600 * 10**9


def is_heard(member):
    """A node that has just restarted can be up to date before the leader has heard from it."""
    return not member["unreachable_address"] and (member["last_contact_ms"] or 0) < 300


class ClockCase(OwnCase):
    def give_own_clock(self, node, seconds):
        """Restarts the node with a clock that is this far ahead. Returns a function that moves the clock."""
        plain = self.cluster.environment
        self.cluster.shift_clocks(seconds)
        path = self.cluster.environment["SHIFTED_CLOCK"]
        own = self.cluster.environment["SHIFTED_CLOCK"] = f"{path}-{node.number}"
        os.rename(path, own)
        node.restart()
        self.cluster.environment = plain

        def move(seconds, is_monotonic=False):
            with open(own, "r+b") as file:
                file.seek(8 * node.number if is_monotonic else 0)
                file.write(struct.pack("q", seconds))

        return move

    def lead(self, node):
        self.cluster.wait_converged()
        if (leader := self.cluster.leader()) is not node:
            self.until(lambda: all(map(is_heard, leader.call("cluster_status")["nodes"])))
            leader.call("cluster_transfer", {"id": node.number})
        self.assertIs(self.cluster.leader(), node)
        return self.connect(node)


class WrongClockTest(ClockCase):
    def stamp_ahead_ns(self, connection):
        connection.append({"stream": "Order-1", "events": [event()]})
        return self.read(connection, "Order-1", direction="backward", limit=1)["events"][0][2] - time.time_ns()

    def assert_stamps(self, connection):
        self.assertLess(abs(self.stamp_ahead_ns(connection)), SLACK_NS)

    def test_a_leader_that_starts_with_a_wrong_clock_stamps_the_time_of_the_others(self):
        self.give_own_clock(self.cluster[1], MONTH)
        leader = self.lead(self.cluster[1])
        self.assert_stamps(leader)
        future = {"stream": "Order-2", "events": [event()], "created": time.time_ns() + 86400 * 10**9}
        self.assert_error("INVALID_ARGUMENT", leader, "append", future, argument="created")

    def test_a_jump_counts_only_once_a_majority_has_made_it(self):
        move = {number: self.give_own_clock(self.cluster[number], 0) for number in (1, 2)}
        leader = self.lead(self.cluster[1])
        self.assert_stamps(leader)
        move[1](MONTH)
        self.assert_stamps(leader)
        move[1](0)
        self.assert_stamps(leader)
        move[2](MONTH)
        move[1](MONTH)
        self.until(lambda: abs(self.stamp_ahead_ns(leader) - MONTH * 10**9) < SLACK_NS)

    def test_retention_waits_for_the_clocks_of_the_others(self):
        move = self.give_own_clock(self.cluster[1], 0)
        leader = self.lead(self.cluster[1])
        for stream, max_age_s in (("Keep-1", 86400), ("Lose-1", 1)):
            self.append(leader, stream)
            leader.call("retention_put", {"stream": stream, "max_age_s": max_age_s})
        time.sleep(1)
        # After each jump a scan is due at once, while the readings of the other clocks are wrong.
        for months in range(1, 6):
            move(months * MONTH, is_monotonic=True)
            self.cluster[1].call("ping")
            time.sleep(0.03)
        self.until(lambda: not self.cluster.leader().call("read_stream", {"stream": "Lose-1"})["events"])
        self.assertEqual(len(self.cluster.leader().call("read_stream", {"stream": "Keep-1"})["events"]), 1)

    def test_a_node_with_a_fast_clock_dates_and_judges_by_the_clusters_clock(self):
        self.give_own_clock(self.cluster[1], MONTH)
        node = self.lead(self.cluster[1])
        self.append(node, "Order-1")
        node.call("stream_delete", {"stream": "Order-1"})
        self.assertIn("undelete_until", node.call("stream_info", {"stream": "Order-1"}))
        claim = node.call("claim", {"consumer": "c", "holder": "h", "ttl_ms": 10000})
        self.assertLess(abs(claim["expires"] - time.time_ns()), SLACK_NS)
        path = os.path.join(self.cluster.parent, "backup")
        node.call("backup", {"path": path})
        made = datetime.fromisoformat(verify(path)[1]["created"])
        self.assertLess(abs(made.timestamp() * 10**9 - time.time_ns()), SLACK_NS)

    def test_a_restarted_leader_learns_which_of_two_clocks_is_right(self):
        self.give_own_clock(self.cluster[2], -90 * 60)
        self.until(lambda: "cluster_time" in self.cluster[2].call("ping"))
        self.lead(self.cluster[3])
        self.cluster[3].stop()
        self.cluster[1].restart()
        self.cluster.wait_writable()
        self.assert_stamps(self.connect(self.cluster.leader()))

    def test_a_disputed_timestamp_ends_no_delay_or_age_limit_early_under_a_later_leader(self):
        first = self.lead(self.cluster[1])
        first.call("retention_put", {"category": "Session", "max_age_s": 3600})
        first.call("group_put", {"group": "timers", "query": [{"categories": ["Session"]}], "delay_ms": 900_000})
        self.append(first, "Session-old")
        for number in (1, 2, 3):
            self.cluster[number].stop()
        # Two idle hours later, one clock is 90 minutes behind, but not behind the log.
        move = [self.give_own_clock(self.cluster[1], 7200), self.give_own_clock(self.cluster[2], 1800)]
        self.cluster.wait_writable()
        self.append(self.connect(self.cluster.leader()), "Session-new")
        move.append(self.give_own_clock(self.cluster[3], 7200))
        leader = self.lead(self.cluster[3])

        def fetch():
            return [each[4] for each in leader.call("group_fetch", {"group": "timers", "lease": "a"})["events"]]

        self.until(lambda: not self.read(leader, "Session-old")["events"])
        self.assertEqual((len(self.read(leader, "Session-new")["events"]), fetch()), (1, []))
        for each in move:
            each(7200 + 1000)
        self.assertEqual(len(self.until(fetch)), 1)

    def test_a_clock_that_is_corrected_roughly_ends_no_delay_during_the_dispute(self):
        first = self.lead(self.cluster[1])
        first.call("group_put", {"group": "timers", "query": [{"categories": ["Sale"]}], "delay_ms": 900_000})
        for number in (1, 2, 3):
            self.cluster[number].stop()
        self.give_own_clock(self.cluster[1], 7200)
        correct = self.give_own_clock(self.cluster[2], 1800)
        self.cluster.wait_writable()
        leader = self.connect(self.cluster.leader())
        self.append(leader, "Sale-1")
        correct(7200 - 30)
        self.until(lambda: self.stamp_ahead_ns(leader) > 7000 * 10**9)
        self.assertEqual(leader.call("group_fetch", {"group": "timers", "lease": "a"})["events"], [])
        self.assertGreater(leader.call("group_get", {"group": "timers"})["lag_ms"], 900_000)

    def test_a_voter_without_a_raft_connection_settles_a_dispute(self):
        self.append(self.lead(self.cluster[1]), "Order-1")
        for number in (1, 2, 3):
            self.cluster[number].stop()
        self.give_own_clock(self.cluster[1], 7200)
        self.give_own_clock(self.cluster[2], 1800)
        self.cluster.wait_writable()
        leader, late = self.cluster.leader(), self.cluster[3]
        self.append(self.connect(leader), "Order-1")
        self.assertNotIn("cluster_time", leader.call("ping"))
        # As during a catch-up, the other nodes can reach only its client port.
        with open(late.conf) as file:
            kept = [line for line in file if not line.startswith(("peer-listen", "peer-advertise"))]
        elsewhere = late.peer_address.replace("127.0.0.1", "127.0.0.2")
        with open(late.conf, "w") as file:
            file.writelines([*kept, f"peer-listen = {elsewhere}\n", f"peer-advertise = {late.peer_address}\n"])
        self.give_own_clock(late, 7200)
        agreed_ns = self.until(lambda: leader.call("ping").get("cluster_time"))
        self.assertGreater(agreed_ns - time.time_ns(), SLACK_NS)

    def test_a_leader_whose_machine_was_paused_fires_no_timer_early(self):
        paused, other, absent = self.cluster.nodes.values()
        move = self.give_own_clock(other, 0)
        self.lead(paused).call("group_put", {"group": "timers", "query": "all", "delay_ms": 900_000})
        self.until(lambda: all("cluster_time" in node.call("ping") for node in (paused, other)))
        absent.stop()
        # Both clocks of the paused machine miss 90 minutes.
        other.pause()
        move(5400)
        move(5400, is_monotonic=True)
        other.resume()
        self.append(self.connect(), "Order-2")  # the leader reads the other clock only once per second
        self.until(lambda: "cluster_time" not in paused.call("ping"))
        self.cluster.wait_writable()
        self.append(self.connect(), "Order-1")
        self.give_own_clock(absent, 5400)
        leader = self.lead(other)
        self.assertGreater(self.stamp_ahead_ns(leader), SLACK_NS)
        self.assertEqual(leader.call("group_fetch", {"group": "timers", "lease": "a"})["events"], [])


class EveryApiTest(Calls, ClockCase):
    """Each function named `use_…` appends an event with a token, and returns the event's time in nanoseconds."""

    secure = True

    def use_native(self, node, token):
        with Connection(node.address, certificate=self.cluster.key) as connection:
            connection.call("hello", {"token": token})
            return self.append(connection, "Order-1")[0]["created"]

    def use_http(self, node, token, version=1):
        connection = Http(node, token, version=version)
        self.addCleanup(connection.close)
        connection.call("append", {"stream": "Order-1", "events": [{"type": "Placed", "data": {}}]})
        (last,) = connection.call("read_stream", {"stream": "Order-1", "direction": "backward", "limit": 1})["events"]
        return int(last["created"])

    def use_http2(self, node, token):
        return self.use_http(node, token, version=2)

    def use_grpc(self, node, token):
        self.grpc = Channel.to(node, authorization=f"Bearer {token}")
        self.addCleanup(self.grpc.close)
        self.written("Order-1", [proposed()])
        return int(pair(events_of(self.fetch("Order-1"))[-1], "created")) * 100

    def test_timestamps_and_token_expiry_follow_the_clusters_clock(self):
        node, uses = self.cluster[1], (self.use_native, self.use_http, self.use_http2, self.use_grpc)
        moves = [self.give_own_clock(each, 0) for each in self.cluster.nodes.values()]
        leader = self.lead(node)

        def make_token(name, seconds):
            expires = time.time_ns() + seconds * 10**9
            return leader.call("token_make", {"token": name, "grants": ["writer:*"], "expires": expires})["token"]

        valid, expired = make_token("valid", 86400), make_token("brief", 600)
        for move in moves:
            move(1200)
        self.until(lambda: self.is_rejected(self.use_native, node, expired))
        for seconds in (MONTH, -MONTH):
            moves[0](seconds)
            for use in uses:
                with self.subTest(use.__name__, seconds=seconds):
                    self.assertLess(abs(use(node, valid) - time.time_ns()), SLACK_NS)
                    self.assertTrue(self.is_rejected(use, node, expired))

    def is_rejected(self, use, node, token):
        try:
            use(node, token)
        except (RpcError, GrpcError) as error:
            self.assertIn("has expired", str(error))
            return True
        return False
