"""An old backup comes back without what was erased since, when a newer one tells it."""

from __future__ import annotations

import json
import os
import subprocess

from annal_rpc import event
from cluster import program
from stored import files_with
from test_backup import BackupCase, annald

MARKER = b"Anna Schmidt"


class RestoreErasedTest(BackupCase):
    nodes = 1

    def test_an_old_backup_and_a_list(self) -> None:
        """As `annal erasures --export` writes it."""
        node = self.cluster[1]
        connection = self.connect()
        self.cluster.wait_writable()
        for stream in ("Customer-1", "Customer-2", "Other-1"):
            events = [event(data=MARKER, tags=["email:anna"]) for _ in range(3)]
            connection.call("append", {"stream": stream, "events": events})
            connection.call("snapshot_put", {"stream": stream, "version": 3, "data": MARKER})
        early = self.list_erasures("early")
        self.assertEqual(len(early), 1)
        connection.call("append", {"stream": "Other-1", "events": [event()]})
        self.backup(node, "old")
        connection.call("erase", {"stream": "Customer-1", "versions": [1, 2, 3], "replacement": b"{}"})
        connection.call("erase", {"stream": "Customer-2", "versions": [1, 2, 3], "reason": MARKER.decode()})
        kept = {"stream": "Other-1", "versions": [1, 2, 3], "fields": ["data", "tags"], "keep_snapshots": True}
        connection.call("erase", kept)
        streams = ("Customer-1", "Customer-2", "Other-1")
        before = [connection.call("load", {"stream": stream, "marks": True}) for stream in streams]
        lines = self.list_erasures("list")
        self.assertEqual((len(lines), [line for line in lines if MARKER.decode() in line]), (4, []))
        for name, content in (
            ("short", lines[:-1]),
            ("gap", [lines[0].replace('"erasures":3,', ""), lines[1], lines[3]]),
            ("prose", ["Neither a list nor a backup.\n" * 10]),
            ("other", [lines[0].replace('"cluster_id":"', '"cluster_id":"00')[:-2], *lines[1:]]),
            ("cut", [*lines[:-1], lines[-1][:-9]]),
            ("text", [*lines[:-1], lines[-1].replace("[9,10,11]", '"9,10"')]),
            ("wrong", [*lines[:-1], lines[-1].replace('"tags"', '"type"')]),
            ("large", [*lines[:-1], lines[-1].replace(",11]", f",{(1 << 64) + 11}]")]),
        ):
            with open(self.path(name), "w", encoding="utf-8") as file:
                file.writelines(content)
            options = ("--erasures", self.path(name), "--data", self.path("x"), "--config", node.conf)
            code, output = annald("restore", self.path("old"), *options)
            self.assertEqual((code, "erasures" in output), (1, True), (name, output))
            self.assertFalse(os.path.exists(self.path("x")))
        options = ("--erasures", self.path("early"), "--data", self.path("x"), "--config", node.conf)
        os.mkdir(self.path("alone"))  # away from the newer lists
        os.link(self.path("old"), self.path("alone/old"))
        code, output = annald("restore", self.path("alone/old"), *options)
        self.assertEqual((code, "warning" in output), (0, True), output)
        node.stop()
        self.replace_data(node, self.path("old"), "--erasures", self.path("list"))
        self.assertEqual([name for name in files_with(node.data, MARKER) if not name.endswith("data.mdb")], [])
        node.restart()
        self.cluster.wait_writable()
        restored = self.connect()
        for stream, wanted in zip(streams, before):
            found = restored.call("load", {"stream": stream, "marks": True})
            self.assertEqual((found["events"], found["erased"]), (wanted["events"], wanted["erased"]))
            self.assertEqual((found["snapshot"] or {}).get("data"), (wanted["snapshot"] or {}).get("data"))

        for number, wanted in ((1, [1, 2, 3]), (2, [5, 6, 7]), (3, [9, 10, 11])):
            found = restored.call("erasure_status", {"erasure": number})["erasures"][0]
            self.assertEqual((found["positions"], found["replacement"]), (wanted, b"{}" if number == 1 else b""))
        node.stop()
        code, output = annald("verify", node.data)
        self.assertEqual(code, 0, output)

    def test_the_list_of_a_restored_cluster_fits_only_the_common_history(self) -> None:
        node = self.cluster[1]
        self.cluster.wait_writable()
        for name in ("earlier", "fork", "later"):
            node.call("append", {"stream": "Customer-1", "events": [event(data=MARKER)]})
            node.call("snapshot_put", {"stream": "Customer-1", "version": 1, "data": MARKER})
            self.backup(node, name)
        node.stop()
        self.replace_data(node, self.path("fork"))
        node.restart()
        self.cluster.wait_writable()
        head = node.call("append", {"stream": "Customer-1", "events": [event(data=MARKER), event()]})["position"]
        node.call("erase", {"query": [{"streams": ["Customer-1"]}], "until": head})
        self.list_erasures("list")
        self.backup(node, "new")
        other = self.other_cluster()
        other[1].restart()
        other.wait_writable()
        other[1].call("append", {"stream": "Customer-1", "events": [event(data=MARKER)]})
        self.backup(other[1], "foreign")
        for erasures in ("list", "new"):
            for backup, fits in (("earlier", True), ("fork", True), ("later", False), ("foreign", False)):
                data = self.path(f"{backup}-{erasures}")
                options = ("--erasures", self.path(erasures), "--data", data, "--config", node.conf)
                code, output = annald("restore", self.path(backup), *options)
                self.assertEqual((code, os.path.exists(data)), (0 if fits else 1, fits), (backup, output))
                self.assertEqual(files_with(data, MARKER), [])

    def list_erasures(self, name: str) -> list[str]:
        command = [program("annal"), "--url", self.cluster.url(), "erasures", "--export"]
        done = subprocess.run(command, capture_output=True, text=True, check=True)
        with open(self.path(name), "w", encoding="utf-8") as file:
            file.write(done.stdout)
        return done.stdout.splitlines(keepends=True)

    def test_an_old_backup_and_a_newer_one(self) -> None:
        node = self.cluster[1]
        connection = self.connect()
        self.cluster.wait_writable()
        events = [event(data=MARKER, tags=["email:anna"]), event(data=b"kept", tags=["kept"])]
        connection.call("append", {"stream": "Customer-1", "events": events})
        connection.call("snapshot_put", {"stream": "Customer-1", "version": 2, "data": MARKER})
        self.backup(node, "old")
        connection.call("erase", {"query": [{"tags": ["email:anna"]}], "until": 2, "replacement": b"{}"})
        self.backup(node, "new")
        before = connection.call("read_stream", {"stream": "Customer-1"})["events"]
        digest = connection.call("digest", {"position": 3})["hash"]
        code, output = annald(
            "restore", self.path("new"), "--erasures", self.path("old"), "--data", self.path("x"), "--config", node.conf
        )
        self.assertEqual(code, 1, output)
        self.assertIn("is not newer than the backup", output)
        node.stop()
        self.replace_data(node, self.path("old"), "--erasures", self.path("new"))
        self.assertEqual(files_with(node.data, MARKER), [])
        self.assertEqual(files_with(node.data, b"email:anna"), [])
        node.restart()
        self.cluster.wait_writable()
        restored = self.connect()
        after = restored.call("read_stream", {"stream": "Customer-1"})["events"]
        self.assertEqual(after, before)
        self.assertEqual(after[0][6:], [b"{}", b"", []])
        self.assertEqual(restored.call("digest", {"position": 3})["hash"], digest)
        self.assertEqual(restored.call("count", {"query": [{"tags": ["email:anna"]}]})["count"], 0)
        self.assertEqual(restored.call("count", {"query": [{"tags": ["kept"]}]})["count"], 1)


class ExportTest(BackupCase):
    def test_the_list_can_be_exported_without_a_majority(self) -> None:
        leader = self.cluster.leader()
        with leader.connect() as connection:
            last = connection.call("append", {"stream": "Customer-1", "events": [event() for _ in range(5000)]})
            for size in (4096, 1) * 8:  # more than one page
                connection.call("erase", {"positions": list(range(last["position"] - size + 1, last["position"] + 1))})
        for node in self.cluster.followers():
            node.kill()
        command = [program("annal"), "--url", f"annal://{leader.address}", "erasures", "--export"]
        self.assertEqual(subprocess.run(command, capture_output=True, check=False).returncode, 3)
        done = subprocess.run([*command, "--allow-stale"], capture_output=True, text=True, check=True)
        header, *lines = map(json.loads, done.stdout.splitlines())
        self.assertEqual((header["erasures"], [line["erasure"] for line in lines]), (16, list(range(1, 17))))
        self.assertEqual([len(line["positions"]) for line in lines], [4096, 1] * 8)
