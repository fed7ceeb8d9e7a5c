"""An import from PostgreSQL preserves the history or stops, and never harms its source."""

import os
import random
import signal
import socket
import subprocess
import threading
import unittest
from unittest import mock

import psycopg
from test_postgres import EMMETT, ID, MARTEN, MESSAGE_DB, Case, new_store

import annal
from annal.postgres import __main__ as program
from annal.postgres import _in, _source, _table

PLAIN = "CREATE TABLE events (global_position bigint, stream text, type text)"
VERSIONED = "CREATE TABLE events (global_position bigint, stream text, version int, type text)"
MARTEN_9 = """CREATE TABLE mt_streams (id varchar, type varchar, tenant_id varchar DEFAULT '*DEFAULT*');
    CREATE TABLE mt_events (seq_id bigint, id uuid DEFAULT gen_random_uuid(), stream_id varchar, version bigint,
    type varchar, data jsonb DEFAULT '{}', bdata bytea, tenant_id varchar DEFAULT '*DEFAULT*', mt_dotnet_type varchar,
    is_archived boolean DEFAULT false)"""


class HistoryCase(Case):
    def insert(self, *rows, into="events"):
        for row in rows:
            self.sql.execute(f"INSERT INTO {into} VALUES ({', '.join(['%s'] * len(row))})", row)

    def history(self):
        return [event[:3] for event in self.stored()]

    def reject(self, fix, *options):
        """The dry run and the import both fail and name the fix, and nothing is stored."""
        for more in (["--dry-run"], []):
            self.assertIn(fix, self.run_it("import", *options, *more, code=1))
        self.assertEqual(self.stored(), [])


class ColumnTypes(HistoryCase):
    def test_the_suggested_view_imports_a_table_of_axon(self):
        self.sql.execute(
            "CREATE TABLE domain_event_entry (global_index bigint PRIMARY KEY, event_identifier varchar(255),"
            " meta_data oid, payload oid, payload_revision varchar(255), payload_type varchar(255),"
            " time_stamp varchar(255), aggregate_identifier varchar(255), sequence_number bigint, type varchar(255));"
            " INSERT INTO domain_event_entry VALUES (1, gen_random_uuid(), lo_from_bytea(0, '{}'),"
            " lo_from_bytea(0, '[12]'), NULL, 'Paid', '2024-06-01T10:00:00.123Z', '7', 0, 'Account')"
        )
        columns = (
            "--map=global_index=position,event_identifier=id,meta_data=metadata,payload_type=type,"
            "time_stamp=created,aggregate_identifier=stream,sequence_number=version,type=category"
        )
        self.reject("column payload has the type oid", "--table=domain_event_entry", columns)
        self.sql.execute(self.run_it("import", "--table=domain_event_entry", columns, code=1).splitlines()[-1])
        self.run_it("import", "--table=annal_import", columns)
        (event,) = self.store.read("Account-7")
        self.assertEqual((event.type, event.data, event.metadata, event.created.year), ("Paid", [12], {}, 2024))

    def test_a_domain_counts_as_its_base_type(self):
        self.sql.execute("CREATE DOMAIN blob AS bytea; CREATE DOMAIN document AS jsonb; CREATE DOMAIN large AS oid")
        self.sql.execute(f"{PLAIN}; ALTER TABLE events ADD data blob, ADD metadata document, ADD other large")
        self.sql.execute("INSERT INTO events VALUES (1, 'A-1', 'T', '[1]', '{}', 5)")
        self.reject("lo_get(other)", "--map=other=data")
        self.run_it("import")
        self.assertEqual([(event.data, event.metadata) for event in self.store.read("A-1")], [([1], {})])

    def test_values_of_rarer_types_are_imported_as_their_text(self):
        self.sql.execute("CREATE TYPE state AS ENUM ('a'); CREATE TYPE pair AS (a int, b text); CREATE EXTENSION cube")
        values = {"state[]": "{a}", "pair": "(1,x)", "inet": "127.0.0.0/8", "point": "(1,2)", "bytea[]": "{}"}
        values |= {"cube": "(1, 2)", "pg_lsn": "0/7", "jsonpath": "$"}
        for n, (kind, value) in enumerate(values.items()):
            data = f"'{value}'::{kind}"
            self.sql.execute(f"CREATE TABLE t{n} AS SELECT 1 id, 'A-{n}' stream, 'T' AS type, {data} AS data")
            self.run_it("import", f"--table=t{n}")
            self.assertEqual([event.data_bytes for event in self.store.read(f"A-{n}")], [value.encode()])

    def test_the_suggested_view_converts_an_array_of_large_objects(self):
        self.sql.execute(f"{PLAIN}; ALTER TABLE events ADD data oid[]")
        self.sql.execute("INSERT INTO events VALUES (1, 'A-1', 'T', ARRAY[lo_from_bytea(0, 'a')])")
        self.sql.execute(self.run_it("import", code=1).splitlines()[-1])
        self.run_it("import", "--table=annal_import")
        self.assertEqual([event.data_bytes for event in self.store.read("A-1")], [rb'{"\\x61"}'])

    def test_only_the_number_of_a_large_object_in_a_text_column_gives_a_warning(self):
        self.sql.execute(f"{PLAIN}; ALTER TABLE events ADD data text; SELECT lo_from_bytea(70000, 'a')")
        self.insert((1, "A-1", "T", "12"), (2, "A-1", "T", "9999999999"), (3, "A-1", "T", "{}"))
        self.assertNotIn("lo_get", self.run_it("import"))
        self.insert((4, "A-1", "T", "70000"))
        self.assertEqual(self.run_it("import").count("lo_get(data::oid)"), 1)
        self.assertEqual([event.data for event in self.store.read("A-1")], [12, 9999999999, {}, 70000])

    def test_an_infinite_timestamp_names_its_row(self):
        self.sql.execute(f"{PLAIN}; ALTER TABLE events ADD created timestamptz")
        self.insert((7, "A-1", "T", "infinity"))
        self.reject("the first has global_position 7")


