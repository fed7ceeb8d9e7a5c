"""Three nodes and an application host, whose packets all pass through a Fabric.

Node 1 leads at first, and node 3 stays healthy. The runner appends to the stream Source-1 through node 3, bypassing the
switch, and the applications report the versions that they see. Use this inside private PID and mount namespaces.
"""

import contextlib
import os
import re
import subprocess
import sys
import tempfile
import threading
import time
from pathlib import Path

from fabric import CLIENTS, PREFIX, PREFIX6, Fabric, enter_network_of_our_own
from network_services import Balancer, NameServer, use_name_server

ROOT = Path(__file__).resolve().parents[2]
sys.path.append(str(ROOT / "tests" / "system"))

from annal_rpc import Connection, ConnectionLost, NoAnswer, RpcError, event  # noqa: E402
from cluster import SMALL_SEGMENTS, program  # noqa: E402

NODES, APPLICATION = (1, 2, 3), 4
PORT, PEER_PORT = 7001, 7101
PAUSE_MS = 100  # between the calls of an application, and between the source's events
WAIT_SECONDS = 180
UNAVAILABLE = (OSError, ConnectionLost, NoAnswer, RpcError)

PROGRAMS = Path(__file__).with_name("applications")
ROLES = ("writer", "reader", "follower-reader", "subscriber", "follower-subscriber", "consumer")
KURRENT = "KurrentDB"
CLIENT_ROLES = dict.fromkeys(("C", "Go", "Python", "TypeScript"), ROLES) | {KURRENT: ("writer", "reader", "subscriber")}
COMMANDS = {
    "C": [program("faults/application")],
    "Go": [ROOT / "build/go/application"],
    "Python": [sys.executable, "-B", PROGRAMS / "application.py"],
    "TypeScript": [os.environ.get("NODE", "node"), PROGRAMS / "application.cjs"],
    KURRENT: [ROOT / "build/kurrent/python/bin/python", "-B", PROGRAMS / "kurrent.py"],
}
ENVIRONMENT = {
    "PATH": os.environ["PATH"],
    "OPENSSL_CONF": os.devnull,  # the defaults, because another key exchange can cost several times as much
    "GORACE": "halt_on_error=1",
    "PYTHONPATH": str(ROOT / "client/python"),
    "NODE_PATH": str(ROOT / "build/typescript/user/node_modules"),
}


@contextlib.contextmanager
def private_network():
    """Moves this process into its own network, and yields that network's hosts file."""
    if os.getpid() != 1:
        sys.exit("this program needs private namespaces; run `make check-network` or `make bench-network`")
    enter_network_of_our_own()
    with tempfile.TemporaryDirectory(prefix="annal-names-") as directory:
        use_name_server(directory)
        yield Path(directory, "hosts")


def between(host, others):
    return [pair for other in others for pair in ((host, other), (other, host))]


class Role:
    """What one client of an application has reported."""

    def __init__(self, client, name, number):
        self.client, self.name, self.number = client, name, number
        self.versions = []
        self.highest = 0
        self.advances = []  # the times at which `highest` rose

    def note(self, version, when):
        self.versions.append(version)
        if version > self.highest:
            self.highest = version
            self.advances.append(when)

    def __repr__(self):
        return f"{self.client} {self.name}"


