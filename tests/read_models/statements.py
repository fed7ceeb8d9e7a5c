"""The Python read model of test_tables.py. Its apply() runs the given statements."""

import asyncio
import json
import sys
from functools import partial

import annal

settings = json.loads(sys.argv[1])
name, target = settings["name"], settings["target"]
query = annal.query(**settings.get("query", {"tags": name}))


def dict_row(cursor, row):
    return {column[0]: row[index] for index, column in enumerate(cursor.description)}


class Model(annal.PostgresModel if target.startswith("postgresql:") else annal.SqliteModel):
    schema = settings["schema"]
    tables = settings["tables"]
    on_removal = settings["plan"]
    unread = ()

    def apply(self, tx, event):
        list(self.unread)
        if settings.get("dict_rows"):
            tx.row_factory = dict_row if isinstance(self, annal.SqliteModel) else lambda one: partial(dict_row, one)
            assert tx.execute("SELECT 1 AS one").fetchall() == [{"one": 1}]
        if "query" in event.data:  # it stays unfinished until the next event
            self.unread = tx.execute(event.data["query"])
        if "value" in event.data:
            tx.execute(event.data["sql"].replace("?", "%s"), [event.data["value"]])
        if "values" in event.data:
            tx.execute(event.data["sql"], event.data["values"])
        row = f"({event.position}, '{event.stream}', {event.version}, '{event.data['text']}')"
        for statement in settings["statements"]:
            tx.execute(statement.replace("?", row))


if settings.get("forgets"):
    Model.forget = lambda self, tx, life: settings["forgets"] is True or tx.execute(settings["forgets"])


async def report_pauses():
    loop = asyncio.get_running_loop()
    while True:
        before = loop.time()
        await asyncio.sleep(0.005)
        with open(settings["pauses"], "a", encoding="ascii") as file:
            print(loop.time() - before, file=file)


async def run_async():
    async with annal.AsyncClient(settings["url"]) as store:
        store.read_model(name, query, Model(target), on_error=settings["policy"])
        await asyncio.gather(store.run(), *([report_pauses()] if settings["pauses"] else []))


if settings["driver"] == "asyncio":
    asyncio.run(run_async())
with annal.connect(settings["url"]) as blocking:
    blocking.read_model(name, query, Model(target), on_error=settings["policy"])
    if settings["rebuild"]:
        blocking.rebuild(name)
        if settings["rebuild"] == "twice":
            print(flush=True)
            sys.stdin.read()
            blocking.rebuild(name)
    else:
        blocking.run()
