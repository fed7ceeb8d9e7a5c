"""Runs `python -m annal.postgres` against a real PostgreSQL server and a node, in both directions."""

import contextlib
import json
import os
import re
import signal
import subprocess
import sys
import threading
import time
import unittest

import psycopg

ROOT = os.path.dirname(os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
sys.path[:0] = [os.path.join(ROOT, "client", "python"), os.path.dirname(os.path.abspath(__file__))]
sys.path.append(os.path.join(ROOT, "tests", "system"))

import migration_guide  # noqa: E402
from server import Server  # noqa: E402

import annal  # noqa: E402
import annal.testing  # noqa: E402

# As these stores make them, without their functions and indexes.
MESSAGE_DB = """CREATE SCHEMA message_store; CREATE TABLE message_store.messages (global_position bigserial PRIMARY KEY,
    position bigint NOT NULL, time timestamp NOT NULL DEFAULT (now() AT TIME ZONE 'utc'), stream_name text NOT NULL,
    type text NOT NULL, data jsonb, metadata jsonb, id uuid NOT NULL DEFAULT gen_random_uuid())"""
MARTEN = """CREATE TABLE mt_streams (id uuid PRIMARY KEY, type varchar, version bigint, timestamp timestamptz, tenant_id
    varchar DEFAULT '*DEFAULT*'); CREATE TABLE mt_events (seq_id bigint PRIMARY KEY, id uuid NOT NULL, stream_id uuid,
    version bigint NOT NULL, data jsonb NOT NULL, type varchar(500) NOT NULL, timestamp timestamptz DEFAULT now(),
    tenant_id varchar DEFAULT '*DEFAULT*', mt_dotnet_type varchar, correlation_id varchar, causation_id varchar,
    headers jsonb, is_archived boolean DEFAULT false)"""
EMMETT = """CREATE SEQUENCE emt_global_message_position; CREATE TABLE emt_messages (stream_position bigint NOT NULL,
    global_position bigint DEFAULT nextval('emt_global_message_position'), transaction_id xid8 NOT NULL,
    created timestamptz NOT NULL DEFAULT now(), is_archived boolean NOT NULL DEFAULT false, message_kind varchar(1)
    NOT NULL DEFAULT 'E', stream_id text NOT NULL, partition text NOT NULL DEFAULT 'emt:default', message_schema_version
    text NOT NULL, message_id text NOT NULL, message_type text NOT NULL, message_data jsonb NOT NULL, message_metadata
    jsonb NOT NULL, PRIMARY KEY (stream_id, stream_position, partition, is_archived)) PARTITION BY LIST (partition);
    CREATE TABLE emt_messages_default PARTITION OF emt_messages DEFAULT"""
EVENTS = """CREATE TABLE events (global_position bigserial PRIMARY KEY, stream_id text NOT NULL, stream_type text,
    event_type text NOT NULL, event_data json, metadata json, version int NOT NULL,
    created_at timestamptz NOT NULL DEFAULT now())"""
MANY = """INSERT INTO events (stream_id, stream_type, event_type, event_data, version, created_at)
    SELECT n % {streams}, 'Cart', 'ItemAdded', json_build_object('sku', n), n / {streams} + 1, '2026-01-01'::timestamptz
    + n * interval '1 ms' FROM generate_series(0, {count} - 1) n"""
ADD = """INSERT INTO events (stream_id, stream_type, event_type, event_data, version)
    VALUES (%s, 'Cart', 'Added', %s, %s)"""
ID = "0c3f2a52-7a61-4a6e-9a0e-5f3a1c9b200"


def command(*arguments):
    return [sys.executable, "-m", "annal.postgres", *arguments]


@contextlib.contextmanager
def new_store():
    """Yields the URL of an empty store, with a timeout that suffices on a busy machine."""
    with annal.testing.node() as url:
        yield url + "?timeout_ms=60000"


class Case(unittest.TestCase):
    """Each test has a database and a store of its own."""

    @classmethod
    def setUpClass(cls):
        os.environ.update(PYTHONPATH=os.path.join(ROOT, "client", "python"), PYTHONDONTWRITEBYTECODE="1")
        signal.signal(signal.SIGINT, signal.default_int_handler)  # a background job would pass on "ignore"
        cls.server = Server()
        cls.addClassCleanup(cls.server.close)

    def setUp(self):
        self.database = self.server.create(self._testMethodName[:60])
        self.sql = self.enterContext(psycopg.connect(self.database, autocommit=True))
        self.url = self.enterContext(new_store())
        os.environ["ANNAL_URL"] = self.url
        self.store = self.enterContext(annal.connect(self.url))

    def start(self, *arguments):
        process = subprocess.Popen(
            command(*arguments), stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, start_new_session=True
        )
        self.addCleanup(process.communicate)
        self.addCleanup(process.kill)
        return process

    def finish(self, process, code=0):
        """Returns the output."""
        said, _ = process.communicate(timeout=300)
        self.assertEqual(process.returncode, code, said)
        self.assertNotIn("Traceback", said)
        return said

    def run_it(self, *arguments, code=0):
        return self.finish(self.start(arguments[0], self.database, *arguments[1:]), code)

    def follow(self, *arguments):
        """Starts an import with --follow, and waits until it has caught up."""
        process = self.start("import", self.database, "--follow", *arguments)
        self.assertTrue(any("new events follow" in line for line in process.stdout))
        return process

    def cut_over(self, process, code=0):
        process.send_signal(signal.SIGINT)
        return self.finish(process, code)

    def stored(self):
        return [(event.stream, event.version, event.type, event.data) for event in self.store.read()]

    def wait_for(self, what):
        deadline = time.monotonic() + 60
        while not what():
            self.assertLess(time.monotonic(), deadline)
            time.sleep(0.05)


class MovingIn(Case):
    def test_message_db(self):
        self.sql.execute(MESSAGE_DB)
        self.sql.execute(
            "INSERT INTO message_store.messages (position, stream_name, type, data, metadata, id, time) VALUES"
            f" (0, 'account-1', 'Opened', '{{\"a\": 1}}', NULL, '{ID}1', '2020-02-03 04:05:06.789012'),"
            f" (1, 'account-1', 'Closed', NULL, '{{\"m\": 2}}', '{ID}2', '2020-02-03 04:05:07')"
        )
        said = self.run_it("import")
        self.assertIn("versions start at 0", said)
        self.assertIn("the same on both sides: 2 events in 1 stream", said)
        self.assertEqual(self.stored(), [("account-1", 1, "Opened", {"a": 1}), ("account-1", 2, "Closed", None)])
        first, last = self.store.read()
        self.assertEqual((str(first.id), str(first.created)), (ID + "1", "2020-02-03 04:05:06.789012+00:00"))
        self.assertEqual(last.metadata, {"m": 2})

    def test_marten(self):
        self.sql.execute(MARTEN)
        self.sql.execute(f"INSERT INTO mt_streams VALUES ('{ID}1', 'order'), ('{ID}2', NULL)")
        self.sql.execute(
            "INSERT INTO mt_events (seq_id, id, stream_id, version, data, type, correlation_id, headers) VALUES"
            f" (1, '{ID}3', '{ID}1', 1, '1', 'order_placed', 'c', '{{\"h\": 1}}'),"
            f" (3, '{ID}4', '{ID}2', 1, '2', 'other', NULL, NULL)"
        )
        self.run_it("import", "--rename-type", "order_placed=OrderPlaced", "--rename-category", "order=Order")
        self.assertEqual(self.stored(), [(f"Order-{ID}1", 1, "OrderPlaced", 1), (f"Stream-{ID}2", 1, "other", 2)])
        self.assertEqual([event.metadata for event in self.store.read()], [{"correlation_id": "c", "h": 1}, None])

    def test_emmett(self):
        self.sql.execute(EMMETT)
        for number in (1, 2):
            self.sql.execute(
                "INSERT INTO emt_messages (stream_position, transaction_id, stream_id, message_schema_version,"
                " message_id, message_type, message_data, message_metadata)"
                " VALUES (%s, pg_current_xact_id(), 'cart-1', '1', %s, 'Added', '{}', '{}')",
                [number, f"{ID}{number}"],
            )
        self.run_it("import")
        self.assertEqual(self.stored(), [("cart-1", 1, "Added", {}), ("cart-1", 2, "Added", {})])
        self.assertEqual([str(event.id) for event in self.store.read()], [ID + "1", ID + "2"])

    def test_a_table_that_somebody_has_made_without_a_library(self):
        for columns, values in (
            (
                "position bigserial, stream text, version int, type text, data jsonb, created timestamp DEFAULT now()",
                "stream, version",
            ),
            ("id bigserial, aggregate_id text, version int, type text, payload jsonb", "aggregate_id, version"),
        ):
            with self.subTest(columns):
                self.sql.execute(f"DROP TABLE IF EXISTS events; CREATE TABLE events ({columns})")
                self.sql.execute(f"INSERT INTO events ({values}, type) VALUES ('A-1', 1, 'B'), ('A-1', 2, 'C')")
                self.run_it("import", "--name", columns[:2], "--rename-category", f"A={columns[:2]}")
        wanted = [
            (stream, version, kind, None) for stream in ("po-1", "id-1") for version, kind in ((1, "B"), (2, "C"))
        ]
        self.assertEqual(self.stored(), wanted)

    def test_names_that_are_not_there_are_told(self):
        self.sql.execute(EVENTS + ";" + MANY.format(streams=1, count=1))
        said = self.run_it("import", "--dry-run", "--rename-type", "Added=X", "--rename-category", "Cart=Basket,cart=X")
        self.assertIn("--rename-type Added: no event matches so far; the table contains ItemAdded", said)
        self.assertIn("--rename-category cart: no event matches so far; the table contains Cart", said)
        self.assertNotIn("category Cart:", said)

    def test_addresses_that_are_none_are_told_in_a_line(self):
        self.sql.execute(EVENTS)
        self.assertEqual(len(self.run_it("import", "--url", "127.0.0.1:7001", code=1).splitlines()), 1)
        process = self.start("import", "shop")
        self.assertIn("postgresql:///shop", process.communicate(timeout=300)[0])

    def test_what_could_be_a_version_is_asked_for(self):
        self.sql.execute("CREATE TABLE events (id uuid, position bigint, stream text, type text)")
        self.assertIn("--map COLUMN=position", self.run_it("import", "--dry-run", code=1))

    def test_columns_with_other_names(self):
        self.sql.execute(
            'CREATE TABLE "Log" (seq int, "Aggregate" text, kind text, body bytea, "when" timestamptz, who int,'
            " tenant text); INSERT INTO \"Log\" VALUES (1, 'Order-1', 'Placed', '\\x00ff', '2020-01-01', 7, 'a%'),"
            " (2, 'x', 'y', '', NULL, 1, 'b')"
        )
        columns = "seq=position,Aggregate=stream,kind=type,body=data,when=created"
        said = self.run_it("import", "--table", '"Log"', code=1)
        self.assertIn("--map COLUMN=position", said)
        options = ("--table", '"Log"', "--map", columns, "--keep", "who", "--where", "tenant LIKE 'a%'")
        self.assertIn("left out: tenant (", self.run_it("import", *options))
        (event,) = self.store.read()
        self.assertEqual((event.stream, event.data_bytes, event.metadata), ("Order-1", b"\0\xff", {"who": 7}))
        self.assertIn("no column tenat", self.run_it("import", "--table", '"Log"', "--map", "tenat=stream", code=1))

    def test_what_changes_is_said(self):
        self.sql.execute(EVENTS)
        self.sql.execute(
            "INSERT INTO events (stream_id, stream_type, event_type, version, created_at) VALUES ('1', 'Cart', 'A', 5,"
            " '2021-01-01'), ('1', 'Cart', 'B', 6, '2020-01-01'), ('2', 'Cart', 'A', 1, '2021-01-01'), ('2', 'Cart',"
            " 'B', 3, '2022-01-01')"
        )
        said = self.run_it("import", "--dry-run")
        self.assertRegex(said, "version gaps in 1 stream .*: Cart-2")
        self.assertIn("1 event will get a later timestamp", said)
        self.assertIn('{"stream": "Cart-1", "version": 5, "type": "A", "id"', said)
        self.sql.execute("UPDATE events SET created_at = '2020-06-01' WHERE version = 1")
        self.assertIn("--shift-times", self.run_it("import", code=1))
        self.assertEqual(self.stored(), [])
        self.sql.execute("UPDATE events SET created_at = '2021-01-01' WHERE version = 1")
        self.assertIn("1 event received a later timestamp", self.run_it("import"))
        self.assertEqual(
            [one[:3] for one in self.stored()],
            [("Cart-1", 5, "A"), ("Cart-1", 6, "B"), ("Cart-2", 1, "A"), ("Cart-2", 2, "B")],
        )
        self.assertEqual(list(self.store.read())[1].metadata, {"original_created": 1577836800000000000})

    def test_bad_rows_are_told_before_anything_is_stored(self):
        self.sql.execute(EVENTS)
        self.sql.execute(MANY.format(count=10, streams=2))
        self.sql.execute("INSERT INTO events (stream_id, event_type, version) VALUES ('$x', 'A', 1)")
        said = self.run_it("import", code=1)
        self.assertIn("'$x' is not a valid stream name", said)
        self.assertEqual(self.stored(), [])
        self.run_it("import", "--where", "stream_id <> '$x'")
        self.assertEqual(len(self.stored()), 10)

    def test_killed_and_begun_again(self):
        self.sql.execute(EVENTS)
        self.sql.execute(MANY.format(count=60000, streams=700))
        for part in (1, 2):
            process = self.start("import", self.database)
            self.wait_for(lambda enough=part * 10000: self.store.count() >= enough)
            process.kill()
            process.wait()
        self.assertLess(self.store.count(), 60000)
        digests = os.path.join(self.server.folder, "digests")
        said = self.run_it("import", "--digests", digests)
        self.assertIn("the same on both sides: 60,000 events in 700 streams", said)
        with open(digests, encoding="utf-8") as file:
            lines = [json.loads(line) for line in file]
        self.assertEqual(len(lines), 700)
        self.assertTrue(all(line["postgres"] == line["annal"] for line in lines))
        self.assertEqual([event.data["sku"] for event in self.store.read()], list(range(60000)))
        self.assertIn("the same", self.run_it("import"))  # once more: nothing new
        self.assertEqual(self.store.count(), 60000)

    def test_what_is_different_is_told(self):
        self.sql.execute(EVENTS)
        self.sql.execute(MANY.format(count=10, streams=2))
        self.run_it("import")
        self.store.append(annal.new("Cart-0", "Later"))  # since: no difference
        self.run_it("import")
        self.sql.execute("UPDATE events SET event_data = '1' WHERE version = 2 AND stream_id = '1'")
        said = self.run_it("import", code=1)
        self.assertIn("Cart-1 is different", said)
        self.assertIn("differences in 1 stream", said)
        self.sql.execute(ADD, ["0", "1", 6])  # but annal has a version 6
        self.assertIn("Cart-0 is at version 6 in annal", self.run_it("import", code=1))

    def test_only_kept_rules_explain_additional_tags(self):
        self.sql.execute(EVENTS)
        self.sql.execute(MANY.format(count=10, streams=2))
        self.store.call("tag_keep", {"rules": json.dumps([{"field": "data.sku", "prefix": "sku:", "optional": True}])})
        self.assertIn("the same", self.run_it("import", "--shift-times"))
        self.assertEqual(self.store.count(annal.query(tags="sku:3")), 1)
        self.store.call("tag_stop", {"ids": [1]})
        self.assertIn("do not match", self.run_it("import", code=1))
        others = [{"field": "annal.tags"}, {"types": ["Other"], "field": "data.sku", "prefix": "sku:"}]
        self.store.call("tag_keep", {"rules": json.dumps(others)})
        self.assertIn("do not match", self.run_it("import", code=1))

    def test_follows_until_the_switch(self):
        """Transactions that draw their numbers early and end late lose nothing."""
        self.sql.execute(EVENTS)
        self.sql.execute(MANY.format(count=100, streams=2))
        process = self.start("import", self.database, "--follow")
        self.wait_for(lambda: self.store.count() == 100)

        def write(stream):
            with psycopg.connect(self.database) as connection:
                for version in range(1, 30):
                    connection.execute(ADD, [stream, "{}", version])
                    time.sleep(0.02 * (stream == "slow"))
                    if version % 10 == 0 and stream == "slow" or stream != "slow":
                        connection.commit()

        writers = [threading.Thread(target=write, args=[name]) for name in ("slow", "a", "b")]
        for writer in writers:
            writer.start()
        for writer in writers:
            writer.join()
        process.send_signal(signal.SIGINT)
        said, _ = process.communicate(timeout=300)
        self.assertEqual(process.returncode, 0, said)
        self.assertIn("the same on both sides: 187 events in 5 streams", said)
        self.assertEqual(self.store.count(), 187)


class MovingOut(Case):
    def rows(self, query):
        return self.sql.execute(query).fetchall()

    def test_all_fields(self):
        self.store.append(
            annal.new("Order-1", "Placed", {"total": 12}, ["customer:7"], metadata={"user": 1}),
            annal.new("x", "Odd", b"\0"),
        )
        self.store.append(annal.new("Order-1", "Noted", {"text": "\0"}))  # JSON, but nothing that jsonb has
        self.run_it("export")
        found = self.rows(
            "SELECT stream_id, stream_type, version, event_type, event_data, metadata, tags, data_bytes, created_at,"
            " event_id FROM events ORDER BY global_position"
        )
        events = list(self.store.read())
        self.assertEqual(
            [row[:8] for row in found],
            [
                ("Order-1", "Order", 1, "Placed", {"total": 12}, {"user": 1}, ["customer:7"], None),
                ("x", "x", 1, "Odd", None, None, [], b"\0"),
                ("Order-1", "Order", 2, "Noted", None, None, [], b'{"text":"\\u0000"}'),
            ],
        )
        self.assertEqual([row[8:] for row in found], [(event.created, event.id) for event in events])

    def test_killed_and_begun_again_then_followed(self):
        for number in range(20):
            self.store.append([annal.new(f"Cart-{n}", "Added", number) for n in range(2000)])
        process = self.start("export", self.database, "--follow")
        self.wait_for(lambda: self.rows("SELECT to_regclass('events')") != [(None,)])
        self.wait_for(lambda: self.rows("SELECT count(*) FROM events")[0][0] > 0)
        process.kill()
        process.wait()
        process = self.start("export", self.database, "--follow")
        self.wait_for(lambda: self.rows("SELECT count(*) FROM events") == [(40000,)])
        self.store.append(annal.new("Cart-1", "New"))
        self.wait_for(lambda: self.rows("SELECT version FROM events WHERE event_type = 'New'") == [(21,)])
        process.send_signal(signal.SIGINT)
        self.assertIn("run the same command again", process.communicate(timeout=300)[0])

    def test_other_tables_and_stores_stay(self):
        self.sql.execute("CREATE TABLE events (mine int)")
        self.store.append(annal.new("Order-1", "Placed"))
        self.assertIn("not created by an export", self.run_it("export", code=1))
        self.run_it("export", "--table", "history")
        with new_store() as url:
            self.assertIn("from another cluster", self.run_it("export", "--table", "history", "--url", url, code=1))
        self.assertEqual(self.rows("SELECT count(*) FROM history"), [(1,)])

    def test_a_dropped_or_emptied_table_is_filled_again(self):
        self.store.append([annal.new("Order-1", "Placed", n) for n in range(5)])
        self.run_it("export")
        complete = self.rows("SELECT * FROM events ORDER BY 1")
        for damage in ("DROP TABLE events", "TRUNCATE events", "DELETE FROM events WHERE version IN (2, 4)"):
            self.sql.execute(damage)
            self.run_it("export")
            self.assertEqual(self.rows("SELECT * FROM events ORDER BY 1"), complete, damage)

    def test_an_undeleted_stream_is_added(self):
        self.store.append(annal.new("Order-1", "Placed"), annal.new("Order-2", "Placed"))
        self.store.stream_delete("Order-1")
        self.run_it("export")
        self.assertEqual(self.rows("SELECT stream_id FROM events"), [("Order-2",)])
        self.store.stream_undelete("Order-1")
        self.run_it("export")
        self.assertEqual(self.rows("SELECT stream_id FROM events ORDER BY 1"), [("Order-1",), ("Order-2",)])

    def delete_and_erase(self):
        self.store.stream_truncate("Order-1", 3)
        self.store.stream_delete("Order-2")
        self.store.stream_delete("Order-3")
        self.store.stream_undelete("Order-3")
        self.store.stream_tombstone("Order-4")
        self.store.erase(stream="Order-5", versions=[1])
        self.store.erase(stream="Order-5", versions=[2], replacement={"gone": True})
        self.store.retention_put("Order-6", max_count=2)
        self.store.append(annal.new("Order-6", "Last", "last"))

    def fill(self):
        self.store.append([annal.new(f"Order-{n % 6 + 1}", "Placed", f"secret {n}", "of:me") for n in range(18)])

    def is_mirrored(self):
        found = self.rows("SELECT stream_id, version, event_data, tags FROM events ORDER BY global_position")
        return found == [(event.stream, event.version, event.data, event.tags) for event in self.store.read()]

    def test_deletions_and_erasures_are_applied_while_following(self):
        self.fill()
        process = self.start("export", self.database, "--follow")
        self.assertTrue(any("new events follow" in line for line in process.stdout))
        self.delete_and_erase()
        self.wait_for(self.is_mirrored)

    def test_a_mask_is_applied(self):
        self.store.append(annal.new("Invoice-1", "Issued", {"name": "Anna", "total": 120}, "of:me"))
        self.run_it("export")
        self.store.erase(stream="Invoice-1", versions=[1], mask={"data.name": None})
        self.run_it("export")
        self.assertEqual(self.rows("SELECT event_data, tags FROM events"), [({"name": None, "total": 120}, ["of:me"])])

    def test_deletions_and_erasures_are_applied_even_if_the_position_has_passed_them(self):
        self.fill()
        self.run_it("export")
        self.delete_and_erase()
        self.sql.execute("UPDATE annal_positions SET position = %s", [self.store.head()])
        self.run_it("export")
        self.assertTrue(self.is_mirrored())

    def test_a_table_of_an_earlier_release_keeps_deleted_events_until_it_is_marked(self):
        self.fill()
        self.run_it("export")
        self.sql.execute("ALTER TABLE events DROP CONSTRAINT annal_mirror")
        self.delete_and_erase()
        self.run_it("export")
        self.assertEqual(self.rows("SELECT count(*) FROM events"), [(19,)])
        erased = self.rows(
            "SELECT event_data FROM events WHERE stream_id = 'Order-5' AND version <= 2 ORDER BY version"
        )
        self.assertEqual(erased, [(None,), ({"gone": True},)])
        self.sql.execute("ALTER TABLE events ADD CONSTRAINT annal_mirror CHECK (true)")
        self.run_it("export")
        self.assertTrue(self.is_mirrored())

    def test_there_and_back(self):
        self.store.append([annal.new(f"Cart-{n % 7}", "Added", {"n": n}, f"sku:{n}") for n in range(100)])
        self.store.append(annal.new("File-1", "Stored", b"\0\xff", metadata=b"\x01"))
        self.run_it("export")

        def history(store):
            return [
                (e.stream, e.version, e.created, e.id, e.data_bytes.replace(b" ", b""), e.metadata_bytes, e.tags)
                for e in store.read()
            ]

        with new_store() as url, annal.connect(url) as other:
            self.run_it("import", "--url", url)
            self.assertEqual(history(other), history(self.store))


class Page(Case):
    """The commands of docs/guides/migrating.md, in their order."""

    def is_written(self):
        made = self.sql.execute("SELECT to_regclass('history')").fetchone() != (None,)
        return made and self.sql.execute("SELECT count(*) FROM history").fetchone() == (1,)

    def test_page(self):
        page = re.sub(r"(?s)\n## Tag the history\n.*?(?=\n## )", "", migration_guide.GUIDE)
        blocks = re.findall(r"^```\n(.*?)^```$", page, re.M | re.S)
        commands = [line.split("#")[0].strip() for block in blocks for line in block.splitlines()]
        self.assertGreater(len(commands), 4)
        self.sql.execute(MESSAGE_DB)
        self.sql.execute(
            "INSERT INTO message_store.messages (position, stream_name, type, data)"
            " VALUES (0, 'order-1', 'Placed', '{}')"
        )
        for line in commands:
            if line.startswith("pip"):
                continue
            line = line.replace("postgresql:///shop", f"'{self.database}'").replace("python3", sys.executable)
            line = re.sub("^psql", self.server.program("psql"), line)
            with self.subTest(line=line):
                process = subprocess.Popen(
                    ["bash", "-c", f"exec {line}"], stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True
                )
                if "--follow" in line:
                    self.wait_for(self.is_written if "export" in line else self.store.count)
                    process.send_signal(signal.SIGINT)
                said, _ = process.communicate(timeout=300)
                self.assertIn(process.returncode, (0, 130) if "export" in line else (0,), said)
        self.assertEqual(self.store.count(), 1)

    def add_order(self, stream, customer):
        self.sql.execute(
            "INSERT INTO message_store.messages (position, stream_name, type, data)"
            " VALUES (0, %s, 'Placed', %s), (1, %s, 'Paid', '{}')",
            [stream, json.dumps({"customer": customer}), stream],
        )
        return [(stream, [f"customer:{customer}"]), (stream, [])]

    def test_rules_tag_the_rows_up_to_the_cutover(self):
        self.sql.execute(MESSAGE_DB)
        expected, preload = self.add_order("order-1", 7), migration_guide.Preload(self)
        (line,) = migration_guide.blocks("From PostgreSQL")
        preload.start(line.replace("postgresql:///shop", f"'{self.database}'"), until="new events follow")
        expected += self.add_order("order-2", "ada")
        os.killpg(preload.process.pid, signal.SIGINT)
        preload.finish()
        self.assertEqual(preload.stored_tags(), expected)

    def test_rules_tag_a_file_after_a_rehearsal(self):
        preload = migration_guide.Preload(self)
        event = {"stream": "Order-1", "type": "OrderPlaced", "data": {"customer": 7}}
        (preload.directory / "old.ndjson").write_text(json.dumps(event))
        (line,) = migration_guide.blocks("From a file")
        for variant in (line.replace(" -- ", " --dry-run -- "), line):
            preload.start(variant)
            preload.finish()
        self.assertEqual(preload.stored_tags(), [("Order-1", ["customer:7"])])

    def test_a_view_tags_the_rows(self):
        self.sql.execute(MESSAGE_DB)
        expected = self.add_order("order-1", 7)
        view, line = migration_guide.blocks("With an SQL view")
        self.sql.execute(view)
        self.run_it("import", *line.removeprefix("python3 -m annal.postgres import postgresql:///shop").split())
        self.assertEqual([(event.stream, list(event.tags)) for event in self.store.read()], expected)


if __name__ == "__main__":
    unittest.main(verbosity=2)