class OtherWriters(HistoryCase):
    def setUp(self):
        super().setUp()
        self.sql.execute(f"{PLAIN}; ALTER TABLE events ADD created timestamptz DEFAULT '2020-01-01'")
        self.insert((1, "A-1", "Sold"))

    def test_a_resumed_import_stops_before_it_moves_a_timestamp(self):
        self.run_it("import")
        self.insert((2, "A-1", "Sold"))
        self.run_it("import")
        self.store.append(annal.new("Live-1", "Noted"))
        self.run_it("import")
        self.insert((3, "A-1", "Sold"))
        self.assertIn("--shift-times", self.run_it("import", code=1))
        self.assertEqual([event.created.year for event in self.store.read("A-1")], [2020, 2020])
        self.run_it("import", "--shift-times")
        self.assertEqual(self.store.stream_info("A-1").version, 3)

    def test_a_late_row_stops_the_import_only_if_its_time_would_be_lost(self):
        self.sql.execute("ALTER TABLE events ADD metadata text")
        self.insert((2, "A-1", "Sold", "2019-01-01", "plain text"))
        self.assertIn("would lose the timestamp", self.run_it("import", code=1))
        self.assertEqual(self.stored(), [])
        self.sql.execute("UPDATE events SET metadata = '{}'")
        self.run_it("import")
        self.assertEqual(len(self.stored()), 2)

    def test_a_timer_stops_the_import_while_the_cluster_would_fire_it(self):
        self.sql.execute("ALTER TABLE events ADD tags text[]")
        self.insert((2, "Expiry-1", "annal.TimerSet"))
        self.assertIn("annal.due: tag", self.run_it("import", code=1))
        self.sql.execute("UPDATE events SET tags = '{annal.due:2030-01-01T00:00:00Z}'")
        self.assertIn("fire-timers = no", self.run_it("import", code=1))
        self.assertEqual(self.stored(), [])

    def test_a_running_import_stops_when_a_timestamp_has_moved(self):
        process = self.follow()
        self.store.append(annal.new("Live-1", "Noted"))
        self.insert((2, "A-1", "Sold"))
        self.assertIn("during the import", self.finish(process, code=1))


