#!/usr/bin/env python3
"""A read model in PostgreSQL, with asyncio and psycopg: what each customer owes.

Usage: read_model_postgres.py POSTGRESQL_URL [--rebuild], with ANNAL_URL set.

    annal append Account-7 --type Charged --data '{"amount": 12}'
    psql POSTGRESQL_URL -c 'SELECT * FROM owed'

You can stop it at any time, and run several instances. Each event takes effect exactly once.
"""

import asyncio
import sys
from contextlib import asynccontextmanager

import psycopg

import annal

BOOKINGS = annal.query(categories="Account", types=["Charged", "Paid"])

# Each row records the event that it came from, so that deletions and erasures can find it.
SCHEMA = """
SELECT pg_advisory_xact_lock(hashtext('owed'));
CREATE TABLE IF NOT EXISTS bookings (position bigint PRIMARY KEY, stream text, version bigint, amount numeric);
CREATE INDEX IF NOT EXISTS bookings_by_stream ON bookings (stream, version);
CREATE OR REPLACE VIEW owed AS SELECT stream AS customer, sum(amount) AS amount FROM bookings GROUP BY stream;
CREATE TABLE IF NOT EXISTS bookmarks (name text PRIMARY KEY, value text NOT NULL);
INSERT INTO bookmarks VALUES ('owed', '') ON CONFLICT DO NOTHING;
"""


class Owed:
    def __init__(self, url):
        self.url = url
        self.connection = None

    @asynccontextmanager
    async def transaction(self):
        if self.connection is None or self.connection.closed:
            self.connection = await psycopg.AsyncConnection.connect(self.url, autocommit=True)
        async with self.connection.transaction():
            # An instance that freezes inside a transaction must not keep the bookmark's row lock forever.
            await self.connection.execute("SET LOCAL idle_in_transaction_session_timeout = '30s'")
            yield self.connection

    async def load(self, tx):
        found = await tx.execute("SELECT value FROM bookmarks WHERE name = 'owed'")
        return (await found.fetchone())[0]

    async def save(self, tx, old, new):
        changed = await tx.execute("UPDATE bookmarks SET value = %s WHERE name = 'owed' AND value = %s", (new, old))
        return changed.rowcount == 1

    async def apply(self, tx, event):
        if not event.erased:
            amount = event.data["amount"] if event.type == "Charged" else -event.data["amount"]
            row = (event.position, event.stream, event.version, amount)
            await tx.execute("INSERT INTO bookings VALUES (%s, %s, %s, %s)", row)

    async def forget(self, tx, life):
        if life.what == "erased":
            await tx.execute("DELETE FROM bookings WHERE position = ANY(%s)", (list(life.positions),))
        else:
            last = life.version - 1 if life.what == "truncated" else life.version
            await tx.execute("DELETE FROM bookings WHERE stream = %s AND version <= %s", (life.stream, last))

    async def reset(self, tx):
        await tx.execute("DELETE FROM bookings")


async def main():
    model = Owed(sys.argv[1])
    async with model.transaction() as tx:
        await tx.execute(SCHEMA)
    async with annal.AsyncClient() as store:
        store.read_model("owed", BOOKINGS, model, on_error="retry")
        if sys.argv[2:]:
            await store.rebuild("owed")
        await store.run()


if __name__ == "__main__":
    if len(sys.argv) < 2 or sys.argv[2:] not in ([], ["--rebuild"]):
        sys.exit(__doc__)
    try:
        asyncio.run(main())
    except KeyboardInterrupt:
        print("stopped; the same command resumes from here")
