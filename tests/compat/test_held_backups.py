"""Backups of release 1.3 that were made at an old feature level restore with erasures, masks and undone mistakes."""

import os
import subprocess
import tempfile
import time

from nodes import annal_rpc, cluster_module, program, system_module, use_build
from release import BASELINE
from release_build import build_of
from released_case import ReleasedCase

files_with = system_module("stored").files_with
Follower = system_module("follower").Follower


def append(node, stream, data=b"", count=1):
    events = [annal_rpc.event(data=data) for _ in range(count)]
    return node.call("append", {"stream": stream, "events": events})["position"]


def data_of(node, stream):
    return [event[annal_rpc.DATA] for event in node.call("read_stream", {"stream": stream})["events"]]


class HeldBackupTest(ReleasedCase):
    def start_held(self, level):
        """Returns a node of release 1.3 that is held at the level."""
        cluster = cluster_module.Cluster(1, [f"max-feature-level={level}"], tempfile.mkdtemp(dir=self.work))
        self.addCleanup(cluster.stop)
        use_build(cluster, build_of(BASELINE))
        return cluster.start()[1]

    def back_up(self, node, name):
        path = os.path.join(self.work, name)
        node.call("backup", {"path": path})
        return path

    def export_erasures(self, node):
        path = os.path.join(self.work, "erasures.list")
        with open(path, "wb") as file:
            subprocess.run(
                [program("annal"), "erasures", "--export", "--url", node.cluster.url()], stdout=file, check=True
            )
        return path

    def test_an_erasure_without_a_scope_reaches_snapshots_through_a_second_list(self):
        node = self.start_held(9)
        append(node, "Customer-1", b"<secret>")
        node.call("snapshot_put", {"stream": "Customer-1", "version": 1, "data": b"<secret>"})
        backup = self.back_up(node, "old")
        node.call("erase", {"stream": "Customer-1", "versions": [1]})
        for _ in range(2):
            node = self.restore(backup, "--erasures", self.export_erasures(node))
            self.assertEqual(data_of(node, "Customer-1"), [b""])
            self.assertEqual(files_with(node.data, b"<secret>"), [])
            append(node, "Order-1")

    def test_a_later_mask_applies_to_a_backup_of_a_level_without_masks(self):
        held = self.start_held(17)
        position = append(held, "Invoice-1", b'{"name": "<secret>", "total": 1.10}')
        backup = self.back_up(held, "old")
        node = self.restore(backup)
        node.call("erase", {"positions": [position], "fields": ["mask"], "replacement": b'{"data.name": null}'})
        node = self.restore(backup, "--erasures", self.back_up(node, "new"))
        self.assertEqual(data_of(node, "Invoice-1"), [b'{"name": null, "total": 1.10}'])
        self.assertEqual(files_with(node.data, b"<secret>"), [])

    def test_truncations_and_deletions_that_share_a_stream_are_undone_together_or_not_at_all(self):
        node = self.start_held(7)
        head = append(node, "Log-1", count=3)
        follower = Follower(os.path.join(self.work, "chain"), node.cluster.url(), "--every", "30ms")
        self.addCleanup(follower.kill)
        while follower.position() < head:
            self.assertIsNone(follower.process.poll(), follower.said())
            time.sleep(0.05)
        undo = (follower.directory, "--since", str(head + 1), "--undo", "truncation:Log", "--accept-warnings")
        node.call("stream_truncate", {"stream": "Log-1", "before": 2})
        node.call("stream_delete", {"stream": "Log-1"})
        self.assertEqual(follower.stop(), 0)

        rejected = os.path.join(self.work, "rejected")
        command = [program("annald"), "restore", *undo, "--data", rejected]
        done = subprocess.run(command, capture_output=True, text=True, check=False)
        self.assertEqual((done.returncode, "together" in done.stderr, os.path.exists(rejected)), (1, True, False))
        self.assertEqual(len(data_of(self.restore(*undo, "--undo", "deletion:Log"), "Log-1")), 3)
