"""With `batch`, a consumer stores what it would store without, in fewer appends, and blames only the event at fault."""

import json
import random
from collections import Counter
from unittest import mock
from uuid import uuid5

from support import PATIENCE, NodeCase, in_thread

import annal
from annal import Output, new, query
from annal._consumers._outputs import encode

FAULTS = ("raises", "unencodable", "rejected")


class BatchTest(NodeCase):
    def setUp(self):
        super().setUp()
        self.enterContext(mock.patch("annal._consumers._outputs.WAIT_SECONDS", PATIENCE))
        self.enterContext(mock.patch("annal._consumers._group.BATCH_SECONDS", PATIENCE))
        self.enterContext(mock.patch("annal._consumers._group.BATCH_SECONDS_MAX", PATIENCE))
        self.inputs, self.outputs = query(categories=f"In{self.name}"), query(categories=f"Out{self.name}")
        self.worker, self.calls, self.reused = self.connect(), Counter(), {}
        self.appends = self.enterContext(
            mock.patch.object(self.worker._client, "_write", wraps=self.worker._client._write)
        )
        self.store.append(new(f"Gone-{self.name}", "T"))
        self.store.stream_tombstone(f"Gone-{self.name}")

    def put(self, plans, keys=1000):
        events = [new(f"In{self.name}-{n % keys}", "T", {"n": n, "plan": plan}) for n, plan in enumerate(plans)]
        self.last = self.store.append(events).position
        return list(self.store.read(self.inputs, after=self.last - len(events)))

    def handle(self, event):
        plan, stream = event.data["plan"], event.stream.replace("In", "Out")
        self.calls[event.data["n"]] += 1
        self.reused["n"] = event.data["n"]
        if plan == "raises":
            raise ValueError
        if plan in FAULTS:
            return new(f"Gone-{self.name}", "Done", object() if plan == "unencodable" else None)
        return [new(stream, "Done", self.reused) for _ in range(plan)]

    def run_until(self, condition):
        running = in_thread(self.worker.run)
        self.until(condition)
        self.worker.stop()
        running.result(PATIENCE)

    def is_processed(self):
        found = self.store.checkpoint_get(self.name)
        return found is not None and found.position >= self.last

    def check_output(self, handled):
        expected = [
            (uuid5(event.id, f"{self.name}/{index}"), event.data["n"])
            for event in handled
            for index in range(event.data["plan"])
        ]
        self.assertEqual([(event.id, event.data["n"]) for event in self.store.read(self.outputs)], expected)

    def test_derived_ids_and_metadata_have_the_bytes_of_uuid5_and_json(self):
        class Custom(annal.NewEvent):
            pass

        own_id, name = annal.new_id(), "mailer-é"
        made = [
            new("Out-1", "T"),
            new("Out-1", "T", metadata={"a": 1}),
            Custom("Out-1", "T"),
            new("Out-1", "T", id=own_id),
        ]
        for hook in None, {"user": "é", "causation_id": 1}:
            client = self.connect(metadata=hook and hook.copy)._client
            for correlation in None, "", 'é"\\\n\x7f\U0001f600', 7, {"a": [1]}:
                cause = annal.Event.of("T", metadata=None if correlation is None else {"correlation_id": correlation})
                links = {**(hook or {}), "correlation_id": correlation or str(cause.id), "causation_id": str(cause.id)}
                texts = [
                    json.dumps(links | (event.metadata or {}), ensure_ascii=False, separators=(",", ":"))
                    for event in made
                ]
                ids = [*(uuid5(cause.id, f"{name}/{index}") for index in range(3)), own_id]
                [write] = encode(client, name, cause, Output(made)).writes
                self.assertEqual(
                    [(event["id"], event["metadata"]) for event in write["events"]],
                    [(id.bytes, text.encode()) for id, text in zip(ids, texts)],
                )
        self.assertEqual([event.id for event in made], [None, None, None, own_id])

    def plans(self, seed):
        dice = random.Random(seed)
        return [dice.choice(FAULTS) if dice.random() < 0.06 else dice.randrange(3) for _ in range(300)]

    def check_slow_link(self, register):
        """The link needs 1000 s for an append of 1 MB, and 200 s for a fetch. Shorter calls time out at once."""
        io, appends = self.worker._client._io, []
        self.enterContext(mock.patch("annal._consumers._consumer.REST_SECONDS", 0.001))

        async def slow(call, send=io.call):
            if call.method == "append":
                appends.append(call.timeout)
            if call.timeout < {"append": 1000, "group_fetch": 200}.get(call.method, 0):
                raise annal.Timeout("no response")
            return await send(call)

        self.put([1])
        register(self.name, self.inputs, batch=10)(lambda _: new(f"Out{self.name}-1", "Done", "x" * (1 << 20)))
        with mock.patch.object(io, "call", slow), self.assertLogs("annal"):
            self.run_until(lambda: list(self.store.read(self.outputs)))
        self.assertGreater(appends[0], io.machine.address.timeout + 16)
        self.assertEqual(appends, sorted(set(appends)))

    def test_a_process_gives_a_large_append_more_time_after_each_timeout(self):
        self.check_slow_link(self.worker.process)

    def test_a_group_gives_large_transfers_more_time_after_each_timeout(self):
        self.check_slow_link(self.worker.group)

    def test_a_process_needs_one_append_for_a_batch_and_a_lone_event_does_not_wait(self):
        events = self.put([1] * 1000)
        self.worker.process(self.name, self.inputs, batch=250)(self.handle)
        self.run_until(self.is_processed)
        self.assertLessEqual(self.appends.call_count, 8)
        events += self.put([1])
        self.run_until(self.is_processed)
        self.check_output(events)

    def test_a_group_needs_one_append_for_a_batch(self):
        events = self.put([1] * 1111)
        self.worker.group(self.name, self.inputs, batch=1000)(self.handle)
        self.run_until(lambda: self.store.count(self.outputs) == len(events))
        self.assertLessEqual(self.appends.call_count, 8)
        self.assertCountEqual([one.data["n"] for one in self.store.read(self.outputs)], range(len(events)))

    def test_a_process_blames_only_the_events_at_fault_also_after_a_rewind(self):
        events, blamed = self.put(self.plans(1)), []
        skip = lambda _error, event, attempt: blamed.append((event, attempt)) or "skip"  # noqa: E731
        self.worker.process(self.name, self.inputs, batch=40, on_error=skip)(self.handle)
        self.run_until(self.is_processed)
        self.assertEqual(blamed, [(event, 1) for event in events if event.data["plan"] in FAULTS])
        self.assertEqual(set(self.calls.values()), {1})
        events += self.put([1] * 30)
        self.store.checkpoint_put(self.name, events[7].position, epoch=self.store.checkpoint_get(self.name).epoch)
        self.run_until(self.is_processed)
        self.check_output(event for event in events if event.data["plan"] not in FAULTS)

    def test_a_process_that_stops_has_stored_everything_before_the_fault(self):
        events = self.put([1] * 20 + ["rejected"] + [1] * 20)
        self.worker.process(self.name, self.inputs, batch=100)(self.handle)
        self.assertRaises(annal.StreamDeleted, self.worker.run)
        self.check_output(events[:20])
        self.assertEqual(self.store.checkpoint_get(self.name).position, events[19].position)

    def test_a_group_parks_only_the_events_at_fault(self):
        parked, done = {}, []
        for event in self.put(self.plans(2), keys=40):
            if event.data["plan"] in FAULTS:
                parked.setdefault(event.stream, event.position)
            if event.stream not in parked:
                done.append(event)
        self.worker.group(self.name, self.inputs, batch=40, max_attempts=1)(self.handle)
        self.store.group_put(self.name, self.inputs)
        count = sum(event.data["plan"] for event in done)
        self.run_until(
            lambda: self.store.group_get(self.name).parked == len(parked) and self.store.count(self.outputs) == count
        )
        self.assertCountEqual([one.position for one in self.store.group_get(self.name).parked_events], parked.values())
        expected = [(one.stream.replace("In", "Out"), one.data["n"]) for one in done for _ in range(one.data["plan"])]
        found = [(one.stream, one.data["n"]) for one in self.store.read(self.outputs)]
        self.assertEqual(sorted(found, key=lambda pair: pair[0]), sorted(expected))
        self.assertEqual({self.calls[event.data["n"]] for event in done if event.data["plan"]}, {1})

    def test_checks_see_the_earlier_outputs_of_their_batch(self):
        def sell(event):
            seat = event.data["n"] // 2
            sold = new(f"Out{self.name}-{seat}", "Sold", tags=f"{self.name}:{seat}")
            return Output(sold, expect="no_stream") if seat % 2 else Output(sold, condition=query(tags=sold.tags))

        self.put([1] * 120)
        self.worker.group(self.name, self.inputs, batch=100, max_attempts=1)(sell)
        self.store.group_put(self.name, self.inputs)
        self.run_until(lambda: self.store.group_get(self.name).parked + self.store.count(self.outputs) == 120)
        self.assertEqual(Counter(Counter(event.stream for event in self.store.read(self.outputs)).values()), {1: 60})

    def test_an_invalid_size_is_rejected(self):
        for register in (self.store.process, self.store.group):
            self.assertRaisesRegex(ValueError, "batch", register, self.name, self.inputs, batch=0)
