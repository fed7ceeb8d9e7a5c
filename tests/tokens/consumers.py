"""A processor, a timer and a read model. Each prints its number and the versions that it handles."""

import os
import sys

import annal

SOURCE = annal.query(streams="Source-1")


def report(number, event):
    os.write(1, f"{number} {event.version}\n".encode())


class Model(annal.SqliteModel):
    schema = "CREATE TABLE IF NOT EXISTS seen (stream TEXT)"
    tables, on_removal = ("seen",), "replay"

    def apply(self, _transaction, event):
        report(2, event)


store = annal.connect(sys.argv[1])
store.process("python-processor", SOURCE)(lambda event: report(0, event))
store.group("python-timer", SOURCE, delay_ms=100)(lambda event: report(1, event))
store.read_model("python-model", SOURCE, Model("model.db"))
store.run()
