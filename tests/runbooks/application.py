"""An order service: a writer, a read model and two workers of a consumer group.

The first line on standard input stops the writer, and the second stops the consumers. The writer never retries, and any
error ends the program with code 1. The file `acknowledged` has one byte for each acknowledged order.

--rebuild rebuilds the read model, --resend repeats all acknowledged appends with the same IDs, and --write-only runs no
consumers.
"""

import os
import sys
import threading
import traceback
import uuid

import annal

ORDERS = annal.query(categories="Order", types="Paid")


class Payments(annal.SqliteModel):
    schema = "CREATE TABLE IF NOT EXISTS paid (position INTEGER, stream TEXT, version INTEGER, amount INTEGER)"
    tables, on_removal = ("paid",), "rows"

    def apply(self, tx, event):
        row = (event.position, event.stream, event.version, event.data["amount"])
        tx.execute("INSERT INTO paid VALUES (?, ?, ?, ?)", row)


def order(number):
    return annal.new(f"Order-{number % 3}", "Paid", {"amount": number}, id=uuid.UUID(int=number))


def ship(paid):
    return annal.new(f"Shipment-{paid.data['amount'] % 3}", "Shipped", paid.data)


def write(store, stopping):
    with open("acknowledged", "ab", buffering=0) as acknowledged:
        while not stopping.wait(0.1):
            store.append(order(acknowledged.tell() + 1))
            acknowledged.write(b".")


def fail(failure):
    traceback.print_exception(failure.exc_value)
    os._exit(1)


def main():
    threading.excepthook = fail
    first, second, stopping = annal.connect(), annal.connect(), threading.Event()
    first.read_model("payments", ORDERS, Payments("payments.db"))
    for store in (first, second):
        store.group("shipping", ORDERS, lease_ms=5000)(ship)
    if "--rebuild" in sys.argv:
        first.rebuild("payments")
    if "--resend" in sys.argv:
        for number in range(1, os.path.getsize("acknowledged") + 1):
            first.append(order(number))
    consumers = () if "--write-only" in sys.argv else (first, second)
    threads = [threading.Thread(target=store.run) for store in consumers]
    writer = threading.Thread(target=write, args=(first, stopping))
    for thread in (*threads, writer):
        thread.start()
    sys.stdin.readline()
    stopping.set()
    writer.join()
    print("the writer has stopped", flush=True)
    sys.stdin.readline()
    for store, thread in zip(consumers, threads):
        store.stop()
        thread.join()
    first.close()
    second.close()


if __name__ == "__main__":
    main()
