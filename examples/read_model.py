#!/usr/bin/env python3
"""A read model in SQLite: what each customer owes. Usage: read_model.py FILE [--rebuild], with ANNAL_URL set.

    annal append Account-7 --type Charged --data '{"amount": 12}'
    sqlite3 FILE 'SELECT * FROM owed'

You can stop it at any time, and run several instances. Each event takes effect exactly once.
"""

import sqlite3
import sys
from contextlib import contextmanager

import annal

BOOKINGS = annal.query(categories="Account", types=["Charged", "Paid"])

# Each row records the event that it came from, so that deletions and erasures can find it.
SCHEMA = """
CREATE TABLE IF NOT EXISTS bookings (position INTEGER PRIMARY KEY, stream TEXT, version INTEGER, amount INTEGER);
CREATE INDEX IF NOT EXISTS bookings_by_stream ON bookings (stream, version);
CREATE VIEW IF NOT EXISTS owed AS SELECT stream AS customer, sum(amount) AS amount FROM bookings GROUP BY stream;
CREATE TABLE IF NOT EXISTS bookmarks (name TEXT PRIMARY KEY, value TEXT NOT NULL);
INSERT OR IGNORE INTO bookmarks VALUES ('owed', '');
"""


class Owed:
    def __init__(self, path):
        # run() calls the model from another thread, but never from two at once.
        self.database = sqlite3.connect(path, timeout=60, isolation_level=None, check_same_thread=False)
        self.database.executescript(SCHEMA)

    @contextmanager
    def transaction(self):
        with self.database:  # commits, or rolls back
            self.database.execute("BEGIN IMMEDIATE")
            yield self.database

    def load(self, tx):
        return tx.execute("SELECT value FROM bookmarks WHERE name = 'owed'").fetchone()[0]

    def save(self, tx, old, new):
        return tx.execute("UPDATE bookmarks SET value = ? WHERE name = 'owed' AND value = ?", (new, old)).rowcount == 1

    def apply(self, tx, event):
        if not event.erased:
            amount = event.data["amount"] if event.type == "Charged" else -event.data["amount"]
            row = (event.position, event.stream, event.version, amount)
            tx.execute("INSERT INTO bookings VALUES (?, ?, ?, ?)", row)

    def forget(self, tx, life):
        if life.what == "erased":
            tx.executemany("DELETE FROM bookings WHERE position = ?", [(position,) for position in life.positions])
        else:
            last = life.version - 1 if life.what == "truncated" else life.version
            tx.execute("DELETE FROM bookings WHERE stream = ? AND version <= ?", (life.stream, last))

    def reset(self, tx):
        tx.execute("DELETE FROM bookings")


def main():
    if len(sys.argv) < 2 or sys.argv[2:] not in ([], ["--rebuild"]):
        sys.exit(__doc__)
    with annal.connect() as store:
        store.read_model("owed", BOOKINGS, Owed(sys.argv[1]), on_error="retry")
        if sys.argv[2:]:
            store.rebuild("owed")
        store.run()


if __name__ == "__main__":
    try:
        main()
    except KeyboardInterrupt:
        print("stopped; the same command resumes from here")
