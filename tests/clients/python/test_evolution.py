"""Former names, strict types, upcasters with an envelope, and the status of consumers."""

import asyncio
import json
import os
import pickle
import tempfile
import time
from dataclasses import dataclass
from datetime import UTC, datetime

from support import PATIENCE, NodeCase, in_thread, skip_time

import annal
from annal import Renamed, new, query
from annal.testing import given


@dataclass
class Reserved:
    seat: int


class Seen(annal.SqliteModel):
    schema = "CREATE TABLE IF NOT EXISTS seen (position INTEGER PRIMARY KEY, stream TEXT, version INTEGER)"
    tables, on_removal = ["seen"], "rows"

    def apply(self, tx, event):
        tx.execute("INSERT INTO seen VALUES (?, ?, ?)", (event.position, event.stream, event.version))


class EvolutionCase(NodeCase):
    def renaming(self, write="Reserved", **options):
        return self.connect(types=[Reserved], renamed={"Reserved": Renamed("Held", write)}, **options)

    def model(self):
        model = Seen(os.path.join(self.enterContext(tempfile.TemporaryDirectory()), "seen.db"))
        self.addClassCleanup(model.close)
        return model

    def of_type(self, name):
        return query(streams=self.stream, types=name)


class RenameTest(EvolutionCase):
    def test_the_written_name_is_explicit_and_both_are_read_as_the_current_type(self):
        for write in "Held", "Reserved":
            self.renaming(write).append(new(self.stream, Reserved(1)))
        self.assertEqual([event.type for event in self.store.read(self.stream)], ["Held", "Reserved"])
        events = list(self.renaming().read(self.stream))
        for copies in events, pickle.loads(pickle.dumps(events)):
            found = [(event.type, event.stored_type, event.data) for event in copies]
            self.assertEqual(found, [("Reserved", "Held", Reserved(1)), ("Reserved", "Reserved", Reserved(1))])

    def test_every_query_matches_all_names(self):
        self.store.append(new(self.stream, name, {"seat": 1}) for name in ("Held", "Other", "Reserved"))
        store = self.renaming()
        for wanted in map(self.of_type, ("Held", "Reserved")):
            decided = []
            store.decide(wanted, decided.extend)
            followed = next(batch for batch in store.follow(wanted) if batch)
            erased = store.erase(wanted, dry_run=True).events
            counts = [len(list(store.read(wanted))), store.count(wanted), len(decided), len(followed), erased]
            self.assertEqual(counts, [2] * 5)
        store.group_put(self.name, self.of_type("Reserved"))
        self.assertEqual(len(store.group_fetch(self.name).events), 2)

    def test_an_event_under_the_former_name_fails_a_condition_and_repeats_a_decision(self):
        store, seen = self.renaming(), []

        def decision(events):
            seen.append(len(events))
            if not events:
                self.store.append(new(self.stream, "Held", {"seat": 1}))
                return new(self.stream, Reserved(1))

        self.assertEqual((store.decide(self.of_type("Reserved"), decision), seen), (None, [0, 1]))
        with self.assertRaises(annal.ConditionFailed) as failed:
            store.append(new(self.stream, Reserved(1)), condition=self.of_type("Reserved"))
        self.assertEqual(failed.exception.events[0].type, "Reserved")

    def test_consumers_get_all_names_and_a_read_model_needs_no_rebuild(self):
        old, model, handled = self.connect(), self.model(), []
        old.read_model(self.name, self.of_type("Held"), model)
        running = in_thread(old.run)
        old.checkpoint_wait(self.name, old.append(new(self.stream, "Held", {"seat": 1})).position)
        old.stop()
        running.result(PATIENCE)
        store = self.renaming(strict_types=True)
        store.read_model(self.name, self.of_type("Reserved"), model)
        store.process("p" + self.name, self.of_type("Reserved"))(handled.append)
        store.group("g" + self.name, self.of_type("Reserved"))(handled.append)
        running = in_thread(store.run)
        store.checkpoint_wait(self.name, store.append(new(self.stream, Reserved(2))).position)
        self.until(lambda: len(handled) == 4)
        store.stop()
        running.result(PATIENCE)
        self.assertEqual(sorted(event.data.seat for event in handled), [1, 1, 2, 2])

    def test_ambiguous_names_are_rejected(self):
        for error, options in [
            (TypeError, {"renamed": {"A": "B"}}),
            (ValueError, {"renamed": {"A": Renamed("B", "C")}}),
            (ValueError, {"renamed": {"A": Renamed("B", "A"), "B": Renamed("C", "B")}}),
            (ValueError, {"renamed": {"A": Renamed("Reserved", "A")}, "types": [Reserved]}),
            (ValueError, {"renamed": {"A": Renamed("B", "A")}, "upcast": {"B": dict}}),
            (ValueError, {"strict_types": True}),
        ]:
            self.assertRaises(error, annal.connect, **options)

    def test_a_worker_widens_its_group_only_on_request(self):
        self.store.append(new(self.stream, "Reserved", {"seat": 1}))
        self.store.group_put(self.name, self.of_type("Held"), after="end")
        store, handled = self.renaming(), []
        with self.assertRaises(annal.InvalidArgument) as failed:
            store.group_put(self.name, self.of_type("Reserved"))
        self.assertEqual(failed.exception.fields["earlier_events"], 1)
        store.group(self.name, self.of_type("Reserved"), widen="deliver")(lambda e: handled.append(e) or store.stop())
        in_thread(store.run).result(PATIENCE)
        self.assertEqual([event.data for event in handled], [Reserved(1)])

    def test_an_erasure_excuses_only_a_mismatch_of_tags(self):
        self.store.append(new(self.stream, "Held", 1, tags="t"), new(self.stream, "Reserved", 2, tags="t"))
        store, handled = self.connect(), []
        old, wider = (query(streams=self.stream, types=types, tags="t") for types in ("Held", ["Held", "Reserved"]))

        @store.group(self.name, old)
        def handle(event):
            handled.append(event.version)
            if event.version == 1:
                self.store.erase(stream=self.stream, versions=[2], fields=["metadata"])
                self.store.append(new(self.stream, "Held", 3, tags="t"))
                self.store.group_get(self.name)
                self.store.erase(stream=self.stream, versions=[3], fields=["tags"])
            elif event.version == 3:
                self.store.group_put(self.name, wider, widen="deliver")
            else:
                store.stop()

        self.assertIsInstance(in_thread(store.run).exception(PATIENCE), annal.InvalidArgument)
        self.assertEqual(handled, [1, 3])


