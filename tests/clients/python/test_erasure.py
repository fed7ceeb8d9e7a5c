"""The result of an erasure, which combines the responses to several requests."""

import unittest

from annal._erasure import read_erasure


def response(**remains):
    return {
        "erasure": 1,
        "position": 9,
        "events": 1,
        "snapshots": 0,
        "remains": {"streams": [], "types": [], **remains},
    }


class ErasureTest(unittest.TestCase):
    def test_unverified_snapshots_are_incomplete_if_an_older_leader_ignores_the_cursor(self):
        plain = read_erasure([response()])
        self.assertEqual((plain.unverified_snapshots, plain.more_unverified), ((), False))
        both = read_erasure([response(unverified_snapshots=["A-1"], next_unverified="cursor")], [response()])
        self.assertEqual((both.unverified_snapshots, both.more_unverified, both.events), (("A-1",), True, 1))
