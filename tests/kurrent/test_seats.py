"""Races the programs in examples/kurrentdb/seats against annal's own clients, while leaders are killed.

Every seller is a process that reads one seat per line, and prints the seat and its owner."""

import os
import pathlib
import random
import re
import subprocess
import sys
import tempfile
import time
import unittest
from concurrent.futures import ThreadPoolExecutor

from servers import CLIENTS, HERE, ROOT, ClusterCase

# isort: split
from annal_rpc import STREAM, TAGS

EXAMPLES = pathlib.Path(ROOT, "examples", "kurrentdb", "seats")
ROUNDS, KILLS = 60, (10, 30, 50)
NATIVE_PYTHON = """
import sys, annal
store, customer = annal.connect(sys.argv[1]), sys.argv[2]
for seat in map(str.strip, sys.stdin):
    tags, owner = ["show:hamlet", f"seat:{seat}"], []
    def decision(sales):
        owner[:] = [sale.stream.removeprefix("Sale-") for sale in sales] or [customer]
        return None if sales else annal.new(f"Sale-{customer}", "SeatSold", {"seat": seat}, tags=tags)
    while True:
        try:
            store.decide(annal.query(categories="Sale", types="SeatSold", tags=tags), decision)
            break
        except annal.AnnalError as error:
            print("retrying:", repr(error), file=sys.stderr)
    print(seat, owner[0], flush=True)
"""
NATIVE_TYPESCRIPT = """
import { createInterface } from "node:readline";
import { connect } from "@annal/client";
const store = connect(process.argv[2]), customer = process.argv[3];
for await (const seat of createInterface({ input: process.stdin })) {
  const tags = ["show:hamlet", `seat:${seat}`];
  let owner;
  const decision = (sales) => {
    owner = sales[0]?.stream.slice("Sale-".length) ?? customer;
    return sales.length > 0 ? undefined : { stream: `Sale-${customer}`, type: "SeatSold", data: { seat }, tags };
  };
  const sell = () => store.decide({ categories: "Sale", types: "SeatSold", tags }, decision);
  while (await sell().then(() => false, (error) => (console.error("retrying:", error.message), true)));
  console.log(seat, owner);
}
await store.close();
"""


class Seats(ClusterCase):
    size = 3
    settings = ("election-timeout-ms=1500",)

    def setUp(self):
        self.work = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.pool = self.enterContext(ThreadPoolExecutor(8))

    def place(self, name, text, packages=None):
        """Writes a program into a directory of its own, from which Node.js finds the packages."""
        path = pathlib.Path(tempfile.mkdtemp(dir=self.work), name)
        path.write_text(text.replace("kurrentdb://127.0.0.1:7001?tls=false", self.url))
        if packages:
            (path.parent / "node_modules").symlink_to(os.path.join(packages, "node_modules"))
        return path

    def example(self, name, packages=None):
        return self.place(name, (EXAMPLES / name).read_text(), packages)

    def commands(self):
        self.output_of(os.path.join(HERE, "go", "go.sh"), "build", "-o", self.work / "go", self.example("main.go"))
        typescript = self.place("main.mjs", NATIVE_TYPESCRIPT, os.path.join(ROOT, "build", "typescript", "user"))
        return {
            "KurrentGo": [self.work / "go"],
            "KurrentPython": [sys.executable, self.example("main.py")],
            "KurrentNode": ["node", self.example("main.mjs", os.path.join(CLIENTS, "node"))],
            "Python": [sys.executable, "-c", NATIVE_PYTHON, self.cluster.url()],
            "TypeScript": ["node", typescript, self.cluster.url()],
        }

    def start(self, customer, command):
        environment = {**os.environ, "PYTHONPATH": os.path.join(ROOT, "client", "python")}
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True, "bufsize": 1}
        seller = self.enterContext(subprocess.Popen([*command, customer], env=environment, **pipes))
        self.addCleanup(seller.kill)
        return seller

    def offer(self, seat, sellers, meanwhile=lambda: None):
        """Returns the owner that all of the sellers report."""
        for seller in random.sample(sellers, len(sellers)):
            print(seat, file=seller.stdin)
        meanwhile()
        reports = set(self.pool.map(lambda seller: seller.stdout.readline(), sellers, timeout=300))
        self.assertEqual(len(reports), 1, reports)
        reported, owner = reports.pop().split()
        self.assertEqual(reported, seat)
        return owner

    def test_each_seat_is_sold_exactly_once(self):
        named = {customer: self.start(customer, command) for customer, command in self.commands().items()}
        sellers, owners = list(named.values()), {}
        # Each seller first wins a seat, which all others must then find.
        for customer, seller in named.items():
            seat = f"for{customer}"
            owners[seat] = self.offer(seat, [seller])
            self.assertEqual((owners[seat], self.offer(seat, sellers)), (customer, customer))
        for number in range(ROUNDS):
            if number not in KILLS:
                owners[f"A{number}"] = self.offer(f"A{number}", sellers)
                continue
            leader = self.cluster.leader()
            # The signal is sent directly, so that it arrives while the appends are in flight.
            pid, delay = leader.pid(), random.uniform(0, 0.005)
            owners[f"A{number}"] = self.offer(
                f"A{number}", sellers, lambda p=pid, d=delay: time.sleep(d) or os.kill(p, 9)
            )
            leader.restart()
            self.cluster.wait_converged()
        for seller in sellers:
            seller.stdin.close()
            self.assertEqual(seller.wait(120), 0)
        self.cluster.wait_converged()
        sales = [(one[STREAM], one[TAGS]) for one in self.cluster.read_all(self.cluster.leader())]
        self.assertEqual(sales, [(f"Sale-{owner}", ["show:hamlet", f"seat:{seat}"]) for seat, owner in owners.items()])

    def test_the_go_example_survives_an_outage(self):
        seller = self.start("KurrentGo", self.commands()["KurrentGo"])
        self.offer("before", [seller])
        self.cluster.stop()

        def end_outage():
            time.sleep(3)  # longer than the client's default discovery
            self.cluster.start()

        self.assertEqual(self.offer("during", [seller], end_outage), "KurrentGo")


class Guide(unittest.TestCase):
    def test_its_code_is_that_of_the_example(self):
        guide = pathlib.Path(ROOT, "docs", "guides", "kurrentdb-boundaries.md").read_text()
        blocks = re.findall(r"^```go\n(.*?)^```$", guide, re.M | re.S)
        self.assertTrue(blocks)
        for block in blocks:
            self.assertIn(block, (EXAMPLES / "main.go").read_text())


if __name__ == "__main__":
    unittest.main()
