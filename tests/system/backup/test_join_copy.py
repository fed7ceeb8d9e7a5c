"""A new member starts from a copy of another member's database."""

import os
import re
import shutil
import time
import uuid
from pathlib import Path

from annal_rpc import RpcError, event
from test_backup import DAMAGE, DIRECTORY, USAGE, BackupCase, annald
from test_erasure import folders_with

OTHER_CLUSTER = 5


def files_of(directory):
    return {path: path.read_bytes() for path in Path(directory).rglob("*") if path.is_file()}


class CopyCase(BackupCase):
    def snapshot(self, node, name="copy"):
        """Copies a frozen node's directory, as a volume snapshot does."""
        head = self.cluster.leader().call("ping")["head"]
        self.until(lambda: node.call("stats")["durable_position"] >= head)
        node.pause()
        shutil.copytree(node.data, self.path(name))
        node.resume()
        return self.path(name)

    def new_node(self, number):
        node = self.cluster.add(number)
        node.stop()
        shutil.rmtree(node.data)
        return node

    def join(self, node, copy, *options):
        return annald("restore", copy, "--join", "--data", node.data, "--config", node.conf, *options)


class JoinTest(CopyCase):
    settings = ("log-retained-bytes=1M", "log-trailing-bytes=256K", "disk-free-bytes=1M", "pack-log=no")

    def erase(self, stream):
        erasure = self.cluster_call("erase", {"stream": stream, "versions": [1]})["erasure"]
        self.wait_scrubbed(erasure)
        return erasure

    def wait_scrubbed(self, erasure):
        def is_scrubbed():
            # An idle cluster takes much longer to cut its Raft log.
            self.cluster_call("append", {"stream": "Other-1", "events": [event()]})
            (status,) = self.cluster_call("erasure_status", {"erasure": erasure})["erasures"]
            return all(node["scrubbed"] for node in status["nodes"])

        self.until(is_scrubbed, seconds=600)

    def test_a_snapshot_is_adopted_in_place_and_later_erasures_reach_it(self):
        secret = uuid.uuid4().hex
        self.append(self.connect(), "Person-1", events=[event(data=secret.encode(), tags=[secret])])
        ids = self.fill(self.cluster.leader(), 2)
        copy, copied = self.snapshot(self.cluster.followers()[0]), len(ids)
        ids += self.fill(self.cluster.leader(), 2)
        erasure = self.erase("Person-1")

        node, twin = self.new_node(4), self.path("twin")
        os.rename(copy, node.data)
        Path(node.data, "notes").write_text("the operator's file")
        self.assertEqual(annald("restore", node.data, "--join", "--data", twin, "--config", node.conf)[0], 0)
        code, output = self.join(node, node.data)
        self.assertEqual(code, 0, output)
        # Nothing but the database is inherited: the result equals a restore into an empty directory.
        self.assertEqual(set(os.listdir(node.data)), {*os.listdir(twin), "notes"})
        self.assertEqual(os.listdir(Path(node.data, "raft")), [])
        self.assertEqual(Path(node.data, "hardstate").read_bytes(), Path(twin, "hardstate").read_bytes())
        self.assertNotEqual(folders_with(secret.encode(), [node]), [])

        node.restart()
        self.admit(self.cluster, node)
        self.assert_same_everywhere(ids)
        self.assertGreater(int(re.search(r'begins" head=(\d+)', node.log_text())[1]), copied)
        self.wait_scrubbed(erasure)
        self.assertEqual(folders_with(secret.encode(), [node]), [])

    def test_a_stopped_members_file_makes_a_node_that_scrubs_and_leads(self):
        ids = self.fill(self.cluster.leader(), 1)
        self.append(self.connect(), "Person-1")
        erasure = self.erase("Person-1")
        source, node = self.cluster.followers()[0], self.new_node(4)
        source.stop()
        before = files_of(source.data)
        code, output = self.join(node, f"{source.data}/store/data.mdb")
        self.assertEqual(code, 0, output)
        self.assertTrue(files_of(source.data) == before)
        source.restart()
        node.restart()
        self.admit(self.cluster, node)
        self.wait_scrubbed(erasure)
        self.until(lambda: "has been scrubbed" in node.log_text())
        self.cluster_call("cluster_transfer", {"id": 4})
        ids += self.fill(node, 1)
        node.kill()
        node.restart()
        self.assert_same_everywhere(ids)
        node.stop()
        self.assertEqual(annald("verify", node.data)[0], 0)
        self.assertNotIn("restart that node", node.log_text() + source.log_text())


