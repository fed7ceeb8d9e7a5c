"""`annal compact` returns the space of deleted events while the nodes run."""

import os
import pathlib
import signal
import subprocess

from annal_rpc import RpcError, event
from audit import latest_audit_entries
from case import STEADY_LEADER, Case
from cluster import SMALL_SEGMENTS, Cluster, program
from test_tool import Tool

MIB = 1 << 20
PATIENT = ("--timeout", "30s")


class CompactCase(Tool, Case):
    def start(self, nodes, **options):
        self.cluster = Cluster(nodes, (*SMALL_SEGMENTS, *(STEADY_LEADER if nodes > 1 else ())), patient=True, **options)
        self.addCleanup(self.cluster.close)
        self.cluster.start()

    def call(self, method, **params):
        return self.cluster.leader().call(method, params)

    def fill(self, stream, mebibytes):
        connection = self.connect()
        for _ in range(mebibytes * 4):
            self.append(connection, stream, events=[event(data=os.urandom(4096)) for _ in range(64)])

    def compact(self, *arguments):
        return self.good("compact", *PATIENT, *arguments).lines()

    def assert_intact(self, node):
        node.stop()
        self.assertFalse(os.path.exists(os.path.join(node.data, "store", "compact")))
        verified = subprocess.run([program("annald"), "verify", node.data], capture_output=True, check=False)
        self.assertEqual(verified.returncode, 0, verified.stderr)


class ClusterTest(CompactCase):
    def test_every_node_shrinks_while_appends_are_rejected(self):
        self.start(3, secure=True)
        self.fill("Old-1", 6)
        self.fill("Kept-1", 1)
        token = self.call("token_make", token="app", grants=["writer:*"])["token"]
        # A node that kept running would remember the others' former clocks, and use them for its timestamps.
        for node in self.cluster.nodes.values():
            node.stop()
        self.cluster.shift_clocks(7200)  # Events are collected only after an hour.
        self.cluster.environment["ANNAL_DISK_FREE_BYTES"] = "1000T"
        for node in self.cluster.nodes.values():
            node.restart()
        self.until(self.can_truncate)
        self.cluster.wait_converged()
        self.until(self.rejects_appends, "appends are not rejected")

        rows = self.compact()
        self.assertEqual(sorted(row["node"] for row in rows), [1, 2, 3])
        for row in rows:
            size = os.path.getsize(os.path.join(self.cluster[row["node"]].data, "store", "data.mdb"))
            self.assertGreater(row["before_bytes"], 7 * MIB)
            self.assertLess(max(size, row["after_bytes"]), 3 * MIB)
            self.assertEqual(row["freed_bytes"], row["before_bytes"] - row["after_bytes"])
        self.assertEqual(self.call("count", query=[{"streams": ["Kept-1"]}], consistency="linearizable")["count"], 256)
        self.until(lambda: self.audited_compactions() >= 3, "the compactions are not audited")
        self.bad(1, "operate", "compact", *PATIENT, url=self.cluster.url().replace(self.cluster.token(), token))
        self.bad(1, "no such member", "compact", *PATIENT, "--node", 9)
        self.cluster.wait_converged()
        for node in self.cluster.nodes.values():
            self.assert_intact(node)

    def rejects_appends(self):
        try:
            self.call("append", stream="New-1", events=[event()], timeout_ms=2000)
        except RpcError as error:
            return error.fields.get("reason") == "disk"
        return False

    def can_truncate(self):
        try:
            return self.call("stream_truncate", stream="Old-1", before=6 * 256)
        except RpcError:
            return False

    def audited_compactions(self):
        return sum("compact" in kind for *_, kind, _, _, _ in latest_audit_entries(self.cluster.leader()))


class InterruptionTest(CompactCase):
    """An open backup holds up garbage collection, which keeps a compaction running as long as a test needs."""

    def setUp(self):
        self.start(1)
        self.node = self.cluster[1]
        self.fill("Kept-1", 6)

    def state(self):
        return self.node.call("compact_status")["state"]

    def start_behind_backup(self):
        self.backup = self.connect()
        self.backup.call("backup_read", {"offset": 0, "limit": 65536, "timeout_ms": 60000}, 70)
        self.call("append", stream="Kept-2", events=[event()])
        command = [program("annal"), "compact", *PATIENT]
        process = subprocess.Popen(command, env=self.environment(), stdout=subprocess.PIPE, stderr=subprocess.PIPE)
        self.addCleanup(process.communicate)
        self.addCleanup(process.kill)
        self.assertRegex(process.stderr.readline(), b"node 1: (waiting|collecting)")
        return process

    def test_ctrl_c_cancels_but_a_killed_cli_does_not(self):
        process = self.start_behind_backup()
        process.send_signal(signal.SIGINT)
        self.assertEqual(process.wait(60), 130)
        self.until(lambda: self.state() == "canceled")
        self.backup.close()

        self.until(lambda: self.node.call("stats")["backup_wanted"] == 0)
        self.start_behind_backup().kill()
        erasure = self.call("erase", stream="Kept-1", versions=[1])["erasure"]
        self.backup.close()
        self.until(lambda: self.state() == "done")
        self.until(lambda: self.call("erasure_status", erasure=erasure)["erasures"][0]["nodes"][0]["scrubbed"])
        self.assert_intact(self.node)

    def test_a_restart_ends_the_compaction_and_removes_its_copy(self):
        process = self.start_behind_backup()
        self.node.kill()
        copy = pathlib.Path(self.node.data, "store", "compact")
        copy.mkdir()
        (copy / "data.mdb").write_bytes(os.urandom(3 * MIB))
        self.node.restart()
        self.assertEqual(process.wait(90), 1)
        self.until(lambda: not copy.exists(), "the copy is left behind")
        self.assertEqual([row["state"] for row in self.compact("--node", 1)], ["done"])
        self.assertEqual([row["state"] for row in self.compact("--cancel")], ["idle"])
        self.assert_intact(self.node)

    def test_too_little_space_for_the_copy_is_reported(self):
        library = os.path.join(os.path.dirname(program("annald")), "mutant", "full_disk.so")
        self.cluster.environment = {**os.environ, "LD_PRELOAD": library}
        self.node.restart()
        full = pathlib.Path(self.node.data, "store.full")
        full.touch()
        self.bad(1, "not enough disk space", "compact", *PATIENT)
        full.unlink()
        self.assertEqual([row["state"] for row in self.compact()], ["done"])
        self.assert_intact(self.node)
