"""`annal import --mark-erased` marks the events that its file lists as erased."""

import json
import uuid

from annal_rpc import RpcError
from cluster import Cluster
from test_login import LoginCase
from test_tool import REFUSED, Tool

IMPORT = ("import", "--mark-erased")


def erased(stream="Order-1", **fields):
    return {"stream": stream, "type": "T", "id": str(uuid.uuid4()), "erased": True, "tags": [], **fields}


class ImportErasedTest(Tool, LoginCase):
    nodes = 1

    def url_for(self, *grants):
        token = self.good("token", "make", self.unique(), *grants).json()["token"]
        return self.cluster.url().replace(self.cluster.token(), token)

    def file_of(self, *lines):
        return self.file("".join(json.dumps(line) + "\n" for line in lines))

    def marks(self):
        return [line.get("erased", False) for line in self.good("export").lines()]

    def erasures(self):
        return self.cluster[1].call("stream_info", {"stream": "$erasures"})["version"]

    def test_remaining_fields_are_kept_and_a_rerun_erases_nothing(self):
        lines = [erased(), erased(metadata=1, tags=["t"]), erased(data=1, metadata=2), erased(data=1, tags=["t"])]
        lines[2]["metadata"] = {"annal.tags": ["seat:K12"]}
        path = self.file_of(*lines, lines[0])
        self.assertIn("4 events were marked", self.good(*IMPORT, path).err)
        for line, stored in zip(lines, self.good("export").lines(), strict=True):
            self.assertEqual({key: stored.get(key) for key in line}, line)
        before = self.erasures()
        self.good(*IMPORT, path)
        self.assertEqual(self.erasures(), before)
        self.good("erase", "Order-1", "--yes")
        self.assertFalse(any("data" in line or "metadata" in line for line in self.good("export").lines()))

    def test_streams_share_erasures(self):
        lines = [erased(f"Order-{number % 99}", erased=number % 9 > 0) for number in range(5000)]
        self.good(*IMPORT, self.file_of(*lines))
        self.assertEqual((self.marks(), self.erasures()), ([line["erased"] for line in lines], 2))

    def test_a_rerun_with_the_grant_completes_the_marks_and_keeps_snapshots(self):
        path = self.file_of(erased(), erased("Order-2"))
        self.bad(REFUSED, "ACCESS_DENIED", *IMPORT, path, url=self.url_for("writer:*"))
        self.assertEqual(self.marks(), [False, False])
        self.cluster[1].call("snapshot_put", {"stream": "Order-1", "version": 1, "type": "S", "data": b"state"})
        self.good(*IMPORT, path, url=self.url_for("writer:*", "erase:Order-*"))
        self.assertEqual(self.marks(), [True, True])
        self.assertIn("b'state'", repr(self.cluster[1].call("snapshot_get", {"stream": "Order-1"})))

    def test_erased_events_are_stored_only_with_their_marks(self):
        plain = Cluster(1)
        self.addCleanup(plain.close)
        url, times = plain.start().url(), [f"{year}-01-01T00:00:00.000000Z" for year in (2020, 2021)]
        path = self.file_of(*(erased(created=time) for time in times))
        self.bad(REFUSED, f"annal import {path} --mark-erased", "import", path, url=url)
        self.assertEqual(self.good("export", url=url).lines(), [])
        self.good(*IMPORT, path, url=url)
        stored = [(line["created"], line["erased"]) for line in self.good("export", url=url).lines()]
        self.assertEqual(stored, [(time, True) for time in times])

    def test_a_stopped_import_is_completed_by_a_rerun(self):
        path = self.file_of(erased(), erased(expected_version=7))
        self.bad(REFUSED, "not marked", *IMPORT, path)
        self.bad(REFUSED, [], *IMPORT, path, "--skip-bad")
        self.assertEqual(self.marks(), [True])

    def test_other_content_with_the_same_id_or_version_is_not_erased(self):
        line = erased()
        self.event("Order-1", id=line["id"], data=1)
        url = self.url_for("writer:*", "erase:Order-*")
        self.bad(REFUSED, "different content", *IMPORT, "--skip-bad", self.file_of(line, erased(version=1)), url=url)
        self.assertEqual(self.marks(), [False, True])

    def test_events_that_cannot_be_read_fail_the_marking(self):
        path = self.file_of(erased())
        self.bad(REFUSED, "ACCESS_DENIED", *IMPORT, path, url=self.url_for("writer:*"))
        self.bad(REFUSED, "not marked", *IMPORT, path, url=self.url_for("append:*", "erase:*", "read:Other-*"))
        self.good("stream", "delete", "Order-1")
        self.bad(REFUSED, "not marked", *IMPORT, path)
        self.good("stream", "undelete", "Order-1")
        self.good("stream", "truncate", "Order-1", "--before", "2")
        self.good(*IMPORT, path)

    def test_data_never_enters_the_permanent_record_of_an_erasure(self):
        path = self.file_of(erased(data="Anna", tags=["t"], metadata={}))
        self.good(*IMPORT, path)
        [event] = self.good("export").lines()
        self.assertEqual([event[key] for key in ("erased", "data", "tags", "metadata")], [True, "Anna", ["t"], {}])
        listed = self.good("erasures", "--export").out
        self.assertIn('"positions":', listed)
        self.assertNotIn("Anna", listed)
        self.assertNotIn(b"Anna".hex(), listed)
        self.good("erase", "Order-1", "--yes")
        self.assertNotIn("Anna", self.good("export").out)

    def test_an_erased_metadata_document_stays_erased(self):
        for version in range(3):
            self.cluster[1].call("metadata_put", {"stream": "Order-1", "data": b"%d" % version})
        self.good("erase", "$$Order-1", "--versions", "1", "--yes")
        self.cluster[1].call("erase", {"stream": "$$Order-1", "versions": [2], "fields": ["none"]})
        lines = self.good("export").lines()
        wanted = [(None, True), (1, True), (2, None)]
        self.assertEqual([(line.get("data"), line.get("erased")) for line in lines], wanted)

        def copy(stream):
            return [line | {"stream": stream, "id": str(uuid.uuid4())} for line in lines]

        def stored(stream):
            found = (line for line in self.good("export").lines() if line["stream"] == stream)
            return [(line.get("data"), line.get("erased")) for line in found]

        path = self.file_of(*copy("$$Order-2"))
        self.bad(REFUSED, "--mark-erased", "import", path)
        self.assertEqual(stored("$$Order-2"), [])
        self.bad(REFUSED, "ACCESS_DENIED", *IMPORT, path, url=self.url_for("writer:*", "delete:*"))
        self.good(*IMPORT, path)
        before = self.erasures()
        self.good(*IMPORT, path)
        self.assertEqual((stored("$$Order-2"), self.erasures()), (wanted, before))
        self.good(*IMPORT, self.file_of(*copy("$$Order-3")))
        self.assertEqual(stored("$$Order-3"), wanted)
        del lines[2]["data"]
        self.bad(REFUSED, "different content", *IMPORT, self.file_of(lines[2] | {"erased": True}))
        self.assertEqual(stored("$$Order-1"), wanted)

    def test_a_mark_removes_nothing_and_excludes_other_fields(self):
        self.event("Order-1", data=1)
        self.cluster[1].call("snapshot_put", {"stream": "Order-1", "version": 1, "data": b"state"})
        request = {"stream": "Order-1", "versions": [1]}
        for fields in ["data"] * 5, ["none"] * 2, ["none", "data"], ["tags", "none"]:
            with self.assertRaisesRegex(RpcError, "'fields' must be an array"):
                self.cluster[1].call("erase", request | {"fields": fields})
        self.assertEqual(self.marks(), [False])
        self.cluster[1].call("erase", request | {"fields": ["none"]})
        self.assertEqual([(line["data"], line["erased"]) for line in self.good("export").lines()], [(1, True)])
        self.assertEqual(self.cluster[1].call("snapshot_get", {"stream": "Order-1"})["data"], b"state")
