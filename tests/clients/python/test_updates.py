"""update() reports a state that may be incomplete, and tells folds apart."""

import functools
import linecache
import pathlib
import runpy
import tempfile
import unittest

from support import NodeCase

from annal import new
from annal._fold_type import bytecode_fold_type, fold_type


class WarningTest(NodeCase):
    def total(self, **options):
        seen = []

        def decision(state):
            seen.append(state)
            return new(self.stream, "T", 0)

        self.store.update(self.stream, lambda state, event: state + event.data, decision, 0, **options)
        return seen[-1]

    def test_a_truncation_without_a_snapshot_is_reported_once(self):
        self.append(1, 2)
        self.store.stream_truncate(self.stream, 2)
        self.assertEqual([self.total(), self.total(), len(self.logged)], [2, 2, 1])

    def test_a_recreated_stream_is_not_reported_until_it_is_truncated(self):
        self.append(1)
        self.store.stream_delete(self.stream)
        self.append(2, 4)
        self.assertEqual([self.total(), self.logged], [6, []])
        self.store.stream_truncate(self.stream, 3)
        self.assertEqual([self.total(), len(self.logged)], [4, 1])

    def test_a_snapshot_of_a_changed_fold_is_reported_if_its_events_are_gone(self):
        self.append(1, 2)
        self.store.snapshot_put(self.stream, 2, 3, fold_type(lambda state, event: event.data + state))
        self.store.stream_truncate(self.stream, 3)
        self.assertEqual([self.total(snapshot_every=1), len(self.logged)], [3, 1])

    def test_a_snapshot_with_the_type_of_the_bytecode_is_used(self):
        def fold(state, event):
            return state + event.data

        self.append(1, 2)
        self.store.snapshot_put(self.stream, 2, 30, bytecode_fold_type(fold))
        seen = []
        self.store.update(self.stream, fold, seen.append, 0, snapshot_every=10)
        self.assertEqual([seen, self.logged], [[30], []])


SOURCE = """
def fold(state: int, event) -> int:
    totals = [part * 2 for part in event.data if part in {1, 2}]
    return f"{state!r:>{len(totals)}}"
"""


class FoldTypeTest(unittest.TestCase):
    def load(self, source, later=None):
        path = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()), "folds.py")
        path.write_text(source)
        fold = runpy.run_path(str(path))["fold"]
        path.write_text(later or source)
        linecache.clearcache()
        return fold

    def test_the_type_is_the_same_in_every_version_of_python_and_every_layout(self):
        for source in (SOURCE, "# A comment\n" + SOURCE.replace(" for part", "\n for part")):
            self.assertEqual(fold_type(self.load(source)), "fold:fdf00e199d4487bc")

    def test_a_file_that_has_changed_does_not_describe_the_running_fold(self):
        changed = SOURCE.replace("* 2", "+ 2")
        self.assertNotEqual(fold_type(self.load(SOURCE, later=changed)), fold_type(self.load(changed)))

    def test_folds_differ_by_code_and_by_captured_values(self):
        def summing(field):
            return lambda state, event: state + event.data[field]

        def add(field, state, event):
            return state + event.data[field]

        folds = [lambda state, _: state + 1, lambda state, _: state + 2, summing("net"), summing("tax")]
        folds += [functools.partial(add, "net"), functools.partial(add, "tax")]
        self.assertEqual(len(set(map(fold_type, folds))), len(folds))
        self.assertEqual(fold_type(summing("net")), fold_type(summing("net")))
