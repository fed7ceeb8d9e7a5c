"""A forked child shares no connection or lock with its parent, and closes none of the program's files."""

import contextlib

from project import HostCase
from server import Server

import annal


class DaemonTest(HostCase):
    def check(self, before):
        self.complete("python", "daemonized.py", before)
        self.until((self.project / "ended").exists, "the daemon")
        for file in (self.project / f"file{number}" for number in range(12)):
            self.assertEqual(file.read_text(), "a line\n", f"{file.name}\n{self.output()}")
        self.assert_log_matches(["A1"])
        self.assertEqual(self.store.count(annal.query(categories="Daemon")), 1)

    def test_an_unused_client(self):
        self.check("unused")

    def test_an_unused_client_without_a_fork(self):
        self.check("attached")

    def test_a_connected_client(self):
        self.check("connected")

    def test_a_connected_async_client(self):
        self.check("async")


class ReadModelTest(HostCase):
    def test_sqlite(self):
        self.complete("python", "forked_model.py", "tickets.db")

    def test_postgres(self):
        server = self.enterContext(contextlib.closing(Server()))
        self.complete("python", "forked_model.py", server.create("tickets"))