class KeptRules(HistoryCase):
    def test_a_strict_rule_names_the_row_and_the_timestamps_are_not_replaced_unasked(self):
        rules = '[{"types": ["Sold"], "field": "data.u", "prefix": "u:"}]'
        self.store.call("tag_keep", {"rules": rules, "strict": True})
        self.sql.execute(f"{PLAIN}; ALTER TABLE events ADD data jsonb, ADD created timestamptz DEFAULT '2020-01-01'")
        self.insert((5, "A-1", "Sold", '{"u": 1}'), (6, "B-1", "Sold", '{"u": 1}'), (7, "C-1", "Sold", "{}"))
        self.assertIn("annal preload", self.run_it("import", code=1))
        self.assertIn("global_position 7, of stream C-1", self.run_it("import", "--shift-times", code=1))
        self.sql.execute("""UPDATE events SET data = '{"u": 2}' WHERE global_position = 7""")
        self.run_it("import", "--shift-times")
        self.assertEqual(len(self.stored()), 3)


class Source(HistoryCase):
    def start_pooler(self):
        """Returns a URL for PgBouncer in transaction mode, whose clients all share one server session."""
        folder, path = self.server.folder, os.path.join(self.server.folder, "pooler.ini")
        with open(path, "w", encoding="utf-8") as file:
            file.write(
                f"[databases]\nshop = host={folder} user=annal dbname={self.sql.info.dbname}\n[pgbouncer]\n"
                f"unix_socket_dir = {folder}\nlisten_port = 6432\nauth_type = any\npool_mode = transaction\n"
                "default_pool_size = 1\n"
            )
        pooler = subprocess.Popen([*self.server.user, self.server.program("pgbouncer"), "--quiet", path])
        self.addCleanup(pooler.wait)
        self.addCleanup(pooler.terminate)

        def is_listening():
            with socket.socket(socket.AF_UNIX) as probe:
                return probe.connect_ex(os.path.join(folder, ".s.PGSQL.6432")) == 0

        self.wait_for(is_listening)
        return f"postgresql://annal@/shop?host={folder}&port=6432"

    def test_a_pooled_session_is_left_unchanged(self):
        self.sql.execute(MESSAGE_DB)
        self.database = self.start_pooler()
        application = self.enterContext(psycopg.connect(self.database, autocommit=True, prepare_threshold=None))

        def session():
            return application.execute(
                "SELECT name, setting FROM pg_settings UNION SELECT name, statement FROM pg_prepared_statements"
                " UNION SELECT name, statement FROM pg_cursors UNION SELECT 'pid', pg_backend_pid()::text ORDER BY 1"
            ).fetchall()

        before = session()
        self.run_it("import", "--dry-run")
        process = self.follow()
        for version in range(7):  # psycopg would prepare a query that runs this often
            application.execute(
                "INSERT INTO message_store.messages (position, stream_name, type) VALUES (%s, 'account-1', 'T')",
                [version],
            )
            self.wait_for(lambda count=version + 1: self.store.count() == count)
        self.cut_over(process)
        self.run_it("export", "--table", "history")
        self.assertEqual(session(), before)
        self.assertEqual([event[1] for event in self.stored()], [1, 2, 3, 4, 5, 6, 7])

    def has_lock_waiter(self):
        return self.sql.execute("SELECT FROM pg_locks WHERE NOT granted").fetchone() is not None

    def test_the_import_makes_way_for_a_schema_change(self):
        self.sql.execute(PLAIN)
        self.insert(*((n, "Order-1", f"T{n}") for n in (1, 2, 3)))
        admin = self.enterContext(psycopg.connect(self.database, autocommit=True))
        change = threading.Thread(target=admin.execute, args=["ALTER TABLE events ADD remark text"])
        append, waiting = _in.Importer._append, []

        def append_during_the_change(importer, batch):
            if change.ident is None:
                change.start()
                self.wait_for(self.has_lock_waiter)
            waiting.append(self.has_lock_waiter())
            append(importer, batch)

        self.enterContext(mock.patch.object(_in.Importer, "_append", append_during_the_change))
        self.enterContext(mock.patch.object(_in, "APPEND_EVENTS", 1))
        self.enterContext(mock.patch.object(_source, "YIELD_SECONDS", 0))
        self.addCleanup(signal.signal, signal.SIGINT, signal.default_int_handler)
        with mock.patch("sys.stderr"):
            self.assertEqual(program.main(["import", self.database]), 0)
        change.join()
        self.assertEqual(waiting, [True, False, False])
        self.assertEqual([event[2] for event in self.stored()], ["T1", "T2", "T3"])

    def test_a_table_that_is_being_rewritten_does_not_look_empty(self):
        self.sql.execute(PLAIN)
        self.insert((1, "Order-1", "Placed"))
        with self.sql.transaction():
            self.sql.execute("ALTER TABLE events ALTER global_position TYPE int")
            process = self.start("import", self.database, "--dry-run")
            self.wait_for(self.has_lock_waiter)
        self.assertIn("1 event in 1 stream", self.finish(process))

    def test_a_role_that_can_read_only_some_columns(self):
        self.sql.execute(f"{PLAIN}; ALTER TABLE events ADD address text; CREATE ROLE analyst LOGIN")
        self.sql.execute("GRANT SELECT (global_position, stream, type) ON events TO analyst")
        self.insert((1, "Order-1", "Placed", "private"))
        self.database = self.database.replace("annal@", "analyst@")
        self.run_it("import")
        self.assertEqual(self.history(), [("Order-1", 1, "Placed")])

    def test_a_condition_cannot_write(self):
        self.sql.execute(f"{PLAIN}; CREATE SEQUENCE numbers")
        self.insert((1, "Order-1", "Placed"))
        self.reject("read-only", "--where", "nextval('numbers') > 0")

    def test_row_security_cannot_hide_events(self):
        self.sql.execute(
            f"{PLAIN}; CREATE ROLE app LOGIN; GRANT SELECT ON events TO app; ALTER TABLE events ENABLE ROW LEVEL"
            " SECURITY; CREATE POLICY own ON events USING (stream = 'Order-1')"
        )
        self.insert((1, "Order-1", "Placed"), (2, "Order-2", "Placed"))
        self.database = self.database.replace("annal@", "app@")
        self.reject("BYPASSRLS")
        self.sql.execute("ALTER ROLE app BYPASSRLS")
        self.run_it("import")
        self.assertEqual(self.store.count(), 2)

    def test_roles_with_and_without_the_schema_of_message_db(self):
        self.sql.execute(
            f"{MESSAGE_DB}; CREATE ROLE message_store LOGIN; GRANT USAGE ON SCHEMA message_store TO message_store;"
            " GRANT SELECT ON message_store.messages TO message_store; ALTER ROLE message_store SET DateStyle = German;"
            " INSERT INTO message_store.messages (position, stream_name, type) VALUES (0, 'account-1', 'Opened')"
        )
        self.database = self.database.replace("annal@", "message_store@")
        self.run_it("import")
        self.sql.execute(f"{PLAIN}; CREATE ROLE shop LOGIN; GRANT SELECT ON events TO shop")
        self.insert((1, "Order-1", "Placed"))
        self.database = self.database.replace("message_store@", "shop@")
        self.run_it("import")
        self.assertEqual(self.history(), [("account-1", 1, "Opened"), ("Order-1", 1, "Placed")])

    def test_databases_that_are_not_utf8(self):
        for encoding in ("SQL_ASCII", "LATIN1"):
            self.sql.execute(f"CREATE DATABASE {encoding} ENCODING {encoding} TEMPLATE template0")
            self.database = self.server.url(encoding.lower())
            with psycopg.connect(self.database, client_encoding="UTF8") as connection:
                connection.execute(f"{PLAIN}; ALTER TABLE events ADD data json, ADD who text")
                connection.execute(f"""INSERT INTO events VALUES (1, '{encoding}', 'Gezählt', '"é"', 'Zoë')""")
            self.run_it("import", "--keep", "who")
            (event,) = self.store.read(encoding)
            self.assertEqual((event.type, event.data, event.metadata), ("Gezählt", "é", {"who": "Zoë"}))


