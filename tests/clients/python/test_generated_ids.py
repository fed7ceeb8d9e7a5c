"""The IDs that an append generates, and the events that a subscription and a read return for them."""

import copy
import pickle
import time
from unittest import mock
from uuid import RFC_4122, UUID

from support import NodeCase

from annal import NewEvent, new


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

    def test_an_appended_event_and_its_copies_keep_the_id(self):
        event = new(self.stream, "T")
        self.store.append(event)
        self.assertTrue(self.store.append(event).duplicate)
        for again in copy.copy(event), pickle.loads(pickle.dumps(event)):
            self.assertTrue(self.store.append(again).duplicate)
        event.id = None
        self.assertEqual(self.store.append(event).version, 2)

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
