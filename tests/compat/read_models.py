"""A release's SQL read models continue from their bookmarks: in Python and TypeScript, in SQLite and PostgreSQL."""

from __future__ import annotations

import importlib
import itertools
import os
import sqlite3
import sys
import tempfile
from contextlib import closing
from pathlib import Path
from typing import Any

from client_apis import NODE_TOOLS, output_of, typescript_modules
from contents import Filler
from nodes import HERE, ROOT, cluster_module, make_cluster
from release import BASELINE, Release, releases_with
from release_build import source_of
from released_case import ReleasedCase

sys.path.append(os.path.join(ROOT, "tests", "frameworks"))
postgres: Any = importlib.import_module("server")

DRIVERS = os.path.join(ROOT, "build", "typescript", "drivers", "node_modules")
PROGRAMS = {
    "python": (f"{ROOT}/build/frameworks/bin/python", f"{HERE}/guests_model.py"),
    "typescript": ("node", f"{HERE}/guests_model.js"),
}
MODELS = list(itertools.product(PROGRAMS, ("sqlite", "postgres")))


def register(filler: Filler, stream: str, name: str) -> int:
    return int(filler.append(stream, filler.event("Registered", b'{"name": "%s"}' % name.encode()))["position"])


def run_model(source: str, url: str, databases: dict[str, str], model: tuple[str, str], position: int) -> list[int]:
    """Runs the model with the clients of the source tree `source`, and returns the positions that it has applied."""
    language, database = model
    output = output_of(
        *(*PROGRAMS[language], cluster_module.with_long_timeout(url), databases[database], "_".join(model)),
        str(position),
        PYTHONPATH=os.path.join(source, "client", "python"),
        NODE_PATH=f"{typescript_modules(source)}:{NODE_TOOLS}:{DRIVERS}",
    )
    return [int(line) for line in output.split()]


def write_read_models(release: Release, _build: str, work: str) -> None:
    cluster = make_cluster(work, (1,), cluster_module.SMALL_SEGMENTS)
    directory = Path(work, "databases")
    directory.mkdir()
    filler = Filler(cluster.start())
    with closing(postgres.Server()) as server:
        databases = {"sqlite": str(directory / "models.db"), "postgres": server.create("models")}
        try:
            for number, name in enumerate(("Ada", "Bob", "Cy"), 1):
                register(filler, f"Guest-{number}", name)
            filler.call("stream_delete", stream="Guest-2")
            last = register(filler, "Guest-4", "Di")
            for model in MODELS:
                run_model(source_of(release), cluster.url(), databases, model, last)
        finally:
            cluster.stop()
        dump = output_of(server.program("pg_dump"), "--inserts", "--no-owner", databases["postgres"])
    statements = (line for line in dump.splitlines(keepends=True) if not line.startswith(("\\", "--", "SET ")))
    (directory / "postgres.sql").write_text("".join(statements), encoding="utf-8")
    release.pack_cluster(cluster.folder, "models.tar.zst")
    release.pack_cluster(str(directory), "databases.tar.zst")


class BookmarksTest(ReleasedCase):
    def test_each_model_applies_only_what_is_new(self) -> None:
        server = self.enterContext(closing(postgres.Server()))
        for release in releases_with("databases.tar.zst"):
            directory = tempfile.mkdtemp(dir=self.work)
            release.unpack("databases.tar.zst", directory)
            databases = {"sqlite": os.path.join(directory, "models.db"), "postgres": server.create(release.name)}
            psql = (server.program("psql"), "-XAt", "--set=ON_ERROR_STOP=1", databases["postgres"])
            output_of(*psql, "--file", os.path.join(directory, "postgres.sql"))
            cluster = self.start_node(release, "models.tar.zst")
            filler = Filler(cluster)
            filler.random.seed("after the upgrade")
            filler.call("stream_delete", stream="Guest-3")
            last = register(filler, "Guest-5", "Eve")
            for model in MODELS:
                with self.subTest(release.name, model=model):
                    self.assertEqual(run_model(ROOT, cluster.url(), databases, model, last), [last])
                    select = f"SELECT name FROM {'_'.join(model)} ORDER BY position"
                    if model[1] == "postgres":
                        names = output_of(*psql, "--command", select).split()
                    else:
                        with closing(sqlite3.connect(databases["sqlite"])) as connection:
                            names = [name for (name,) in connection.execute(select)]
                    self.assertEqual(names, ["Ada", "Di", "Eve"])
            if release.name == BASELINE.name:
                last = register(filler, "Guest-6", "Fay")
                for model in MODELS:
                    with self.subTest(f"{release.name} continues after a rollback", model=model):
                        self.assertEqual(run_model(source_of(release), cluster.url(), databases, model, last), [last])
            cluster.stop()