class UpcastTest(EvolutionCase):
    def test_an_upcaster_sees_the_stored_type_and_the_metadata_when_reading_and_appending(self):
        seen = []
        upcast = annal.with_envelope(lambda data, one: seen.append((one.type, one.metadata)) or data)
        self.store.append(new(self.stream, "Held", {"seat": 1}, metadata=b"\xff"))
        store = self.renaming(upcast={"Reserved": upcast}, metadata=lambda: {"v": 2})
        store.append(new(self.stream, Reserved(2)))
        self.assertEqual([event.data for event in store.read(self.stream)], [Reserved(1), Reserved(2)])
        self.assertEqual(seen, [("Reserved", {"v": 2}), ("Held", None), ("Reserved", {"v": 2})])

    def test_the_former_form_is_appended_under_the_former_name(self):
        upcast = annal.with_envelope(lambda data, one: {"seat": data["seat"] + 1} if one.type == "Held" else data)
        options = {"renamed": {"Reserved": Renamed("Held", "Held")}, "upcast": {"Reserved": upcast}}
        for kind in annal.Codec(vars, lambda data: Reserved(**data)), Reserved:
            store = self.connect(types={"Reserved": kind}, **options)
            store.append(new(self.stream, "Held", {"seat": 1}))
            self.assertRaises(ValueError, store.append, new(self.stream, "Held", {}))
        self.assertRaises(ValueError, store.append, new(self.stream, Reserved(2)))
        self.assertEqual([event.data for event in store.read(self.stream)], [Reserved(2)] * 2)

    def test_plain_data_is_not_stored_under_a_name_that_changes_its_values(self):
        def upcast(data, envelope):
            return {"row": 1, "seat": abs(data["seat"])} if envelope.type == "Held" else data

        store = self.connect(
            renamed={"Reserved": Renamed("Held", "Held")}, upcast={"Reserved": annal.with_envelope(upcast)}
        )
        self.assertRaisesRegex(ValueError, "former form", store.append, new(self.stream, "Reserved", {"seat": -2}))
        store.append(new(self.stream, "Reserved", {"seat": 3}))
        self.assertEqual([event.data for event in store.read(self.stream)], [{"row": 1, "seat": 3}])

    def test_an_upcaster_cannot_take_erased_metadata_for_absent_metadata(self):
        self.store.append(new(self.stream, "T", 250, metadata={"schema": 2}) for _ in range(3))
        self.store.erase(stream=self.stream, versions=[1], fields=["metadata"])
        self.store.erase(stream=self.stream, versions=[2], replacement=250)
        self.store.erase(stream=self.stream, versions=[3], fields=["tags"])

        def read(upcast):
            return list(self.connect(upcast={"T": annal.with_envelope(upcast)}).read(self.stream))

        *unknown, known = read(lambda data, one: data if one.metadata else 100 * data)
        for event in unknown:
            self.assertRaises(ValueError, getattr, event, "data")
        self.assertEqual(known.data, 250)
        self.assertEqual([event.data for event in read(lambda data, one: one.erased or one.metadata)], [True] * 3)

    def test_another_upcaster_gets_only_the_data(self):
        self.store.append(new(self.stream, "Held", 2))
        store = self.renaming(upcast={"Reserved": lambda data, factor=10: {"seat": data * factor}})
        self.assertEqual(next(store.read(self.stream)).data, Reserved(20))

    def test_every_form_of_json_is_parsed(self):
        payloads = [b" 1 ", b"[1]\n", '"é"'.encode("utf-16"), b"1\x00", b"\xef\xbb\xbf2"]
        self.assertEqual([annal.Event.of("T", one).data for one in payloads], [1, [1], "é", 1, 2])
        for payload in b"1 2", b"{", b"\xff", b" ":
            self.assertRaises(ValueError, getattr, annal.Event.of("T", payload), "data")


