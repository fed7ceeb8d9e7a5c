"""The Python client's tests that need other packages: pydantic, FastAPI, psycopg with PostgreSQL, build and pip."""

import email
import enum
import glob
import os
import re
import shutil
import subprocess
import sys
import tempfile
import unittest
from datetime import UTC, datetime, timedelta
from decimal import Decimal
from unittest import mock

HERE = os.path.dirname(os.path.abspath(__file__))
ROOT = os.path.dirname(os.path.dirname(HERE))
PACKAGE = os.path.join(ROOT, "client", "python")
sys.path[:0] = [PACKAGE, os.path.join(ROOT, "tests", "clients", "python")]

import psycopg  # noqa: E402
import pydantic  # noqa: E402
from fastapi.testclient import TestClient  # noqa: E402
from server import Server  # noqa: E402
from support import NodeCase  # noqa: E402

import annal  # noqa: E402
from annal import new  # noqa: E402


class Placed(pydantic.BaseModel, strict=True):
    total: Decimal = pydantic.Field(gt=0)
    placed_at: datetime = pydantic.Field(alias="placedAt")


class Show(pydantic.BaseModel):
    sold: dict[int, str] = {}
    notes: dict = {}


class FastApi(NodeCase):
    def test_the_readmes_health_check_fails_once_a_consumer_has_stopped(self):
        with open(os.path.join(PACKAGE, "README.md"), encoding="utf-8") as file:
            blocks = re.findall(r"^```python\n(.*?)^```$", file.read(), re.M | re.S)
        service = {}
        exec(next(block for block in blocks if "fastapi" in block), service)
        self.enterContext(mock.patch.dict(os.environ, ANNAL_URL=self.url))
        with self.assertRaises(KeyError), TestClient(service["app"]) as client:  # run() raises it at shutdown
            self.store.checkpoint_wait("mails", self.store.append(new("Order-1", "Placed", {"total": 1})).position)
            self.assertEqual(client.get("/health").status_code, 200)
            self.store.append(new("Order-2", "Placed", {}))
            self.until(lambda: client.get("/health").status_code == 503)
            stopped = client.get("/health").json()
        self.assertEqual(stopped, {"stopped": ["mails"]})


