#!/usr/bin/env python3
"""Runs the cases in this directory against clients: `run.py [--client python]... [WORD]...`. With words, runs only the
tests whose names contain one of them. README.md describes cases and drivers.

Each file of cases or tests is one job per client, with its own cluster. Jobs spend most of their time waiting for
timeouts, so several run at once."""

import argparse
import concurrent.futures
import functools
import glob
import io
import json
import multiprocessing
import os
import select
import subprocess
import sys
import time
import unittest

HERE = os.path.dirname(os.path.abspath(__file__))
ROOT = os.path.dirname(os.path.dirname(HERE))
sys.path[:0] = [HERE, os.path.join(ROOT, "tests", "system")]

from annal_rpc import RpcError  # noqa: E402
from cluster import program  # noqa: E402
from forked import Forked  # noqa: E402
from group_faults import GroupFaultsTest  # noqa: E402
from own_writes import OwnWritesTest  # noqa: E402
from pages import LANGUAGES, PagesTest  # noqa: E402
from stores import One, Secure, Three  # noqa: E402
from write_order import WriteOrderTest  # noqa: E402

# isort: split
import test_protocol  # noqa: E402 (from a directory that `cluster` adds to the path)

ANY = "…"
ANSWER_SECONDS = 60
JOBS = 5
ABOUT_THE_STEP = {"client", "row", "result", "error", "within_ms", "eventually_ms", "lengths", "repeat", "save"}
PYTHON_PATH = {"PYTHONPATH": os.path.join(ROOT, "client", "python"), "PYTHONDONTWRITEBYTECODE": "1"}
SYSTEM_PATH = {"PYTHONPATH": os.path.join(ROOT, "tests", "system"), "PYTHONDONTWRITEBYTECODE": "1"}
NODE_PATH = {"NODE_PATH": os.path.join(ROOT, "build", "typescript", "user", "node_modules")}
BIN_DIR = {"ANNAL_BIN_DIR": os.path.dirname(program("annal"))}
# How each client is started, with the address behind it.
CLIENTS = {
    "c": ([os.path.join(os.path.dirname(program("annal")), "client-c")], {}),
    "go": ([os.path.join(ROOT, "build", "go", "driver")], {"GORACE": "halt_on_error=1"}),
    "http": ([sys.executable, os.path.join(HERE, "http", "client.py")], {**SYSTEM_PATH, "HTTP_VERSION": "1"}),
    "http2": ([sys.executable, os.path.join(HERE, "http", "client.py")], {**SYSTEM_PATH, "HTTP_VERSION": "2"}),
    "python": ([sys.executable, os.path.join(HERE, "python", "client.py")], PYTHON_PATH),
    "tool": ([sys.executable, os.path.join(HERE, "tool", "client.py")], BIN_DIR),
    "typescript": (["node", os.path.join(HERE, "typescript", "client.js")], NODE_PATH),
}
LIBRARIES = {"c", "go", "python", "typescript"}  # the others have only cases that name them


class Client:
    """A program that answers lines."""

    def __init__(self, name, url, variables=None):
        command, environment = CLIENTS[name]
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
        environment = {**os.environ, **environment, **(variables or {})}
        if command[0] == sys.executable and not variables:  # a library may read the variables when it is loaded
            self.process = Forked(command[1], url, environment)
        else:
            self.process = subprocess.Popen([*command, url], text=True, env=environment, **pipes)

    def ask(self, **request):
        self.process.stdin.write(json.dumps(request) + "\n")
        self.process.stdin.flush()
        if not select.select([self.process.stdout], [], [], ANSWER_SECONDS)[0]:
            raise AssertionError(f"no response within {ANSWER_SECONDS} s to {request}")
        line = self.process.stdout.readline()
        if not line:
            raise AssertionError(f"the client ended with {self.process.wait()} at {request}")
        return json.loads(line)

    def close(self):
        self.process.kill()
        self.process.wait()
        self.process.stdin.close()
        self.process.stdout.close()


class AsConnection:
    """A client where the examples of the protocol want a connection."""

    def __init__(self, client):
        self.client = client

    def call(self, method, params, _timeout):
        write = method.endswith(("_put", "_delete")) or method == "append" or method.startswith("cluster_")
        write = write and method != "cluster_status"
        params = test_protocol.from_wire(params)
        timeout = {"timeout_ms": params.pop("timeout_ms")} if "timeout_ms" in params else {}
        answer = self.client.ask(do="call", method=method, params=params, write=write, **timeout)
        if error := answer.get("error"):
            outcome = "unknown" if error.pop("outcome_unknown") else "none"
            # The client's own timeout may come first. It must state the same outcome as the node's.
            raise RpcError({**error, "outcome": outcome} if error["code"] == "TIMEOUT" else error)
        return answer["result"]


