"""Joined pages, and the CLI's iterator over them, show each account exactly what it may see."""

import json
import random
import subprocess

import msgpack
from annal_rpc import event
from cluster import program
from test_login import LoginCase
from test_tool import Tool

STREAMS = [f"{category}-{number}" for category in ("Order", "Secret") for number in range(4)]


class JoinedPagesTest(Tool, LoginCase):
    def fill(self):
        """Returns the stream and data of each event that can be read, by position."""
        chance, model = random.Random(1), {}
        leader = self.cluster.leader()
        for _ in range(80):
            stream = chance.choice(STREAMS[:4] if chance.random() < 0.9 else STREAMS)
            data = [b"%d" % chance.getrandbits(chance.choice((8, 900))) for _ in range(100)]
            result = leader.call("append", {"stream": stream, "events": [event(data=one) for one in data]})
            model |= {result["first_position"] + at: (stream, one) for at, one in enumerate(data)}
        erased = [position for position in chance.sample(sorted(model), 40) if model[position][0] != "Order-3"]
        leader.call("erase", {"positions": erased, "fields": ["data"]})
        leader.call("stream_delete", {"stream": "Order-3", "expected_version": "any"})
        self.cluster.wait_converged()
        model |= {position: (model[position][0], b"") for position in erased}
        return {position: one for position, one in model.items() if one[0] != "Order-3"}

    def read_joined(self, connection):
        found, page = [], {"next": 1, "end": False}
        while not page["end"]:
            params = {"from": page["next"], "limit": 700, "marks": True}
            page = connection.call("read_all", {**params, "joined": True})
            unpacker = msgpack.Unpacker()
            unpacker.feed(page["events"])
            events = list(unpacker)
            self.assertEqual(page["count"], len(events))
            self.assertEqual(page["erased"], [one[0] for one in events if one[6] == b""])
            found += [(one[0], (one[4], one[6])) for one in events]
        return found

    def read_while_nodes_restart(self, url):
        """The pipe holds the CLI back, so that it loses its node between two pages."""
        command = [program("annal"), "read", "--all", "-o", "ndjson"]
        pipe = subprocess.PIPE
        with subprocess.Popen(command, stdout=pipe, stderr=pipe, env=self.environment(url)) as reader:
            lines = [reader.stdout.readline() for _ in range(1200)]
            for node in (1, 2, 3):
                self.cluster[node].kill()
                self.cluster[node].restart()
            lines += reader.stdout.readlines()
            notes = reader.stderr.read()
        self.assertEqual(reader.returncode, 0, notes)
        return list(map(json.loads, lines))

    def test_deleted_erased_and_unauthorized_events_are_withheld(self):
        model = self.fill()
        for grant, prefix in (("read:*", ""), ("read:Order-*", "Order-")):
            token = self.good("token", "make", f"reader{len(prefix)}", grant).json()["token"]
            expected = [item for item in sorted(model.items()) if item[1][0].startswith(prefix)]
            self.assertEqual(self.read_joined(self.log_in(self.cluster.leader().address, token=token)), expected)
            lines = self.read_while_nodes_restart(f"annals://{token}@{self.cluster.url().split('@')[1]}")
            shown = [(line["position"], (line["stream"], str(line.get("data", "")).encode())) for line in lines]
            self.assertEqual(shown, expected)
