"""`stream_tombstone` with `unwritten`."""

import os

from case import SharedCase


class UnwrittenTombstoneTest(SharedCase):
    def test_a_retry_has_the_first_result(self):
        connection = self.connect()
        params = {"stream": self.new_stream(), "unwritten": True, "id": os.urandom(16)}
        first = connection.call("stream_tombstone", params)
        self.assertEqual(connection.call("stream_tombstone", params), first)
        self.assert_error("STREAM_TOMBSTONED", connection, "stream_tombstone", {**params, "id": os.urandom(16)})
