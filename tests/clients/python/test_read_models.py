"""read_model(), with the SQLite example as the model."""

import asyncio
import itertools
import os
import pickle
import sqlite3
import subprocess
import tempfile
import threading
import time
import unittest
import warnings
from contextlib import closing, contextmanager, suppress
from unittest import mock

from support import PATIENCE, NodeCase, example, in_thread

import annal
import annal.testing
from annal import new, query

Owed = example("read_model").Owed


class Portable(annal.SqliteModel):
    schema, tables, on_removal = "CREATE TABLE IF NOT EXISTS sizes (stream, position, bytes)", ["sizes"], "replay"

    def __getstate__(self):
        return {name: value for name, value in vars(self).items() if name != "database"}

    def apply(self, tx, event):
        tx.execute("INSERT INTO sizes VALUES (?, ?, ?)", (event.stream, event.position, len(pickle.dumps(self))))


class ReadModelTest(NodeCase):
    def setUp(self):
        super().setUp()
        self.short_claims()
        self.path = self.enterContext(tempfile.TemporaryDirectory()) + "/owed.db"
        self.query = query(stream_prefix=self.stream, types=["Charged", "Paid"])

    def register(self, kind=Owed, url=None, **options):
        store, model = self.connect(url), kind(self.path)
        self.addCleanup(model.database.close)
        self.addCleanup(store.close)
        store.read_model(self.name, self.query, model, **options)
        return store

    def charge(self, customer, *amounts, store=None):
        events = [new(f"{self.stream}{customer}", "Charged", {"amount": amount}) for amount in amounts]
        return (store or self.store).append(events).position

    def sql(self, statement):
        with closing(sqlite3.connect(self.path, timeout=PATIENCE)) as database, database:
            return database.execute(statement).fetchall()

    def owed(self):
        return {customer[-1]: amount for customer, amount in self.sql("SELECT * FROM owed")}

    def test_it_resumes_from_its_own_database_whatever_the_checkpoint_says(self):
        for amount, checkpoint in ((1, 0), (2, self.store.head() + 100), (4, 0)):
            store = self.register()
            last = self.charge("a", amount)
            running = in_thread(store.run)
            self.until(lambda amount=amount: self.owed() == {"a": amount * 2 - 1})
            self.store.checkpoint_wait(self.name, last)
            store.stop()
            running.result(PATIENCE)
            self.store.checkpoint_put(self.name, checkpoint, epoch=self.store.checkpoint_get(self.name).epoch)

    def test_waiting_appends_share_transactions_up_to_each_erasure(self):
        self.enterContext(mock.patch("annal._consumers._claim.CLAIM_SECONDS", 600))
        store, batches, may_go_on = self.register(), [], threading.Event()
        consumer = store._client._consumers[self.name]
        take = consumer._take

        async def take_later(batch):
            batches.append([event.position for event in batch])
            if batch:
                may_go_on.wait(PATIENCE)
            await take(batch)

        def receive(position):
            self.until(lambda: store.head() and consumer._subscription.after >= position)
            return position

        consumer._take = take_later
        in_thread(store.run)
        self.until(lambda: consumer._subscription and consumer._subscription.is_live)
        first = self.charge("a", 1)
        self.until(lambda: any(batches))
        before = [receive(self.charge("a", 1)) for _ in range(5)]
        self.store.erase(positions=before[:1])
        after = [receive(self.charge("a", 1)) for _ in range(5)]
        may_go_on.set()
        store.checkpoint_wait(self.name, after[-1])
        self.assertEqual(([*itertools.chain(*batches)], self.owed()), ([first, *before, *after], {"a": 10}))
        self.assertGreater(max(map(len, batches)), 1)
        self.assertFalse(any(before[-1] in batch and after[0] in batch for batch in batches))

    def test_waiting_truncations_share_a_replay(self):
        self.enterContext(mock.patch("annal._consumers._claim.CLAIM_SECONDS", 600))
        applied, may_go_on = [], threading.Event()

        class Totals(annal.SqliteModel):
            schema = "CREATE TABLE IF NOT EXISTS owed (stream TEXT PRIMARY KEY, amount)"
            tables, on_removal = ["owed"], "replay"

            def apply(self, tx, event):
                applied.append(event.version)
                if event.stream.endswith("b"):
                    may_go_on.wait(PATIENCE)
                upsert = "INSERT INTO owed VALUES (?1, ?2) ON CONFLICT (stream) DO UPDATE SET amount = amount + ?2"
                tx.execute(upsert, (event.stream, event.data["amount"]))

        self.store.retention_put(f"{self.stream}a", max_count=20)
        last, store = self.charge("a", *range(1, 21)), self.register(Totals)
        in_thread(store.run)
        store.checkpoint_wait(self.name, last)
        consumer = store._client._consumers[self.name]
        self.until(lambda: consumer._subscription and consumer._subscription.is_live)

        def replayed_for(amounts):
            """Append while the model waits. Returns how many events it has applied besides the new ones."""
            may_go_on.clear()
            applied.clear()
            self.charge("b", 0)
            self.until(lambda: applied)
            last = max(self.charge("a", amount) for amount in amounts)
            may_go_on.set()
            store.checkpoint_wait(self.name, last)
            self.assertEqual(self.owed()["a"], sum(range(amounts[-1] - 19, amounts[-1] + 1)))
            return len(applied) - len(amounts) - 1

        self.assertLess(replayed_for(range(21, 31)), 20)
        self.assertLess(replayed_for([31]), 20)
        self.assertLess(replayed_for(range(32, 57)), 20)  # more than the limit

    def test_a_replay_from_a_node_that_lacks_the_truncation(self):
        class Totals(annal.SqliteModel):
            schema = "CREATE TABLE IF NOT EXISTS owed (stream TEXT PRIMARY KEY, amount)"
            tables, on_removal = ["owed"], "replay"

            def apply(self, tx, event):
                upsert = "INSERT INTO owed VALUES (?1, ?2) ON CONFLICT (stream) DO UPDATE SET amount = amount + ?2"
                tx.execute(upsert, (event.stream, event.data["amount"]))

        self.store.retention_put(f"{self.stream}a", max_count=2)
        last, store = self.charge("a", 1, 10), self.register(Totals)
        in_thread(store.run)
        store.checkpoint_wait(self.name, last)
        consumer = store._client._consumers[self.name]
        self.until(lambda: consumer._subscription and consumer._subscription.is_live)
        before = list(self.store.read(f"{self.stream}a"))
        with mock.patch("annal._read_models._replay.events_of", mock.AsyncMock(return_value=before)):
            store.checkpoint_wait(self.name, self.charge("a", 100))
        self.assertEqual(self.owed()["a"], 110)

    def test_a_standby_does_not_wait_for_a_locked_database(self):
        names = {"consumer": self.name, "holder": "other"}
        epoch = self.store.call("claim", {**names, "ttl_ms": 600_000}, write=True)["epoch"]
        store = self.register()
        with mock.patch.object(annal.AsyncClient, "checkpoint_get", mock.AsyncMock(return_value=None)) as looks:
            in_thread(store.run)
            self.until(lambda: looks.call_count > 1)
            with closing(sqlite3.connect(self.path, timeout=PATIENCE)) as database:
                database.execute("BEGIN IMMEDIATE")
                before = looks.call_count
                self.until(lambda: looks.call_count > before + 2)
        self.store.call("release", names, write=True)
        self.until(lambda: self.store.checkpoint_get(self.name).epoch > epoch)

    def test_a_model_that_leaves_out_its_connection_can_be_pickled(self):
        store = self.register(Portable)
        in_thread(store.run)
        store.checkpoint_wait(self.name, self.charge("a", 1))
        self.assertEqual(self.sql("SELECT count(*) FROM sizes"), [(1,)])

    def test_a_wait_trusts_only_the_database_of_a_registered_model(self):
        in_thread(self.register().run)
        last = self.charge("a", 1)
        self.register().checkpoint_wait(self.name, last)
        self.path += ".other"
        with self.assertRaises(annal.Timeout):
            self.register().checkpoint_wait(self.name, last, timeout=2)

    def test_an_instance_with_a_narrower_query_ends_no_wait_and_carries_out_no_rebuild(self):
        wide, self.query = self.query, query(stream_prefix=self.stream, types="Charged")
        old = in_thread(self.register(on_error="retry").run)
        self.query = wide
        store = self.register()
        store.checkpoint_wait(self.name, self.charge("a", 5))
        paid = self.store.append(new(f"{self.stream}a", "Paid", {"amount": 2})).position
        self.assertRaisesRegex(annal.AnnalError, "rebuild", store.checkpoint_wait, self.name, paid)
        store.rebuild(self.name)
        self.assertIn("another query", str(old.exception(PATIENCE)))
        in_thread(store.run)
        store.checkpoint_wait(self.name, paid)
        self.assertEqual(self.owed(), {"a": 3})

    def test_a_wait_for_a_stopped_model_names_its_error(self):
        store, last = self.register(), self.charge("a", 1)
        self.sql("UPDATE annal_bookmarks SET value = 'invalid'")
        error = in_thread(store.run).exception(PATIENCE)
        with self.assertRaises(annal.Timeout) as failed:
            store.checkpoint_wait(self.name, last, timeout=0.3)
        self.assertIs(failed.exception.__cause__, error)

    def test_its_checkpoint_passes_unmatched_events(self):
        in_thread(self.register().run)
        self.store.checkpoint_wait(self.name, self.charge("a", 1))
        self.store.checkpoint_wait(self.name, self.store.append(new(f"Other-{self.name}", "Other")).position)

    def test_deletions_and_erasures_give_the_same_result_as_a_rebuild(self):
        store = self.register()
        in_thread(store.run)
        self.store.append(new(f"{self.stream}d", "Renamed"))
        for customer in "abcdef":
            self.store.checkpoint_wait(self.name, self.charge(customer, 1, 2, 4))
        self.store.stream_truncate(f"{self.stream}a", 2)
        self.store.stream_delete(f"{self.stream}b")
        self.charge("b", 8)
        self.store.stream_tombstone(f"{self.stream}c")
        self.store.stream_delete(f"{self.stream}d")
        self.until(lambda: "d" not in self.owed())
        self.store.stream_undelete(f"{self.stream}d")
        self.store.erase(stream=f"{self.stream}e", versions=[2])
        last = self.charge("f", 8)
        expected = {"a": 6, "b": 8, "d": 7, "e": 5, "f": 15}
        self.store.checkpoint_wait(self.name, last)
        self.assertEqual(self.owed(), expected)

        self.sql("UPDATE bookings SET amount = 0")
        for caller in (store, self.register()):  # in the running program, and in another one
            caller.rebuild(self.name)
            caller.checkpoint_wait(self.name, last)
            self.assertEqual(self.owed(), expected)
        self.assertEqual([line for line in self.logged if "claim" not in line], [])  # a stall can cost the claim

    def test_a_rebuild_restarts_a_model_that_has_stopped_while_other_consumers_run(self):
        store, last = self.register(), self.charge("a", 1)
        self.sql(f"UPDATE annal_bookmarks SET value = '{'0' * 32}:1:1'")
        store.process(f"other-{self.name}", self.query)(lambda event: None)
        running = in_thread(store.run)
        self.until(lambda: self.logged)
        store.rebuild(self.name)
        store.checkpoint_wait(self.name, last)
        self.assertEqual(self.owed(), {"a": 1})
        store.stop()
        running.result(PATIENCE)

    def test_a_query_may_gain_a_type_only_if_no_event_of_that_type_was_passed_over(self):
        def run_with(*types):
            self.query = query(stream_prefix=self.stream, types=types)
            store = self.register()
            running = in_thread(store.run)
            last = self.charge("a", 1)
            self.until(lambda: running.done() or self.store.checkpoint_get(self.name).position >= last)
            store.stop()
            return store, running.exception(PATIENCE)

        self.store.checkpoint_put(self.name, 0)
        self.store.append(new(f"{self.stream}a", "Paid", {"amount": 10}))
        self.assertIsNone(run_with("Charged")[1])
        self.assertIsNone(run_with("Charged", "Waived")[1])
        store, error = run_with("Charged", "Paid")
        self.assertIn("rebuild", str(error))
        store.rebuild(self.name)
        self.assertIsNone(run_with("Charged", "Paid")[1])
        self.assertEqual(self.owed(), {"a": -6})

    def test_it_resumes_from_a_bookmark_without_a_query(self):
        store, passed = self.register(), self.charge("a", 1)
        self.sql(f"UPDATE annal_bookmarks SET value = '{self.store.call('hello')['cluster_id']}:1:{passed}'")
        in_thread(store.run)
        self.store.checkpoint_wait(self.name, self.charge("a", 2))
        self.assertEqual(self.owed(), {"a": 2})

    def test_a_column_that_is_too_short_for_the_query_stops_it(self):
        class Rejecting(Owed):
            def save(model, tx, old, new):
                if len(new) > 64:
                    raise sqlite3.DataError("value too long")
                return super().save(tx, old, new)

        class Cutting(Owed):
            def save(model, tx, old, new):
                return super().save(tx, old, new[:64])

        self.charge("a", 1)
        for kind in (Rejecting, Cutting):
            self.assertRaisesRegex(TypeError, "the type text", self.register(kind).run)
        self.assertEqual(self.owed(), {})

    def test_a_second_instance_keeps_its_own_file_current_and_waits_for_that_file(self):
        in_thread(self.register().run)
        self.store.checkpoint_wait(self.name, self.charge("a", 1))
        self.path += ".other"
        store = self.register()
        in_thread(store.run)
        for amount in (3, 5):
            store.checkpoint_wait(self.name, self.charge("a", 2))
            self.assertEqual(self.owed(), {"a": amount})
        self.store.checkpoint_put(f"other-{self.name}", 1)
        store.checkpoint_wait(self.name, store.head())
        self.sql("UPDATE bookings SET amount = 0")
        store.rebuild(self.name)
        self.until(lambda: self.owed() == {"a": 5})

    @unittest.skipUnless(hasattr(os, "fork"), "requires fork()")
    def test_a_fork_waits_for_the_end_of_a_transaction(self):
        applying = threading.Event()

        class Slow(Owed):
            def apply(model, tx, event):
                applying.set()
                time.sleep(0.3)  # the fork begins meanwhile
                super().apply(tx, event)

        in_thread(self.register(Slow).run)
        self.charge("a", 1)
        self.assertTrue(applying.wait(PATIENCE))
        with warnings.catch_warnings(action="ignore", category=DeprecationWarning):
            child = os.fork()
        if child == 0:
            try:
                with closing(sqlite3.connect(self.path, timeout=0)) as database:
                    os._exit(database.execute("SELECT amount FROM bookings").fetchone()[0] - 1)
            finally:
                os._exit(1)
        self.assertEqual(os.waitpid(child, 0)[1], 0)

    def test_a_sqlite_model_does_not_run_in_the_master_of_uwsgi(self):
        master = mock.Mock(worker_id=lambda: 0, masterpid=os.getpid, opt={})
        with mock.patch.dict("sys.modules", uwsgi=master):
            self.assertRaisesRegex(RuntimeError, "post_fork_hook", self.register().run)

    def test_each_transaction_may_close_its_connection(self):
        class Connection(sqlite3.Connection):
            autocommit = property(lambda connection: connection.total_changes)  # fails once closed, like the real one

        class Closing(Owed):
            @contextmanager
            def transaction(model):
                with closing(sqlite3.connect(self.path, timeout=PATIENCE, factory=Connection)) as database, database:
                    yield database

        in_thread(self.register(Closing).run)
        self.store.checkpoint_wait(self.name, self.charge("a", 1))

    def test_an_error_that_cannot_be_printed_is_skipped_like_any_other(self):
        class Unprintable(Exception):
            def __repr__(self):
                raise AttributeError

        class Failing(Owed):
            def apply(model, tx, event):
                raise Unprintable

        in_thread(self.register(Failing, on_error="skip").run)
        self.store.checkpoint_wait(self.name, self.charge("a", 1))

    def test_a_rebuild_succeeds_without_the_cluster(self):
        store = self.register()
        self.sql("UPDATE annal_bookmarks SET value = 'invalid'")
        with mock.patch.object(store._client, "_call", side_effect=annal.Unavailable("no node responded")):
            store.rebuild(self.name)
        self.assertEqual(self.sql("SELECT value FROM annal_bookmarks"), [("",)])

    def test_a_rebuild_from_inside_the_model_is_rejected(self):
        class Rebuilding(Owed):
            def apply(model, tx, event):
                store.rebuild(self.name)

        store = self.register(Rebuilding)
        self.charge("a", 1)
        self.assertIsInstance(in_thread(store.run).exception(PATIENCE), RuntimeError)

    def test_the_blocking_client_rejects_an_async_model(self):
        class Async(Owed):
            async def apply(self, tx, event):
                pass

        self.assertRaises(TypeError, self.register, Async)

    def test_a_canceled_run_rolls_back_after_apply_has_ended_in_its_thread(self):
        applying, resume = threading.Event(), threading.Event()

        class Slow(Owed):
            def apply(model, tx, event):
                applying.set()
                resume.wait(PATIENCE)
                super().apply(tx, event)

        async def work():
            async with annal.AsyncClient(self.url) as store:
                store.read_model(self.name, self.query, model)
                running = asyncio.create_task(store.run())
                await asyncio.to_thread(applying.wait, PATIENCE)
                running.cancel()
                await store.head()  # the loop runs meanwhile
                self.assertFalse(running.done())
                resume.set()
                await asyncio.wait([running])

        model = self.enterContext(closing(Slow(self.path)))
        self.charge("a", 1)
        asyncio.run(work())
        self.assertEqual([model.database.in_transaction, self.owed()], [False, {}])

    def test_a_model_that_waits_for_a_lock_can_be_stopped(self):
        self.enterContext(mock.patch("annal._read_models._read_model.LOCKED_SECONDS", 0.05))
        store = self.register()
        running = in_thread(store.run)
        store.checkpoint_wait(self.name, self.charge("a", 1))
        with closing(sqlite3.connect(self.path, timeout=PATIENCE)) as migration:
            migration.execute("BEGIN IMMEDIATE")
            self.charge("a", 2)
            self.until(lambda: any("locked" in line for line in self.logged))
            store.stop()
            running.result(PATIENCE)

    def test_a_wait_covers_the_head_and_a_deletion(self):
        store = self.register()
        in_thread(store.run)
        store.checkpoint_wait(self.name, self.charge("a", 1))
        store.checkpoint_wait(self.name, store.head())
        store.stream_delete(f"{self.stream}a")
        store.checkpoint_wait(self.name, store.position)
        self.assertEqual(self.owed(), {})

    def test_a_failing_event_is_rolled_back_alone(self):
        class Halfway(Owed):
            def apply(self, tx, event):
                super().apply(tx, event)
                if event.data["amount"] == 4:
                    raise KeyError

        before = self.charge("a", 1, 2)
        last = self.charge("a", 4, 8)
        self.assertRaises(KeyError, self.register(Halfway).run)
        self.assertEqual((self.owed(), self.store.checkpoint_get(self.name).position), ({"a": 3}, before))
        in_thread(self.register(Halfway, on_error="skip").run)
        self.store.checkpoint_wait(self.name, last)
        self.assertEqual(self.owed(), {"a": 11})

    def test_a_failure_of_the_database_or_of_forget_is_never_skipped(self):
        failures = {"commit": 0, "forget": 1}

        def fail(what):
            failures[what] -= 1
            if failures[what] >= 0:
                raise sqlite3.OperationalError(what)

        class Flaky(Owed):
            on_removal = None

            @contextmanager
            def transaction(self):
                with super().transaction() as tx:
                    yield tx
                    fail("commit")

            def forget(self, tx, life):
                fail("forget")
                super().forget(tx, life)

        in_thread(self.register(Flaky, on_error="skip").run)
        self.store.checkpoint_wait(self.name, self.charge("a", 1))
        failures["commit"] = 3
        self.store.checkpoint_wait(self.name, self.charge("b", 2))
        self.store.stream_delete(f"{self.stream}a")
        self.store.checkpoint_wait(self.name, self.charge("b", 4))
        self.assertEqual(self.owed(), {"b": 6})

    def test_the_error_of_a_batch_does_not_decide_who_is_blamed_for_later_ones(self):
        errors = [sqlite3.OperationalError("disk I/O error")]

        class Failing(Owed):
            def apply(self, tx, event):
                raise errors.pop() if errors else KeyError

        last = self.charge("a", 1, 2)
        in_thread(self.register(Failing, on_error="skip").run)
        self.store.checkpoint_wait(self.name, last)

    def test_an_error_that_the_transaction_suppresses_is_still_a_failure(self):
        class Suppressing(Owed):
            @contextmanager
            def transaction(self):
                with suppress(KeyError), super().transaction() as tx:
                    yield tx

        before = self.charge("a", 1)
        self.store.append(new(f"{self.stream}a", "Charged", {}))
        self.assertIsInstance(in_thread(self.register(Suppressing).run).exception(PATIENCE), KeyError)
        self.assertEqual((self.owed(), self.store.checkpoint_get(self.name).position), ({"a": 1}, before))

    def test_a_transaction_can_also_be_awaitable_and_support_both_protocols(self):
        class Both:
            """Like the result of SQLAlchemy's engine.begin(), this must be entered instead of awaited."""

            def __init__(self, inner):
                self.inner = inner

            def __await__(self):
                raise AssertionError

            def __enter__(self):
                return self.inner.__enter__()

            def __exit__(self, *error):
                return self.inner.__exit__(*error)

            async def __aenter__(self):
                return self.__enter__()

            async def __aexit__(self, *error):
                return self.__exit__(*error)

        class Model(Owed):
            def transaction(self):
                return Both(super().transaction())

        async def work():
            async with annal.AsyncClient(self.url) as store:
                store.read_model(self.name, self.query, model)
                running = asyncio.create_task(store.run())
                await store.checkpoint_wait(self.name, last)
            await running

        model, last = Model(self.path), self.charge("a", 1)
        self.addCleanup(model.database.close)
        blocking = self.register(Model)
        self.sql("UPDATE annal_bookmarks SET value = 'invalid'")
        self.assertRaises(ValueError, blocking.run)
        blocking.rebuild(self.name)
        asyncio.run(work())
        self.assertEqual(self.owed(), {"a": 1})

    def test_a_stalled_instance_changes_nothing_when_it_resumes(self):
        stall, stalled, resume, applied = threading.Event(), threading.Event(), threading.Event(), []

        class Stalling(Owed):
            def transaction(self):
                if stall.is_set():
                    stalled.set()
                    resume.wait(PATIENCE)
                return super().transaction()

            def apply(self, tx, event):
                applied.append(event.data["amount"])
                super().apply(tx, event)

        with mock.patch("annal._consumers._claim.CLAIM_SECONDS", 3600):  # it then believes that it has the claim
            old = self.register(Stalling)
            in_thread(old.run)
            self.store.checkpoint_wait(self.name, self.charge("a", 1))
        stall.set()
        last = self.charge("a", 2)
        self.assertTrue(stalled.wait(PATIENCE))
        self.store.checkpoint_delete(self.name)  # this ends the claim
        in_thread(self.register().run)
        self.store.checkpoint_wait(self.name, last)
        resume.set()
        self.until(lambda: self.logged)
        self.assertEqual((applied, self.owed()), ([1], {"a": 3}))

    def test_after_a_restore_a_read_model_waits_for_a_rebuild_and_a_process_drops_its_result(self):
        client, peer = annal.testing._free_addresses(2)
        self.enterContext(mock.patch("annal.testing._free_addresses", return_value=(client, peer)))
        settings = {"node-id": "1", "cluster-name": "testing", "initial-members": f"1={peer}/{client}"}
        settings |= {"client-listen": client, "client-advertise": client, "peer-listen": peer, "peer-advertise": peer}
        url, backup = f"annal://{client}?timeout_ms={PATIENCE}000", self.path + ".annal"
        handling, restored = threading.Event(), threading.Event()
        store, worker = self.register(url=url, on_error="retry"), self.connect(url)

        @worker.process("copies", self.query)
        def copy(event):
            handling.set()
            restored.wait(PATIENCE)
            return new("Copies-1", "T", event.stream[-1])

        with annal.testing.node(settings):
            with mock.patch("annal._consumers._claim.CLAIM_SECONDS", 3600):  # so that no renewal notices the restore
                in_thread(worker.run)
                store.checkpoint_wait("copies", 1)
            running = in_thread(store.run)
            store.call("backup", {"path": backup}, write=True)
            store.checkpoint_wait(self.name, self.charge("a", 1, store=store))
            self.assertTrue(handling.wait(PATIENCE))
        settings["data-dir"] = self.path + ".restored"
        flags = [part for name, value in settings.items() for part in (f"--{name}", value)]
        subprocess.run([annal.testing.find_program(), "restore", backup, *flags], check=True, capture_output=True)
        with annal.testing.node(settings), store, worker:
            last = self.charge("b", *[1] * 10, store=self.connect(url))  # the old position exists there too
            restored.set()
            self.assertIsInstance(running.exception(PATIENCE), annal.OtherStore)
            self.assertRaises(annal.OtherStore, store.run)
            self.assertIn("was restored", store.call("claim_get", {"consumer": self.name})["failure"]["reason"])
            self.assertEqual(self.owed(), {"a": 1})
            store.rebuild(self.name)
            in_thread(store.run)
            store.checkpoint_wait(self.name, last)
            self.assertEqual(self.owed(), {"b": 10})
            store.checkpoint_wait("copies", last)
            self.assertEqual([event.data for event in store.read("Copies-1")], ["b"] * 10)

    def test_a_model_that_breaks_the_contract_is_an_error(self):
        self.assertRaises(TypeError, self.store.read_model, self.name, self.query, object())
        self.assertRaises(ValueError, self.store.rebuild, self.name)
        for error, methods in (
            (TypeError, {"save": lambda *_: None}),
            (RuntimeError, {"save": lambda *_: False}),
            (TypeError, {"load": lambda *_: 0}),
        ):
            self.assertRaises(error, self.register(type("Broken", (Owed,), methods)).run)