class KeptRuleTest(EvolutionCase):
    def keep(self, name, field="data.seat", **more):
        rule = {"types": [name], "categories": [self.name], "field": field, "prefix": "seat:", **more}
        self.store.call("tag_keep", {"rules": json.dumps([rule])}, write=True)

    def test_a_name_that_the_rule_of_its_type_does_not_cover_is_rejected_until_it_does(self):
        stream, store = f"{self.name}-1", self.renaming()
        self.keep("Held")
        self.assertRaises(annal.InvalidArgument, store.append, new(stream, Reserved(1)))
        store.append(new(stream, Reserved(2), tags="seat:2"), new(self.stream, Reserved(3)))
        self.renaming("Held").append(new(stream, Reserved(4)))
        self.keep("Reserved")
        store.append(new(stream, Reserved(5)))
        self.assertEqual([event.tags for event in store.read(stream)], [["seat:2"], ["seat:4"], ["seat:5"]])

    def test_a_rule_that_is_kept_later_is_noticed(self):
        stream, store = f"{self.name}-1", self.renaming()
        store.append(new(stream, Reserved(1)))
        self.keep("Held")
        skip_time(self, 6)
        self.assertRaises(annal.InvalidArgument, store.append, new(stream, Reserved(2)))

    def test_each_tag_of_the_rules_is_required_and_no_other(self):
        stream, store = f"{self.name}-1", self.connect(renamed={"Moved": Renamed("Swapped", "Moved")})
        self.keep("Swapped", "data.from")
        self.keep("Swapped", "data.to", optional=True)
        self.keep("Moved", "data.from")
        self.assertRaises(annal.InvalidArgument, store.append, new(stream, "Moved", {"from": 1, "to": 2}))
        store.append(new(stream, "Moved", {"from": 1, "to": 2}, tags="seat:2"), new(stream, "Moved", {"from": 3}))
        self.assertEqual([event.tags for event in store.read(stream)], [["seat:2", "seat:1"], ["seat:3"]])

    def test_appends_that_wait_for_the_rules_keep_their_timeout(self):
        async def main():
            async with annal.AsyncClient("annal://127.0.0.1:1", renamed={"Reserved": Renamed("Held", "Held")}) as store:
                appends = (store.append(new(self.stream, "Reserved"), timeout=0.5) for _ in range(100))
                return await asyncio.gather(*appends, return_exceptions=True)

        begun = time.monotonic()
        self.assertTrue(all(isinstance(error, annal.AnnalError) for error in asyncio.run(main())))
        self.assertLess(time.monotonic() - begun, 25)  # half of what they would take one after the other

    def test_appends_that_wait_for_the_rules_keep_their_order(self):
        async def main():
            async with annal.AsyncClient(self.url, renamed={"Reserved": Renamed("Held", "Held")}) as store:
                appends = []
                for number in range(200):
                    event = new(self.stream, "T" if number % 2 else "Held", number)
                    appends.append(asyncio.create_task(store.append(event)))
                    await asyncio.sleep(0.001 if number < 20 else 0)
                await asyncio.gather(*appends)

        asyncio.run(main())
        self.assertEqual([event.data for event in self.store.read(self.stream)], list(range(200)))


