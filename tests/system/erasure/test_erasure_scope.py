"""An erasure also covers events that were garbage-collected before it: in snapshots, in backups and after a restore."""

from __future__ import annotations

import json
import pathlib
import re
import subprocess
import sys
import time
import uuid
from typing import Any

from annal_rpc import event
from cluster import ROOT, program
from stored import files_with
from test_backup import BackupCase, annald

sys.path.insert(0, str(pathlib.Path(ROOT, "client", "python")))

import annal

TAG = "email:anna@example.org"
ACCEPTED = {"allow_unverified": True, "allow_state_loss": True}


def secret(stream: str) -> bytes:
    return f"<secret of {stream}>".encode()


class ScopeTest(BackupCase):
    nodes = 1

    def call(self, method: str, **params: Any) -> Any:
        """Lets every erasure proceed, because these tests concern what it then covers."""
        return self.cluster[1].call(method, ACCEPTED | params if method == "erase" else params)

    def tool(self, *words: str) -> subprocess.CompletedProcess[str]:
        command = [program("annal"), "--url", self.cluster.url(), *words]
        return subprocess.run(command, capture_output=True, text=True, stdin=subprocess.DEVNULL, check=False)

    def fill(self, stream: str, **fields: Any) -> dict[str, Any]:
        """Appends two events with a secret and a snapshot of them, then a harmless event."""
        events = [event(data=secret(stream), **fields) for _ in range(2)]
        last = self.call("append", stream=stream, events=events)["position"]
        self.call("snapshot_put", stream=stream, version=2, data=secret(stream))
        self.call("append", stream=stream, events=[event(data=b"harmless")])
        return {"ids": [each["id"] for each in events], "positions": [last - 1, last]}

    def collect_garbage(self, hours: int = 2) -> None:
        """Restarts the node with its clock ahead. It completes an erasure only after a full collection."""
        self.cluster[1].stop()
        self.cluster.shift_clocks(hours * 3600)
        self.cluster[1].restart()
        self.cluster.wait_writable()
        position = self.call("append", stream="Tick", events=[event()])["position"]
        erasure = self.call("erase", positions=[position])["erasure"]
        deadline = time.monotonic() + 60
        while not self.call("erasure_status", erasure=erasure)["erasures"][0]["nodes"][0]["removed"]:
            self.assertLess(time.monotonic(), deadline)
            time.sleep(0.05)

    def erase(self, **item: Any) -> Any:
        return self.call("erase", query=[item], until=self.call("ping")["head"])

    def export(self, name: str) -> str:
        done = self.tool("erasures", "--export")
        self.assertEqual(done.returncode, 0, done.stderr)
        pathlib.Path(self.path(name)).write_text(done.stdout, encoding="utf-8")
        return done.stdout

    def restore(self, backup: str, erasures: str, texts: list[bytes], *options: str) -> list[bytes]:
        """Replaces the node's data. Returns the texts that its files contain."""
        node = self.cluster[1]
        node.stop()
        self.replace_data(node, self.path(backup), "--erasures", self.path(erasures), *options)
        found = [text for text in texts if files_with(node.data, text)]
        node.restart()
        self.cluster.wait_writable()
        return found

    def test_a_restore_erases_what_the_leader_had_collected(self) -> None:
        tagged = {"Tag-1": [TAG, "other"], "Both-1": ["a", "b"], "Half-1": ["a"], "Untagged-1": ["gone"]}
        erased = ["Stream-1", "Tag-1", "Both-1", "Category-1", "Prefix-ab", "Type-1"]
        erased += ["Ids-1", "Positions-1", "Versions-1"]
        kept = ["Stream-2", "Half-1", "Prefix-b", "Untagged-1"]
        named = {
            stream: self.fill(stream, tags=tagged.get(stream, []), type="Private" if stream == "Type-1" else "T")
            for stream in erased + kept
        }
        self.backup(self.cluster[1], "old")
        self.call("erase", positions=named["Untagged-1"]["positions"], fields=["tags"], keep_snapshots=True)
        for stream in named:
            self.call("stream_tombstone", stream=stream)
        self.collect_garbage()

        self.assertEqual(self.erase(streams=["Never-1"])["erasure"], None)
        by_tag = self.tool("erase", "--tag", TAG, "--yes", "--output", "json")
        self.assertEqual((by_tag.returncode, json.loads(by_tag.stdout)["events"]), (0, 0), by_tag.stderr)
        self.erase(streams=["Stream-1"])
        self.erase(tags=["a", "b"])
        self.erase(tags=["gone"])  # these events no longer had the tag
        self.erase(categories=["Category"])
        self.erase(stream_prefix="Prefix-a")
        self.erase(types=["Private", "Unused"])
        by_ids = self.call("erase", ids=named["Ids-1"]["ids"])
        self.assertEqual((by_ids["events"], by_ids["missing"]), (0, named["Ids-1"]["ids"]))
        self.call("erase", positions=named["Positions-1"]["positions"])
        self.call("erase", stream="Versions-1", versions=[1, 2])

        listed = self.export("list")
        for name in (TAG, "Stream-1", "Private"):
            self.assertNotIn(name, listed)
            self.assertNotIn(name.encode().hex(), listed)
        self.backup(self.cluster[1], "new")
        texts = [TAG.encode(), *map(secret, named)]
        for erasures in ("new", "list"):
            self.assertEqual(self.restore("old", erasures, texts), [secret(stream) for stream in kept], erasures)
        marked = self.call("read_stream", stream="Tag-1", marks=True)
        self.assertEqual(marked["erased"], named["Tag-1"]["positions"])
        self.assertEqual(marked["events"][2][6], b"harmless")
        self.export("second")  # from the restored cluster, which has another id
        self.assertEqual(self.restore("old", "second", texts), [secret(stream) for stream in kept])

    def test_a_scope_from_a_restored_cluster_applies_although_it_ends_before_the_backup(self) -> None:
        until = self.fill("Early-1", tags=[TAG])["positions"][1]
        self.fill("Late-1", tags=[TAG])
        texts = [secret("Early-1"), secret("Late-1")]
        self.backup(self.cluster[1], "old")
        self.export("none")
        self.assertEqual(self.restore("old", "none", texts), texts)
        self.call("stream_tombstone", stream="Early-1")
        self.collect_garbage()
        self.assertEqual(self.call("erase", query=[{"tags": [TAG]}], until=until)["events"], 0)
        self.export("list")
        self.backup(self.cluster[1], "new")
        for erasures in ("list", "new"):
            self.assertEqual(self.restore("old", erasures, texts), [secret("Late-1")], erasures)

    def test_snapshots_of_collected_events_are_erased(self) -> None:
        erased, kept = ["Stream-1", "Category-1", "Until-1", "Versions-1"], ["Last-1", "Later-1", "Kept-1"]
        named = {stream: self.fill(stream) for stream in erased + kept}
        for stream in named:
            self.call("stream_truncate", stream=stream, before=3)
        self.call("append", stream="Later-1", events=[event(tags=["later"])])
        self.collect_garbage()
        self.backup(self.cluster[1], "old")  # it has the snapshots, but not their events

        self.assertEqual(self.erase(streams=["Stream-1"])["snapshots"], 1)
        self.erase(categories=["Category"])
        self.call("erase", query=[{"streams": ["Until-1"]}], until=named["Until-1"]["positions"][1])
        self.call("erase", stream="Versions-1", versions=[2])
        self.call("erase", stream="Last-1", versions=[3])
        self.erase(tags=["later"])
        self.call("erase", query=[{"streams": ["Kept-1"]}], until=self.call("ping")["head"], keep_snapshots=True)
        self.assertEqual([stream for stream in named if self.call("load", stream=stream)["snapshot"]], kept)
        self.export("list")
        # The erasure by tag cannot be tested against the collected events of the other streams.
        found = self.restore("old", "list", [*map(secret, named)], "--allow-unverified", "--allow-state-loss")
        self.assertEqual(found, [secret(stream) for stream in kept])

    def test_a_restore_names_the_streams_whose_only_state_it_erases(self) -> None:
        for stream in "Collected-1", "Whole-1":
            self.fill(stream)
            self.call("stream_truncate", stream=stream, before=3)
        self.collect_garbage()
        for stream in "Part-1", "Selected-1", "Older-1", "Deleted-1", "Dropped-1":
            self.fill(stream)
            self.call("stream_truncate", stream=stream, before=3)
        self.call("snapshot_put", stream="Older-1", version=3, data=b"later")
        self.call("stream_delete", stream="Deleted-1")
        self.call("snapshot_delete", stream="Dropped-1")
        self.fill("Uncut-1")
        self.backup(self.cluster[1], "old")
        self.erase(streams=["Whole-1"])
        for stream in "Collected-1", "Part-1", "Deleted-1", "Dropped-1", "Uncut-1":
            self.call("erase", stream=stream, versions=[2])
        self.call("erase", stream="Selected-1", versions=[1, 2])
        self.call("erase", stream="Older-1", versions=[3])
        self.export("list")
        restore = ("restore", self.path("old"), "--erasures", self.path("list"), "--data")
        for wanted, *options in (1, self.path("no")), (0, self.path("yes"), "--allow-state-loss"):
            code, output = annald(*restore, *options)
            self.assertEqual((code, "--allow-state-loss" in output), (wanted, wanted == 1), output)
            named = re.findall(r"^loses its only state: (.*)$", output, re.MULTILINE)
            self.assertEqual(named, ["Collected-1", "Part-1", "Deleted-1"])

    def pages(self, **request: Any) -> list[list[str]]:
        """Sends an erasure, and returns all pages of its unverified snapshots."""
        pages = [self.call("erase", **request)["remains"]]
        while cursor := pages[-1]["next_unverified"]:
            pages.append(self.call("erase", **request | {"dry_run": True, "unverified_from": cursor})["remains"])
        return [page["unverified_snapshots"] for page in pages]

    def test_all_unverified_snapshots_are_listed(self) -> None:
        streams = [f"Cut-{number:x>1020}" for number in range(520)]  # the store orders such long names by hash
        for stream in streams:
            named = self.fill(stream, tags=[TAG])
            self.call("stream_truncate", stream=stream, before=3)
        snapshot_at = {}
        for stream in ("Emptied-1", "Emptied-2", "Matched-1"):
            snapshot_at[stream] = self.fill(stream)["positions"][1] + 1
            self.call("append", stream=stream, events=[event(tags=[TAG] if stream == "Matched-1" else [])])
            self.call("stream_truncate", stream=stream, before=4 if stream == "Matched-1" else 5)
        self.call("append", stream="Many-1", events=[event(tags=[TAG]) for _ in range(4100)])
        self.collect_garbage()
        wanted, until = sorted([*streams, "Emptied-1", "Emptied-2"]), self.call("ping")["head"]

        flags = ("--allow-unverified", "--allow-state-loss")
        for mode, erasures in (("--yes", 2), ("--dry-run", 0)):  # the dry run finds the tags already erased
            result = json.loads(self.tool("erase", "--tag", TAG, mode, *flags, "--output", "json").stdout)
            self.assertCountEqual(result["unverified_snapshots"], wanted)
            self.assertEqual((len(result.get("erasures", ())), result["more_unverified"]), (erasures, False))
        text = self.tool("erase", "--tag", TAG, "--dry-run", "--output", "table").stdout
        self.assertEqual(sum(stream in text for stream in wanted), len(wanted))
        with annal.Client(self.cluster.url()) as client:
            erased = client.erase(annal.query(tags=TAG), until=until, allow_unverified=True)
        self.assertCountEqual(erased.unverified_snapshots, wanted)
        self.assertEqual((len(erased.erasures), erased.more_unverified), (1, False))
        for by in ("ids", "positions"):
            once = {by: named[by], "id": uuid.uuid4().bytes}
            pages = self.pages(**once)
            self.assertCountEqual([name for page in pages for name in page], wanted)
            self.assertEqual((len(pages), self.pages(**once)), (3, pages))

        # Snapshots after a full page are still erased. So are those after many streams, if none is unverified.
        query = [{"categories": ["Cut"], "tags": [TAG]}, {"stream_prefix": "Emptied-1"}]
        self.assertEqual(self.call("erase", query=query, until=snapshot_at["Emptied-1"])["snapshots"], 1)
        query = [{"categories": ["C", "Cu"]}] * 60 + [{"categories": ["Emptied"]}]
        self.assertEqual(self.call("erase", query=query, until=snapshot_at["Emptied-2"])["snapshots"], 1)

    def test_another_leader_continues_the_list_with_streams_that_it_has_not_collected(self) -> None:
        for stream in ("Cut-1", "Whole-1"):
            self.fill(stream)
        self.call("stream_truncate", stream="Cut-1", before=3)
        for cursor, wanted in (("1:0:0:", []), ("2:0:0:", ["Cut-1"])):
            self.assertEqual(self.pages(query=[{"tags": [TAG]}], dry_run=True, unverified_from=cursor), [wanted])

    def test_a_cursor_that_does_not_fit_the_request_is_rejected(self) -> None:
        cursors = ("", 7, "1:0:0", "1::0:", "1:-1:0:", "1:1:0:", "1:0:1:", f"1:{2**32}:0:", "1:0:0:" + "x" * 2000)
        requests: list[dict[str, Any]] = [
            *({"positions": [1], "unverified_from": cursor} for cursor in cursors),
            {"positions": [1], "dry_run": False},
            {"stream": "Cut-1", "versions": [1]},  # a token for one stream must not list others
            {"query": [{"streams": ["Cut-1"]}], "unverified_from": "1:0:0:x"},
        ]
        connection = self.connect(self.cluster[1])
        for request in requests:
            params = {"dry_run": True, "unverified_from": "1:0:0:", **request}
            self.assert_error("INVALID_ARGUMENT", connection, "erase", params)

    def test_snapshots_that_may_include_collected_events_are_named(self) -> None:
        named = {stream: self.fill(stream, tags=[TAG]) for stream in ("Cut-1", "Cut-2", "Whole-1", "Emptied-1")}
        self.call("append", stream="Cut-2", events=[event(tags=[TAG])])  # it leads only to later snapshots
        self.call("snapshot_put", stream="Cut-2", version=4, data=b"later")
        self.call("snapshot_put", stream="Emptied-1", version=3, data=secret("Emptied-1"))
        for stream, before in (("Cut-1", 3), ("Cut-2", 3), ("Emptied-1", 4)):
            self.call("stream_truncate", stream=stream, before=before)
        self.collect_garbage()

        def unverified(**request: Any) -> list[str]:
            return list(self.call("erase", **request)["remains"].get("unverified_snapshots", []))

        by_category = self.erase(categories=["Emptied"])
        self.assertEqual((by_category["snapshots"], len(by_category["remains"])), (1, 4))
        self.assertEqual(self.call("load", stream="Emptied-1")["snapshot"], None)
        by_tag = {"query": [{"tags": [TAG]}], "until": self.call("ping")["head"]}
        self.assertEqual(unverified(**by_tag, dry_run=True, keep_snapshots=True), [])
        self.assertEqual(unverified(query=[{"tags": [TAG], "streams": ["Cut-2"]}], dry_run=True), ["Cut-2"])
        requests: list[dict[str, Any]] = [
            by_tag,
            {"ids": named["Cut-1"]["ids"]},
            {"positions": named["Cut-1"]["positions"]},
        ]
        for request in requests:
            once = {**request, "id": uuid.uuid4().bytes}
            self.assertEqual([unverified(**once), unverified(**once)], [["Cut-1", "Cut-2"]] * 2, request)

        refused = self.tool("erase", "--tag", TAG, "--yes")
        self.assertEqual(refused.returncode, 1)
        self.assertRegex(refused.stderr, "'Cut-1', 'Cut-2'.*--allow-unverified")
        done = self.tool("erase", "--tag", TAG, "--allow-unverified", "--yes", "--output", "json")
        self.assertEqual(json.loads(done.stdout)["unverified_snapshots"], ["Cut-1", "Cut-2"])
        done = self.tool("erase", "Cut-1", "--versions", "1", "--allow-state-loss", "--yes")
        self.assertEqual((done.returncode, "typos" in done.stderr), (0, False))
        self.assertEqual(self.call("load", stream="Cut-1")["snapshot"], None)
        self.assertEqual(unverified(**by_tag), ["Cut-2"])

    def test_a_restore_names_snapshots_that_the_cluster_had_collected(self) -> None:
        for stream in ("Cut-1", "Whole-1", "Named-1"):
            self.fill(stream, tags=[TAG] if stream == "Cut-1" else [])
        for stream in ("Cut-1", "Named-1"):
            self.call("stream_truncate", stream=stream, before=3)
        self.collect_garbage()
        self.backup(self.cluster[1], "old")
        self.call("stream_tombstone", stream="Cut-1")
        self.collect_garbage(hours=4)
        self.erase(streams=["Named-1"])
        pathlib.Path(self.path("lists")).mkdir()
        self.export("lists/by-name")
        self.assertNotIn("Cut-1", self.erase(tags=[TAG])["remains"].get("unverified_snapshots", []))
        self.export("lists/by-tag")

        node = self.cluster[1]
        node.stop()
        options = ("--erasures", self.path("lists/by-tag"), "--data", self.path("no"))
        code, output = annald("restore", self.path("old"), *options)
        self.assertEqual((code, "Restore again with --allow-unverified" in output), (1, True), output)
        for erasures, named, *accepts in ("lists/by-name", []), ("lists/by-tag", ["Cut-1"], "--allow-unverified"):
            output = self.replace_data(node, self.path("old"), "--erasures", self.path(erasures), *accepts)
            self.assertEqual(re.findall(r"^unverified snapshots: (.*)$", output, re.MULTILINE), named)
            code, preview = annald("restore", self.path("old"), "--erasures", self.path(erasures), "--dry-run")
            self.assertEqual((code, "can contain erased data" in preview), (0, bool(named)), preview)
        node.restart()
        self.cluster.wait_writable()
        self.assertIsNotNone(self.call("load", stream="Cut-1")["snapshot"])
        self.assertEqual(self.tool("erase", "Cut-1", "--versions", "1", "--allow-state-loss", "--yes").returncode, 0)
        self.assertIsNone(self.call("load", stream="Cut-1")["snapshot"])
        self.assertIsNotNone(self.call("load", stream="Whole-1")["snapshot"])

    def test_a_restored_node_erases_the_reasons_of_collected_events(self) -> None:
        positions = self.fill("Cut-1", tags=[TAG])["positions"]
        self.call("stream_truncate", stream="Cut-1", before=3)
        self.collect_garbage()
        self.backup(self.cluster[1], "old")
        self.export("none")
        self.restore("old", "none", [])
        for consumer, position in zip(("stored", "held"), positions, strict=True):
            self.call("claim", consumer=consumer, holder="a", ttl_ms=60_000)
            self.call("claim_fail", consumer=consumer, holder="a", position=position, reason="Anna")
        self.call("release", consumer="stored", holder="a")

        def reasons() -> list[str]:
            return [self.call("claim_get", consumer=name)["failure"]["reason"] for name in ("stored", "held")]

        self.assertEqual(reasons(), ["Anna"] * 2)
        self.erase(tags=[TAG])
        self.assertEqual(reasons(), ["erased"] * 2)
        self.assertNotIn("Anna", repr(self.call("read_all", system=True)))
