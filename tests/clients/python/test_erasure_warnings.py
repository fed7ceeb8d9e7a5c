"""An erasure says what it misses, and what else it destroys."""

from support import NodeCase

import annal
from annal import new, query


class ErasureWarningTest(NodeCase):
    def preview(self, mask, store=None, **options):
        self.logged.clear()
        return (store or self.store).erase(query(streams=self.stream), mask=mask, dry_run=True, **options)

    def test_named_tuples_annotate_only_their_fields(self):
        """pydantic 2.12 takes every annotation for a field."""
        for kind in (one for one in vars(annal).values() if isinstance(one, type) and issubclass(one, tuple)):
            annotated = {name for base in kind.__mro__ for name in getattr(base, "__annotations__", ())}
            self.assertEqual(annotated, set(kind._fields), kind)

    def test_an_absent_path_is_reported_unless_it_is_allowed(self):
        self.store.append(new(self.stream, "T", {name: "Anna", "ip": 1}) for name in ("caller", "reporter"))
        for paths, unmatched, warnings in (["reporter"], 1, 1), (["reporter", "ip"], 0, 1), (["ip"], 0, 0):
            mask = {f"data.{path}": None for path in paths}
            self.assertEqual((self.preview(mask).unmatched, len(self.logged)), (unmatched, warnings))
            self.assertEqual((self.preview(mask, allow_absent=True).unmatched, self.logged), (unmatched, []))
        self.assertRaises(ValueError, self.store.erase, stream=self.stream, versions=[1], allow_absent=True)

    def test_a_placeholder_that_the_codec_rejects_is_reported(self):
        codec = annal.Codec(dict, lambda data: [one["e.mail"].index("@") for one in data["to"]])
        typed = self.connect(types={"Sent": codec})
        self.store.append(new(self.stream, kind, {"to": [{"e.mail": "a@example.org"}]}) for kind in ("Sent", "Other"))
        for placeholder, warnings in ("erased", 1), (None, 1), ("erased@example.org", 0):
            self.preview({'data.to[]."e.mail"': placeholder}, typed)
            self.assertEqual(["'Sent'" in line for line in self.logged], [True] * warnings)

    def test_a_lost_state_is_reported_until_it_is_stored_again(self):
        def pay():
            def decide(total):
                totals.append(total)
                return new(self.stream, "Paid", {"name": "Anna"})

            totals = []
            self.logged.clear()
            self.connect().update(self.stream, lambda n, _: n + 1, decide, 0, snapshot_every=1, snapshot_type="v1")
            return totals[0], len(self.logged)

        self.assertEqual([pay(), pay(), pay()], [(0, 0), (1, 0), (2, 0)])
        self.store.stream_truncate(self.stream, 3)
        preview = self.preview({"data.name": None})
        self.assertEqual(preview.streams_losing_state, (self.stream,))
        self.assertIn(self.stream, self.logged[0])
        self.store.erase(query(streams=self.stream), mask={"data.name": None}, until=preview.until)
        self.assertRaisesRegex(annal.AnnalError, "truncated", pay)
        self.store.snapshot_put(self.stream, 2, 2, "v1")
        self.assertEqual([pay(), pay()], [(3, 0), (4, 0)])
