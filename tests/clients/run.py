#!/usr/bin/env python3
"""Runs the cases of this folder against clients: `run.py [--client python]... [WORD]...`. With words, only cases whose
names have one of them. README.md says what cases and clients look like."""

import argparse
import glob
import json
import os
import subprocess
import sys
import time
import unittest

HERE = os.path.dirname(os.path.abspath(__file__))
ROOT = os.path.dirname(os.path.dirname(HERE))
sys.path[:0] = [HERE, os.path.join(ROOT, "tests", "system")]

import test_protocol  # noqa: E402
from annal_rpc import RpcError  # noqa: E402
from cluster import Cluster, program  # noqa: E402
from pages import LANGUAGES, PagesTest  # noqa: E402
from proxy import Proxy  # noqa: E402

ANY = "…"
ANSWER_SECONDS = 60
PYTHON_PATH = {"PYTHONPATH": os.path.join(ROOT, "client", "python"), "PYTHONDONTWRITEBYTECODE": "1"}
NODE_PATH = {"NODE_PATH": os.path.join(ROOT, "build", "typescript", "user", "node_modules")}
BIN_DIR = {"ANNAL_BIN_DIR": os.path.dirname(program("annal"))}
# How each client is started, with the address behind it.
CLIENTS = {
    "c": ([os.path.join(os.path.dirname(program("annal")), "client-c")], {}),
    "http": ([sys.executable, os.path.join(HERE, "http", "client.py")], {}),
    "python": ([sys.executable, os.path.join(HERE, "python", "client.py")], PYTHON_PATH),
    "tool": ([sys.executable, os.path.join(HERE, "tool", "client.py")], BIN_DIR),
    "typescript": (["node", os.path.join(HERE, "typescript", "client.js")], NODE_PATH),
}
LIBRARIES = {"c", "python", "typescript"}  # the others have only cases that name them


class Client:
    """A program that answers lines."""

    def __init__(self, name, url):
        command, environment = CLIENTS[name]
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
        self.process = subprocess.Popen([*command, url], text=True, env={**os.environ, **environment}, **pipes)

    def ask(self, **request):
        self.process.stdin.write(json.dumps(request) + "\n")
        self.process.stdin.flush()
        line = self.process.stdout.readline()
        if not line:
            raise AssertionError(f"the client ended with {self.process.wait()} at {request}")
        return json.loads(line)

    def close(self):
        self.process.kill()
        self.process.communicate()


class AsConnection:
    """A client where the examples of the protocol want a connection."""

    def __init__(self, client):
        self.client = client

    def call(self, method, params, _timeout):
        write = method.endswith(("_put", "_delete")) or method == "append" or method.startswith("cluster_")
        write = write and method != "cluster_status"
        params = test_protocol.from_wire(params)
        timeout = {"timeout_ms": params.pop("timeout_ms")} if "timeout_ms" in params else {}
        for _ in range(3):
            answer = self.client.ask(do="call", method=method, params=params, write=write, **timeout)
            # Where processors are busy, a client's own deadline can come before the answer that the page shows.
            if "no response from" not in answer.get("error", {}).get("message", ""):
                break
        if "error" in answer:
            del answer["error"]["outcome_unknown"]
            raise RpcError(answer["error"])
        return answer["result"]


class One:
    """A node behind a proxy, for all cases that want no more."""

    def __init__(self):
        self.cluster = Cluster(1).start()
        self.proxy = Proxy(self.cluster[1].address)

    def url(self):
        return f"annal://{self.proxy.address}?follow=off"

    def fault(self, name):
        if name == "freeze":
            self.proxy.flowing.clear()
        elif name == "lose_answer":
            self.proxy.lose_answers = 1
        elif name == "cut":
            self.proxy.cut()
        elif name == "restore":
            self.cluster[1].stop()
            self.cluster[1].wipe()
            self.cluster[1].restart()
            self.cluster.wait_writable()
        else:
            assert name == "thaw", name
            self.heal()

    def heal(self):
        self.proxy.flowing.set()

    def close(self):
        self.proxy.close()
        self.cluster.close()


class Three:
    """A cluster whose leader is struck."""

    def __init__(self):
        self.cluster = Cluster(3).start()
        self.struck = []

    def url(self):
        """The leader first, so that followers of events begin there."""
        leader = self.cluster.leader()
        others = [node for node in self.cluster.nodes.values() if node is not leader]
        return "annal://" + ",".join(node.address for node in [leader, *others])

    def fault(self, name):
        if name == "heal":
            self.heal()
            return
        leader = self.cluster.leader()
        if name == "remove_leader":
            self.cluster.wait_converged()  # a voter that was struck before is heard again
            self.remove(leader)
            return
        {"kill_leader": leader.kill, "pause_leader": leader.pause}[name]()
        self.struck.append(leader)

    def remove(self, node):
        """The leader may not have heard yet of one that was frozen before."""
        deadline = time.monotonic() + 30
        while True:
            try:
                self.cluster.followers()[0].call("cluster_remove", {"id": node.number, "timeout_ms": 30000}, 35)
                return
            except RpcError as error:
                if "has not responded" not in str(error) or time.monotonic() > deadline:
                    raise
            time.sleep(0.2)

    def heal(self):
        for node in self.struck:
            if node.pid() is None:
                node.restart()
            else:
                node.resume()
        self.struck.clear()

    def close(self):
        self.heal()
        self.cluster.close()


