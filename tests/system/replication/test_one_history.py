"""One URL never reaches two histories, and a member that has lost entries gets them again."""

import json
import os
import shutil
import subprocess

from annal_rpc import RpcError, event
from case import OwnCase
from cluster import free_base_port, program

OTHER_CLUSTER = 5  # the exit code


def annal(url, *arguments):
    return subprocess.run([program("annal"), *arguments, "--url", url], capture_output=True, text=True, check=False)


def is_rejecting(node):
    try:
        node.call("ping")
    except RpcError as error:
        return error.code == "NO_LEADER"
    return False


def url_of(*nodes):
    return "annal://" + ",".join(node.address for node in nodes)


class Case(OwnCase):
    def launch(self, node, *flags, **options):
        process = node.launch(*flags, **options)
        self.addCleanup(process.communicate)
        self.addCleanup(process.kill)
        return process

    def assert_exits(self, process, words):
        output = process.communicate(timeout=60)[0]
        self.assertEqual((process.returncode, words in output), (OTHER_CLUSTER, True), output)

    def copy_of(self, node):
        node.stop()
        copy = shutil.copytree(node.data, os.path.join(self.cluster.parent, "copy"))
        node.restart()
        self.cluster.wait_writable()
        return copy


class ClusterTest(Case):
    def test_a_clone_stops_even_if_the_original_starts_after_it(self):
        node, port = self.cluster.followers()[0], free_base_port()
        copy = self.copy_of(node)
        flags = [f"--client-listen=127.0.0.1:{port + 1}", f"--peer-listen=127.0.0.1:{port + 101}"]
        self.assert_exits(self.launch(node, *flags, data=copy), "is already running")
        node.stop()
        clone = self.launch(node, *flags, data=copy)
        self.until(lambda: "started" in clone.stdout.readline())
        node.restart()
        self.assert_exits(clone, "is already running")
        self.cluster.wait_writable(node)

    def test_an_idle_leader_repairs_a_follower_that_was_reverted(self):
        node = self.cluster.followers()[0]
        copy = self.copy_of(node)
        position = self.cluster.leader().call("append", {"stream": "Order-1", "events": [event()]})["position"]
        self.everywhere(position)
        node.kill()
        shutil.rmtree(node.data)
        os.rename(copy, node.data)
        node.restart()
        self.until(lambda: node.call("ping")["head"] == position)

    def test_a_member_that_forms_its_own_cluster_rejects_requests_while_the_real_one_runs(self):
        node = self.cluster.followers()[0]
        node.stop()
        node.wipe()
        node.configure("peer", "initial-members", None)
        node.restart()
        self.until(lambda: is_rejecting(node))
        others = [one for one in self.cluster.nodes.values() if one is not node]
        url = url_of(node, *others)
        self.assertEqual(annal(url, "append", "Order-1", "--type", "Placed", "--timeout", "1m").returncode, 0)
        self.until(lambda: all(one.call("ping")["head"] == 1 for one in others))
        for other in others:
            other.stop()
        node.restart()
        self.until(lambda: not is_rejecting(node))
        for other in others:
            other.restart()
        self.until(lambda: is_rejecting(node))

    def test_a_recovery_passes_over_empty_nodes(self):
        emptied, lost, survivor = (self.cluster[number] for number in (1, 2, 3))
        position = self.cluster.leader().call("append", {"stream": "Order-1", "events": [event()]})["position"]
        self.everywhere(position)
        cluster_id, new = survivor.call("hello")["cluster_id"], self.cluster.add(4)
        emptied.kill()
        lost.kill()
        self.assert_error("NOT_READY", self.connect(new), "digest", {})
        self.until(lambda: survivor.call("ping").get("stalled") == "no_leader")

        def wait_for_field(name, value, *command):
            url = url_of(new, emptied, lost, survivor)
            self.until(lambda: json.loads(annal(url, *command).stdout.partition("\n")[0] or "{}").get(name) == value)

        wait_for_field("position", position, "digest")
        wait_for_field("cluster_id", cluster_id, "erasures", "--export", "--allow-stale")
        wait_for_field("cluster_id", cluster_id, "status")
        survivor.stop()
        command = [program("annald"), "recover", "--data", survivor.data, "--config", survivor.conf, "--accept-loss"]
        subprocess.run(command, capture_output=True, check=True)
        emptied.wipe()
        emptied.restart()  # it still lists itself in initial-members
        self.assert_error(
            "NO_LEADER", self.connect(emptied), "cluster_transfer", {"timeout_ms": 600000}, reason="joining"
        )
        survivor.restart()
        wait_for_field("node", 3, "ready", "--write")
        wait_for_field("wait", "done", "cluster", "wait", "3")

    def test_membership_commands_pass_over_a_node_that_waits_to_be_added(self):
        new = self.cluster.add(4)
        url = f"annal://{new.address},{self.cluster.url().removeprefix('annal://')}"
        self.assert_error("NO_LEADER", self.connect(new), "cluster_remove", {"id": 3}, reason="joining")
        self.assertIn(self.cluster[1].address, annal(url, "status").stdout)
        for command in (
            ["ready", "--node", "2", "--timeout", "1m"],
            ["cluster", "wait", "2"],
            ["cluster", "remove", "3"],
            ["cluster", "add", "4", new.peer_address, new.address],
        ):
            done = annal(url, *command)
            self.assertEqual(done.returncode, 0, done)

    def test_a_new_cluster_has_its_level_from_the_first_entry(self):
        highest = self.cluster[1].call("hello")["max_level"]
        for hold, level in (None, highest), (21, 21):
            self.cluster.stop()
            self.cluster[2].configure("node", "max-feature-level", hold)
            for node in self.cluster.nodes.values():
                node.wipe()
            self.cluster.start()
            for node in self.cluster.nodes.values():
                self.assertEqual(node.call("cluster_status")["level"], level)
                self.assertNotIn("feature level was raised", node.log_text())


class SingleNodeTest(Case):
    nodes = 1

    def test_a_list_of_initial_members_is_not_ignored(self):
        node, other = self.cluster[1], self.cluster.add(2)
        both = f"1={node.peer_address}/{node.address},2={other.peer_address}/{other.address}"
        node.stop()
        self.assert_exits(self.launch(node, "--initial-members", both), "already formed a cluster of its own")
        node.restart()
        added = annal(self.cluster.url(), "cluster", "add", "2", other.peer_address, other.address)
        self.assertEqual(added.returncode, 0, added)
        node.configure("peer", "initial-members", both)
        node.restart()
        self.cluster.wait_writable()

    def test_only_the_first_node_keeps_its_own_cluster_with_auto_join(self):
        node = self.cluster[1]
        node.stop()

        def launch(number, *flags):
            data = os.path.join(self.cluster.parent, f"alone{number}")
            return self.launch(node, "--node-id", str(number), *flags, data=data)

        def run_until_started(process):
            self.assertTrue(any("raft started" in line for line in process.stdout))
            process.terminate()
            process.wait(60)

        for number, other in (1, 2), (2, 1):
            port = free_base_port()
            absent = [f"{one}=127.0.0.1:{port + 100 + one}/127.0.0.1:{port + one}" for one in (other, 3)]
            members = ",".join([f"{number}={node.peer_address}/{node.address}", *absent])
            run_until_started(launch(number, "--initial-members", f"{number}={node.peer_address}/{node.address}"))
            process = launch(number, "--initial-members", members, "--auto-join", "yes")
            if number == 1:
                run_until_started(process)
            else:
                self.assert_exits(process, "already formed a cluster of its own")