class Site(contextlib.ExitStack):
    def __init__(self, secure, families=(4,)):
        """Hosts have an address of each IP version in `families`. Nodes listen only on the first."""
        super().__init__()
        self.families = families
        self.secure, self.token = secure, None
        self.nodes, self.roles = {}, []
        self.source_version = 0
        self.hosts = [f"db{number}" for number in NODES]  # in the applications' URLs

    def start(self):
        self.directory = Path(self.enter_context(tempfile.TemporaryDirectory(prefix="annal-network-")))
        self.key = self.directory / "cluster.key"
        self.fabric = self.enter_context(contextlib.closing(Fabric(APPLICATION)))
        if 6 in self.families:
            self.fabric.add_ipv6(keeps_ipv4=4 in self.families)
        addresses = {f"db{number}": self.addresses_of(number) for number in NODES} | {"balancer": [CLIENTS]}
        self.names = self.enter_context(NameServer(addresses, 4 in self.families))
        self.balancer = self.enter_context(Balancer([addresses["db2"][0], addresses["db3"][0]], PORT))
        self.url = "annal://db1:7001?client=test"
        if self.secure:
            self.annald("--make-cluster-key", self.key)
            self.annald("--make-certificate", self.directory, *addresses)
            self.url = self.annald(*self.flags(1), "--print-connection")
            self.token = re.match(r"annals://(\w+)@", self.url)[1]
        self.kurrent_url = self.annald(*self.flags(1), "--print-connection=kurrentdb")
        self.start_nodes()
        self.wait("the feature level", lambda: self.call("cluster_status")["level"] == self.call("hello")["max_level"])
        if self.secure:  # unlike an operator, an application cannot authenticate while there is no leader
            made = self.wait(
                "a token", lambda: self.call("token_make", token=f"app{time.time_ns()}", grants=["writer:*"])
            )
            self.url, self.kurrent_url = (
                url.replace(self.token, made["token"]) for url in (self.url, self.kurrent_url)
            )
        self.lead(1)

    def addresses_of(self, number):
        return [f"{PREFIX}.{number}" if family == 4 else f"{PREFIX6}{number}" for family in self.families]

    # ---- processes ----

    def annald(self, *arguments):
        return subprocess.check_output([program("annald"), *arguments], text=True, env=ENVIRONMENT).strip()

    def flags(self, number):
        settings = [
            f"node-id={number}",
            f"data-dir={self.directory}/data-{number}",
            "initial-members=" + ",".join(f"{one}=db{one}:{PEER_PORT}/db{one}:{PORT}" for one in NODES),
            "disk-free-bytes=16M",
            *SMALL_SEGMENTS,
        ]
        wildcard = "0.0.0.0" if self.families[0] == 4 else "[::]"  # as on the deployment page
        for kind, port in ("client", PORT), ("peer", PEER_PORT):
            settings += [f"{kind}-listen={wildcard}:{port}", f"{kind}-advertise=db{number}:{port}"]
        if self.secure:
            settings += [f"cluster-key-file={self.key}", f"tls-cert-file={self.directory}/node.pem"]
        else:
            settings.append("allow-plain=yes")
        return [word for setting in settings for word in f"--{setting}".split("=", 1)]

    def spawn(self, host, name, command, stdout=None):
        """Starts a process on a host, or beside the runner if `host` is None. There, it gets only spare CPU time,
        because real clients do not compete with the nodes or with the network for it."""
        with open(self.directory / f"{name}.log", "a") as log:
            command = [*(self.fabric.command(host) if host else ("chrt", "--idle", "0")), *command]
            process = subprocess.Popen(
                command, env=ENVIRONMENT, stdout=stdout or log, stderr=log, start_new_session=bool(host)
            )
        self.callback(process.wait)
        self.callback(process.kill)
        return process

    def start_nodes(self):
        """Starts the nodes, after killing any that run."""
        for process in self.nodes.values():
            process.kill()
            process.wait()
        for number in NODES:
            self.nodes[number] = self.spawn(number, f"node-{number}", [program("annald"), *self.flags(number)])

    def start_application(self, client, names, host=APPLICATION, pause_ms=PAUSE_MS):
        addresses = ",".join(f"{name}:{PORT}" for name in self.hosts)
        url = re.sub(r"db1:[^?]*", addresses, self.kurrent_url if client == KURRENT else self.url)
        process = self.spawn(host, client, [*COMMANDS[client], url, str(pause_ms), *names], subprocess.PIPE)
        roles = [Role(client, name, number) for number, name in enumerate(names)]
        self.roles += roles

        def listen():
            with process.stdout:
                for number, version, when in map(bytes.split, process.stdout):
                    roles[int(number)].note(int(version), float(when))

        threading.Thread(target=listen, daemon=True).start()

    def start_source(self):
        def write():
            while not stopped.wait(PAUSE_MS / 1000):
                with contextlib.suppress(*UNAVAILABLE), self.connect() as connection:
                    while not stopped.wait(PAUSE_MS / 1000):
                        request = {"stream": "Source-1", "events": [event(data=b'"' + b"x" * 2000 + b'"')]}
                        self.source_version = connection.call("append", request)["version"]

        stopped, thread = threading.Event(), threading.Thread(target=write)
        thread.start()
        self.callback(thread.join)
        self.callback(stopped.set)
        self.wait("the first event", lambda: self.source_version)

    # ---- requests ----

    @contextlib.contextmanager
    def connect(self, number=3):
        address = f"{self.addresses_of(number)[0]}:{PORT}"
        with Connection(address, certificate=str(self.key) if self.secure else None) as connection:
            if self.secure:
                connection.call("hello", {"token": self.token})
            yield connection

    def call(self, method, **params):
        with self.connect() as connection:
            return connection.call(method, params)

    def lead(self, number):
        def leads():
            if self.call("hello")["leader_id"] == number:
                return True
            self.call("cluster_transfer", id=number)
            return False

        self.wait(f"node {number} to lead", leads)

    # ---- waiting ----

    def wait(self, what, condition):
        deadline, problem = time.monotonic() + WAIT_SECONDS, ""
        while time.monotonic() < deadline:
            try:
                if found := condition():
                    return found
            except UNAVAILABLE as error:
                problem = error
            time.sleep(0.1)
        raise AssertionError(f"waited {WAIT_SECONDS} s for {what} {problem}\n{self.logs()}")

    def wait_for_progress(self, roles, count):
        """Waits until each writer has appended `count` more events, and the other roles have seen as many new ones."""
        goals = {role: (role.highest if role.name == "writer" else self.source_version) + count for role in roles}
        late = list(roles)

        def have_arrived():
            late[:] = [role for role in late if role.highest < goals[role]]
            return not late

        self.wait(late, have_arrived)

    def logs(self):
        ends = {path.name: path.read_text(errors="replace").splitlines()[-6:] for path in self.directory.glob("*.log")}
        return "\n".join(f"{name}: {line}" for name, lines in sorted(ends.items()) for line in lines)
