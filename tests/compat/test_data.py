"""What a release has stored opens whole: data directories, a backup, an export."""

from __future__ import annotations

import json
import os
import re
import subprocess
import tempfile
from pathlib import Path
from typing import Any

from contents import CUSTOMERS, PERSONAL
from kept import from_json
from nodes import annal_rpc, cluster_module, digest_at, make_cluster, program, run_tool
from reads import answer_of, holds, promised
from release import Release, all_releases, expanded
from released_case import ReleasedCase

TOOL_FOLDER = os.path.dirname(program("annal"))
# An export that was imported has other positions and times.
OF_AN_IMPORT = (
    "stream",
    "version",
    "id",
    "type",
    "data",
    "data_text",
    "data_base64",
    "metadata",
    "metadata_base64",
    "tags",
)


def events_of(text: bytes) -> list[dict[str, Any]]:
    return [json.loads(line) for line in text.splitlines()]


def exported(url: str) -> list[dict[str, Any]]:
    done = run_tool(TOOL_FOLDER, "export", "-", url=url)
    if done.returncode != 0:
        raise AssertionError(done.stderr.decode())
    return [line for line in events_of(done.stdout) if not line["stream"].startswith(("$state-", "$category-"))]


class DataTest(ReleasedCase):
    def annald(self, *arguments: str) -> str:
        done = subprocess.run([program("annald"), *arguments], capture_output=True, text=True, check=False)
        self.assertEqual(done.returncode, 0, done.stdout + done.stderr)
        return done.stdout + done.stderr

    def assert_reads(self, reads: list[Any], node: Any, position: int) -> None:
        with node.connect() as connection:
            for read in reads:
                params = {**from_json(read["params"]), "consistency": {"at_least": position}}
                answer = answer_of(connection.call(read["method"], params))
                if not holds(promised(read), answer):
                    asked = f"node {node.number}: {read['method']} {read['params']}"
                    self.fail(f"{asked}: {answer}, not {read['result']}")

    def assert_events(self, then: list[dict[str, Any]], now: list[dict[str, Any]]) -> None:
        """The same ones, and perhaps others behind them."""
        self.assertGreaterEqual(len(now), len(then))
        for old, new in zip(then, now):
            self.assertTrue(holds(old, new), f"{new}, not {old}")

    def assert_takes_appends(self, release: Release, cluster: Any) -> None:
        """New ones go on behind the old ones, which are known by their ids."""
        order = next(one for one in self.events(release) if one["stream"] == "Order-1")
        event = {
            "type": order["type"],
            "data": b"",
            "id": bytes.fromhex(order["id"].replace("-", "")),
        }
        with cluster.leader().connect() as connection:
            again = connection.append({"stream": "Order-1", "events": [event]})
            new = connection.append({"stream": "Order-1", "events": [annal_rpc.event()], "expected_version": 3})
        self.assertTrue(again["duplicate"])
        self.assertEqual(again["position"], order["position"])
        self.assertGreater(new["position"], release.read("about.json")["position"])
        cluster.wait_converged()

    def assert_lifecycles_continue(self, leader: Any) -> None:
        """Deleted events can be undeleted, a tombstone still holds, and retention policies still apply."""
        leader.call("stream_undelete", {"stream": "Deleted-1"})
        self.assertEqual(len(leader.call("read_stream", {"stream": "Deleted-1"})["events"]), 5)
        append = {"stream": "Tombstoned-1", "events": [annal_rpc.event()]}
        self.assert_error("STREAM_TOMBSTONED", leader.call, "append", append)
        for stream, kept in (("Retained-1", 2), ("Capped-1", 3)):
            leader.call("append", {"stream": stream, "events": [annal_rpc.event()]})
            self.assertEqual(leader.call("stream_info", {"stream": stream})["count"], kept)

    def assert_new_list_applies_to_released_backup(self, release: Release, cluster: Any) -> None:
        """After an upgrade, the list has erasures of both versions, and the backup may still be the release's."""
        cluster.leader().call("erase", {"stream": "Random-1", "versions": [1]})
        listed = run_tool(TOOL_FOLDER, "erasures", "--export", url=cluster.url())
        self.assertEqual(listed.returncode, 0, listed.stderr)
        path = Path(tempfile.mkdtemp(dir=self.work), "erasures.list")
        path.write_bytes(listed.stdout)
        restored = cluster_module.Cluster(1, folder=str(path.parent)).start()
        self.addCleanup(restored.stop)
        self.restore(restored, release.path("backup.annal"), "--erasures", str(path))
        self.assert_erased(restored[1])
        self.assertEqual(restored[1].call("read_stream", {"stream": "Random-1"})["events"][0][annal_rpc.DATA], b"")
        restored.stop()

    def restore(self, cluster: Any, backup: str, *options: str) -> None:
        cluster[1].stop()
        cluster[1].wipe()
        self.annald("restore", backup, "--data", cluster[1].data, "--config", cluster[1].conf, *options)
        cluster[1].restart()
        cluster.wait_writable()

    def assert_erased(self, node: Any) -> None:
        """No event, snapshot or tag index still has the personal data."""
        records = node.cluster.read_all(node, system=True)
        self.assertEqual([record for record in records if PERSONAL.decode() in repr(record)], [])
        query = [{"tags": [f"{PERSONAL.decode()}-{number}"]} for number in range(len(CUSTOMERS))]
        self.assertEqual(node.call("count", {"query": query})["count"], 0)
        for stream in CUSTOMERS:
            self.assert_error("NOT_FOUND", node.call, "snapshot_get", {"stream": stream})

    def assert_joins_by_backup(self, release: Release, cluster: Any) -> None:
        """A node that is made from the backup belongs to the cluster of then."""
        new = cluster.add(5)
        new.stop()
        new.wipe()
        backup = release.path("backup.annal")
        self.annald("restore", backup, "--join", "--data", new.data, "--config", new.conf)
        new.restart()
        addresses = {"peer_address": new.peer_address, "client_address": new.address}
        params = {"id": 5, "role": "standby", "timeout_ms": 30000, **addresses}
        cluster.leader().call("cluster_add", params, timeout=40)
        cluster.wait_converged()

    def events(self, release: Release) -> list[dict[str, Any]]:
        return events_of(expanded(release.path("events.ndjson.zst")))

    def test_data_directories(self) -> None:
        for release in all_releases():
            with self.subTest(release.name):
                self.check_data_directories(release)

    def check_data_directories(self, release: Release) -> None:
        about, cluster = release.read("about.json"), self.of_release(release)
        for node in cluster.nodes.values():
            self.assertIn("whole", self.annald("verify", node.data))
        cluster.start()
        reads = release.lines("reads.ndjson.zst")
        for node in cluster.nodes.values():
            self.assertEqual(digest_at(node, about["position"]), about["hash"], f"node {node.number}")
            self.assert_reads(reads, node, about["position"])
        self.assert_events(self.events(release), exported(cluster.url()))
        self.assert_takes_appends(release, cluster)
        if release.has("later/erasures.list"):
            self.assert_lifecycles_continue(cluster.leader())
            self.assert_new_list_applies_to_released_backup(release, cluster)
        self.assert_joins_by_backup(release, cluster)
        cluster.stop()
        for node in cluster.nodes.values():
            self.assertIn("whole", self.annald("verify", node.data))

    def test_recovery(self) -> None:
        """One node goes on alone with what it has, here that which was killed or stopped last."""
        for release in all_releases():
            with self.subTest(release.name):
                about, cluster = release.read("about.json"), self.of_release(release)
                found = {one: self.inspected(node.data) for one, node in cluster.nodes.items()}
                node = cluster[max(found, key=found.__getitem__)]
                arguments = ("recover", "--data", node.data, "--config", node.conf)
                self.annald(*arguments, "--accept-loss")
                node.restart()
                self.assertEqual(digest_at(node, about["position"]), about["hash"])
                cluster.stop()

    def inspected(self, folder: str) -> tuple[int, int]:
        """How far it goes, as operators compare it."""
        said = self.annald("recover", "--data", folder, "--inspect")
        term, index = (re.search(rf"{name}\W+(\d+)", said) for name in ("last_term", "last_index"))
        if term is None or index is None:
            raise AssertionError(said)
        return int(term[1]), int(index[1])

    def test_backup_and_export(self) -> None:
        for release in all_releases():
            with self.subTest(release.name):
                self.check_export(release)
                self.check_backup(release)

    def one_node(self) -> Any:
        cluster = make_cluster(tempfile.mkdtemp(dir=self.work), (1,))
        cluster.start()
        self.addCleanup(cluster.stop)
        return cluster

    def check_export(self, release: Release) -> None:
        cluster, then = self.one_node(), self.events(release)
        done = run_tool(TOOL_FOLDER, "import", release.path("events.ndjson.zst"), "--mark-erased", url=cluster.url())
        self.assertEqual(done.returncode, 0, done.stderr)
        parts = [{name: one[name] for name in OF_AN_IMPORT if name in one} for one in then]
        now = {one["id"]: one for one in exported(cluster.url())}
        self.assertEqual(len(now), len(then))
        self.assert_events(parts, [now[one["id"]] for one in parts])
        cluster.stop()

    def check_backup(self, release: Release) -> None:
        about, backup = release.read("about.json")["backup"], release.path("backup.annal")
        verified = run_tool(TOOL_FOLDER, "verify", backup, url="")
        self.assertEqual(verified.returncode, 0, verified.stderr)
        self.assertEqual(json.loads(verified.stdout)["position"], about["position"])
        cluster = self.one_node()
        if release.has("later/erasures.list"):
            self.restore(cluster, backup, "--erasures", release.path("later/erasures.list"))
            self.assert_erased(cluster[1])
        else:
            self.restore(cluster, backup)
        self.assertEqual(digest_at(cluster[1], about["position"]), about["hash"])
        then = [one for one in self.events(release) if one["position"] <= about["position"]]
        self.assert_events(then, exported(cluster.url()))
        before = [one for one in release.lines("reads.ndjson.zst") if self.is_before_backup(one)]
        self.assert_reads(before, cluster[1], about["position"])
        cluster.stop()

    def is_before_backup(self, read: dict[str, Any]) -> bool:
        """Streams and snapshots that nothing was stored for since."""
        return "stream" in read["params"] and not read["params"]["stream"].startswith("Last-")
