"""An erasure leaves no other copy of the data: none in a stream's metadata, and none that a retry brings back."""

from __future__ import annotations

import time
import uuid
from typing import Any

from annal_rpc import DATA, event
from case import OwnCase
from test_erasure import folders_with


class CopiesTest(OwnCase):
    nodes = 1
    settings = ("disk-free-bytes=1M", "pack-log=no")

    def call(self, method: str, **params: Any) -> Any:
        return self.cluster[1].call(method, params)

    def erase(self, item: dict[str, Any], **params: Any) -> Any:
        return self.call("erase", query=[item], **{"until": self.call("ping")["head"], **params})

    def documents(self, stream: str) -> list[bytes]:
        return [record[DATA] for record in self.call("read_stream", stream="$$" + stream)["events"]]

    def test_a_retry_does_not_bring_erased_data_back_to_the_disk(self) -> None:
        secret = uuid.uuid4().hex
        events = [event(data=b"harmless"), event(data=secret.encode(), metadata=secret.encode(), tags=[secret])]
        append = {"stream": "Person-1", "events": events, "condition": {"fail_if": [{"tags": [secret]}], "after": 0}}
        document = {"stream": "Person-1", "data": secret.encode(), "id": uuid.uuid4().bytes, "max_count": 9}
        appended, described = self.call("append", **append), self.call("metadata_put", **document)
        self.assertNotEqual(folders_with(secret.encode(), [self.cluster[1]]), [])
        erasure = self.call("erase", positions=[appended["position"], described["position"]])["erasure"]
        deadline = time.monotonic() + 600
        while not self.call("erasure_status", erasure=erasure)["erasures"][0]["nodes"][0]["scrubbed"]:
            self.assertLess(time.monotonic(), deadline)
            time.sleep(0.05)

        for _ in range(2):
            for _ in range(3):  # the first write finds the filter of erased IDs empty
                self.assertEqual(self.call("append", **append), {**appended, "duplicate": True})
                self.assertEqual(self.call("metadata_put", **document), {**described, "duplicate": True})
                self.assert_error("EVENT_ID_CONFLICT", self.connect(), "append", {**append, "stream": "Person-2"})
                self.call("append", stream="Other-1", events=[event(data=b"new")])
            self.assertEqual(folders_with(secret.encode(), [self.cluster[1]]), [])
            self.cluster[1].stop()
            self.cluster[1].restart()
            self.cluster.wait_writable()
        self.assertEqual(
            [record[DATA] for record in self.call("read_stream", stream="Other-1")["events"]], [b"new"] * 6
        )

    def test_erasing_whole_streams_erases_their_metadata(self) -> None:
        erased, kept = ["Name-1", "Group-1", "Group", "Prefix-ab"], ["Name-10", "Groups-1", "Tagged-1", "Fields-1"]
        for stream in erased + kept:
            self.call("metadata_put", stream=stream, data=b"Anna")
        for stream in ("Name-1", "Tagged-1", "Fields-1"):
            self.call("append", stream=stream, events=[event(tags=["anna"])])
        until = self.call("ping")["head"]
        self.call("metadata_put", stream="Name-1", data=b"later")

        self.erase({"streams": ["Tagged-1"], "tags": ["anna"]})
        self.erase({"streams": ["Fields-1"]}, fields=["tags"])
        result = self.erase({"streams": ["Name-1"]}, until=until)
        self.assertEqual((result["events"], result["remains"]["streams"]), (2, ["$$Name-1", "Name-1"]))
        self.erase({"categories": ["Group"]})
        self.erase({"stream_prefix": "Prefix-a"})
        self.assertEqual([stream for stream in erased + kept if self.documents(stream)[0]], kept)
        self.assertEqual(self.documents("Name-1"), [b"", b"later"])

    def test_metadata_is_erased_across_the_records_of_a_large_erasure(self) -> None:
        for count in (4094, 10):
            self.call("metadata_put", stream="Large-1", data=b"Anna")
            self.call("append", stream="Large-1", events=[event(data=b"Anna") for _ in range(count)])
            self.call("metadata_put", stream="Large-1", data=b"Anna")
        done = self.erase({"streams": ["Large-1"]})
        self.assertEqual((done["events"], len(done["erasures"]), self.documents("Large-1")), (4108, 2, [b""] * 4))
