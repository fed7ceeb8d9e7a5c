"""The clusters that cases run against, and the faults that each supports."""

import os
import re
import socket
import subprocess
import tempfile
import time

from annal_rpc import RpcError
from cluster import Cluster
from proxy import Proxy

PATIENT = "timeout-ms=120000"  # for the requests that a store sends itself
PASSWORD = "a-password-for-tests"


class One:
    """A single node behind a proxy."""

    def __init__(self, settings=(), **options):
        self.cluster = Cluster(1, [PATIENT, *settings], **options).start()
        self.proxy = Proxy(self.cluster[1].address)
        self.closed = socket.socket()  # bound, but not listening: connections to it are refused
        self.closed.bind(("127.0.0.1", 0))

    def url(self):
        return f"annal://{self.proxy.address}?follow=off&timeout_ms=30000"

    def places(self):
        """Returns the values of the placeholders in a `connect` step."""
        return {"port": self.proxy.address.split(":")[1], "closed_port": self.closed.getsockname()[1]}

    def fault(self, name, step):
        def meanwhile():
            if "method" in step:
                self.cluster[1].call(step["method"], step["params"])

        if name == "freeze":
            self.proxy.flowing.clear()
        elif name == "slow_upload":
            self.proxy.upload_bytes_per_second = 128 * 1024
        elif name == "slow_download":
            self.proxy.download_bytes_per_second = 128 * 1024
        elif name == "lose_answer":
            self.proxy.lose_next_answer(meanwhile)
        elif name == "cut":
            meanwhile()
            self.proxy.cut()
        elif name == "restore":
            self.cluster[1].stop()
            self.cluster[1].wipe()
            self.cluster[1].restart()
            self.cluster.wait_writable()
        else:
            assert name == "thaw", name
            self.heal()

    def heal(self):
        self.proxy.upload_bytes_per_second = self.proxy.download_bytes_per_second = None
        self.proxy.flowing.set()

    def close(self):
        self.closed.close()
        self.proxy.close()
        self.cluster.close()


def read(path):
    with open(path, encoding="ascii") as file:
        return file.read()


class Secure(One):
    """A single node with authentication. Its certificate is for localhost, and is signed by an intermediate authority.
    The root is what a plain `openssl req -x509` makes, so it has no keyUsage."""

    def __init__(self):
        self.files = tempfile.mkdtemp(prefix="annal-test-")
        root, other = self.certify("root"), self.certify("other")
        middle = self.certify("middle", "root", "basicConstraints=critical,CA:TRUE", "keyUsage=keyCertSign")
        leaf = self.certify("leaf", "middle", "basicConstraints=CA:FALSE", "subjectAltName=DNS:localhost")
        self.write("chain", leaf + middle)
        self.write("bundle", ("# A description of the next authority\n" * 80 + other) * 150 + root)
        settings = [f"tls-cert-file={self.files}/chain.pem", f"tls-key-file={self.files}/leaf.key"]
        super().__init__(secure=True, settings=settings, folder=self.files)
        own = re.search("-+BEGIN CERTIFICATE.*?END CERTIFICATE-+\n", read(self.cluster.key), re.S)[0]
        self.write("cluster", own)
        self.write("bundle-with-cluster", other * 20 + own)
        self.fingerprint = re.search("sha256:[0-9a-f]+", self.cluster.url())[0]

    def write(self, name, text):
        with open(os.path.join(self.files, name + ".pem"), "w", encoding="ascii") as file:
            file.write(text)

    def certify(self, name, issuer=None, *extensions):
        """Writes NAME.pem and NAME.key, and returns the certificate."""
        command = ["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes"]
        command += ["-days", "2", "-subj", f"/CN={name}", "-keyout", f"{name}.key", "-out", f"{name}.pem"]
        command += ["-CA", f"{issuer}.pem", "-CAkey", f"{issuer}.key"] if issuer else []
        command += [word for extension in extensions for word in ("-addext", extension)]
        subprocess.run(command, cwd=self.files, check=True, capture_output=True)
        return read(os.path.join(self.files, name + ".pem"))

    def url(self, credentials=None):
        options = f"follow=off&timeout_ms=30000&ca={self.fingerprint}"
        return f"annals://{credentials or self.cluster.token()}@{self.proxy.address}?{options}"

    def places(self):
        return {**super().places(), "token": self.cluster.token(), "files": self.files}

    def account_url(self, name, grants, is_user):
        """Creates a user or a token, and returns the URL to connect with it."""
        if not is_user:
            return self.url(self.cluster[1].call("token_make", {"token": name, "grants": grants})["token"])
        self.cluster[1].call("user_put", {"user": name, "password": PASSWORD, "grants": grants}, timeout=130)
        self.cache_password(name)
        return self.url(f"{name}:{PASSWORD}")

    def cache_password(self, user):
        """On a busy machine, the first check of a password can take longer than a step may."""
        with self.cluster[1].connect() as connection:
            connection.call("hello", {"user": user, "password": PASSWORD}, 130)

    def fault(self, name, step):
        super().fault(name, step)
        if step.get("method") == "user_put":
            self.cache_password(step["params"]["user"])