class Pydantic(NodeCase):
    def test_models_are_stored_as_json_and_returned_by_type(self):
        store, placed = self.connect(types=[Placed]), Placed(total=Decimal("1.50"), placedAt=datetime.now(UTC))
        store.append(new(self.stream, placed))
        self.assertRaises(ValueError, store.append, new(self.stream, "Placed", {"total": "-1"}))
        self.assertEqual([event.data for event in store.read(self.stream)], [placed])
        self.assertEqual(set(next(self.store.read(self.stream)).data), {"total", "placedAt"})

    def test_a_decimal_gets_all_digits_of_a_json_number(self):
        kind, digits = pydantic.create_model("T", total=(Decimal, ...), rate=(float, ...)), "1234567890123456789.01"
        self.store.append(new(self.stream, "T", f'{{"total": {digits}, "rate": {digits}}}'.encode()))
        for options in {}, {"upcast": {"T": dict}}:
            data = next(self.connect(types=[kind], **options).read(self.stream)).data
            self.assertEqual((data.total, data.rate), (Decimal(digits), float(digits)))

    def test_a_float_with_17_digits_fits_a_short_decimal(self):
        kind = pydantic.create_model("T", total=(Decimal, pydantic.Field(max_digits=10)))
        self.store.append(new(self.stream, "T", b'{"total": 0.10000000000000001}'))
        self.assertEqual(next(self.connect(types=[kind]).read(self.stream)).data.total, Decimal("0.1"))

    def test_a_query_with_another_spelling_of_a_time_gets_the_stored_one(self):
        kind, at = pydantic.create_model("T", at=(datetime, ...)), datetime(2030, 1, 1, tzinfo=UTC)
        store = self.connect(types=[kind], tags={kind: annal.Tag("data.at", "slot:")})

        def book(text):
            return store.decide(annal.query(tags=f"slot:{text}"), lambda _: new(self.stream, kind(at=at)))

        for text in at, at.isoformat():
            self.assertRaisesRegex(ValueError, "slot:2030-01-01T00:00:00Z", book, text)
        self.assertEqual(book("2030-01-01T00:00:00Z").version, 1)

    def test_a_query_with_pythons_spelling_of_a_converted_value_is_rejected(self):
        room, color = pydantic.RootModel[str]("r1"), enum.Enum("Color", {"BLUE": "blue"}).BLUE
        for value in room, color, timedelta(hours=9):
            kind = pydantic.create_model("T", at=(type(value), ...), __config__={"use_enum_values": True})
            store = self.connect(types=[kind], tags={kind: annal.Tag("data.at", "slot:")})
            made = new(self.stream, kind(at=value))
            with self.assertRaisesRegex(ValueError, "declared tag"):
                store.decide(annal.query(tags=f"slot:{value}"), lambda _, made=made: made)

    def test_a_model_that_would_be_read_back_changed_is_rejected(self):
        def append(annotation, value, field=..., **config):
            kind = pydantic.create_model("T", value=(annotation, field), __config__=config)
            event = kind(value=value)
            store = self.connect(types=[kind])
            store.append(new(self.stream, event))
            self.assertEqual(next(store.read(self.stream, backward=True)).data, event)

        late_show = pydantic.create_model("LateShow", hour=(int, 23), __base__=Show)
        today = pydantic.Field(default_factory=lambda: datetime.now(UTC).year, exclude=True)
        for case in (
            (list[Show], [late_show()]),
            (pydantic.SecretStr, "1234"),
            (int, 250, pydantic.Field(0, serialization_alias="offCents")),
            (int, 250, pydantic.Field(0, exclude=True)),
            (int, datetime.now(UTC).year, today),
            (float | None, float("inf")),
            (dict, {"at": datetime.now(UTC)}),
        ):
            with self.assertRaises(ValueError) as raised:
                append(*case)
            self.assertNotIn("1234", str(raised.exception))
        self.assertEqual(self.store.count(self.query), 0)
        append(list[Show], [Show(sold={1: "a"})], extra="allow")
        append(int, 250, pydantic.Field(0, alias="offCents"), populate_by_name=True)
        append(datetime, datetime.now(UTC), pydantic.Field(default_factory=datetime.now))

    def sell(self, seat, field):
        def fold(show, event):
            getattr(show, field)[event.data] = "sold"
            return show

        def decision(show):
            return None if seat in getattr(show, field) else new(self.stream, "Sold", seat)

        return self.store.update(self.stream, fold, decision, Show(), snapshot_every=1, snapshot_type="v1") is not None

    def test_a_model_is_the_codec_of_its_snapshots(self):
        self.assertEqual([self.sell(seat, "sold") for seat in (1, 2, 3, 1)], [True, True, True, False])
        self.assertEqual(self.store.snapshot_get(self.stream).version, 2)
        self.assertRaises(TypeError, self.sell, 4, "notes")  # an untyped dict turns its keys into strings


