"""Under "skip", a value of the wrong type in a template string is the event's fault."""

import contextlib
import threading
import unittest

import psycopg
from server import Server

import annal
from annal.testing import node


class Sums(annal.PostgresModel):
    schema = "CREATE TABLE IF NOT EXISTS sums (stream text, amount integer)"
    tables = ("sums",)
    on_removal = "replay"

    def apply(self, tx, event):
        table, amount = "sums", t"(0 + {event.data})"
        tx.execute(t"INSERT INTO {table:i} VALUES ({event.stream}, {amount:q} % {100:l})")


class TemplateTest(unittest.TestCase):
    def test_a_value_of_the_wrong_type_is_skipped(self):
        database = self.enterContext(contextlib.closing(Server())).create("sums")
        with node() as url, contextlib.closing(Sums(database)) as model, annal.connect(url) as store:
            store.read_model("sums", annal.query(categories="Sum"), model, on_error="skip")
            threading.Thread(target=store.run).start()
            appended = store.append([annal.new("Sum-1", "Added", amount) for amount in (101, True, 3)])
            store.checkpoint_wait("sums", appended.position, timeout=120)
        with psycopg.connect(database) as connection:
            self.assertEqual(connection.execute("SELECT amount FROM sums ORDER BY 1").fetchall(), [(1,), (3,)])


if __name__ == "__main__":
    unittest.main()