_stores = {}


def store_for(case):
    """Returns the cluster that the cases of this job share."""
    kind = Three if case.get("nodes") == 3 else Secure if case.get("secure") else One
    if kind not in _stores:
        _stores[kind] = kind()
    return _stores[kind]


def matches(wanted, found):
    """Maps may have more keys than expected, and "…text…" matches any string that contains the text."""
    if wanted == ANY:
        return True
    if isinstance(wanted, str) and wanted.startswith(ANY) and wanted.endswith(ANY):
        return isinstance(found, str) and wanted.strip(ANY) in found
    if isinstance(wanted, dict) and isinstance(found, dict):
        return all(name in found and matches(part, found[name]) for name, part in wanted.items())
    if isinstance(wanted, list) and isinstance(found, list):
        return len(wanted) == len(found) and all(map(matches, wanted, found))
    return type(wanted) is type(found) and wanted == found


def numbered(value, number):
    return json.loads(json.dumps(value).replace("#", str(number)))


def resolved(value, saved):
    """Replaces each "@NAME.KEY" with that field of the result that an earlier step saved as NAME."""
    if isinstance(value, dict):
        return {key: resolved(part, saved) for key, part in value.items()}
    if isinstance(value, list):
        return [resolved(part, saved) for part in value]
    if isinstance(value, str) and value.startswith("@"):
        name, key = value[1:].split(".")
        return saved[name][key]
    return value


class CaseTest(unittest.TestCase):
    def __init__(self, client, case):
        super().__init__("run_case")
        self.client = client
        self.case = case
        self.clients = {}
        self.saved = {"large": {"text": "x" * 400_000}}

    def __str__(self):
        return f"{self.client}: {self.case['case']}"

    def run_case(self):
        self.store = store_for(self.case)
        needs = self.case.get("needs")
        if needs and needs not in self.store.cluster[1].call("hello"):
            self.skipTest(f"the node tells no {needs}")
        self.addCleanup(self.store.heal)
        for step in self.case["steps"]:
            if "fault" in step:
                self.store.fault(step["fault"], step)
            elif "connect" in step:
                self.connect(step["connect"], step)
            elif "server_name" in step:
                self.assertEqual(self.store.proxy.server_name(), step["server_name"])
            else:
                for number in range(step.get("repeat", 1)):
                    self.do(resolved(numbered(step, number) if "repeat" in step else step, self.saved))

    def connect(self, name, step):
        url = self.store.account_url(name, step["grants"], step.get("user")) if "grants" in step else self.store.url()
        url = step["url"].format(**self.store.places()) if "url" in step else url
        variables = {key: value.format(**self.store.places()) for key, value in step.get("env", {}).items()}
        self.clients[name] = Client(self.client, url, variables)
        self.addCleanup(self.clients[name].close)

    def ask(self, step):
        name = step.get("client", "a")
        if name not in self.clients:
            self.connect(name, {})
        return self.clients[name].ask(**{key: part for key, part in step.items() if key not in ABOUT_THE_STEP})

    def is_so(self, step, answer):
        if "error" in step:
            return matches(step["error"], answer.get("error"))
        found = answer.get("result")
        lengths = step.get("lengths", {}).items()
        return (
            "result" in answer
            and matches(step.get("result", ANY), found)
            and all(len(found[name]) == length for name, length in lengths)
        )

    def do(self, step):
        begun = time.monotonic()
        answer = self.ask(step)
        while not self.is_so(step, answer) and (time.monotonic() - begun) * 1000 < step.get("eventually_ms", 0):
            time.sleep(0.05)
            answer = self.ask(step)
        taken = (time.monotonic() - begun) * 1000
        self.assertTrue(self.is_so(step, answer), f"\nstep   {json.dumps(step)}\nanswer {json.dumps(answer)}")
        least, most = step.get("within_ms", (0, ANSWER_SECONDS * 1000))
        self.assertTrue(least <= taken <= most, f"{step} took {taken:.0f} ms")
        if "save" in step:
            self.saved[step["save"]] = answer["result"]


class ProtocolTest(test_protocol.ProtocolTest):
    """The examples of the page, but for those of subscriptions, which the cases have."""

    def __init__(self, client):
        super().__init__("run_page")
        self.client = client

    def __str__(self):
        return f"{self.client}: the examples of docs/reference/protocol.md"

    def run_page(self):
        leader = self.cluster.leader().address
        client = Client(self.client, f"annal://{leader}?timeout_ms=50000")
        self.addCleanup(client.close)
        page = test_protocol.Page(AsConnection(client), self.places())
        for block in test_protocol.BLOCK.findall(self.page()):
            if "subscribe" not in block:
                with self.subTest(block=block):
                    page.run(block)


