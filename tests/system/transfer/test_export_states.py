"""Importing an export gives the same reads, tombstones, policies and states."""

import json
import random
import subprocess

from annal_rpc import DATA, VERSION, RpcError, event
from cluster import SMALL_SEGMENTS, Cluster, program
from tag_case import TagCase, ask, head, read
from test_login import LoginCase
from test_tool import REFUSED, Tool

STREAMS = [f"{category}-{number}" for category in "AB" for number in range(30)] + ["A", "Empty-1"]


def attempt(node, method, **params):
    try:
        return ask(node, method, **params)
    except RpcError as error:
        return {"code": error.code}


def add(node, stream, count):
    events = [event("T", b"%d" % number) for number in range(count)]
    return attempt(node, "append", stream=stream, events=events).get("version")


def close_books(node, stream, kept=0, state=b'{"balance": 300}'):
    """Leaves a stream at version 3, with a snapshot and its last `kept` events."""
    add(node, stream, 3)
    ask(node, "snapshot_put", stream=stream, version=3 - kept, type="W.v1", data=state)
    ask(node, "stream_truncate", stream=stream, before=4 - kept)


def change_at_random(node, draw, stream):
    version = add(node, stream, draw.randint(1, 4)) if draw.random() < 0.9 else None
    if version and draw.random() < 0.6:
        data = draw.choice([b"", b"\xff\x00", b"text\n", b'{ "a":\n1}'])
        at, kind = draw.randint(max(version - 2, 1), version), draw.choice(["", 'V"1'])
        attempt(node, "snapshot_put", stream=stream, version=at, type=kind, data=data)
    method, params = draw.choice(
        [
            ("stream_truncate", {"before": (version or 1) + 1}),
            ("stream_truncate", {"before": version or 1}),
            ("stream_delete", {}),
            ("stream_tombstone", {"unwritten": draw.random() < 0.2}),
            ("retention_put", {"max_count": draw.randint(1, 3)}),
            ("retention_put", {"max_age_s": 86400}),
            ("metadata_put", {"data": b"{}", "max_count": 2}),
            ("stream_info", {}),
        ]
    )
    attempt(node, method, stream=stream, **params)


def describe(node, stream):
    """Returns what an application can observe of a stream."""
    page, policy = attempt(node, "read_stream", stream=stream), ask(node, "retention_get", stream=stream)
    found = {key: page.get(key) for key in ("code", "state", "version", "first_version")}
    found["events"] = [(one[VERSION], one[DATA]) for one in page.get("events", [])]
    found["policy"] = policy["max_age_s"], policy["max_count"]
    if page.get("state") == "live" and (page["first_version"] > 1 or any(found["policy"])):
        snapshot = attempt(node, "snapshot_get", stream=stream)
        found["snapshot"] = [snapshot.get(key) for key in ("version", "type", "data")]
    return found


