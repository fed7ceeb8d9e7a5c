"""A dry run says why an erasure would be rejected."""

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
            rejection = self.preview({'data.to[]."e.mail"': placeholder}, typed).rejection
            self.assertEqual("'Sent'" in (rejection or ""), bool(warnings))
            self.assertEqual(["'Sent'" in line for line in self.logged], [True] * warnings)
        selected = {"stream": self.stream, "versions": [1]}
        self.assertRaises(annal.InvalidArgument, typed.erase, **selected, mask={'data.to[]."e.mail"': None})
        self.assertFalse(self.store.event(stream=self.stream, version=1).erased)
        self.assertTrue(typed.erase(**selected, mask={'data.to[]."e.mail"': "erased@example.org"}).erasures)

    def test_a_replacement_that_the_codec_rejects_erases_nothing(self):
        typed = self.connect(types={"Sent": annal.Codec(dict, lambda data: data["to"])})
        self.store.append(new(self.stream, kind, {"to": "Anna"}) for kind in ("Other", "Sent"))
        selected = {"stream": self.stream, "versions": [1, 2]}
        self.assertIn("'Sent'", typed.erase(**selected, replacement={}, dry_run=True).rejection)
        self.assertRaises(annal.InvalidArgument, typed.erase, **selected, replacement={})
        self.assertFalse(self.store.event(stream=self.stream, version=1).erased)
        typed.erase(**selected, replacement={"to": "erased"})
        self.assertEqual(typed.event(stream=self.stream, version=2).data, "erased")

    def test_a_lost_state_is_reported(self):
        self.store.append(new(self.stream, "Paid", {"name": "Anna"}) for _ in range(3))
        self.store.snapshot_put(self.stream, 3, 300, "v1")
        self.store.stream_truncate(self.stream, 3)
        preview = self.preview({"data.name": None})
        self.assertEqual(preview.streams_losing_state, (self.stream,))
        self.assertIn("allow_state_loss", preview.rejection)
        self.assertIn(self.stream, self.logged[0])