def case_jobs(client):
    name = "http" if client == "http2" else client
    for path in sorted(glob.glob(os.path.join(HERE, "cases", "*.json"))):
        with open(path, encoding="utf-8") as file:
            yield [CaseTest(client, case) for case in json.load(file) if name in case.get("clients", LIBRARIES)]


def python_jobs():
    """Yields the tests that only the Python client has, file by file."""
    os.environ.update(PYTHON_PATH)  # for the programs that the tests start
    sys.path.insert(0, PYTHON_PATH["PYTHONPATH"])
    for module in unittest.defaultTestLoader.discover(os.path.join(HERE, "python")):
        yield list(each(module))


class OfTypeScript(unittest.TestCase):
    """What only the TypeScript client has: a file of tests for Node.js."""

    def __init__(self, path):
        super().__init__("run_file")
        self.path = path

    def __str__(self):
        return f"typescript: {os.path.relpath(self.path, HERE)}"

    def run_file(self):
        command = ["node", "--test", self.path]
        ended = subprocess.run(command, env={**os.environ, **NODE_PATH}, text=True, capture_output=True)
        self.assertEqual(ended.returncode, 0, ended.stdout + ended.stderr)


def each(suite):
    for part in suite:
        yield from each(part) if isinstance(part, unittest.TestSuite) else [part]


def installed():
    """All clients but those that could not be built. Go needs a toolchain, so it runs only by name."""
    if os.path.isdir(NODE_PATH["NODE_PATH"]):
        return sorted(set(CLIENTS) - {"go"})
    print("typescript: skipped, it was not built: is there npm?", file=sys.stderr)
    return sorted(set(CLIENTS) - {"go", "typescript"})


def jobs_of(client, seed):
    yield from case_jobs(client)
    if client in LIBRARIES:
        yield [ProtocolTest(client)]
    if not client.startswith("http"):
        yield [GroupFaultsTest(client, *CLIENTS[client], seed)]
        if client in LANGUAGES:
            yield [GroupFaultsTest(client, *CLIENTS[client], seed, batch=8)]
        ways = ["through_functions", "through_call", "after_a_fetch"] if client in LIBRARIES else ["through_commands"]
        yield [OwnWritesTest(client, functools.partial(Client, client), way) for way in ways]
    if client in LANGUAGES:
        yield [PagesTest(client)]
        yield [WriteOrderTest(client, functools.partial(Client, client))]
    if client == "python":
        yield from python_jobs()
    if client == "typescript":
        yield from ([OfTypeScript(path)] for path in sorted(glob.glob(os.path.join(HERE, "typescript", "*.test.js"))))


_jobs = []  # the workers inherit it


def is_long(job):
    """Returns whether the job waits for elections. Such jobs start first, so that they do not run alone at the end."""
    return any(isinstance(test, CaseTest) and test.case.get("nodes") == 3 for test in job)


def run_job(number):
    """Returns the names of the job's failed tests, the number of skipped tests, and its report."""
    report = io.StringIO()
    try:
        result = unittest.TextTestRunner(report, verbosity=2).run(unittest.TestSuite(_jobs[number]))
    finally:
        while _stores:
            _stores.popitem()[1].close()
    return [str(test) for test, _ in result.failures + result.errors], len(result.skipped), report.getvalue()


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--client", action="append", choices=sorted(CLIENTS))
    parser.add_argument("--jobs", type=int, default=JOBS)
    parser.add_argument("--seed", type=int, default=1, help="for the tests with seeded faults")
    parser.add_argument("words", nargs="*")
    options = parser.parse_args()
    os.environ.pop("NODE_EXTRA_CA_CERTS", None)  # no test needs them, and parsing them triples Node.js's startup time
    for client in options.client or installed():
        for job in jobs_of(client, options.seed):
            chosen = [test for test in job if not options.words or any(word in str(test) for word in options.words)]
            _jobs.extend([chosen] if chosen else [])
    _jobs.sort(key=lambda job: not is_long(job))
    begun, failures, skipped = time.monotonic(), [], 0
    with concurrent.futures.ProcessPoolExecutor(options.jobs, multiprocessing.get_context("fork")) as pool:
        for done in concurrent.futures.as_completed([pool.submit(run_job, number) for number in range(len(_jobs))]):
            failed, skips, report = done.result()
            print(report if failed else report.rsplit("\n\n---", 1)[0], flush=True)
            failures += failed
            skipped += skips
    for name in failures:
        print("failed:", name)
    print(f"Ran {sum(map(len, _jobs))} tests in {time.monotonic() - begun:.3f}s\n")
    if failures or not _jobs:
        print(f"FAILED (failures={len(failures)}, skipped={skipped})")
        return 1
    print(f"OK (skipped={skipped})" if skipped else "OK")
    return 0


if __name__ == "__main__":
    sys.exit(main())
