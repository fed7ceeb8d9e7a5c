"""The Python client on Windows. run.py names the nodes in PLAIN_URL and SECURE_URL."""

import asyncio
import os
import socket
import sqlite3
import sys
import tempfile
import threading
import unittest
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from uuid import uuid4

import annal
from annal import new, query

PATIENCE = 120  # seconds
URL = os.environ["PLAIN_URL"] + f"?timeout_ms={PATIENCE}000"


class Values(annal.SqliteModel):
    schema = "CREATE TABLE IF NOT EXISTS seen (stream TEXT, value INTEGER)"
    tables = ["seen"]
    on_removal = "replay"

    def apply(self, tx, event):
        tx.execute("INSERT INTO seen VALUES (?, ?)", (event.stream, event.data))


class FlowsTest(unittest.TestCase):
    def setUp(self):
        self.assertEqual(sys.platform, "win32")
        self.name = uuid4().hex
        self.stream = f"In-{self.name}"
        self.query = query(streams=self.stream)
        self.store = self.enterContext(annal.connect(URL))

    def values(self, stream):
        return [event.data for event in self.store.read(stream)]

    def test_appends_reads_and_decisions(self):
        self.store.append(new(self.stream, "T", "Zoë"), expect="no_stream")
        with self.assertRaises(annal.WrongExpectedVersion):
            self.store.append(new(self.stream, "T", 0), expect="no_stream")
        self.store.decide(self.query, lambda events: new(self.stream, "T", len(events)))
        self.assertEqual(self.values(self.stream), ["Zoë", 1])

    def test_tls(self):
        with annal.connect(os.environ["SECURE_URL"] + f"&timeout_ms={PATIENCE}000") as store:
            store.append(new(self.stream, "T", "x" * 500_000))
            self.assertEqual([len(event.data) for event in store.read(self.stream)], [500_000])

    def test_threads_append_while_another_leaves_its_subscriptions(self):
        stop = threading.Event()

        def write():
            count = 0
            while not stop.is_set():
                self.store.append(new(self.stream, "T"))
                count += 1
            return count

        with ThreadPoolExecutor(2) as pool:
            writers = [pool.submit(write) for _ in range(2)]
            try:
                for _ in range(100):
                    for batch in self.store.follow(f"Other-{self.name}"):
                        if batch.live:
                            break
            finally:
                stop.set()
        self.assertEqual(sum(writer.result() for writer in writers), self.store.count(self.query))

    def test_a_consumer_and_a_read_model(self):
        path = os.path.join(self.enterContext(tempfile.TemporaryDirectory()), "model.db")
        out = f"Out-{self.name}"
        with closing(Values(path)) as model, ThreadPoolExecutor(1) as pool, annal.connect(URL) as worker:
            worker.process(out, self.query)(lambda event: new(out, "T", event.data * 2))
            worker.read_model(self.name, self.query, model)
            running = pool.submit(worker.run)
            position = self.store.append([new(self.stream, "T", value) for value in (1, 2, 3)]).position
            for consumer in (out, self.name):
                self.store.checkpoint_wait(consumer, position, timeout=PATIENCE)
        running.result()
        self.assertEqual(self.values(out), [2, 4, 6])
        with closing(sqlite3.connect(path)) as database:
            self.assertEqual(database.execute("SELECT value FROM seen").fetchall(), [(1,), (2,), (3,)])

    def test_asyncio(self):
        async def flow():
            async with annal.AsyncClient(URL) as store:
                await store.append(new(self.stream, "T", 7))
                async for batch in store.follow(self.stream):
                    for event in batch:
                        return event.data

        for loop in (asyncio.ProactorEventLoop, asyncio.SelectorEventLoop):
            self.assertEqual(asyncio.run(flow(), loop_factory=loop), 7)

    def test_a_refused_connection_says_so(self):
        unused = self.enterContext(socket.socket())
        unused.bind(("127.0.0.1", 0))
        url = f"annal://127.0.0.1:{unused.getsockname()[1]}?timeout_ms=5000"

        async def head():
            async with annal.AsyncClient(url) as store:
                await store.head()

        with annal.connect(url) as store, self.assertRaisesRegex(annal.Unavailable, "refused"):
            store.head()
        for loop in (asyncio.ProactorEventLoop, asyncio.SelectorEventLoop):
            with self.assertRaisesRegex(annal.Unavailable, "refused"):
                asyncio.run(head(), loop_factory=loop)


if __name__ == "__main__":
    unittest.main()
