"""What MessagePack libraries of other languages make of numbers, ids and texts means the same to a node."""

from __future__ import annotations

import time
import uuid
from typing import Any

from annal_rpc import DATA, ID
from case import SharedCase


class OtherLanguagesTest(SharedCase):
    def call(self, method: str | bytes, **params: Any) -> Any:
        return self.client.call(method, params)

    def test_whole_numbers_come_as_floats(self) -> None:
        """JavaScript: each number from 2^32 on."""
        stream = self.new_stream()
        self.append(self.client, stream, count=3)
        self.assertGreater(self.call("position_at", time=float(time.time_ns() + 10**12))["position"], 3)
        self.call("checkpoint_put", consumer=stream, position=5e9, epoch=1.0)
        self.assertEqual(self.call("checkpoint_get", consumer=stream)["position"], 5_000_000_000)
        self.assertEqual(len(self.call("read_stream", stream=stream, **{"from": 2.0})["events"]), 2)
        self.append(self.client, stream, expected_version=3.0)
        self.assert_error("INVALID_ARGUMENT", self.client, "read_stream", {"stream": stream, "from": 1.5})

    def test_ids_come_as_text(self) -> None:
        """PHP: 16 bytes are a str; others send what they print."""
        stream, ids = self.new_stream(), [uuid.uuid4(), uuid.uuid4()]
        raw = ids[0].bytes.decode(errors="surrogateescape")
        events = [{"type": "T", "data": b"1", "id": raw}, {"type": "T", "data": b"2", "id": str(ids[1])}]
        self.append(self.client, stream, events=events)
        self.assertEqual([event[ID] for event in self.read(self.client, stream)["events"]], [one.bytes for one in ids])
        self.assertEqual(self.call("read_event", id=str(ids[1]))["event"][DATA], b"2")
        answer, _ = self.append(self.client, stream, events=events)
        self.assertTrue(answer["duplicate"])

    def test_texts_come_as_bytes(self) -> None:
        """Perl: whatever is not marked as text."""
        stream = self.new_stream()
        events = [{"type": b"T", "data": b"", "tags": [b"x"]}]
        self.call(b"append", stream=stream.encode(), events=events, expected_version=b"no_stream")
        self.assertEqual(self.call(b"stream_info", stream=stream.encode())["version"], 1)
        query = [{"types": [b"T"], "streams": [stream.encode()]}]
        self.assertEqual(self.call(b"count", query=query)["count"], 1)


if __name__ == "__main__":
    import unittest

    unittest.main()