class Streams(HistoryCase):
    def test_tenants_are_not_merged(self):
        self.sql.execute(MARTEN_9)
        self.insert(("7", "Account", "north"), ("7", "Account", "south"), into="mt_streams")
        into = "mt_events (seq_id, stream_id, version, type, tenant_id)"
        self.insert((1, "7", 1, "opened", "north"), (2, "7", 1, "opened", "south"), into=into)
        self.reject("--map tenant_id=tenant")
        self.run_it("import", "--map", "tenant_id=tenant")
        self.assertEqual(self.history(), [("Account-north:7", 1, "opened"), ("Account-south:7", 1, "opened")])

    def test_a_second_tenant_stops_a_running_import(self):
        self.sql.execute(f"{PLAIN}; ALTER TABLE events ADD tenant text")
        self.insert((1, "Order-1", "Placed", "north"))
        process = self.follow()
        self.insert((2, "Order-1", "Placed", "south"))
        self.assertIn("--map tenant=tenant", self.finish(process, code=1))
        self.run_it("import", "--where", "tenant = 'south'", "--name", "south", code=1)
        self.assertEqual(self.store.count(), 1)

    def test_an_unknown_tenant_column_shows_in_repeated_versions(self):
        self.sql.execute(f"{VERSIONED}; ALTER TABLE events ADD shop int")
        self.insert((1, "Order-1", 1, "A", 1), (2, "Order-1", 1, "B", 2))
        self.reject("--map COLUMN=tenant")

    def test_a_table_without_versions_continues_a_stream_only_with_later_events(self):
        self.sql.execute(f"{PLAIN}; ALTER TABLE events ADD created timestamptz")
        self.store.append(annal.new("Shop-1", "Opened"))  # all imported events get this later timestamp
        self.insert(*((n, "Order-1", f"T{n}", f"202{n}-01-01") for n in (1, 2, 3, 4)))
        for name, rows, code in (("a", "1", 0), ("b", "3, 4", 0), ("c", "2", 1)):
            self.run_it("import", "--shift-times", f"--name={name}", f"--where=global_position IN ({rows})", code=code)
        self.assertEqual([event.type for event in self.store.read("Order-1")], ["T1", "T3", "T4"])

    def test_renaming_cannot_merge_streams(self):
        self.sql.execute(PLAIN)
        self.insert((1, "cart-1", "A"), (2, "Cart-1", "B"))
        self.reject("both be named Cart-1", "--rename-category", "cart=Cart")

    def test_versions_decide_the_order_within_a_stream(self):
        self.sql.execute(VERSIONED)
        self.insert((3, "Order-1", 1, "Placed"), (1, "Order-1", 2, "Canceled"), (2, "Shop-1", 1, "A"))
        self.insert((4, "Shop-1", 2, "B"))
        self.run_it("import")
        self.assertEqual([event[2] for event in self.stored()], ["A", "Placed", "Canceled", "B"])

    def test_rows_can_share_a_position_unless_they_share_the_stream(self):
        self.sql.execute(PLAIN)
        self.insert((1, "North-1", "Placed"), (2, "North-1", "Paid"), (1, "South-1", "Placed"))
        self.run_it("import")
        self.insert((2, "South-1", "Paid"))
        self.run_it("import")
        self.assertEqual([event.type for event in self.store.read("South-1")], ["Placed", "Paid"])
        self.insert((2, "South-1", "Shipped"))
        self.assertIn("--map COLUMN=version", self.run_it("import", code=1))
        self.assertEqual(self.store.count(), 4)

    def test_a_repeated_id_is_replaced_and_saved(self):
        self.sql.execute(MARTEN_9)
        into = "mt_events (seq_id, id, stream_id, version, type)"
        self.insert((1, f"{ID}1", "cart-1", 1, "A"), (2, f"{ID}1", "report-1", 1, "B"), into=into)
        self.insert((3, f"{ID}2", "cart-1", 2, "C"), into=into)
        process = self.follow()
        self.insert((4, f"{ID}2", "cart-1", 3, "D"), into=into)
        self.cut_over(process)
        self.run_it("import")
        ids = [(event.type, (event.metadata or {}).get("original_id", event.id.hex)) for event in self.store.read()]
        self.assertEqual([(kind, id[-1]) for kind, id in ids], [("A", "1"), ("B", "1"), ("C", "2"), ("D", "2")])