_stores = {}


def store(client, nodes):
    """Each client has stores of its own: the cases leave events, and a cluster that lacks a node."""
    if (client, nodes) not in _stores:
        close_stores()
        _stores[client, nodes] = {1: One, 3: Three}[nodes]()
    return _stores[client, nodes]


def close_stores():
    while _stores:
        _stores.popitem()[1].close()


def matches(wanted, found):
    """Maps may have more than is wanted."""
    if wanted == ANY:
        return True
    if isinstance(wanted, dict) and isinstance(found, dict):
        return all(name in found and matches(part, found[name]) for name, part in wanted.items())
    if isinstance(wanted, list) and isinstance(found, list):
        return len(wanted) == len(found) and all(map(matches, wanted, found))
    return type(wanted) is type(found) and wanted == found


def numbered(value, number):
    return json.loads(json.dumps(value).replace("#", str(number)))


class CaseTest(unittest.TestCase):
    def __init__(self, client, case):
        super().__init__("run_case")
        self.client = client
        self.case = case
        self.clients = {}

    def __str__(self):
        return f"{self.client}: {self.case['case']}"

    def run_case(self):
        if self.client not in self.case.get("clients", LIBRARIES):
            self.skipTest(f"{self.client} has no such thing")
        self.store = store(self.client, self.case.get("nodes", 1))
        needs = self.case.get("needs")
        if needs and needs not in self.store.cluster[1].call("hello"):
            self.skipTest(f"the node tells no {needs}")
        self.addCleanup(self.store.heal)
        for step in self.case["steps"]:
            if "fault" in step:
                self.store.fault(step["fault"])
                continue
            for number in range(step.get("repeat", 1)):
                self.do(numbered(step, number) if "repeat" in step else step)

    def ask(self, step):
        name = step.get("client", "a")
        if name not in self.clients:
            self.clients[name] = Client(self.client, self.store.url())
            self.addCleanup(self.clients[name].close)
        about_the_answer = ("client", "row", "result", "error", "within_ms", "eventually_ms", "lengths", "repeat")
        return self.clients[name].ask(**{key: part for key, part in step.items() if key not in about_the_answer})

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
            time.sleep(0.1)
            answer = self.ask(step)
        taken = (time.monotonic() - begun) * 1000
        self.assertTrue(self.is_so(step, answer), f"\nstep   {json.dumps(step)}\nanswer {json.dumps(answer)}")
        least, most = step.get("within_ms", (0, ANSWER_SECONDS * 1000))
        self.assertTrue(least <= taken <= most, f"{step} took {taken:.0f} ms")


class ProtocolTest(test_protocol.ProtocolTest):
    """The examples of the page, but for those of subscriptions, which the cases have."""

    def __init__(self, client):
        super().__init__("run_page")
        self.client = client

    def __str__(self):
        return f"{self.client}: the examples of docs/reference/protocol.md"

    def run_page(self):
        leader = self.cluster.leader().address
        client = Client(self.client, f"annal://{leader}")
        self.addCleanup(client.close)
        page = test_protocol.Page(AsConnection(client), self.places())
        for block in test_protocol.BLOCK.findall(self.page()):
            if "subscribe" not in block:
                with self.subTest(block=block):
                    page.run(block)


def cases():
    for path in sorted(glob.glob(os.path.join(HERE, "cases", "*.json"))):
        with open(path, encoding="utf-8") as file:
            yield from json.load(file)


def of_python():
    """What only the Python client has."""
    for name, value in PYTHON_PATH.items():
        os.environ[name] = value  # for what the tests start
    sys.path.insert(0, PYTHON_PATH["PYTHONPATH"])
    yield from each(unittest.defaultTestLoader.discover(os.path.join(HERE, "python")))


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
    """All clients but those that could not be built."""
    if os.path.isdir(NODE_PATH["NODE_PATH"]):
        return sorted(CLIENTS)
    print("typescript: skipped, it was not built: is there npm?", file=sys.stderr)
    return sorted(set(CLIENTS) - {"typescript"})


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--client", action="append", choices=sorted(CLIENTS))
    parser.add_argument("words", nargs="*")
    options = parser.parse_args()
    suite = unittest.TestSuite()
    for client in options.client or installed():
        named = [case for case in cases() if client in LIBRARIES or client in case.get("clients", ())]
        tests = [CaseTest(client, case) for case in named]
        tests += [ProtocolTest(client)] if client in LIBRARIES else []
        tests += [PagesTest(client)] if client in LANGUAGES else []
        tests += of_python() if client == "python" else []
        if client == "typescript":
            tests += map(OfTypeScript, sorted(glob.glob(os.path.join(HERE, "typescript", "*.test.js"))))
        suite.addTests(one for one in tests if not options.words or any(word in str(one) for word in options.words))
    try:
        result = unittest.TextTestRunner(verbosity=2).run(suite)
    finally:
        close_stores()
    return 0 if result.wasSuccessful() and result.testsRun else 1


if __name__ == "__main__":
    sys.exit(main())
