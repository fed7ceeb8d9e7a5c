"""Forks workers from a running read model, between transactions and during one. Each waits for the model and closes it,
while the parent's transaction is open."""

import os
import sqlite3
import sys
import threading
import traceback
from contextlib import closing

import psycopg

import annal

database = sys.argv[1]
is_postgres = database.startswith("postgresql:")
applying, finish = threading.Event(), threading.Event()


class Tickets(annal.PostgresModel if is_postgres else annal.SqliteModel):
    schema = "CREATE TABLE IF NOT EXISTS tickets (stream TEXT)"
    tables, on_removal = ["tickets"], "replay"

    def apply(self, tx, event):
        tx.execute(f"INSERT INTO tickets VALUES ('{event.stream}')")
        if event.stream == "Ticket-2":
            applying.set()
            finish.wait()


def committed():
    with closing((psycopg if is_postgres else sqlite3).connect(database)) as connection:
        return sorted(stream for (stream,) in connection.execute("SELECT stream FROM tickets"))


def fork_worker():
    """Returns a function that lets the worker serve its request, and returns its exit status."""
    request, send = os.pipe()
    if (worker := os.fork()) == 0:
        try:
            os.read(request, 1)
            store.checkpoint_wait("tickets", first)
            next(batch for batch in store.follow("Ticket-1") if batch.live)  # wakes none of the parent's threads
            store.close()
            model.close()
        except BaseException:
            traceback.print_exc()
            os._exit(1)
        os._exit(0)
    return lambda: os.write(send, b"!") and os.waitpid(worker, 0)[1]


store, model = annal.connect(), Tickets(database)
store.read_model("tickets", annal.query(categories="Ticket"), model)
threading.Thread(target=store.run, daemon=True).start()
first = store.append(annal.new("Ticket-1", "Sold")).position
store.checkpoint_wait("tickets", first)
workers = [fork_worker()]
second = store.append(annal.new("Ticket-2", "Sold")).position
applying.wait()
workers.append(fork_worker())
for serve in workers:
    assert serve() == 0, "a worker failed"
    assert committed() == ["Ticket-1"], "a worker ended its parent's transaction"
finish.set()
store.checkpoint_wait("tickets", second)
assert committed() == ["Ticket-1", "Ticket-2"]
assert store.consumer_status()["tickets"].running
store.close()
model.close()