class LateRows(HistoryCase):
    def test_the_next_run_imports_a_late_row(self):
        self.sql.execute(PLAIN)
        self.insert((1, "Order-1", "Placed"), (3, "Order-3", "Placed"))
        self.run_it("import")
        self.insert((2, "Order-2", "Placed"))
        self.run_it("import")
        self.assertEqual([event[0] for event in self.stored()], ["Order-1", "Order-3", "Order-2"])

    def test_a_late_row_arrives_before_the_rest_of_its_stream(self):
        self.sql.execute(VERSIONED)
        self.insert((1, "Order-1", 1, "Placed"), (3, "Order-3", 1, "Placed"))
        process = self.follow()
        with self.sql.transaction():
            self.insert((2, "Order-2", 1, "Placed"), (4, "Order-2", 2, "Paid"))
        self.wait_for(lambda: self.store.count() == 4)
        self.cut_over(process)
        self.assertEqual(self.history()[2:], [("Order-2", 1, "Placed"), ("Order-2", 2, "Paid")])

    def test_a_late_row_in_the_middle_of_a_stream_fails_the_import(self):
        self.sql.execute(VERSIONED)
        self.insert((1, "Order-1", 1, "Placed"), (2, "Order-1", 3, "Shipped"))
        self.run_it("import")
        self.insert((3, "Order-1", 2, "Paid"))
        self.assertIn("Order-1 is different", self.run_it("import", code=1))
        self.assertEqual([event[2] for event in self.stored()], ["Placed", "Shipped"])

    def test_writers_with_cached_sequence_numbers(self):
        """Each session draws from its own range, so positions contradict both versions and the commit order."""
        self.sql.execute(f"{VERSIONED}; CREATE SEQUENCE numbers CACHE 20")
        sessions = [self.enterContext(psycopg.connect(self.database, autocommit=True)) for _ in range(3)]
        process, chance, wanted = self.follow(), random.Random(1), {}
        for number in range(90):
            stream = f"Order-{chance.randrange(5)}"
            wanted.setdefault(stream, []).append(f"T{number}")
            chance.choice(sessions).execute(
                "INSERT INTO events VALUES (nextval('numbers'), %s, %s, %s)",
                [stream, len(wanted[stream]), f"T{number}"],
            )
            if number == 40:
                self.wait_for(lambda: self.store.count() == 41)
        self.cut_over(process)
        self.assertEqual({stream: [event.type for event in self.store.read(stream)] for stream in wanted}, wanted)

    def test_the_cutover_waits_for_open_transactions(self):
        self.sql.execute(PLAIN)
        self.assert_cutover_waits(self.follow())

    def test_the_cutover_waits_for_open_transactions_behind_views(self):
        self.sql.execute(f"{PLAIN}; CREATE VIEW one AS TABLE events; CREATE VIEW two AS TABLE one")
        self.assert_cutover_waits(self.follow("--table=two"))

    def assert_cutover_waits(self, process):
        with self.sql.transaction():
            self.insert((1, "Order-1", "Placed"))
            process.send_signal(signal.SIGINT)
            self.assertTrue(any("waiting for open transactions" in line for line in process.stdout))
        self.finish(process)
        self.assertEqual(self.store.count(), 1)