class AutoJoinTest(CopyCase):
    settings = ("auto-join=yes",)

    def test_a_node_replaces_itself_from_a_copy_and_from_a_backup(self):
        ids = self.fill(self.cluster.leader(), 1)
        source, node = self.cluster.followers()
        self.backup(source, "backup")
        for copy in (self.snapshot(source), self.path("backup")):
            node.kill()
            shutil.rmtree(node.data)
            code, output = self.join(node, copy, "--auto-join", "yes", "--replace")
            self.assertEqual(code, 0, output)
            new_id = int(re.search(r"joins by itself as node (\d{9})", output)[1])
            ids += self.fill(self.cluster.leader(), 1)
            node.restart()
            self.until(lambda: not Path(node.data, "joining").exists(), seconds=120)
            voters = {one["id"] for one in source.call("cluster_status")["nodes"] if one["role"] == "voter"}
            self.assertEqual(voters, {1, 2, 3, new_id} - {node.number})
            self.assert_same_everywhere(ids)


class AutoJoinNewIdTest(CopyCase):
    def test_without_replace_the_node_keeps_its_id_and_is_added(self):
        ids = self.fill(self.cluster.leader(), 1)
        copy, node = self.snapshot(self.cluster.followers()[0]), self.new_node(4)
        members = ",".join(f"{one.number}={one.peer_address}/{one.address}" for one in self.cluster.nodes.values())
        settings = ("--auto-join", "yes", "--initial-members", members)
        self.assertEqual(self.join(node, copy, "--auto-join", "no", "--replace")[0], USAGE)
        code, output = self.join(node, copy, *settings)
        self.assertEqual(code, 0, output)
        self.assertIn("annal cluster add 4 ", output)
        with node.launch(*settings) as process:
            try:
                self.admit(self.cluster, node)
                self.assert_same_everywhere(ids)
            finally:
                process.kill()


class CloneCase(CopyCase):
    def start_clone(self, number, rehearse=None):
        """Starts a new node from a rehearsal, whose writes the cluster lacks: ten appends, or those of rehearse()."""
        members, node = list(self.cluster.nodes.values()), self.new_node(number)

        def while_stopped(action):
            for member in members:
                member.stop()
            for member in members:
                action(member, self.path(f"production{member.number}"))
            for member in members:
                member.restart()
            self.cluster.wait_writable(members[0])

        def revert(member, saved):
            if member is leader:
                self.assertEqual(self.join(node, member.data)[0], 0)
            shutil.rmtree(member.data)
            os.rename(saved, member.data)

        self.append(self.connect(), "Order-1")
        while_stopped(lambda member, saved: shutil.copytree(member.data, saved))
        leader = self.cluster.leader()
        if rehearse:
            rehearse(self.connect(leader))
        else:
            for _ in range(10):
                self.append(self.connect(leader), "Rehearsal-1")
        while_stopped(revert)
        node.restart()
        return node


class CloneHeadTest(CloneCase):
    def test_the_head_of_one_member_does_not_stall_the_others(self):
        clone, leader = self.start_clone(4), self.cluster.leader()
        moved, healthy = (one for one in (self.cluster[n] for n in (1, 2, 3)) if one is not leader)
        # The others now get the clone's head when they ping that member.
        leader.call(
            "cluster_move", {"id": moved.number, "peer_address": moved.peer_address, "client_address": clone.address}
        )
        for _ in range(14):  # a node counts as stalled after eight seconds
            time.sleep(1)
            self.assertNotIn("behind", [one.call("ping").get("stalled") for one in (leader, healthy)])
        self.assertGreater(clone.call("ping")["head"], leader.call("ping")["head"])


