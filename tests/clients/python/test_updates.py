"""What update() and decide() require before they trust a state, beyond the shared cases."""

import asyncio
import pickle
from contextvars import Context

from support import PATIENCE, NodeCase, in_thread

import annal
from annal import new, query
from annal.testing import given

PICKLE_OF_1_3 = bytes.fromhex(
    "8005950b010000000000005d94288c0c616e6e616c2e5f7175657279948c0551756572799493942981944e7d94288c065f756e7365749429"
    "8c056974656d73947d948c0474616773945d948c01619461738594758694628c0d616e6e616c2e5f6576656e7473948c09436f6e64697469"
    "6f6e94939468032981944e7d942868062968077d9468095d94680b61738594758694624b0186948194680e8c084e65774576656e74949394"
    "2981944e7d94288c065f636c617373944e8c075f73747265616d948c03412d31948c0464617461944e8c026964948c0475756964948c0455"
    "5549449493942981947d948c03696e74944b0773628c086d65746164617461944e68095d948c0474797065948c01589475869462652e"
)


def add(state, event):
    return state + event.data


def elsewhere(work, *arguments, **options):
    """Call a function as another request would, outside the decision that is running."""
    return Context().run(work, *arguments, **options)


class UpdateTest(NodeCase):
    def setUp(self):
        super().setUp()
        self.other = self.connect()

    def test_snapshots_require_a_type_before_anything_is_read(self):
        for store in self.store, given(self.store):
            with self.assertRaisesRegex(TypeError, "snapshot_type"):
                store.update(self.stream, add, self.fail, 0, snapshot_every=100)

    def test_a_decision_that_raises_is_repeated_if_it_has_missed_a_write(self):
        def spend(balance):
            if balance == 0:
                elsewhere(self.other.append, new(self.stream, "T", 5))
                raise LookupError("no funds")
            return new(self.stream, "T", -5)

        self.assertEqual(self.store.update(self.stream, add, spend, 0).version, 2)

    def test_a_decision_without_events_is_repeated_only_once_however_busy_the_stream_is(self):
        seen = []

        def refuse(balance):
            seen.append(balance)
            elsewhere(self.other.append, new(self.stream, "T", 1))
            raise LookupError("no funds")

        self.assertRaises(LookupError, self.store.update, self.stream, add, refuse, 0)
        self.assertEqual(seen, [0, 1])

    def test_a_decision_that_has_written_is_not_repeated(self):
        def wait_in_line(_events):
            self.other.update(self.stream, add, lambda _: new(self.stream, "T", 1), 0)
            raise LookupError("taken")

        self.assertRaises(LookupError, self.store.decide, self.query, wait_in_line)
        self.assertEqual(self.store.count(self.query), 1)

    def test_the_write_of_another_thread_does_not_turn_off_the_check_of_a_refusal(self):
        seen = []

        def refuse(events):
            seen.append(len(events))
            if not events:
                in_thread(lambda: self.append(1)).result(PATIENCE)

        self.store.decide(self.query, refuse)
        self.assertEqual(seen, [0, 1])

    def test_a_decision_without_events_is_repeated_only_if_it_has_missed_a_change_of_its_input(self):
        def seen_by_decision(change):
            stream, seen = f"{self.stream}.{change.__name__}", []
            position = self.store.append(new(stream, "T", 1, tags=stream)).position

            def refuse(events):
                seen.append([event.data for event in events])
                if len(seen) == 1:
                    elsewhere(change, stream, position)

            self.store.decide(query(tags=stream), refuse)
            return seen

        def delete(stream, _position):
            self.other.stream_delete(stream)

        def erase(_stream, position):
            self.other.erase(positions=[position], fields=["data"])

        def unrelated(stream, _position):
            self.other.append(new(stream, "T"))

        self.assertEqual(list(map(seen_by_decision, (delete, erase, unrelated))), [[[1], []], [[1], [None]], [[1]]])

    def test_a_truncated_stream_is_found_among_many(self):
        self.append(1, 2)
        self.store.stream_truncate(self.stream, 2)
        many = query(streams=[*(f"{self.stream}.{number}" for number in range(1000)), self.stream])

        async def decide():
            async with annal.AsyncClient(self.url) as store:
                await store.decide(many, self.fail)

        for call in lambda: self.store.decide(many, self.fail), lambda: asyncio.run(decide()):
            with self.assertRaises(annal.AnnalError) as failed:
                call()
            self.assertEqual(failed.exception.code, "STREAM_TRUNCATED")
            self.assertEqual(failed.exception.fields["stream"], self.stream)

    def test_the_error_for_a_truncated_stream_names_a_remedy_that_keeps_the_state(self):
        self.append(1, 2)
        self.store.stream_truncate(self.stream, 2)
        self.store.snapshot_put(self.stream, 2, b"\xff", type="v1")
        for every, remedy in (0, "snapshot_every"), (9, "snapshot_codec"):
            with self.assertRaisesRegex(annal.AnnalError, remedy):
                self.store.update(self.stream, add, self.fail, 0, snapshot_every=every, snapshot_type="v1")

    def test_none_selects_nothing(self):
        self.append(1)
        self.assertRaises(TypeError, self.store.count, None)
        for call in self.store.read, self.store.follow:
            self.assertRaises(TypeError, next, call(None))
            self.assertTrue(next(call()))
        for options in {"prefix": None}, {"category": None}:
            self.assertRaises(ValueError, next, self.store.streams(**options))

    def test_pickles_of_release_1_3_load(self):
        wanted = query(tags="a"), annal.Condition(query(tags="a"), 1)
        *queries, event = pickle.loads(PICKLE_OF_1_3)
        self.assertEqual((tuple(queries), event.stream, event.id.int), (wanted, "A-1", 7))
