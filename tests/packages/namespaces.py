"""Runs the entry points of cluster/packaging/containers without a container engine.

Each container gets the image's user and environment, and its own /etc, /run, /var/lib and /dev/shm. Each pod also gets
its own network and a name in a small DNS server. Call isolate() first, so that none of this touches the host."""

import itertools
import json
import os
import re
import shutil
import socket
import struct
import subprocess
import sys
import threading
from pathlib import Path

import yaml

ROOT = Path(__file__).resolve().parents[2]
FILES = ROOT / "cluster" / "packaging" / "containers"
PROGRAMS = os.environ.get("ANNAL_BIN_DIR", ROOT / "build" / "release")
NETWORK = "10.89.7"
ENTER = """set -e
mount --bind "$2" "$1/run/bin"; mount --rbind "$1/run" /run; mount --bind "$1/etc" /etc; mount --bind "$1/lib" /var/lib
mount --bind "$1/shm" /dev/shm; user=$3; shift 3; cd /
exec setpriv --reuid "$user" --regid "$user" --clear-groups "$@"
"""
addresses = {}  # the DNS server's records
_hosts = itertools.count(10)


def ip(command):
    subprocess.run(["ip", *command.split()], check=True)


def isolate():
    """Restart this program in private namespaces, which end with it, and create the pods' network there."""
    if os.getpid() != 1:
        flags = ["--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc"]
        os.execvp("unshare", ["unshare", *flags, sys.executable, *sys.argv])
    subprocess.run(["mount", "-t", "tmpfs", "tmpfs", "/run"], check=True)
    ip("link set lo up")
    ip("link add name pods type bridge")
    ip("link set dev pods address 02:00:00:00:00:01 up")  # otherwise it changes with the bridge's ports
    ip(f"address add {NETWORK}.1/24 dev pods")
    server = socket.socket(type=socket.SOCK_DGRAM)
    server.bind((f"{NETWORK}.1", 53))
    threading.Thread(target=serve_names, args=(server,), daemon=True).start()


def serve_names(server):
    while True:
        query, sender = server.recvfrom(512)
        labels, at = [], 12
        while query[at]:
            labels.append(query[at + 1 : at + 1 + query[at]].decode())
            at += 1 + query[at]
        address, answer = addresses.get(".".join(labels)), b""
        if address and query[at + 1 : at + 3] == b"\0\1":
            answer = struct.pack(">HHHIH", 0xC00C, 1, 1, 0, 4) + socket.inet_aton(address)
        header = struct.pack(">HHHHH", 0x8580 if address else 0x8583, 1, bool(answer), 0, 0)
        server.sendto(query[:2] + header + query[12 : at + 5] + answer, sender)


def instructions(name):
    """Return the arguments of these instructions in the last stage of the Containerfile."""
    stage = (FILES / "Containerfile").read_text().replace("\\\n", "").rpartition("\nFROM ")[2]
    return re.findall(rf"^{name} (.*)$", stage, re.M)


def manifest(kind, name="annal"):
    parts = yaml.safe_load_all((FILES / "kubernetes.yaml").read_text())
    return next(part for part in parts if (part["kind"], part["metadata"]["name"]) == (kind, name))


