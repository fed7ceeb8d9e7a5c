#!/usr/bin/env python3
"""Machines for running the manual's commands. Each has its own name, network, /etc and /var/lib.

When this file is run as `systemctl` or `scp`, it stands in for that program. Use it inside a PID namespace, whose end
stops every node.
"""

import os
import select
import shutil
import signal
import socket
import subprocess
import sys
from pathlib import Path

from fabric import PREFIX, Fabric, enter_network_of_our_own

ENTER = 'mount --bind "$0/etc" /etc && mount --bind "$0/lib" /var/lib && hostname "${0##*/}" && exec bash -euc "$1"'
WAIT_SECONDS = 120


class Machines:
    def __init__(self, directory, names, environment):
        enter_network_of_our_own()
        self.directory = Path(directory)
        self.numbers = {name: number for number, name in enumerate(names, 1)}
        self.fabric = Fabric(len(names))
        tools = self.directory / "bin"
        tools.mkdir()
        for name in ("systemctl", "scp"):
            (tools / name).write_text(
                f'#!/bin/sh\nexec "{sys.executable}" -BS "{Path(__file__).resolve()}" {name} "$@"\n'
            )
            (tools / name).chmod(0o755)
        path = f"{tools}:{os.environ['ANNAL_BIN_DIR']}:/usr/sbin:/usr/bin:/sbin:/bin"
        self.environment = {**environment, "PATH": path, "MACHINES": str(directory)}
        for name in names:
            self.install(name)

    def install(self, name):
        etc = self.directory / name / "etc"
        (etc / "annal").mkdir(parents=True)
        (self.directory / name / "lib").mkdir()
        (etc / "hosts").write_text("".join(f"{self.address(other)} {other}\n" for other in self.numbers))
        (etc / "nsswitch.conf").write_text("hosts: files\n")
        (etc / "passwd").write_text("root:x:0:0::/:/bin/sh\nannal:x:701:701::/var/lib/annal:/bin/false\n")
        (etc / "group").write_text("root:x:0:\nannal:x:701:\n")
        shutil.copy("/etc/ld.so.cache", etc)

    def address(self, name):
        return f"{PREFIX}.{self.numbers[name]}"

    def links(self, these, those):
        """Returns both directions of every link between two groups of machines."""
        pairs = [(self.numbers[one], self.numbers[other]) for one in these for other in those]
        return pairs + [pair[::-1] for pair in pairs]

    def run(self, name, script, **environment):
        command = [*self.fabric.command(self.numbers[name]), "unshare", "--mount", "--uts", "sh", "-c", ENTER]
        return subprocess.run(
            [*command, self.directory / name, script],
            env=self.environment | environment,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            timeout=600,
            check=False,
        )

    def log(self, name):
        path = self.directory / name / "log"
        return path.read_text(errors="replace") if path.exists() else ""

    def close(self):
        self.fabric.close()


# ---- stand-ins, which run on a machine ----


def start(home):
    """Starts annald as its unit does, and waits for its readiness notification."""
    if (home / "pid").exists():
        return
    Path("/var/lib/annal").mkdir(mode=0o700, exist_ok=True)
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as notices, open(home / "log", "ab") as log:
        notices.bind("\0notify")
        environment = {name: value for name, value in os.environ.items() if name != "ANNAL_URL"}
        node = subprocess.Popen(
            ["annald", "--config", "/etc/annal/annald.conf"],
            env=environment | {"NOTIFY_SOCKET": "@notify"},
            stdout=log,
            stderr=log,
        )
        (home / "pid").write_text(str(node.pid))
        process = os.pidfd_open(node.pid)
        while notices in select.select([notices, process], [], [], WAIT_SECONDS)[0]:
            if b"READY=1" in notices.recv(4096):
                return
        sys.exit("annald did not start")


def stop(home):
    if not (home / "pid").exists():
        return
    process = os.pidfd_open(int((home / "pid").read_text()))
    signal.pidfd_send_signal(process, signal.SIGTERM)
    if not select.select([process], [], [], WAIT_SECONDS)[0]:
        sys.exit("annald did not stop")
    (home / "pid").unlink()


def main(program, *arguments):
    machines = Path(os.environ["MACHINES"])
    if program == "scp":
        name, path = arguments[1].split(":/")
        shutil.copy(arguments[0], machines / name / path)
        return
    actions = {"start annald": start, "enable --now annald": start, "stop annald": stop, "disable --now annald": stop}
    actions[" ".join(arguments)](machines / socket.gethostname())


if __name__ == "__main__":
    main(*sys.argv[1:])
