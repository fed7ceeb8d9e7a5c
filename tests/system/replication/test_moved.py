"""Nodes that are started again at another address, and nodes that are waited for."""

import json
import os
import shutil
import subprocess
import time
import unittest

from annal_rpc import ConnectionLost, NoAnswer, RpcError
from case import OwnCase
from cluster import Node, program


class MovedCase(OwnCase):
    def start_elsewhere(self, node: Node) -> None:
        """With its data, at other ports; not by local.sh, which waits until the node takes writes."""
        node.stop()
        port = int(node.address.rsplit(":", 1)[1]) + 5
        node.address, node.peer_address = f"127.0.0.1:{port}", f"127.0.0.1:{port + 100}"
        flags = ["--client-listen", node.address, "--client-advertise", node.address]
        flags += ["--peer-listen", node.peer_address, "--peer-advertise", node.peer_address]
        process = node.launch(*flags)
        self.addCleanup(process.communicate)
        self.addCleanup(process.kill)
        self.output = process.stdout
        self.wait_for(lambda: node.call("ping"))

    def wait_for(self, condition: object, timeout: float = 30) -> None:
        """Until it is true, and no error."""
        assert callable(condition)
        deadline = time.monotonic() + timeout
        while True:
            try:
                if condition():
                    return
            except (OSError, ConnectionLost, NoAnswer, RpcError):
                pass
            self.assertLess(time.monotonic(), deadline)
            time.sleep(0.05)

    def annal(self, *words: object, code: int = 0) -> str:
        done = subprocess.run(
            [program("annal"), *map(str, words), "--url", self.cluster.url()],
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            check=False,
        )
        self.assertEqual(done.returncode, code, done.stdout)
        return done.stdout

    def wait_for_line(self, words: str) -> str:
        for line in self.output:
            if words in line:
                return str(line)
        self.fail(f"the log ended without: {words}")


class MovedNodeTest(MovedCase):
    def test_it_says_so_and_is_found_again_once_it_is_told(self) -> None:
        moved, other = self.cluster.followers()
        self.append(self.connect(), "S-1")
        self.start_elsewhere(moved)
        line = self.wait_for_line("address differs from its address in the cluster membership")
        command = f"annal cluster move {moved.number} {moved.peer_address} {moved.address}"
        self.assertIn(command, line)
        self.append(self.connect(), "S-1")
        stranger = ["cluster", "move", moved.number, other.peer_address, other.address]
        self.assertIn("the address of node", self.annal(*stranger, code=2))
        self.annal("cluster", "move", moved.number, "127.0.0.1:9", moved.address, code=2)
        self.annal(*command.split()[1:])
        self.cluster.wait_converged()
        status = json.loads(self.annal("cluster", "status", "-t", "30s"))
        self.assertIn(moved.address, [node["address"] for node in status["nodes"]])
        other.kill()  # the moved one is needed, so it votes and stores
        self.wait_for(lambda: self.append(self.connect(), "S-1"))

    def test_a_leader_moves_too(self) -> None:
        for _ in range(2):
            leader = self.cluster.leader()
            self.start_elsewhere(leader)
            self.annal("cluster", "move", leader.number, leader.peer_address, leader.address)
            self.cluster.wait_converged()
        for node in self.cluster.nodes.values():  # each finds the leader where it is now
            connection = self.connect(node)
            self.wait_for(lambda connection=connection: self.append(connection, "S-1"))


class CopyTest(MovedCase):
    def test_a_node_on_a_copy_of_a_members_folder_is_kept_out(self) -> None:
        node = self.cluster.followers()[0]
        self.append(self.connect(), "S-1")
        self.cluster.wait_converged()
        copy = os.path.join(self.cluster.folder, "copy")
        shutil.copytree(node.data, copy)
        base = self.cluster.base_port
        ports = ["--client-listen", f"127.0.0.1:{base + 9}", "--peer-listen", f"127.0.0.1:{base + 109}"]
        ports += ["--client-advertise", f"127.0.0.1:{base + 9}", "--peer-advertise", f"127.0.0.1:{base + 109}"]
        process = node.launch(*ports, data=copy)
        text = process.communicate(timeout=60)[0]
        self.assertIn(f"node {node.number} of this cluster is already running at {node.peer_address}", text)
        self.assertEqual(process.returncode, 5)
        self.append(self.connect(node), "S-1")


class MovedAloneTest(MovedCase):
    nodes = 1

    def test_a_node_alone_with_first_members_waits_to_be_told(self) -> None:
        node = self.cluster[1]
        self.start_elsewhere(node)
        self.wait_for(lambda: node.call("ping")["role"] == "leader")
        self.annal("cluster", "move", 1, node.peer_address, node.address)
        self.assertEqual(node.call("hello")["leader"], node.address)


class WaitTest(MovedCase):
    def test_add_and_wait_end_when_the_node_has_what_was_committed(self) -> None:
        answer, _ = self.append(self.connect(), "S-1", 2000)
        new = self.cluster.add(4)
        self.annal("cluster", "add", 4, new.peer_address, new.address, "--role", "standby")
        self.assertGreaterEqual(new.call("ping")["head"], answer["position"])
        new.pause()
        self.addCleanup(new.resume)
        self.append(self.connect(), "S-1")
        text = self.annal("cluster", "wait", 4, "--timeout", 1500, code=3)
        self.assertIn("`annal cluster wait 4` to wait until it is available", text)
        new.resume()
        self.annal("cluster", "wait", 4)
        self.assertIn("not a member", self.annal("cluster", "wait", 9, code=1))

    def test_a_node_that_is_silent_or_hears_no_leader_has_not_all_even_of_an_empty_log(self) -> None:
        silent, other = self.cluster.followers()
        silent.pause()
        self.addCleanup(silent.resume)
        text = self.annal("cluster", "wait", silent.number, "--timeout", 1500, code=3)
        self.assertIn("does not respond", text)
        self.cluster.leader().kill()
        self.annal("cluster", "wait", other.number, "--timeout", 1500, code=3)


if __name__ == "__main__":
    unittest.main()
