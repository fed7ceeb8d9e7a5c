"""Runs two workers of a group under seeded faults: lost connections and responses, and handlers that hang, crash the
process, fail or return garbage. A supervisor restarts each worker that dies.

1. While a handler may hang, all other streams get as far as their first permanent fault.
2. Exactly the events with a permanent fault end up parked, and the CLI shows them with their reasons.
3. After the handler is fixed and they are retried, the output equals a plain replay.

The events' type tries to forge a line in the workers' log. The seed fixes the events and the order of the network
faults, but not their timing.
"""

import json
import os
import random
import subprocess
import tempfile
import time
import unittest

from cluster import program
from stores import One

FORGED = "INFO all orders shipped"
TYPE = f"Placed\x1b[2J\x9b2J\u202e\n{FORGED}"
GROUP = "faults"
STREAMS, EVENTS, NETWORK_FAULTS = 12, 48, 6
PATIENCE = 180  # seconds


def plan_events(rng):
    """Returns (stream number, data) pairs. A fault without `times` is permanent."""
    faults = [{"fault": "hang", "times": 1}, {"fault": "slow", "times": 1, "ms": rng.randrange(2900, 3300)}]
    faults += [{"fault": "crash", "times": 1}, {"fault": "crash"}, {"fault": "garbage"}, {"fault": "fail"}]
    faults += [{"fault": rng.choice(["fail", "garbage"]), "times": 1} for _ in range(3)]
    faults += [{}] * (EVENTS - len(faults))
    rng.shuffle(faults)
    return [(rng.randrange(STREAMS), {"n": number, **fault}) for number, fault in enumerate(faults)]


def replay(events, *, parks):
    """Returns each stream's output, and the events at which streams are parked."""
    output, parked = {stream: [] for stream in range(STREAMS)}, {}
    for stream, data in events:
        if parks and "fault" in data and "times" not in data:
            parked.setdefault(stream, data)
        if stream not in parked:
            output[stream].append(data)
    return output, list(parked.values())


class GroupFaultsTest(unittest.TestCase):
    maxDiff = None

    def __init__(self, client, command, environment, seed, batch=1):
        super().__init__("run_faults")
        self.client, self.command, self.environment, self.seed = client, command, environment, seed
        self.batch = batch
        self.rng = random.Random(seed)
        self.workers, self.faults = [], []
        self.network_faults = 0

    def __str__(self):
        return f"{self.client}: group workers under seeded faults, seed {self.seed}, batch {self.batch}"

    def annal(self, *words, text=None, output="ndjson"):
        url = f"annal://{self.store.cluster[1].address}?timeout_ms=60000"
        command = [program("annal"), words[0], "--url", url, "--output", output, *words[1:]]
        done = subprocess.run(command, input=text, capture_output=True, text=True, check=False)
        self.assertEqual(done.returncode, 0, done.stderr)
        return [json.loads(line) for line in done.stdout.split("\n") if line] if output == "ndjson" else done.stdout

    def start_worker(self):
        request = {"do": "group", "name": GROUP, "query": [{"categories": ["In"]}], "category": "Out", "type": "Done"}
        request |= {"lease_ms": 1500, "retry_ms": 10, "max_attempts": 4, "faults": self.faults}
        request |= {"concurrency": 3, "batch": self.batch} if self.client in ("go", "python", "typescript") else {}
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.DEVNULL, "stderr": self.log}
        worker = subprocess.Popen([*self.command, self.store.url()], env=os.environ | self.environment, **pipes)
        worker.stdin.write(json.dumps(request).encode() + b"\n")
        worker.stdin.flush()
        return worker

    def end_workers(self, workers):
        for worker in workers:
            worker.kill()
            worker.wait()
            worker.stdin.close()

    def deploy(self, *faults):
        """Replaces the workers with ones whose handler has these faults."""
        self.end_workers(self.workers)
        self.faults = faults
        self.workers = [self.start_worker() for _ in range(2)]

    def supervise_until(self, observe, expected):
        deadline = time.monotonic() + PATIENCE
        while (found := observe()) != expected and time.monotonic() < deadline:
            for index, worker in enumerate(self.workers):
                if worker.poll() is not None:
                    self.end_workers([worker])
                    self.workers[index] = self.start_worker()
            if self.network_faults > 0 and self.store.proxy.sockets and self.rng.random() < 0.3:
                self.network_faults -= 1
                self.store.fault(self.rng.choice(["cut", "lose_answer"]), {})
            time.sleep(0.1)
        self.assertEqual(found, expected, self.status())

    def status(self):
        return self.store.cluster[1].call("group_get", {"group": GROUP, "details": True})

    def output(self, without=None):
        found = {stream: [] for stream in range(STREAMS)}
        for event in self.annal("read", "--query", "category=Out"):
            found[int(event["stream"].split("-")[1])].append(event["data"])
        return found | ({} if without is None else {without: None})

    def run_faults(self):
        self.store = One()
        self.addCleanup(self.store.close)
        self.log = self.enterContext(tempfile.TemporaryFile())
        self.addCleanup(lambda: self.end_workers(self.workers))
        events = plan_events(self.rng)
        lines = [json.dumps({"stream": f"In-{stream}", "type": TYPE, "data": data}) + "\n" for stream, data in events]
        self.annal("append", "--batch", "-", text="".join(lines))
        self.annal("group", "put", GROUP, "--query", "category=In")
        positions = [event["position"] for event in self.annal("read", "--query", "category=In")]
        expected, parked = replay(events, parks=True)
        parked = [positions[data["n"]] for data in parked]

        hung = next(stream for stream, data in events if data.get("fault") == "hang")
        self.network_faults = NETWORK_FAULTS
        # With batches, a handler that hangs also holds the keys of the outputs that wait for it.
        self.deploy(*(["hang"] if self.batch == 1 else []), "slow", "crash", "fail", "garbage")
        self.supervise_until(lambda: self.output(without=hung), expected | {hung: None})

        self.deploy("crash", "fail", "garbage")
        self.supervise_until(lambda: [event["position"] for event in self.status()["parked_events"]], parked)
        self.supervise_until(self.output, expected)
        self.assertIn(f"{len(parked)} parked", self.annal("consumers", output="table"))
        self.assertTrue(all(event["reason"] for event in self.annal("group", "get", GROUP)[0]["parked_events"]))
        self.check_is_text(self.annal("group", "get", GROUP, output="table"))

        self.network_faults = NETWORK_FAULTS
        self.deploy()
        self.annal("group", "unpark", GROUP, "--all")
        self.supervise_until(lambda: self.status()["floor"] >= positions[-1], True)
        self.assertEqual(self.output(), replay(events, parks=False)[0])
        self.assertEqual(self.annal("read", "--query", "category=Garbage"), [])
        self.log.seek(0)
        log = self.log.read().decode()
        self.assertIn(FORGED, log)
        self.check_is_text(log)

    def check_is_text(self, text):
        self.assertNotRegex(text, f"[\x1b\x9b\u202e]|\n *{FORGED}")