class Three:
    """A cluster whose leader is killed, paused, out of space or removed."""

    def __init__(self):
        self.cluster = Cluster(3).start()
        self.struck = []
        self.full = []

    def url(self):
        """The leader first, so that followers of events begin there."""
        leader = self.cluster.leader()
        others = [node for node in self.cluster.nodes.values() if node is not leader]
        return "annal://" + ",".join(node.address for node in [leader, *others]) + "?timeout_ms=50000"

    def places(self):
        return {"leader": self.cluster.leader().address}

    def fault(self, name, _step):
        if name == "heal":
            self.heal()
            return
        if name == "demote_followers":
            self.wait_reachable()
        leader = self.cluster.leader()
        if name in ("demote_followers", "promote_followers"):
            role = "spare" if name == "demote_followers" else "voter"
            for node in self.cluster.nodes.values():
                if node is not leader:
                    leader.call("cluster_assign", {"id": node.number, "role": role, "timeout_ms": 120000}, 130)
            return
        if name == "kill_followers":
            for node in (node for node in self.cluster.nodes.values() if node is not leader):
                node.kill()
                self.struck.append(node)
            return
        if name == "fill_leader":
            leader.configure("limits", "disk-free-bytes", "1000T")
            leader.reload()
            self.full.append(leader)
            while self.cluster.leader() is leader:
                time.sleep(0.1)
            return
        if name == "remove_leader":
            self.cluster.wait_converged()  # a voter that was struck before is heard again
            self.remove(leader)
            return
        {"kill_leader": leader.kill, "pause_leader": leader.pause}[name]()
        self.struck.append(leader)

    def wait_reachable(self):
        """Waits until the leader reaches every voter. It rejects a demotion while a restarted one is not connected."""
        deadline = time.monotonic() + 60
        while True:
            members = self.cluster.leader().call("cluster_status")["nodes"]
            if all(one["state"] in ("leader", "follower") and not one["unreachable_address"] for one in members):
                return
            assert time.monotonic() < deadline, f"the leader does not reach every voter: {members}"
            time.sleep(0.05)

    def remove(self, node):
        """Repeats the removal if an election interrupts it, or if the leader has not heard from a node lately."""
        other = next(one for one in self.cluster.nodes.values() if one is not node)
        deadline = time.monotonic() + 120
        while any(member["id"] == node.number for member in other.call("cluster_status")["nodes"]):
            try:
                other.call("cluster_remove", {"id": node.number, "timeout_ms": 30000})
                return
            except RpcError:
                if time.monotonic() > deadline:
                    raise
            time.sleep(0.2)

    def heal(self):
        for node in self.struck:
            if node.pid() is None:
                node.restart()
            else:
                node.resume()
        self.struck.clear()
        for node in self.full:
            node.configure("limits", "disk-free-bytes", None)
            node.reload()
        self.full.clear()

    def close(self):
        self.heal()
        self.cluster.close()
