"""The result of an erasure, which combines the responses to several requests."""

import asyncio
import functools
import socket
import unittest
from unittest import mock

import annal
from annal import AsyncClient, Timeout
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
    def test_unverified_snapshots_are_complete_after_the_last_page(self):
        plain = read_erasure(response())
        self.assertEqual((plain.unverified_snapshots, plain.more_unverified), ((), False))
        last = response(unverified_snapshots=["A-2"], next_unverified=None)
        both = read_erasure(response(unverified_snapshots=["A-1"], next_unverified="cursor"), [last])
        self.assertEqual((both.unverified_snapshots, both.more_unverified, both.events), (("A-1", "A-2"), False, 1))

    def test_an_outage_ends_an_erasure_by_query_within_the_usual_timeout(self):
        with socket.socket() as unused:
            unused.bind(("127.0.0.1", 0))
            with annal.connect(f"annal://127.0.0.1:{unused.getsockname()[1]}?timeout_ms=100") as store:
                self.assertRaises(annal.Unavailable, store.erase, annal.query(tags="t"), until=1)

    def test_a_stored_erasure_is_returned_although_a_page_of_its_list_fails(self):
        responses = [response(unverified_snapshots=["A-1"], next_unverified="cursor"), Timeout("no response")]
        client = mock.Mock(_end=mock.AsyncMock(side_effect=responses))
        client._erase = functools.partial(AsyncClient._erase, client)
        done = asyncio.run(AsyncClient.erase(client, positions=[1]))
        self.assertEqual((done.unverified_snapshots, done.more_unverified, done.events), (("A-1",), True, 1))
