"""A clock dispute does not reach back over the time in which the cluster had one voter."""

from test_wrong_clock import ClockCase


class SingleVoterDisputeTest(ClockCase):
    def test_a_timer_of_the_single_voter_fires_during_a_later_dispute(self):
        move = self.give_own_clock(self.cluster[1], 0)
        self.give_own_clock(self.cluster[2], 15000)
        leader = self.lead(self.cluster[1])
        # With an older reading of that clock, the log would later prove it wrong, and there would be no dispute.
        self.until(lambda: "peer=2 ahead_ms=1" in self.cluster[1].log_text())
        self.until(lambda: "cluster_time" in leader.call("ping"))
        self.append(leader, "Order-1")
        for number in (2, 3):
            leader.call("cluster_assign", {"id": number, "role": "standby"})
        self.cluster[3].stop()
        move(7200)
        self.until(lambda: self.is_ahead(leader, 7000))
        self.append(leader, "Sale-1")

        # If node 2 could ask the leader for the time, its next ping response would settle the dispute.
        unused = f"127.0.0.1:{self.cluster.base_port + 9}"
        leader.call("cluster_move", {"id": 1, "peer_address": self.cluster[1].peer_address, "client_address": unused})
        self.until(lambda: "cluster_time" not in self.cluster[2].call("ping"))
        move(14400)
        self.until(lambda: self.is_ahead(leader, 14000))
        leader.call("cluster_assign", {"id": 2, "role": "voter"})
        self.until(lambda: self.is_ahead(leader, 14000) and "clocks disagree" in self.cluster[1].log_text())
        leader.call("group_put", {"group": "timers", "query": [{"categories": ["Sale"]}], "delay_ms": 900_000})
        fetched = self.until(lambda: leader.call("group_fetch", {"group": "timers", "lease": "a"})["events"])
        self.assertEqual(len(fetched), 1)

    def is_ahead(self, leader, seconds):
        """Appends an event, and returns whether its timestamp is this far after that of the first one."""
        self.append(leader, "Order-1")
        first, *_, last = self.read(leader, "Order-1", limit=10000)["events"]
        return last[2] - first[2] > seconds * 10**9