class StrictTest(EvolutionCase):
    def setUp(self):
        super().setUp()
        self.known = self.append(1)
        self.unknown = self.store.append(new(self.stream, "Surprise")).position
        self.strict = self.connect(strict_types=["T"])

    def assert_names_the_event(self, error):
        self.assertIsInstance(error, annal.UnknownEventType)
        self.assertEqual((error.type, error.position), ("Surprise", self.unknown))
        self.assertIn("Surprise", str(error))

    def test_decisions_fail_but_reads_do_not(self):
        for call in (
            lambda: self.strict.decide(self.query, self.fail),
            lambda: self.strict.update(self.stream, lambda *_: 0, self.fail, 0),
        ):
            self.assert_names_the_event(in_thread(call).exception(PATIENCE))
        self.assertEqual(len(list(self.strict.read(self.stream))), 2)

    def test_a_query_for_an_unknown_type_fails_at_once(self):
        never = self.of_type(["T", "Never"])
        self.assertRaisesRegex(ValueError, "Never", self.strict.decide, never, self.fail)
        self.assertRaisesRegex(ValueError, "Never", self.strict.read_model, self.name, never, self.model())
        for register in self.strict.process, self.strict.group:
            self.assertRaisesRegex(ValueError, "Never", register, self.name, never)

    def test_timers_are_known(self):
        timer, seen = f"{self.name}Timer-1", []
        self.strict.append(annal.set_timer(timer, datetime(2999, 1, 1, tzinfo=UTC)))
        self.strict.decide(query(streams=timer), seen.extend)
        self.assertEqual([event.type for event in seen], ["annal.TimerSet"])

    def test_registered_types_are_strict_unless_the_client_opts_out(self):
        types, seen = {"T": int}, []
        with self.assertRaises(annal.UnknownEventType) as failed:
            self.connect(types=types).decide(self.query, self.fail)
        self.assert_names_the_event(failed.exception)
        for strict_types in False, ["Surprise"]:
            self.connect(types=types, strict_types=strict_types).decide(self.query, seen.append)
        self.assertEqual(list(map(len, seen)), [2, 2])

    def test_only_an_update_of_the_same_stream_rejects_an_unknown_type(self):
        own, other = f"{self.stream}a", f"{self.stream}b"
        for store in (self.strict, given(self.connect(strict_types=["T"]))):
            store.update(own, lambda *_: 0, lambda _: [new(own, "T"), new(other, "Audit")], 0)
            with self.assertRaisesRegex(ValueError, "Closed is not registered"):
                store.update(own, lambda *_: 0, lambda _: [new(own, "T"), new(own, "Closed")], 0)
            self.assertEqual(store.decide(annal.query(streams=own, types="T"), lambda _: new(own, "Noted")).version, 2)

    def test_an_update_accepts_a_known_type_as_bytes(self):
        own = f"{self.stream}a"
        self.assertEqual(self.strict.update(own, lambda *_: 0, lambda _: new(own, b"T"), 0).version, 1)

    def test_consumers_stop_before_the_event_whatever_their_policy(self):
        handled, names = [], [kind + self.name for kind in "pmg"]
        self.strict.process(names[0], self.query, on_error="skip")(handled.append)
        self.strict.read_model(names[1], self.query, self.model(), on_error="skip")
        self.strict.group(names[2], self.query, max_attempts=1)(handled.append)
        self.assert_names_the_event(in_thread(self.strict.run).exception(PATIENCE))
        for status in self.strict.consumer_status().values():
            self.assert_names_the_event(status.error)
        self.assertEqual([event.position for event in handled], [self.known] * 2)
        self.assertEqual([self.store.checkpoint_get(name).position for name in names[:2]], [self.known] * 2)
        left = self.store.group_fetch(names[2]).events
        self.assertEqual([(event.position, event.attempt) for event in left], [(self.unknown, 1)])

    def test_a_worker_stops_if_a_decision_in_its_handler_meets_the_event(self):
        @self.strict.group(self.name, self.of_type("T"), max_attempts=1)
        def handle(_):
            self.strict.decide(self.query, self.fail)

        self.assert_names_the_event(in_thread(self.strict.run).exception(PATIENCE))
        left = self.store.group_fetch(self.name).events
        self.assertEqual([(event.position, event.attempt) for event in left], [(self.known, 1)])


class StatusTest(EvolutionCase):
    def test_a_consumer_that_has_failed_is_reported_while_the_others_run(self):
        store, failing, working = self.store, "f" + self.name, "w" + self.name
        store.process(failing, self.query)(lambda event: 1 / 0)
        store.group(working, self.query)(lambda event: None)
        self.assertEqual(store.consumer_status(), {failing: (False, None), working: (False, None)})
        running = in_thread(store.run)
        self.until(lambda: store.consumer_status() == {failing: (True, None), working: (True, None)})
        self.append(1)
        self.until(lambda: not store.consumer_status()[failing].running)
        self.assertIsInstance(store.consumer_status()[failing].error, ZeroDivisionError)
        self.assertTrue(store.consumer_status()[working].running)
        store.stop()
        running.exception(PATIENCE)
        self.assertEqual(store.consumer_status()[working], (False, None))
