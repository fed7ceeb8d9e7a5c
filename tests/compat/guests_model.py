"""An application's read model, as written for release 0.4. Prints each position that it applies.

usage: guests_model.py URL DATABASE NAME POSITION      It ends once the model includes POSITION.
"""

import sys
import threading

import annal

url, database, name, position = sys.argv[1:]
base, mark = (annal.PostgresModel, "%s") if database.startswith("postgresql:") else (annal.SqliteModel, "?")


class Guests(base):
    schema = f"CREATE TABLE IF NOT EXISTS {name} (position bigint PRIMARY KEY, stream text, version bigint, name text)"
    tables, on_removal = [name], "rows"

    def apply(self, tx, event):
        row = (event.position, event.stream, event.version, event.data["name"])
        tx.execute(f"INSERT INTO {name} VALUES ({', '.join([mark] * 4)})", row)
        print(event.position)


store, model = annal.connect(url), Guests(database)
store.read_model(name, annal.query(categories="Guest", types="Registered"), model)
worker = threading.Thread(target=store.run)
worker.start()
try:
    store.checkpoint_wait(name, int(position))
finally:
    store.close()
    worker.join()
    model.close()
