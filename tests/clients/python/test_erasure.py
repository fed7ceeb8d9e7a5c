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
    def test_unverified_snapshots_of_any_response_are_reported(self):
        plain = read_erasure([response()])
        self.assertEqual((plain.unverified_snapshots, plain.more_unverified), ((), False))
        both = read_erasure([response(unverified_snapshots=["A-1"], more_unverified=True), response()])
        self.assertEqual((both.unverified_snapshots, both.more_unverified), (("A-1",), True))
