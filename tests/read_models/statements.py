"""The Python read model of test_tables.py. Its apply() runs the given statements."""

import json
import sys

import annal

settings = json.loads(sys.argv[1])
name, target = settings["name"], settings["target"]


class Model(annal.PostgresModel if target.startswith("postgresql:") else annal.SqliteModel):
    schema = settings["schema"]
    tables = settings["tables"]
    unread = ()

    def apply(self, tx, event):
        list(self.unread)
        if "query" in event.data:  # it stays unfinished until the next event
            self.unread = tx.execute(event.data["query"])
        row = f"({event.position}, '{event.stream}', {event.version}, '{event.data['text']}')"
        for statement in settings["statements"]:
            tx.execute(statement.replace("?", row))


with annal.connect(settings["url"]) as store:
    store.read_model(name, annal.query(tags=name), Model(target), on_error="skip")
    store.run()