class StatesTest(TagCase):
    def new_store(self):
        cluster = Cluster(1, SMALL_SEGMENTS, patient=True)
        self.addCleanup(cluster.close)
        return cluster.start()

    def export(self, *options):
        self.good("export", self.path("events.ndjson"), *options)
        return self.path("events.ndjson")

    def assert_same(self, node, streams):
        for stream in streams:
            self.assertEqual(describe(node, stream), describe(self.node, stream), stream)

    def test_random_histories_survive_an_import_and_its_repetition(self):
        draw = random.Random(1)
        ask(self.node, "retention_put", category="B", max_count=5)
        ask(self.node, "retention_put", category="Empty", max_age_s=3600)
        for stream in STREAMS[:-1] + draw.sample(STREAMS[:-1], 30):
            change_at_random(self.node, draw, stream)
        path, copy = self.export(), self.new_store()
        with open(path, encoding="utf-8") as file:
            types = {line["type"] for line in map(json.loads, file) if line["stream"].startswith("$state-")}
        self.assertEqual(types, {"live", "emptied", "deleted", "tombstoned"})

        self.good("import", path, url=copy.url())
        self.assert_same(copy[1], STREAMS)
        self.assertEqual(read(copy[1], query=[{"types": ["$streamDeleted"]}]), [])
        before = head(copy[1])
        self.assertEqual(self.good("import", path, url=copy.url()).json()["new"], 0)
        self.assertEqual(head(copy[1]), before)
        copy[1].kill()
        copy[1].restart()
        self.assertEqual(*([add(node, stream, 1) for stream in STREAMS] for node in (copy[1], self.node)))
        self.assert_same(copy[1], STREAMS)

    def test_a_stream_that_loses_events_during_the_export_does_not_arrive_in_half(self):
        changes = {
            "Gone-1": ("stream_tombstone", {}),
            "Gone-2": ("stream_delete", {}),
            "Gone-3": ("stream_truncate", {"before": 6}),
            "Gap-1": ("stream_truncate", {"before": 4}),
            "Gap-2": ("retention_put", {"max_count": 2}),
        }
        for stream in *changes, "Whole-1":
            add(self.node, stream, 1)
        for _ in range(12):  # several pages, so that the export waits for its reader before it reaches the rest
            ask(self.node, "append", stream="Filler-1", events=[event("T", b"x" * 1000) for _ in range(2000)])
        for stream in changes:
            add(self.node, stream, 4)
        with subprocess.Popen([program("annal"), "export"], stdout=subprocess.PIPE, env=self.environment()) as export:
            lines = export.stdout.read(1)
            for stream, (method, params) in {**changes, "Whole-1": ("stream_delete", {})}.items():
                ask(self.node, method, stream=stream, **params)
            lines += export.stdout.read()
        self.assertEqual(export.returncode, 0)
        with open(self.path("events.ndjson"), "wb") as file:
            file.write(lines)

        copy = self.new_store()
        for options, bad in ([], 0), (["--skip-bad"], 1):  # a repetition meets the tombstone
            result = self.annal("import", self.path("events.ndjson"), *options, url=copy.url())
            self.assertEqual((result.code, result.json()["bad"]), (bad, bad), result)
            for stream in changes:
                found, wanted = (describe(node, stream) for node in (copy[1], self.node))
                self.assertEqual(*([data for _, data in one["events"]] for one in (found, wanted)), stream)
                self.assertEqual(*((one["code"], one["state"], one["first_version"] == 1) for one in (found, wanted)))
            self.assertEqual(describe(copy[1], "Whole-1")["events"], [(1, b"0")])

        other = self.new_store()
        add(other[1], "Gone-1", 3)
        self.bad(REFUSED, "Gone-1", "import", self.path("events.ndjson"), "--shift-times", url=other.url())
        self.assertEqual(len(describe(other[1], "Gone-1")["events"]), 3)

    def test_an_erasure_by_tag_does_not_pass_over_an_imported_snapshot(self):
        close_books(self.node, "W-1", kept=1)
        ask(self.node, "append", stream="W-2", events=[event()])
        ask(self.node, "snapshot_put", stream="W-2", version=1, type="W.v1", data=b"{}")
        ask(self.node, "stream_truncate", stream="W-2", before=2)
        copy = self.new_store()
        self.good("import", self.export(), url=copy.url())
        found = ask(copy[1], "erase", query=[{"tags": ["person:7"]}], dry_run=True)["remains"]
        self.assertEqual(sorted(found["unverified_snapshots"]), ["W-1", "W-2"])
        for stream in "W-1", "W-2":
            erased = ask(copy[1], "erase", stream=stream, versions=[1], allow_state_loss=True)
            self.assertEqual(erased["snapshots"], 1)
        self.bad(REFUSED, "no event matches", "erase", "--tag", "person:7", "--yes", url=copy.url())

    def test_only_an_export_of_whole_streams_has_their_states(self):
        for stream in "A-1", "A-2", "AB-1", "A":
            close_books(self.node, stream)
        ask(self.node, "retention_put", category="A", max_count=5)
        for options, expected in [
            (["--category", "A"], {"$state-A-1", "$state-A-2", "$state-A", "$category-A"}),
            (["--prefix", "AB"], {"$state-AB-1"}),
            (["--query", "category=A prefix=A-1; stream=A"], {"$state-A-1", "$state-A"}),
            (["--stream", "A-2"], {"$state-A-2"}),
            (["--type", "T"], set()),
            (["--from", "2"], set()),
            (["--events-only"], set()),
        ]:
            self.assertEqual({line["stream"] for line in self.good("export", *options).lines()}, expected, options)

    def test_no_state_is_applied_to_other_events(self):
        close_books(self.node, "Emptied-1")
        close_books(self.node, "Truncated-1", kept=1)
        add(self.node, "Ended-1", 3)
        ask(self.node, "stream_tombstone", stream="Ended-1")
        ask(self.node, "retention_put", stream="Limited-1", max_count=1)
        ask(self.node, "retention_put", category="Aged", max_count=1)
        copy, streams = self.new_store(), ["Emptied-1", "Truncated-1", "Ended-1", "Limited-1", "Aged-1"]
        for stream in streams:
            add(copy[1], stream, 3)
        before = head(copy[1])
        for stream in streams:
            path = self.export("--category", stream.partition("-")[0])
            self.bad(REFUSED, "--events-only", "import", path, "--shift-times", url=copy.url())
        self.assertEqual(head(copy[1]), before)
        self.bad(REFUSED, [], "import", self.export(), "--shift-times", "--skip-bad", url=copy.url())
        self.assertEqual(len(read(copy[1])), 3 * len(streams) + 1)
        self.assertEqual([ask(copy[1], "load", stream=stream)["snapshot"] for stream in streams], [None] * 5)

    def test_no_policy_deletes_the_events_that_only_an_archive_has(self):
        streams, archive = ["Own-1", "Shared-1", "Documented-1"], self.new_store()
        for stream in streams:
            add(self.node, stream, 6)
        self.good("import", self.export(), url=archive.url())
        ask(self.node, "retention_put", stream="Own-1", max_count=2)
        ask(self.node, "retention_put", category="Shared", max_count=2)
        ask(self.node, "metadata_put", stream="Documented-1", data=b"{}", max_count=2)
        for stream in streams:
            add(self.node, stream, 1)
        refused = self.bad(REFUSED, "other events", "import", self.export(), "--skip-bad", url=archive.url())
        self.assertEqual((refused.json()["bad"], len(read(archive[1]))), (3, 21))

    def test_no_policy_deletes_the_events_that_have_replaced_the_imported_ones(self):
        streams, copy = ["Own-1", "Shared-1", "Documented-1", "Untouched-1"], self.new_store()
        for stream in streams:
            add(self.node, stream, 7)
            ask(self.node, "stream_truncate", stream=stream, before=3)
        self.good("import", self.export("--events-only"), url=copy.url())
        for stream in streams[:3]:
            ask(copy[1], "stream_delete", stream=stream)
            add(copy[1], stream, 3)
        ask(self.node, "retention_put", stream="Own-1", max_count=5)
        ask(self.node, "retention_put", category="Shared", max_count=5)
        ask(self.node, "metadata_put", stream="Documented-1", data=b"{}", max_count=5)
        ask(self.node, "retention_put", category="Untouched", max_count=5)
        path = self.export()
        refused = self.bad(REFUSED, "other events", "import", path, "--skip-bad", "--shift-times", url=copy.url())
        self.assertEqual(refused.json()["bad"], 3)
        for stream in streams:
            add(copy[1], stream, 3)
        self.assertEqual([ask(copy[1], "stream_info", stream=stream)["count"] for stream in streams], [6, 6, 6, 5])

    def test_a_repeated_import_does_not_restore_a_removed_policy(self):
        add(self.node, "W-1", 1)
        ask(self.node, "retention_put", stream="W-1", max_count=1)
        path = self.export()
        ask(self.node, "retention_put", stream="W-1")
        add(self.node, "W-1", 2)
        self.bad(REFUSED, "removed this retention policy", "import", path)
        self.assertEqual(len(read(self.node)), 3)

    def test_a_repeated_import_does_not_restore_an_erased_snapshot(self):
        close_books(self.node, "W-1", kept=1, state=b'"Anna"')
        ask(self.node, "snapshot_put", stream="W-1", version=3, data=b'"Anna"')
        path, copy = self.export(), self.new_store()
        self.good("import", path, url=copy.url())
        ask(copy[1], "erase", stream="W-1", versions=[3], allow_state_loss=True)
        self.bad(REFUSED, "an erasure may have removed it", "import", path, url=copy.url())
        self.assertIsNone(ask(copy[1], "load", stream="W-1")["snapshot"])

    def test_an_emptied_stream_is_created_once_and_reaches_every_copy(self):
        follower, since = self.follow(), add(self.node, "Other-1", 1)
        request = {"stream": "W-1", "before": 301, "unwritten": True, "id": b"i" * 16}
        done = ask(self.node, "stream_truncate", **request)
        self.assertEqual((done["first_version"], ask(self.node, "stream_truncate", **request)), (301, done))
        for wrong, code in [
            ({"before": 302}, "WRONG_EXPECTED_VERSION"),
            ({"stream": "Other-1", "before": 3}, "WRONG_EXPECTED_VERSION"),
            ({"stream": "W-2", "before": 1}, "INVALID_ARGUMENT"),
            ({"stream": "W-2", "before": 2**52 + 2}, "INVALID_ARGUMENT"),
        ]:
            self.assertEqual(attempt(self.node, "stream_truncate", **request | {"id": None} | wrong), {"code": code})
        ask(self.node, "stream_truncate", stream="W-2", before=2, unwritten=True)
        self.assertEqual(add(self.node, "W-1", 2), 302)
        whole = describe(self.node, "W-1")
        ask(self.node, "stream_truncate", stream="W-1", before=302)
        self.wait_backed_up(follower)
        joined = self.join(2)
        self.cluster.wait_converged()
        self.assert_same(joined, ["W-1", "W-2"])
        self.backup(self.node, "full")
        self.assert_same(self.restored(self.path("full"))[0], ["W-1", "W-2"])
        undone, _ = self.restored(follower.directory, "--undo", "truncation:W", "--since", str(since))
        self.assertEqual(describe(undone, "W-1"), whole)
        self.assert_same(undone, ["W-2"])
        self.stop_and_verify(undone)
        self.stop_and_verify(self.node)


class GrantsTest(Tool, LoginCase):
    nodes = 1

    def test_the_read_grant_suffices_for_an_export(self):
        for stream in "A-1", "B-1":
            close_books(self.cluster[1], stream)
        ask(self.cluster[1], "retention_put", category="A", max_count=5)
        for grant, options, expected in [
            ("read:*", [], ["$state-A-1", "$state-B-1", "$category-A"]),
            ("read:A-*", ["--category", "A"], ["$state-A-1", "$category-A"]),
        ]:
            token = self.good("token", "make", self.unique(), grant).json()["token"]
            url = self.cluster.url().replace(self.cluster.token(), token)
            self.assertEqual([line["stream"] for line in self.good("export", *options, url=url).lines()], expected)
        for prefix in "$truncated-", "$truncated-B", "$truncated-$", "$stream-", "$retention-category-", "$user-A-":
            self.bad(REFUSED, "ACCESS_DENIED", "streams", "--prefix", prefix, url=url)