class Layouts(HistoryCase):
    def test_marten_binary_events_and_tags(self):
        self.sql.execute(f"{MARTEN_9}; CREATE TABLE mt_event_tag_student (value text, seq_id bigint)")
        self.sql.execute("CREATE TABLE mt_event_tag_course (value int, seq_id bigint, tenant_id text)")
        into = "mt_events (seq_id, stream_id, version, type, data, bdata, tenant_id)"
        self.insert((1, "trip-1", 1, "A", "[1]", None, "a"), (2, "trip-1", 2, "B", "{}", b"\0\xff", "a"), into=into)
        self.insert(("anna", 1), ("ben", 1), into="mt_event_tag_student")
        self.insert((7, 1, "a"), (8, 2, "b"), into="mt_event_tag_course")
        self.run_it("import")
        self.assertEqual(
            [(event.data_bytes, sorted(event.tags), event.metadata) for event in self.store.read()],
            [
                (b"[1]", ["course:7", "student:anna", "student:ben"], {"tenant_id": "a"}),
                (b"\0\xff", [], {"tenant_id": "a"}),
            ],
        )

    def test_marten_tombstones_and_archived_streams_are_not_live_events(self):
        self.sql.execute(MARTEN_9)
        into = "mt_events (seq_id, stream_id, version, type, is_archived)"
        self.insert((1, "grave-1", 1, "tombstone", False), (2, "mt_tombstone", 2, "tombstone", False), into=into)
        self.insert((3, "order-2", 1, "placed", True), into=into)
        self.assertIn("--keep is_archived", self.run_it("import"))
        self.assertEqual(self.history(), [("grave-1", 1, "tombstone")])
        self.run_it("import", "--keep", "is_archived", "--where", "is_archived", "--name", "archive")
        self.assertEqual([event.metadata for event in self.store.read("order-2")], [{"is_archived": True}])

    def test_a_stream_that_is_archived_after_its_import_is_reported(self):
        self.sql.execute(MARTEN)
        into = "mt_events (seq_id, id, stream_id, version, data, type, mt_dotnet_type)"
        self.insert((1, f"{ID}1", f"{ID}1", 1, "1", "A", None), (2, f"{ID}2", f"{ID}2", 1, "1", "B", None), into=into)
        self.insert((3, f"{ID}3", f"{ID}3", 3, "{}", "tombstone", "JasperFx.Events.Tombstone, JasperFx"), into=into)
        self.run_it("import")
        self.sql.execute("UPDATE mt_events SET is_archived = true WHERE seq_id = 1")
        self.assertIn("annal stream delete", self.run_it("import", code=1))
        self.store.stream_delete(f"Stream-{ID}1")
        self.run_it("import")
        self.assertEqual([event[2] for event in self.stored()], ["B"])

    def test_an_import_that_did_not_keep_the_tenant_continues_with_the_named_option(self):
        self.sql.execute(MARTEN_9)
        into = "mt_events (seq_id, stream_id, version, type, tenant_id)"
        self.insert((1, "cart-1", 1, "A", "*DEFAULT*"), (2, "cart-2", 1, "B", "north"), into=into)
        self.run_it("import", "--map", "tenant_id=")  # stores what release cc85f2b stored
        self.insert((3, "cart-2", 2, "C", "north"), into=into)
        self.assertIn("add --map tenant_id=", self.run_it("import", code=1))
        self.assertEqual(self.store.count(), 2)
        self.run_it("import", "--map", "tenant_id=")
        self.assertEqual(self.store.count(), 3)

    def test_emmett_partitions_and_archived_messages(self):
        self.sql.execute(EMMETT)
        for number, (partition, archived) in enumerate((("a", True), ("a", False), ("b", False))):
            self.sql.execute(
                "INSERT INTO emt_messages (stream_position, transaction_id, stream_id, message_schema_version,"
                " message_id, message_type, message_data, message_metadata, partition, is_archived)"
                " VALUES (1, pg_current_xact_id(), 'cart-1', '1', %s, %s, '{}', '{}', %s, %s)",
                [f"{ID}{number}", f"T{number}", partition, archived],
            )
        self.reject("--map partition=tenant")
        self.run_it("import", "--map", "partition=tenant")
        self.assertEqual(self.history(), [("cart-a:1", 1, "T1"), ("cart-b:1", 1, "T2")])

    def test_an_unknown_payload_column_is_not_dropped(self):
        self.sql.execute(f"{PLAIN}; ALTER TABLE events ADD body jsonb, ADD remark text")
        self.insert((1, "Order-1", "A", "7", "x"))
        self.reject("--map body=data")
        self.assertIn("remark", self.run_it("import", "--map", "body=data").splitlines()[-1])
        self.assertEqual(self.stored(), [("Order-1", 1, "A", 7)])

    def test_kept_columns_lose_nothing(self):
        self.sql.execute(f"{PLAIN}; ALTER TABLE events ADD metadata jsonb, ADD price numeric, ADD extra jsonb")
        self.insert((1, "Order-1", "A", '{"user": 7}', "0.12345678901234567890123", '{"note": null}'))
        self.run_it("import", "--keep", "price,extra")
        (event,) = self.store.read()
        self.assertEqual(event.metadata_bytes, b'{"price":0.12345678901234567890123,"extra":{"note": null},"user": 7}')
        self.insert((2, "Order-1", "B", '{"price": 1}', 2, None))
        self.assertIn("different value for price", self.run_it("import", "--keep", "price,extra", code=1))