class Container:
    """A container on the host's network. Its name lookups are those of a pod in the Kubernetes namespace."""

    def __init__(self, directory, environment=(), namespace="default"):
        self.directory = directory
        self.environment = dict(pair.split("=", 1) for line in instructions("ENV") for pair in line.split())
        self.environment.update(environment, PATH="/run/bin:/usr/bin:/bin")
        self.command = json.loads(instructions("ENTRYPOINT")[0])
        self.health_check = json.loads(instructions("HEALTHCHECK")[0].partition("CMD ")[2])
        self.user = int(instructions("USER")[0])
        self.volume = self.path(instructions("VOLUME")[0])
        self.network, self.process = [], None
        self.path("/run/bin").mkdir(parents=True)
        self.path("/shm").mkdir()
        self.path("/shm").chmod(0o1777)
        self.write("/etc/nsswitch.conf", "hosts: dns\n")
        search = f"{namespace}.svc.cluster.local svc.cluster.local cluster.local"
        self.write("/etc/resolv.conf", f"nameserver {NETWORK}.1\nsearch {search}\noptions ndots:5\n")
        self.replace_volume()

    def path(self, inside):
        return self.directory / inside.removeprefix("/var").lstrip("/")

    def write(self, inside, text):
        self.path(inside).parent.mkdir(parents=True, exist_ok=True)
        self.path(inside).write_text(text)

    def replace_volume(self):
        shutil.rmtree(self.volume, ignore_errors=True)
        (self.volume / "lost+found").mkdir(parents=True, mode=0o700)
        os.chown(self.volume, self.user, self.user)

    def entering(self, command):
        enter = ["unshare", "--mount", "sh", "-c", ENTER, "sh", self.directory, PROGRAMS, str(self.user)]
        return [*self.network, *enter, *command]

    def run(self, *command):
        return subprocess.run(self.entering(command), env=self.environment, capture_output=True, text=True, check=False)

    def start(self):
        with open(self.directory / "log", "w") as log:
            self.process = subprocess.Popen(self.entering(self.command), env=self.environment, stderr=log)

    def kill(self):
        if self.process:
            self.process.kill()
            self.process.wait()
        self.process = None

    def log(self):
        return (self.directory / "log").read_text() if (self.directory / "log").exists() else ""


class Service(Container):
    """A service of compose.yaml."""

    def __init__(self, directory, service):
        assert service["network_mode"] == "host"
        super().__init__(directory, {name: str(value) for name, value in service["environment"].items()})
        assert [self.path(volume.split(":")[1]) for volume in service["volumes"]] == [self.volume]


class Pod(Container):
    """A pod of the StatefulSet. It has another IP address each time it starts."""

    def __init__(self, directory, stateful_set, ordinal, namespace, secrets):
        super().__init__(directory, namespace=namespace)
        spec = stateful_set["spec"]["template"]["spec"]
        (self.spec,) = spec["containers"]
        self.name = f"{stateful_set['metadata']['name']}-{ordinal}"
        self.host = f"{self.name}.{stateful_set['spec']['serviceName']}.{namespace}.svc.cluster.local"
        fields = {"metadata.name": self.name, "metadata.namespace": namespace}
        for variable in self.spec["env"]:
            field = variable.get("valueFrom", {}).get("fieldRef", {}).get("fieldPath")
            self.environment[variable["name"]] = fields[field] if field else self.expand(variable["value"])
        self.command = [self.expand(word) for word in self.spec["command"] + self.spec["args"]]
        self.user = spec["securityContext"]["runAsUser"]
        mounts = {mount["name"]: mount["mountPath"] for mount in self.spec["volumeMounts"]}
        assert self.path(mounts[stateful_set["spec"]["volumeClaimTemplates"][0]["metadata"]["name"]]) == self.volume
        for volume in spec["volumes"]:
            for name, text in secrets[volume["secret"]["secretName"]].items():
                inside = f"{mounts[volume['name']]}/{name}"
                self.write(inside, text)
                os.chown(self.path(inside), 0, spec["securityContext"]["fsGroup"])
                self.path(inside).chmod(volume["secret"]["defaultMode"])

    def expand(self, text):
        return re.sub(r"\$\((\w+)\)", lambda found: self.environment.get(found[1], found[0]), text)

    def start(self):
        number = next(_hosts)
        self.link, self.address = f"pod{number}", f"{NETWORK}.{number}"
        ip(f"netns add {self.link}")
        ip(f"link add name {self.link} type veth peer name eth0 netns {self.link}")
        ip(f"link set dev {self.link} master pods up")
        for command in (f"address add {self.address}/24 dev eth0", "link set eth0 up", "link set lo up"):
            ip(f"-netns {self.link} {command}")
        self.network = ["nsenter", f"--net=/run/netns/{self.link}"]
        addresses[self.host] = self.address
        super().start()

    def kill(self):
        """The address disappears first, as when the machine is lost."""
        if self.process:
            del addresses[self.host]
            ip(f"link delete dev {self.link}")
        super().kill()
