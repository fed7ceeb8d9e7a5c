"""The processes under test: a cluster whose clocks can be moved, and calls that outlast elections."""

import itertools
import mmap
import os
import subprocess
import tempfile
import time

from annal_rpc import ConnectionLost, NoAnswer, RpcError
from cluster import Cluster, program
from expect import Violation, brief, require
from state import SECOND, UNDELETE_TIME

# A small Raft log, so that an absent node soon has to catch up from its peers and a scrub has little to write.
SETTINGS = (
    "allow-plain=yes",  # the model creates accounts, but does not log in
    "log-retained-bytes=1M", "log-trailing-bytes=256K", "segment-bytes=3M", "max-append=512K", "max-event=64K",
    "disk-free-bytes=1M", f"undelete-seconds={UNDELETE_TIME // SECOND}",
)  # fmt: skip
# Each start takes the next uncompressed window, so that compressed and plain blocks are mixed.
WINDOWS = ("0", "1", "0", "4G")
PATIENCE_S = 120
NOT_PROPOSED = {"NO_LEADER", "NOT_LEADER", "OVERLOADED", "NOT_READY", "UNREACHABLE"}
UNKNOWN_OUTCOME = {"TIMEOUT", "SHUTTING_DOWN", "DISCONNECTED"}
TRANSIENT = NOT_PROPOSED | UNKNOWN_OUTCOME


class Testbed:
    def __init__(self, parent, library, size, wall_offset_s=0):
        """Creates the cluster's directory below `parent`. `library` is shifted_clock.so."""
        self.library = library
        self.cluster = Cluster(size, SETTINGS, folder=tempfile.mkdtemp(prefix="cluster-", dir=parent))
        clock = os.path.join(self.cluster.parent, "clock")
        with open(clock, "w+b") as file:
            file.truncate(mmap.PAGESIZE)
            self.offsets_s = memoryview(mmap.mmap(file.fileno(), 0)).cast("q")
        self.offsets_s[0] = wall_offset_s
        self.cluster.environment = {**os.environ, "LD_PRELOAD": library, "SHIFTED_CLOCK": clock}
        self.members = list(self.cluster.nodes.values())
        self.up = list(self.members)  # the members that must be running
        self.connections = {}
        self.windows = itertools.cycle(WINDOWS)
        self.change_window()

    # ---- clocks ----

    def now(self):
        return time.time_ns() + self.offsets_s[0] * SECOND

    def jump(self, seconds):
        """Moves the wall clock of all nodes."""
        self.offsets_s[0] += seconds

    def hurry(self, node, seconds):
        """Moves one node's monotonic clock, which makes its periodic work due."""
        self.offsets_s[node.number] += seconds

    # ---- calls ----

    def connection(self, node):
        if node not in self.connections or self.connections[node].is_lost():
            self.disconnect(node)
            self.connections[node] = node.connect()
        return self.connections[node]

    def disconnect(self, node):
        if node in self.connections:
            self.connections.pop(node).close()

    def begin(self, node, method, params):
        """Sends a request. Returns a function that waits for the result or the error, as a map."""
        try:
            pending = self.connection(node).begin(method, params)
        except (OSError, ConnectionLost):
            self.check_running(node)
            return lambda: {"code": "UNREACHABLE"}

        def wait():
            try:
                return pending.wait(PATIENCE_S)
            except RpcError as error:
                return error.fields
            except ConnectionLost:
                return {"code": "DISCONNECTED"}
            except NoAnswer:
                raise Violation(f"node {node.number} does not respond to {method} {brief(params)}") from None

        return wait

    def call(self, node, method, params):
        """Repeats a request until its response is final."""
        for _ in self.attempts(f"node {node.number} completes {method} {brief(params)}"):
            response = self.begin(node, method, params)()
            if response.get("code") not in TRANSIENT:
                break
        return response

    def result(self, node, method, **params):
        response = self.call(node, method, params)
        require("code" not in response, f"node {node.number}: {method} {brief(params)} failed: {response}")
        return response

    def attempts(self, goal, pause_s=0.02):
        """Yields the seconds that have passed until the caller stops. Raises Violation if that takes too long."""
        start = time.monotonic()
        while (passed := time.monotonic() - start) < PATIENCE_S:
            yield passed
            time.sleep(pause_s)
            for node in self.up:
                self.check_running(node)
        raise Violation(f"waited {PATIENCE_S} s in vain until {goal}")

    def leader(self):
        for _ in self.attempts("a leader is elected"):
            for node in self.up:
                if self.begin(node, "ping", {})().get("role") == "leader":
                    return node
        return None

    # ---- processes ----

    def check_running(self, node):
        if node in self.up and node.pid() is None:
            raise Violation(f"node {node.number} has exited:\n" + "\n".join(node.log_text().splitlines()[-8:]))

    def stop(self, nodes, kill):
        self.up = [node for node in self.up if node not in nodes]
        self.cluster.run("kill" if kill else "stop", *(str(node.number) for node in nodes))

    def change_window(self) -> None:
        self.cluster.environment["ANNAL_UNCOMPRESSED_BYTES"] = next(self.windows)

    def start(self, nodes):
        self.change_window()
        self.cluster.run("restart", *(str(node.number) for node in nodes))
        self.up += nodes

    def change_members(self, method, **params):
        """Repeats a membership change until it is done. A repeated change is rejected if the first one succeeded."""
        for _ in self.attempts(f"{method} {params} is done", 0.1):
            response = self.call(self.leader(), method, params)
            members = self.result(self.leader(), "cluster_status")["nodes"]
            role = next((member["role"] for member in members if member["id"] == params["id"]), None)
            if "code" not in response or role == ("voter" if method == "cluster_add" else None):
                return

    def add(self, node):
        self.change_members("cluster_add", id=node.number, peer_address=node.peer_address, client_address=node.address)
        self.members.append(node)
        self.up.append(node)

    def remove(self, node):
        self.change_members("cluster_remove", id=node.number)
        self.members.remove(node)
        self.up = [one for one in self.up if one is not node]

    def run(self, name, *arguments):
        """Runs annal or annald. Returns the completed process."""
        command = [program(name), *arguments]
        environment = self.cluster.environment
        return subprocess.run(command, env=environment, stdin=subprocess.DEVNULL, capture_output=True, check=False)

    def must_run(self, name, *arguments):
        done = self.run(name, *arguments)
        require(done.returncode == 0, f"{name} {' '.join(arguments)} failed: {done.stdout + done.stderr}")
        return done.stdout

    def close(self):
        for node in list(self.connections):
            self.disconnect(node)
        if os.path.exists(os.path.join(self.cluster.folder, "cluster")):
            self.cluster.stop()
