"""What update() and decide() require before they trust a state, beyond the shared cases."""

from support import NodeCase

from annal import new


def add(state, event):
    return state + event.data


class UpdateTest(NodeCase):
    def test_snapshots_require_a_type_before_anything_is_read(self):
        with self.assertRaisesRegex(TypeError, "snapshot_type"):
            self.store.update(self.stream, add, self.fail, 0, snapshot_every=100)

    def test_a_decision_that_raises_is_repeated_if_it_has_missed_a_write(self):
        def spend(balance):
            if balance == 0:
                self.append(5)
                raise LookupError("no funds")
            return new(self.stream, "T", -5)

        self.assertEqual(self.store.update(self.stream, add, spend, 0).version, 2)

    def test_a_decision_without_events_is_repeated_only_once_however_busy_the_stream_is(self):
        seen = []

        def refuse(balance):
            seen.append(balance)
            self.append(1)
            raise LookupError("no funds")

        self.assertRaises(LookupError, self.store.update, self.stream, add, refuse, 0)
        self.assertEqual(seen, [0, 1])
