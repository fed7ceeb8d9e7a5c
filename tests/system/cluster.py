"""A cluster of its own for a test: own folder, own free ports, run by cluster/local.sh."""

import contextlib
import glob
import os
import random
import re
import shutil
import signal
import socket
import struct
import subprocess
import sys
import tempfile
import time

from annal_rpc import REQUEST_SECONDS, RESPONSE_SECONDS, Connection, ConnectionLost, NoAnswer, RpcError

ROOT = os.path.dirname(os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
# The tests are arranged in one directory for each feature, and import each other by module name.
FEATURES = {
    os.path.basename(directory): directory
    for directory in sorted({os.path.dirname(path) for path in glob.glob(f"{ROOT}/tests/system/*/test_*.py")})
}
sys.path += FEATURES.values()
SCRIPT = os.path.join(ROOT, "cluster", "local.sh")
# Below the ports that the kernel gives to outgoing connections.
PORT_FIRST, PORT_LAST = 20000, 32000
NODES_MAX = 9
CATCH_UP_SECONDS = 60
# A new node fills two log segments with zeros, and reads them at each restart. At the default size, that is most of
# the CPU time of a short test. A segment must hold the largest append, so those limits shrink too.
SMALL_SEGMENTS = ("segment-bytes=4M", "max-append=2M", "max-event=2M")
LONG_TIMEOUT = f"timeout-ms={REQUEST_SECONDS * 1000}"


def program(name):
    """Path of annald or annal, as cluster/local.sh finds it."""
    asked = os.environ.get("ANNAL_BIN_DIR")
    path = os.path.join(asked or os.path.join(ROOT, "build", "release"), name)
    if os.access(path, os.X_OK):
        return path
    if asked:  # another one would be tested instead
        sys.exit(f"no {name} in ANNAL_BIN_DIR={asked}")
    return shutil.which(name) or sys.exit(f"no {name} in build/release nor in the PATH: run make")


def with_long_timeout(url):
    """Returns the URL with a timeout that suffices on a busy machine, unless it already has a timeout."""
    return url if "timeout_ms=" in url else f"{url}{'&' if '?' in url else '?'}timeout_ms={REQUEST_SECONDS * 1000}"


def is_free(port):
    with socket.socket() as probe:
        probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        try:
            probe.bind(("127.0.0.1", port))
            return True
        except OSError:
            return False


class BasePort(int):
    """No other test takes these ports while somebody refers to this object."""

    def __init__(self, _number):
        self.reservation = socket.socket(socket.AF_UNIX)

    def __del__(self):
        self.reservation.close()


def free_base_port():
    """A base port at random: every port that a cluster may need is free, and reserved for the caller."""
    slots = [first + of for first in range(PORT_FIRST, PORT_LAST, 300) for of in range(0, 100, NODES_MAX + 1)]
    random.SystemRandom().shuffle(slots)
    for base in map(BasePort, slots):
        try:
            base.reservation.bind(f"\0annal-test-ports-{base}")
        except OSError:
            continue
        if all(is_free(base + of + node) for of in (0, 100, 200) for node in range(1, NODES_MAX + 1)):
            return base
    raise RuntimeError(f"no {NODES_MAX * 3} free ports between {PORT_FIRST} and {PORT_LAST}")


class ClusterError(Exception):
    pass


class Node:
    def __init__(self, cluster, number):
        self.cluster = cluster
        self.number = number
        self.folder = os.path.join(cluster.folder, f"node-{number}")
        self.data = os.path.join(self.folder, "data")
        self.conf = os.path.join(self.folder, "annald.conf")
        self.log = os.path.join(self.folder, "annald.log")
        host = f"{cluster.hosts}.{number}" if cluster.hosts else "127.0.0.1"
        self.address = f"{host}:{cluster.base_port + number}"
        self.peer_address = f"{host}:{cluster.base_port + 100 + number}"

    def do(self, command):
        self.cluster.run(command, str(self.number))

    def kill(self):
        self.do("kill")

    def pause(self):
        self.do("pause")

    def resume(self):
        self.do("resume")

    def stop(self):
        self.do("stop")

    def restart(self):
        self.do("restart")

    def wipe(self):
        self.do("wipe")

    def pid(self):
        """None when it does not run."""
        try:
            with open(os.path.join(self.folder, "annald.pid"), encoding="ascii") as file:
                pid = int(file.read())
            with open(f"/proc/{pid}/cmdline", "rb") as file:
                if self.conf.encode() not in file.read().split(b"\0"):
                    return None
            with open(f"/proc/{pid}/stat", encoding="ascii", errors="replace") as file:
                return None if file.read().rsplit(")", 1)[1].split()[0] == "Z" else pid
        except (OSError, ValueError):
            return None

    def memory_bytes(self):
        """Resident memory, without the tables that are mapped: those grow with what is stored."""
        with open(f"/proc/{self.pid()}/statm", encoding="ascii") as file:
            _, resident, shared = map(int, file.read().split()[:3])
        return (resident - shared) * os.sysconf("SC_PAGESIZE")

    def connect(self, **options):
        """Connects and authenticates. A secure node cannot authenticate while it catches up, so this waits for it."""
        options.setdefault("patient", self.cluster.patient)
        if not self.cluster.secure:
            return Connection(self.address, **options)
        token = self.cluster.token()  # first, because the node closes a connection that does not authenticate soon
        deadline = time.monotonic() + CATCH_UP_SECONDS
        while True:
            connection = Connection(self.address, certificate=self.cluster.key, **options)
            try:
                connection.call("hello", {"token": token})
                return connection
            except RpcError as error:
                connection.close()
                if error.code != "NOT_READY" or time.monotonic() > deadline:
                    raise
            time.sleep(0.05)

    def call(self, method, params=None, timeout=RESPONSE_SECONDS):
        with self.connect() as connection:
            return connection.call(method, params, timeout)

    def log_text(self):
        try:
            with open(self.log, encoding="utf-8", errors="replace") as file:
                return file.read()
        except FileNotFoundError:
            return ""

    def configure(self, section, name, value):
        """Sets a value in the node's configuration file, or removes it if the value is None."""
        with open(self.conf, encoding="utf-8") as file:
            lines = [line for line in file if not line.startswith(f"{name} =")]
        if value is not None:
            lines.append(f"[{section}]\n{name} = {value}\n")
        with open(self.conf, "w", encoding="utf-8") as file:
            file.writelines(lines)

    def reload(self, timeout=60):
        """Sends SIGHUP, waits for the outcome, and returns what the node logged meanwhile."""
        start = len(self.log_text())
        os.kill(self.pid(), signal.SIGHUP)
        deadline = time.monotonic() + timeout
        while not re.search("reload(ed)? the configuration file.*\n", logged := self.log_text()[start:]):
            if time.monotonic() > deadline:
                raise ClusterError(f"node {self.number} did not reload within {timeout} s")
            time.sleep(0.02)
        return logged

    def launch(self, *flags, conf=None, data=None):
        """Run annald in the foreground of this process, outside local.sh: for its exit code and its
        messages. The caller waits for it."""
        command = [program("annald"), "--config", conf or self.conf]
        for setting in self.cluster.settings:
            command += ["--" + setting.split("=", 1)[0], setting.split("=", 1)[1]]
        if data:
            command += ["--data-dir", data]
        return subprocess.Popen(
            command + list(flags),
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            errors="replace",
            start_new_session=True,  # as in local.sh: Linux shares the CPU among sessions, and the tests' is crowded
        )


class Poller:
    """Calls nodes repeatedly, and reconnects only after an error. A TLS handshake costs as much as a hundred calls."""

    def __init__(self):
        self.connections = {}

    def call(self, node, method, timeout=RESPONSE_SECONDS):
        if node not in self.connections:
            self.connections[node] = node.connect()
        try:
            return self.connections[node].call(method, timeout=timeout)
        except Exception:
            self.connections.pop(node).close()
            raise

    def close(self):
        while self.connections:
            self.connections.popitem()[1].close()


class Cluster:
    """The nodes run with the shipped defaults, except for `settings`. If `patient`, the test's connections state a
    generous timeout in their requests, unless the test sets the nodes' own timeout."""

    def __init__(self, nodes=3, settings=(), folder=None, hosts=None, secure=False, patient=False):
        sets_timeout = any(setting.startswith("timeout-ms=") for setting in settings)
        self.size = nodes
        self.patient = patient and not sets_timeout
        self.hosts = hosts  # A.B.C: node N is at A.B.C.N
        self.settings = list({setting.split("=")[0]: setting for setting in settings}.values())  # the last one wins
        # Hashing a password takes a quarter of a second of CPU time, which can be many seconds on a busy machine.
        # An HTTP request cannot state a timeout for that.
        if secure and not sets_timeout:
            self.settings.append(LONG_TIMEOUT)
        self.parent = folder or tempfile.mkdtemp(prefix="annal-test-")
        self.folder = os.path.join(self.parent, "cluster")
        self.secure = secure
        self.key = os.path.join(self.folder, "cluster.key")
        self._token = None
        self._last_leader = None  # unless a node was started, stopped or paused since
        self.base_port = free_base_port()
        self.environment = None  # of local.sh and of what it starts; None: as ours
        self.nodes = {number: Node(self, number) for number in range(1, nodes + 1)}
        self.keep = False

    def __getitem__(self, number):
        return self.nodes[number]

    def run(self, command, *arguments):
        self._last_leader = None
        process = subprocess.Popen(
            [SCRIPT, command, *arguments, "--dir", self.folder],
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            errors="replace",  # it quotes what nodes say
            env=self.environment,
        )
        try:
            output = process.communicate()[0].strip()
        except BaseException:
            process.wait()  # cut off in a start, it would leave nodes that nobody knows of
            raise
        if process.returncode != 0:
            raise ClusterError(f"local.sh {command} {' '.join(arguments)}: {output}")
        return output

    def start(self):
        new = [] if os.path.exists(os.path.join(self.folder, "cluster")) else self._how_to_make()
        self.run("start", *new)
        if new:
            self._wait_level()
        return self

    def _wait_level(self, timeout=60):
        """Waits until each node has applied the entry that sets its highest level. Release 1.3 starts at level 1."""
        deadline = time.monotonic() + timeout
        for node in self.nodes.values():
            with node.connect() as connection:
                hello = connection.call("hello")
                wanted = min(hello["max_level"], hello.get("level_hold", float("inf")))
                while connection.call("cluster_status")["level"] < wanted:
                    if time.monotonic() > deadline:
                        raise ClusterError(f"node {node.number} comes to no higher level within {timeout} s")
                    time.sleep(0.05)

    def _how_to_make(self):
        options = ["--nodes", str(self.size), "--base-port", str(self.base_port)]
        if self.hosts:
            options += ["--hosts", self.hosts]
        for setting in self.settings:
            options += ["--set", setting]
        return options + ["--secure"] * self.secure

    def add(self, number):
        """Start a new node that is no member yet."""
        self.run("add", str(number))
        self.nodes[number] = Node(self, number)
        return self.nodes[number]

    def stop(self):
        self.run("stop")

    def shift_clocks(self, seconds):
        """Set the wall clock of the nodes that start from now on this far ahead (tests/model/shifted_clock.c)."""
        offsets = os.path.join(self.parent, "clock")
        with open(offsets, "wb") as file:
            file.write(struct.pack("16q", seconds, *[0] * 15))
        library = os.path.join(os.path.dirname(program("annald")), "model", "shifted_clock.so")
        self.environment = {**os.environ, "LD_PRELOAD": library, "SHIFTED_CLOCK": offsets}

    def skip_time(self, number, seconds):
        """Sets the monotonic clock of a running node this far ahead. It must have started after shift_clocks()."""
        with open(os.path.join(self.parent, "clock"), "r+b") as file:
            file.seek(8 * number)
            file.write(struct.pack("q", seconds))

    def skip_wall_time(self, seconds):
        """Sets the wall clock of the running nodes this far ahead. They must have started after shift_clocks()."""
        self.skip_time(0, seconds)

    def close(self, failed=False):
        """Stops the nodes and releases their ports. Removes the directory, or prints its path if something failed."""
        if os.path.exists(os.path.join(self.folder, "cluster")):
            self.run("stop")
        self.base_port = int(self.base_port)  # the cluster and its nodes refer to each other, so they are freed late
        if failed or self.keep:
            print(f"\nlogs and data are kept in {self.folder}", flush=True)
        else:
            shutil.rmtree(self.parent, ignore_errors=True)

    # ---- looking at it ----

    def url(self):
        if self.secure:
            return self.run("url")
        return "annal://" + ",".join(node.address for node in self.nodes.values())

    def forget_token(self):
        """The key is another one now."""
        self._token = None

    def token(self):
        """The first one, which follows from the key."""
        if self._token is None:
            self._token = re.match("annals://([0-9a-f]+)@", self.url())[1]
        return self._token

    def running(self):
        return [node for node in self.nodes.values() if node.pid() is not None]

    def leader(self, timeout=60):
        """The node that leads: it says so itself, and takes writes."""
        deadline = time.monotonic() + timeout
        with contextlib.closing(Poller()) as poller:
            while time.monotonic() < deadline:
                for node in sorted(self.running(), key=lambda node: node is not self._last_leader):
                    with contextlib.suppress(OSError, ConnectionLost, NoAnswer, RpcError):
                        if poller.call(node, "ping", timeout=2)["role"] == "leader":
                            self._last_leader = node
                            return node
                time.sleep(0.05)
        raise ClusterError(f"no leader within {timeout} s")

    def followers(self):
        leader = self.leader()
        return [node for node in self.running() if node is not leader]

    def wait_writable(self, node=None, timeout=60):
        """Until an append that its expectation refuses is decided, through that node or any."""
        deadline = time.monotonic() + timeout
        probe = {
            "stream": "no-such-stream",
            "expected_version": "stream_exists",
            "events": [{"type": "probe", "data": b""}],
            "timeout_ms": 1000,
        }
        reason = "nothing tried"
        while time.monotonic() < deadline:
            for one in [node] if node else self.running():
                try:
                    one.call("append", probe, timeout=3)
                except RpcError as error:
                    if error.code == "WRONG_EXPECTED_VERSION":
                        return
                    reason = error
                except (OSError, ConnectionLost, NoAnswer) as error:
                    reason = error
            time.sleep(0.05)
        raise ClusterError(f"no writes within {timeout} s: {reason}")

    def wait_converged(self, timeout=60, nodes=None):
        """Until all nodes have one head and one digest; returns it as (position, hash)."""
        deadline = time.monotonic() + timeout
        digests = {}
        with contextlib.closing(Poller()) as poller:
            while time.monotonic() < deadline:
                digests = {}
                for node in nodes or self.nodes.values():
                    try:
                        answer = poller.call(node, "digest", timeout=3)
                        digests[node.number] = (answer["position"], answer["hash"])
                    except (OSError, ConnectionLost, NoAnswer, RpcError) as error:
                        digests[node.number] = str(error)
                values = list(digests.values())
                if all(value == values[0] and isinstance(value, tuple) for value in values):
                    return values[0]
                time.sleep(0.1)
        raise ClusterError(f"the nodes differ after {timeout} s: {digests}")

    def read_all(self, node, system=False, start=1):
        """Every event of a node, as it is in the answers."""
        events = []
        with node.connect() as connection:
            while True:
                page = connection.call("read_all", {"from": start, "limit": 5000, "system": system}, timeout=30)
                events += page["events"]
                if page["end"]:
                    return events
                start = page["next"]
