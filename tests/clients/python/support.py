"""What the tests of the Python client share: a node for each test class, and waiting for conditions."""

import importlib.util
import logging
import os
import re
import threading
import time
import unittest
from concurrent.futures import Future
from unittest import mock
from uuid import uuid4

import annal
import annal.testing

ROOT = os.path.abspath(os.path.join(os.path.dirname(__file__), "..", "..", ".."))
PATIENCE = 60  # seconds


def example(name):
    spec = importlib.util.spec_from_file_location(name, os.path.join(ROOT, "examples", name + ".py"))
    module = importlib.util.module_from_spec(spec)
    spec.loader.exec_module(module)
    return module


def in_thread(work):
    """Return a Future for the result of work()."""
    future = Future()

    def run():
        try:
            future.set_result(work())
        except BaseException as error:
            future.set_exception(error)

    threading.Thread(target=run, daemon=True).start()
    return future


def diagnosis(store):
    """Return the error of a client whose URL is unusable, once the client has heard anything from that address.

    Only a call's timeout reveals the error. A call that ends before the address has reacted is not a result."""
    deadline = time.monotonic() + PATIENCE
    while True:
        try:
            store.head(timeout=0.5)
        except annal.AnnalError as error:
            if not re.search("no response|does not respond|not tried", str(error)) or time.monotonic() > deadline:
                return str(error)
        else:
            raise AssertionError("the call succeeded")


def assert_claim_is_released(store, name):
    """Take a consumer's claim, long before one of ten minutes would expire."""
    deadline = time.monotonic() + PATIENCE
    while True:
        try:
            store.call("claim", {"consumer": name, "holder": "the next", "ttl_ms": 1000}, write=True)
            return
        except annal.ClaimHeld:
            assert time.monotonic() < deadline, f"the claim of {name} is still held"
            time.sleep(0.1)


def skip_time(case, seconds):
    """Move the clock that the library reads ahead, until the test ends."""
    earlier = annal._clock.now
    case.enterContext(mock.patch("annal._clock.now", lambda: earlier() + seconds))


class Collector(logging.Handler):
    def __init__(self):
        super().__init__()
        self.lines = []

    def emit(self, record):
        self.lines.append(record.getMessage())


class NodeCase(unittest.TestCase):
    """`name` is unique to the test, and `logged` collects the client's log."""

    @classmethod
    def setUpClass(cls):
        cls.url = cls.enterClassContext(annal.testing.node()) + f"?timeout_ms={PATIENCE}000"

    def setUp(self):
        collector, logger = Collector(), logging.getLogger("annal")
        logger.addHandler(collector)
        self.addCleanup(logger.removeHandler, collector)
        self.logged = collector.lines
        self.enterContext(mock.patch("annal._consumers._consumer.IDLE_SECONDS", 0.05))
        self.name = uuid4().hex
        self.stream = f"In-{self.name}"
        self.query = annal.query(streams=self.stream)
        self.store = self.connect()

    def connect(self, url=None, **options):
        return self.enterContext(annal.connect(url or self.url, **options))

    def short_claims(self, seconds=1.0):
        self.enterContext(mock.patch("annal._consumers._claim.CLAIM_SECONDS", seconds))

    def append(self, *values):
        """Append one event to the test's stream for each value. Returns the last position."""
        return self.store.append([annal.new(self.stream, "T", value) for value in values]).position

    def until(self, condition):
        deadline = time.monotonic() + PATIENCE
        while not condition():
            self.assertLess(time.monotonic(), deadline, self.logged)
            time.sleep(0.01)
