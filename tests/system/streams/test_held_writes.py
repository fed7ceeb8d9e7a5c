"""A write that needs a worker before it is proposed delays only the later writes that must follow it."""

from __future__ import annotations

import uuid
from typing import Any

from annal_rpc import REQUEST, Connection, event, packed
from case import OwnCase
from stored import files_with

LARGE = 104_000
Request = tuple[str, dict[str, Any]]


def append(stream: str, **params: Any) -> Request:
    return "append", {"stream": stream, "events": [event()], **params}


class HeldWritesTest(OwnCase):
    nodes = 1
    settings = ("disk-free-bytes=1M", "pack-log=no", "uncompressed-bytes=0")
    category = "Large"

    def setUp(self) -> None:
        super().setUp()
        self.writer: Connection = self.connect()

    def call(self, method: str, **params: Any) -> Any:
        return self.writer.call(method, params)

    def pipeline(self, *requests: Request) -> list[Any]:
        """Sends the requests in one packet, so that the node has them all before a worker returns."""
        numbered = list(enumerate(requests, 1_000_000))
        pending = [self.writer.expect(msgid) for msgid, _ in numbered]
        self.writer.send_raw(
            b"".join(
                packed([REQUEST, msgid, method, [{**params, "timeout_ms": 60_000}]])
                for msgid, (method, params) in numbered
            )
        )
        return [each.wait() for each in pending]

    def order_of(self, *requests: Request) -> list[int]:
        """Returns the requests' indexes in the order of the log."""
        positions = [result.get("position") or result["log_position"] for result in self.pipeline(*requests)]
        return sorted(range(len(positions)), key=positions.__getitem__)

    def wait_compressed(self) -> None:
        def is_compressed() -> bool:
            stats = self.call("stats")
            return bool(stats["compressed_position"] == stats["head"])

        self.until(is_compressed, "the records are not compressed")

    def grow(self) -> None:
        for _ in range(LARGE // 4000):
            self.call("append", stream=f"{self.category}-1", events=[{"type": "t", "data": b""}] * 4000)

    def fill(self) -> None:
        self.grow()
        self.wait_compressed()

    def visible(self) -> int:
        return int(self.call("count", query=[{"streams": [f"{self.category}-1"]}])["count"])

    def test_only_independent_writes_overtake_a_deletion(self) -> None:
        self.fill()
        delete, undelete = ("stream_delete", {"stream": "Large-1"}), ("stream_undelete", {"stream": "Large-1"})
        conditional = append("Other-1", condition={"fail_if": [{"types": ["t"]}], "after": 0})
        self.assertEqual(self.order_of(delete, append("Other-1"), conditional, append("Other-1")), [1, 0, 2, 3])
        self.assertEqual(self.visible(), 0)
        self.assertEqual(self.order_of(undelete, delete, undelete), [0, 1, 2])
        self.assertEqual(self.visible(), LARGE)

        names = [f"Small-{number}" for number in range(40)]
        self.pipeline(*map(append, names))
        deletions = [("stream_delete", {"stream": name}) for name in names]
        order = self.order_of(*deletions, delete, append("Large-1"), append("Other-1"))
        self.assertEqual([index for index in order if index >= len(names)], [40, 41, 42])
        self.assertEqual(self.visible(), 1)

    def test_an_append_that_waits_for_a_count_limit_keeps_its_place_and_its_receipt(self) -> None:
        self.fill()
        self.pipeline(append("Input-1"), append("Input-2"))
        self.call("group_put", group="work", query=[{"categories": ["Input"]}], lease_ms=600_000)
        inputs = [record[0] for record in self.call("group_fetch", group="work", lease="one")["events"]]
        first, second = (append("Large-1", ack={"group": "work", "lease": "one", "positions": [at]}) for at in inputs)
        policy = ("retention_put", {"category": "Large", "max_count": 3})
        self.assertEqual(self.order_of(policy, append("Other-1"), first, append("Other-1"), second), [0, 1, 2, 3, 4])
        self.assertEqual(self.visible(), 3)
        self.assertEqual(self.call("group_ack", group="work", lease="one", positions=[])["held"], 0)

    def assert_append_is_prepared(self, earlier: int = 0) -> None:
        self.assertEqual(self.cluster[1].log_text().count("prepared a large"), earlier)
        self.pipeline(append(f"{self.category}-1"))
        self.assertGreater(self.cluster[1].log_text().count("prepared a large"), earlier)
        self.assertEqual(self.visible(), 3)

    def limit_and_restart(self) -> None:
        self.grow()
        self.call("retention_put", category=self.category, max_count=3)
        self.cluster[1].restart()
        self.writer = self.connect()

    def test_the_first_write_of_a_new_leader_is_prepared_for_a_count_limit(self) -> None:
        self.limit_and_restart()
        self.assert_append_is_prepared()

    def test_a_new_leader_finds_a_long_stream_after_many_others(self) -> None:
        for batch in range(10):
            self.pipeline(*(append(f"Large-0.{batch}.{number}") for number in range(500)))
        self.limit_and_restart()
        for _ in range(100):  # usually, the search ends meanwhile
            self.pipeline(append("Large-2"))
        self.assert_append_is_prepared()

    def test_an_append_is_prepared_once_its_stream_inherits_a_count_limit(self) -> None:
        self.call("retention_put", stream="Large-1", max_count=2 * LARGE)
        self.limit_and_restart()
        self.pipeline(append("Large-1"))
        self.call("retention_put", stream="Large-1")
        self.assert_append_is_prepared()

    def test_an_append_is_prepared_long_after_a_rejected_one(self) -> None:
        self.cluster.shift_clocks(0)
        self.limit_and_restart()
        self.assert_error("WRONG_EXPECTED_VERSION", self.writer, *append("Large-1", expected_version=1))
        self.cluster.skip_time(1, 61)
        self.writer = self.connect()
        self.assert_append_is_prepared(earlier=1)

    def test_an_append_is_prepared_after_a_rejected_removal_of_the_count_limit(self) -> None:
        self.limit_and_restart()
        removal = {"category": "Large", "if_revision": 7}
        self.assert_error("WRONG_EXPECTED_VERSION", self.writer, "retention_put", removal)
        self.assert_append_is_prepared()

    def test_a_new_leader_finds_a_long_stream_in_a_category_with_a_long_name(self) -> None:
        self.category = "L" * 1000
        self.limit_and_restart()
        for _ in range(100):  # usually, the search ends meanwhile
            self.pipeline(append("Other-1"))
        self.assert_append_is_prepared()

    def test_a_retry_of_a_compressed_erased_event_stores_none_of_its_data(self) -> None:
        secret = uuid.uuid4().hex.encode()
        stored = ("append", {"stream": "Person-1", "events": [event(data=secret + b" " * 500)]})
        position = self.pipeline(stored)[0]["position"]
        erasure = self.call("erase", positions=[position])["erasure"]
        self.until(
            lambda: self.call("erasure_status", erasure=erasure)["erasures"][0]["nodes"][0]["scrubbed"],
            "the node does not scrub",
        )
        self.wait_compressed()
        self.assertTrue(self.pipeline(stored, append("Other-1"))[0]["duplicate"])
        self.assertEqual(files_with(self.cluster[1].data, secret), [])