class CloneTest(CloneCase):
    nodes = 1

    def test_a_copy_of_a_clone_is_rejected_whether_it_is_ahead_or_behind(self):
        leader, node = self.cluster[1], self.start_clone(2)
        member = {"id": 2, "peer_address": node.peer_address, "client_address": node.address, "timeout_ms": 30000}
        # First the clone has more records, then only more Raft entries, and then fewer of both.
        for appends, events, problem in ((1, 1, "is ahead"), (1, 50, "is ahead"), (30, 1, "has other records")):
            for _ in range(appends):
                self.append(self.connect(leader), "Order-1", events)
            for role in ("voter", "standby", "spare"):
                with self.assertRaisesRegex(RpcError, f"another history.*{problem}"):
                    leader.call("cluster_add", {**member, "role": role})
        self.assertEqual([one["id"] for one in leader.call("cluster_status")["nodes"]], [1])
        with self.assertRaisesRegex(RpcError, "NOT_READY"):
            node.call("count")


class SecureCloneTest(CloneTest):
    secure = True


class RejectionTest(CopyCase):
    nodes = 1

    def assert_rejected(self, expected, words, node, copy, *options):
        before = files_of(node.data)
        code, output = self.join(node, copy, *options)
        self.assertEqual(code, expected, output)
        self.assertIn(words, output)
        self.assertTrue(files_of(node.data) == before)

    def test_bad_copies_change_nothing(self):
        self.append(self.connect(), "Order-1", events=[event(data=b"some payload")])
        copy, node = self.snapshot(self.cluster[1]), self.new_node(2)
        self.assert_rejected(DIRECTORY, "in use", node, self.cluster[1].data)
        self.assert_rejected(USAGE, "node-id 1", node, copy, "--node-id", "1")
        self.assert_rejected(OTHER_CLUSTER, "cluster-name", node, copy, "--cluster-name", "other")
        self.assertEqual(annald("restore", copy, "--data", node.data)[0], USAGE)
        self.assertEqual(self.join(node, copy, "--dry-run")[0], 0)
        self.assertEqual(annald("restore", copy, "--join", "--dry-run")[0], 0)
        self.assertEqual(self.join(node, copy, "--dry-run", "--node-id", "1")[0], USAGE)
        self.assertFalse(os.path.exists(node.data))
        for mark in ("diverged", "corrupt", "unfinished"):
            Path(copy, mark).touch()
            self.assert_rejected(DAMAGE, mark, node, copy)
            Path(copy, mark).unlink()

        database = Path(copy, "store/data.mdb")
        intact = database.read_bytes()
        for wrong in (b"", intact[: len(intact) // 2], os.urandom(len(intact)), intact.replace(b"payload", b"paylord")):
            database.write_bytes(wrong)
            self.assert_rejected(DAMAGE, "incomplete or corrupt", node, copy)
        shutil.copytree(copy, node.data, dirs_exist_ok=True, copy_function=os.link)
        self.assert_rejected(DIRECTORY, "not empty", node, copy)
        self.assert_rejected(USAGE, "hard link", node, node.data)
        shutil.rmtree(copy)
        self.assert_rejected(DAMAGE, "incomplete or corrupt", node, node.data)

    def test_a_copy_of_another_cluster_with_the_same_name_cannot_be_added(self):
        other, node = self.other_cluster(self.segments), self.new_node(2)
        other.start()
        self.fill(other.leader(), 1)
        other.stop()
        self.assertEqual(self.join(node, other[1].data)[0], 0)
        node.restart()
        member = {"id": 2, "peer_address": node.peer_address, "client_address": node.address, "timeout_ms": 30000}
        with self.assertRaisesRegex(RpcError, "another cluster"):
            self.cluster[1].call("cluster_add", member)
        self.assertEqual([one["id"] for one in self.cluster_call("cluster_status", {})["nodes"]], [1])
