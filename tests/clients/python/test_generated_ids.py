"""The IDs that an append generates, and the events that a subscription and a read return for them."""

import asyncio
import copy
import pickle
import time
from unittest import mock
from uuid import RFC_4122, UUID, uuid4

from support import NodeCase

from annal import Appended, AsyncClient, NewEvent, WrongExpectedVersion, new


class GeneratedIdTest(NodeCase):
    def test_ids_are_distinct_uuids_of_version_7_with_the_current_time(self):
        events = [new(self.stream, "T") for _ in range(300)]
        with mock.patch.object(time, "time_ns", return_value=1_700_000_000_123_456_789):
            self.store.append(events)
        ids = [event.id for event in events]
        self.assertEqual([event.id for event in self.store.read(self.stream)], ids)
        self.assertEqual(len(set(ids)), 300)
        self.assertEqual(
            {(type(id), id.version, id.variant, id.int >> 80) for id in ids}, {(UUID, 7, RFC_4122, 1_700_000_000_123)}
        )

    def test_an_appended_event_and_its_copies_cannot_be_appended_again(self):
        event = new(self.stream, "T")
        self.store.append(event)
        for again in event, copy.copy(event), pickle.loads(pickle.dumps(event)):
            self.assertRaises(ValueError, self.store.append, again)
        self.assertRaises(ValueError, self.store.decide, self.query, lambda _: event)
        event.id = None
        self.assertEqual(self.store.append(event).version, 2)

    def test_an_event_with_its_own_id_can_be_appended_again(self):
        event = new(self.stream, "T", id=uuid4())
        self.assertEqual([self.store.append(event).duplicate for _ in range(2)], [False, True])

    def test_a_failed_append_keeps_the_id_for_a_retry(self):
        event = new(self.stream, "T")
        self.assertRaises(WrongExpectedVersion, self.store.append, event, expect=7)
        self.assertRaises(ValueError, self.store.append, event, event)
        id = event.id
        self.store.append(event)
        self.assertEqual([one.id for one in self.store.read(self.stream)], [id])

    def test_an_event_cannot_be_in_two_appends_at_once(self):
        async def main():
            async with AsyncClient(self.url) as store:
                event = new(self.stream, "T")
                return await asyncio.gather(store.append(event), store.append(event), return_exceptions=True)

        self.assertEqual(list(map(type, asyncio.run(main()))), [Appended, ValueError])

    def test_an_event_that_cannot_be_encoded_gets_no_id(self):
        events = [new(self.stream, "T", object()), new(self.stream, "T")]
        self.assertRaises(TypeError, self.store.append, events)
        self.assertEqual([event.id for event in events], [None, None])

    def test_a_subclass_chooses_its_own_id(self):
        class Numbered(NewEvent):
            def drawn_id(self):
                return UUID(int=7)

        self.store.append(Numbered(self.stream, "T"))
        self.assertEqual(next(self.store.read(self.stream)).id, UUID(int=7))

    def test_a_subclass_chooses_its_own_stream(self):
        class Redirected(NewEvent):
            @property
            def stream(self):
                return super().stream + "b"

        result = self.store.append(new(self.stream, "T"), Redirected(self.stream, "T"))
        self.assertEqual(result.versions, {self.stream: 1, self.stream + "b": 1})

    def test_a_subscription_and_a_read_return_equal_events(self):
        self.store.append(new(self.stream, "T", tags=["a:1"]))
        followed = next(batch for batch in self.store.follow(self.stream) if batch)
        self.assertEqual(followed, list(self.store.read(self.stream)))
        self.assertEqual(followed[0].tags, ["a:1"])
