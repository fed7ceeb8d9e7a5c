"""Runs the generated read models of releases.py. Creates a file with the error of each model that stops."""

import json
import sys
import threading
from pathlib import Path
from typing import Any

import annal

settings = json.loads(Path(sys.argv[1]).read_text(encoding="utf-8"))
store = annal.connect(settings["url"])


def run(program: dict[str, Any]) -> None:
    def apply(_model: object, tx: Any, event: annal.Event) -> None:
        values = {"position": event.position, "stream": event.stream, "version": event.version, **event.data}
        for statement in program["statements"]:
            tx.execute(statement.format(**values))

    base = annal.PostgresModel if program["target"].startswith("postgresql:") else annal.SqliteModel
    members = {key: program[key] for key in ("schema", "tables", "on_removal") if key in program}
    try:
        model = type("Model", (base,), {**members, "apply": apply})(program["target"])
        store.read_model(program["name"], annal.query(**program["query"]), model, on_error=program["policy"])
        store.run(program["name"])
    except Exception as error:
        Path(program["failure"]).write_text(repr(error), encoding="utf-8")


for one in settings["programs"]:
    threading.Thread(target=run, args=[one]).start()
threading.Event().wait()