class Verification(HistoryCase):
    def test_a_faulty_importer_is_caught(self):
        self.sql.execute(f"{VERSIONED}; ALTER TABLE events ADD data json, ADD tags text[], ADD created timestamptz")
        self.insert(*((n, "Order-1", n, "T", str(n), ["a"], f"2020-01-0{n}") for n in (1, 2, 3)))
        faults = {
            "none": lambda row: row,
            "data": lambda row: row._replace(data=b"{}"),
            "metadata": lambda row: row._replace(metadata=b'{"a":1}'),
            "tags": lambda row: row._replace(tags=[]),
            "time": lambda row: row._replace(created=row.created + 1000),
            "name": lambda row: row._replace(stream="Order-2"),
            "versions": lambda row: row._replace(version=row.version + 5),
            "order": lambda row: row._replace(position=4 - row.position, data=str(4 - row.position).encode()),
            "lost row": lambda row: row._replace(turn=99) if row.position == 3 else row,
        }
        convert = _table.Table._row
        for name, fault in faults.items():
            faulty = mock.patch.object(_table.Table, "_row", lambda table, raw, f=fault: f(convert(table, raw)))
            with self.subTest(name), new_store() as url, faulty, mock.patch("sys.stderr"):
                self.assertEqual(program.main(["import", self.database, "--url", url]), int(name != "none"))

    def test_a_row_that_was_deleted_from_the_table_is_a_difference(self):
        self.sql.execute(PLAIN)
        self.insert(*((n, "Order-1", "T") for n in (1, 2, 3)))
        self.run_it("import")
        self.sql.execute("DELETE FROM events WHERE global_position = 2")
        self.assertIn("Order-1 is different", self.run_it("import", code=1))

    def test_events_that_were_deleted_in_annal_stay_deleted(self):
        self.sql.execute(VERSIONED)
        self.insert((1, "Order-1", 1, "A"), (2, "Order-2", 1, "B"), (3, "Order-2", 2, "C"))
        self.run_it("import")
        self.store.stream_delete("Order-1")
        self.store.stream_truncate("Order-2", 2)
        self.insert((4, "Order-2", 3, "D"))
        self.run_it("import", code=1)
        self.assertEqual([event[2] for event in self.stored()], ["C", "D"])

    def test_an_erased_event_stays_erased_and_does_not_stop_later_rows(self):
        self.sql.execute(MARTEN_9)
        into = "mt_events (seq_id, stream_id, version, type, tenant_id)"
        self.insert((1, "cart-1", 1, "A", "north"), into=into)
        self.run_it("import")
        self.store.erase(stream="cart-1", versions=[1], fields=["data", "metadata"])
        self.insert((2, "cart-1", 2, "B", "north"), into=into)
        self.assertIn("1 event erased in annal", self.run_it("import", code=1))
        self.assertEqual([event.metadata for event in self.store.read()], [None, {"tenant_id": "north"}])

    def test_other_options_cannot_continue_an_import(self):
        self.sql.execute(PLAIN)
        self.insert((1, "Order-1", "A"), (2, "Shop-1", "B"))
        self.run_it("import")
        self.insert((3, "Order-1", "A"))
        for options in (["--rename-category", "Order=Sale"], ["--rename-type", "A=B"]):
            self.run_it("import", *options, code=1)
        self.assertEqual(self.store.count(), 2)
        self.store.checkpoint_delete(next(self.store.checkpoints()).consumer)
        self.run_it("import")
        self.assertEqual(self.store.count(), 3)


if __name__ == "__main__":
    unittest.main(verbosity=2)
