"""Runs `annal bench` on one node with a JWT and with a stored token, in turns."""

import json
import statistics
import unittest
from pathlib import Path

import test_tokens
from cluster import program

ROUNDS = 6


class Bench(test_tokens.TokenCase):
    def prepare(self):
        self.account["grants"] += ["operate"]

    def usage(self):
        """Returns the node's CPU time in microseconds, and its number of records."""
        threads = Path(f"/proc/{self.node.pid()}/task").glob("*/schedstat")
        return sum(int(one.read_text().split()[0]) for one in threads) / 1000, self.client.call("hello")["head"]

    def runTest(self):
        stored = self.client.call("token_make", {"token": "bench", "grants": self.account["grants"]})["token"]
        tokens, rates = {"JWT": self.token(), "stored": stored}, {"JWT": [], "stored": []}
        for turn in range(ROUNDS):
            for name in sorted(tokens, reverse=turn % 2 == 1):
                options = (
                    "--rows=append-64",
                    "--seconds=2",
                    "--output=json",
                    "--url",
                    self.url(f"token={tokens[name]}"),
                )
                before = self.usage()
                done = self.execute(program("annal"), "bench", "--yes", *options)
                self.assertEqual(done.returncode, 0, done.stderr)
                rates[name].append(json.loads(done.stdout)["rows"][0]["events_per_second"])
                cpu, count = (new - old for new, old in zip(self.usage(), before, strict=True))
                print(
                    f"{name}: {rates[name][-1]:,.0f} appends per second, {cpu / count:.2f} µs of CPU each", flush=True
                )
        print(f"ratio of the medians: {statistics.median(rates['JWT']) / statistics.median(rates['stored']):.2f}")


if __name__ == "__main__":
    unittest.main()
