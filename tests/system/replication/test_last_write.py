"""A corrupt last Raft write after a power cut (raft/guard/guard_repair.c)."""

import glob
import os
import shutil
import signal
import subprocess

from annal_rpc import event
from case import OwnCase
from cluster import program

MARK = b"ACKNOWLEDGED"


class LastWriteCase(OwnCase):
    settings = ("pack-log=no",)

    def append_mark(self, leader):
        return self.append(self.connect(leader), "Order-1", events=[event(data=MARK)])[0]["position"]

    def segment_with_mark(self, node):
        for path in sorted(glob.glob(os.path.join(node.data, "raft", "wal-*"))):
            with open(path, "rb") as file:
                if (offset := file.read().find(MARK)) >= 0:
                    return path, offset
        return None

    def corrupt(self, node):
        """Corrupts the write with the mark, and drops the unsynced notes as a power cut does.

        The database goes too, because a slow machine may have flushed the mark. The node rebuilds it from its log.
        """
        shutil.rmtree(os.path.join(node.data, "store"))
        path, offset = self.segment_with_mark(node)
        with open(path, "r+b") as file:
            file.seek(offset)
            file.write(b"C")
        with open(os.path.join(node.data, "hardstate"), "r+b") as file:
            file.seek(4096)
            file.write(bytes(4096))

    def stored(self):
        self.cluster.wait_writable()
        return len(self.read(self.connect(), "Order-1", consistency="linearizable")["events"])

    def until_logged(self, node, text):
        self.until(lambda: text in node.log_text(), f"node {node.number} did not log {text!r}")

    def begin(self):
        """Stores one event on all nodes, and returns the leader."""
        leader = self.cluster.leader()
        self.everywhere(self.append(self.connect(leader), "Order-1")[0]["position"])
        return leader


class ThreeVotersTest(LastWriteCase):
    def leave_one_intact_copy(self):
        """Leaves the leader off, and starts a follower whose copy is corrupt and one that has no copy."""
        leader = self.begin()
        corrupt, behind = self.cluster.followers()
        behind.kill()
        self.append_mark(leader)
        corrupt.kill()
        leader.kill()
        self.corrupt(corrupt)
        corrupt.restart()
        behind.restart()
        return leader, corrupt

    def test_the_intact_copy_is_awaited_across_restarts(self):
        leader, corrupt = self.leave_one_intact_copy()
        corrupt.kill()
        self.assertEqual(sum(map(self.wipe_remnant, glob.glob(f"{corrupt.data}/raft/wal-*"))), 1)
        corrupt.restart()
        self.until_logged(corrupt, "withholds its vote")
        self.assertIsNone(corrupt.call("hello")["leader_id"])
        leader.restart()
        self.assertEqual(self.stored(), 2)
        self.until_logged(corrupt, "repaired the raft log")

    def wipe_remnant(self, path):
        """Zeroes the corrupt write, so that only the hard state knows of it."""
        with open(path, "r+b") as file:
            offset = file.read().find(b"C" + MARK[1:])
            if offset >= 0:
                file.seek(offset // 4096 * 4096)
                file.write(bytes(4096))
        return offset >= 0

    def accept_loss(self, directory, *options, answer=""):
        command = [program("annald"), "accept-loss", directory, *options]
        done = subprocess.run(command, input=answer, capture_output=True, text=True, check=False)
        self.assertFalse(os.path.exists(os.path.join(directory, "accept-loss")))
        return done.returncode, done.stdout + done.stderr

    def test_the_loss_is_shown_and_accepted_only_after_confirmation(self):
        leader, corrupt = self.leave_one_intact_copy()
        self.until_logged(corrupt, "withholds its vote")
        self.assertEqual(self.accept_loss(corrupt.folder, "--yes")[0], 3)
        code, output = self.accept_loss(leader.data, "--yes")
        self.assertEqual((code, "no loss to accept" in output), (0, True), output)
        corrupt.kill()
        code, output = self.accept_loss(corrupt.data, "--yes")
        self.assertEqual((code, "no node is running" in output), (1, True), output)
        corrupt.restart()
        for answer in ("", "no\n", "yesterday\n"):
            code, output = self.accept_loss(corrupt.data, answer=answer)
            self.assertEqual((code, "At risk: up to " in output), (1, True), output)
        self.assertIsNone(corrupt.call("hello")["leader_id"])
        self.assertEqual(self.accept_loss(corrupt.data, answer="yes\n")[0], 0)
        self.assertEqual(self.stored(), 1)

    def test_the_marker_file_also_accepts_the_loss(self):
        _, corrupt = self.leave_one_intact_copy()
        self.until_logged(corrupt, "withholds its vote")
        path = os.path.join(corrupt.data, "accept-loss")
        open(path, "xb").close()
        self.assertEqual(self.stored(), 1)
        self.assertFalse(os.path.exists(path))

    def test_an_idle_leader_repairs_a_follower_that_had_acknowledged(self):
        leader = self.begin()
        follower = self.cluster.followers()[0]
        self.everywhere(self.append_mark(leader))
        follower.kill()
        self.corrupt(follower)
        follower.restart()
        self.until_logged(follower, "repaired the raft log")
        leader.kill()
        self.assertEqual(self.stored(), 2)


class EveryCopyTest(LastWriteCase):
    def test_voters_that_all_lost_the_write_continue_with_a_warning(self):
        self.everywhere(self.append_mark(self.begin()))
        nodes = self.cluster.nodes.values()
        for node in nodes:
            os.kill(node.pid(), signal.SIGSTOP)
        for node in nodes:
            node.kill()
            self.corrupt(node)
        for node in nodes:
            node.restart()
        self.assertEqual(self.stored(), 1)
        self.assertTrue(any("no other voter has the discarded write" in node.log_text() for node in nodes))


class SingleVoterTest(EveryCopyTest):
    nodes = 1