class PostgresReadModel(NodeCase):
    def setUp(self):
        super().setUp()
        server = Server()
        self.addCleanup(server.close)
        self.database = server.create("shop")

    def start(self, *options):
        command = [sys.executable, os.path.join(ROOT, "examples", "read_model_postgres.py"), self.database, *options]
        process = subprocess.Popen(command, env={**os.environ, "ANNAL_URL": self.url, "PYTHONPATH": PACKAGE})
        self.addCleanup(process.wait)
        self.addCleanup(process.kill)
        return process

    def sql(self, statement):
        with psycopg.connect(self.database, autocommit=True) as connection:
            return connection.execute(statement).fetchall()

    def charge(self, customer, count):
        """Charge 1, `count` times. Returns the last position."""
        return self.store.append([new(f"Account-{customer}", "Charged", {"amount": 1}) for _ in range(count)]).position

    def owed(self, position):
        self.store.checkpoint_wait("owed", position, timeout=120)
        return dict(self.sql("SELECT * FROM owed"))

    def test_each_event_counts_once_through_a_crash_a_lost_connection_and_a_rebuild(self):
        first, last = self.charge("a", 1), self.charge("a", 2999)
        crashing = self.start()
        self.store.checkpoint_wait("owed", first)
        self.start()
        crashing.kill()
        self.assertEqual(self.owed(last), {"Account-a": 3000})

        self.sql("SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE datname = 'shop' AND state = 'idle'")
        erased = self.charge("b", 3)
        self.assertEqual(self.owed(erased), {"Account-a": 3000, "Account-b": 3})

        self.store.stream_truncate("Account-a", 2996)
        self.store.erase(positions=[erased])
        expected = {"Account-a": 5, "Account-b": 3}
        self.assertEqual(self.owed(self.charge("b", 1)), expected)

        self.sql("UPDATE bookings SET amount = 0 RETURNING 1")
        self.start("--rebuild")
        self.until(lambda: dict(self.sql("SELECT * FROM owed")) == expected)


class Packages(NodeCase):
    """Each installation starts from a copy of the package's directory, so it cannot use the rest of the checkout."""

    def setUp(self):
        super().setUp()
        self.directory = self.enterContext(tempfile.TemporaryDirectory())
        self.repository = os.path.join(self.directory, "annal")
        self.source = os.path.join(self.repository, "client", "python")
        shutil.copytree(PACKAGE, self.source, ignore=shutil.ignore_patterns("build", "*.egg-info", ".*", "__pycache__"))

    def run_command(self, *command, **environment):
        environment = {**os.environ, **environment}
        done = subprocess.run(command, cwd=self.directory, env=environment, capture_output=True, text=True)
        self.assertEqual(done.returncode, 0, done.stdout + done.stderr)
        return done.stdout

    def check_installation(self, requirement):
        target = tempfile.mkdtemp(dir=self.directory)
        self.run_command(sys.executable, "-m", "pip", "install", "--no-compile", "--target", target, requirement)
        program = "import annal, sys; annal.connect(sys.argv[1]).append(annal.new(sys.argv[2], 'T', annal.__file__))"
        self.run_command(sys.executable, "-B", "-S", "-c", program, self.url, self.stream, PYTHONPATH=target)
        self.assertTrue(next(self.store.read(self.stream, backward=True)).data.startswith(target))

        def files(directory):
            found = glob.glob("annal/**/*.*", root_dir=directory, recursive=True)
            return sorted(found)

        self.assertEqual(files(target), files(self.source))
        [info] = glob.glob(os.path.join(target, "annal-*.dist-info"))
        with open(os.path.join(info, "METADATA"), encoding="utf-8") as file:
            metadata = email.message_from_file(file)
        self.assertEqual((metadata["Version"], metadata["License-Expression"]), (annal.__version__, "Apache-2.0"))
        self.assertTrue(os.path.exists(os.path.join(info, "licenses", "LICENSE")))

    def test_the_wheel_built_from_the_sdist_installs(self):
        self.run_command(sys.executable, "-m", "build", "--outdir", "dist", self.source)
        [wheel] = glob.glob(os.path.join(self.directory, "dist", "*.whl"))
        self.check_installation(wheel)

    def test_a_git_url_installs(self):
        git = ("git", "-C", self.repository, "-c", "user.name=test", "-c", "user.email=test@example.org")
        for arguments in (("init",), ("add", "."), ("commit", "--message", "Add the client")):
            self.run_command(*git, *arguments)
        self.check_installation(f"git+file://{self.repository}#subdirectory=client/python")


if __name__ == "__main__":
    unittest.main()
