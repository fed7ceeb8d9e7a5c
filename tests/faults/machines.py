#!/usr/bin/env python3
"""Machines for running the manual's commands. Each has its own name, network, /etc, /var/lib and /var/backups.

When this file is run as `systemctl`, `scp` or `ssh`, it stands in for that program. Use it inside a PID namespace,
whose end stops every node.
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

ROOT = Path(__file__).resolve().parents[2]
sys.path.append(str(ROOT / "tests" / "system"))

from pidfd import pidfd_open, pidfd_send_signal  # noqa: E402
from systemd_unit import Unit  # noqa: E402

ENTER = (
    'mount --bind "$0/etc" /etc && mount --bind "$0/lib" /var/lib && mount --bind "$0/backups" /var/backups && '
    'hostname "${0##*/}" && cd "$0/home" && exec bash -o pipefail -euc "$1"'
)
WAIT_SECONDS = 120


class Machines:
    def __init__(self, directory, names, environment):
        enter_network_of_our_own()
        self.directory = Path(directory)
        self.numbers = {name: number for number, name in enumerate(names, 1)}
        self.fabric = Fabric(len(names))
        tools = self.directory / "bin"
        tools.mkdir()
        self.directory.chmod(0o755)  # services run as the user annal, who may be unable to read the build directory
        for name in ("annal", "annald"):
            shutil.copy(Path(os.environ["ANNAL_BIN_DIR"], name), tools)
        for name in ("systemctl", "scp", "ssh"):
            (tools / name).write_text(
                f'#!/bin/sh\nexec "{sys.executable}" -BS "{Path(__file__).resolve()}" {name} "$@"\n'
            )
            (tools / name).chmod(0o755)
        path = f"{tools}:/usr/sbin:/usr/bin:/sbin:/bin"
        self.environment = {**environment, "PATH": path, "MACHINES": str(directory)}
        for name in names:
            self.install(name)

    def install(self, name):
        etc = self.directory / name / "etc"
        (etc / "annal").mkdir(parents=True)
        for place in ("lib", "backups", "home"):
            (self.directory / name / place).mkdir()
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

    def command(self, name, script):
        namespaces = [*self.fabric.command(self.numbers[name]), "unshare", "--mount", "--uts"]
        return [*namespaces, "sh", "-c", ENTER, self.directory / name, script]

    def run(self, name, script, **environment):
        return subprocess.run(
            self.command(name, script),
            env=self.environment | environment,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            timeout=600,
            check=False,
        )

    def log(self, name, unit="annald"):
        path = self.directory / name / f"{unit}.log"
        return path.read_text(errors="replace") if path.exists() else ""

    def cut_power(self, name):
        for path in (self.directory / name).glob("*.pid"):
            stop(path.parent, path.stem, signal.SIGKILL)

    def close(self):
        for name in self.numbers:
            self.cut_power(name)
        self.fabric.close()


# ---- stand-ins, which run on a machine ----


def load(name):
    """Returns a shipped unit with its overrides, and the unit's environment."""
    unit = Unit(ROOT / "cluster" / f"{name}.service")
    for override in Path(f"/etc/systemd/system/{name}.service.d").glob("*.conf"):
        unit.pairs += Unit(override).pairs
    environment = {name: value for name, value in os.environ.items() if name != "ANNAL_URL"} | unit.environment()
    for path in unit.values("EnvironmentFile"):
        if os.path.exists(path.lstrip("-")) or not path.startswith("-"):
            environment |= dict(Unit(path.lstrip("-")).pairs)
    return unit, environment


def process_of(home, name):
    """Returns a descriptor of the unit's process, or None if the unit is not running."""
    try:
        process = pidfd_open(int((home / f"{name}.pid").read_text()))
    except FileNotFoundError, ProcessLookupError:
        return None
    if select.select([process], [], [], 0)[0]:
        os.close(process)
        return None
    return process


def start(home, name):
    """Runs the unit's commands as its user, and waits as its type requires."""
    if process_of(home, name) is not None:
        return
    unit, environment = load(name)
    (user,), (kind,) = unit.values("User"), unit.values("Type")
    for state in (Path("/var/lib", directory) for directory in unit.values("StateDirectory")):
        state.mkdir(mode=0o700, exist_ok=True)
        if state.owner() != user:
            subprocess.run(["chown", "-R", f"{user}:", state], check=True)
    for command in unit.commands("ExecStartPre", environment):
        subprocess.run(command, check=True)
    command = [word.replace("@PREFIX@", str(home.parent)) for word in unit.commands("ExecStart", environment)[-1]]
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as notices, open(home / f"{name}.log", "ab") as log:
        notices.bind("\0notify")
        environment["NOTIFY_SOCKET"] = "@notify"
        streams = {"stdin": subprocess.DEVNULL, "stdout": log, "stderr": log}
        account = {"user": user, "group": user, "extra_groups": []}
        service = subprocess.Popen(command, env=environment, cwd="/", start_new_session=True, **account, **streams)
        (home / f"{name}.pid").write_text(str(service.pid))
        if kind == "exec" or (kind == "oneshot" and service.wait() == 0):
            return
        process = pidfd_open(service.pid) if kind == "notify" else None
        while process and notices in select.select([notices, process], [], [], WAIT_SECONDS)[0]:
            if b"READY=1" in notices.recv(4096):
                return
        sys.exit(f"{name} failed")


def stop(home, name, how=signal.SIGTERM):
    if (process := process_of(home, name)) is not None:
        pidfd_send_signal(process, how)
        if not select.select([process], [], [], WAIT_SECONDS)[0]:
            sys.exit(f"{name} did not stop")
        os.close(process)
    (home / f"{name}.pid").unlink(missing_ok=True)


def reload(home, name):
    pidfd_send_signal(process_of(home, name), signal.SIGHUP)


def main(program, *arguments):
    machines = Path(os.environ["MACHINES"])
    if program == "scp":
        name, path = arguments[1].split(":")
        shutil.copy(arguments[0], machines / name / (path[1:] if path.startswith("/") else f"home/{path}"))
    elif program == "ssh":  # the command sees only the other machine's working directory
        os.chdir(machines / arguments[0] / "home")
        os.execvp("sh", ["sh", "-c", arguments[1]])
    else:
        actions = {"start": [start], "stop": [stop], "restart": [stop, start], "reload": [reload]}
        actions |= {"enable --now": [start], "disable --now": [stop]}
        for action in actions[" ".join(arguments[:-1])]:
            action(machines / socket.gethostname(), arguments[-1].removesuffix(".timer"))  # a timer fires at once


if __name__ == "__main__":
    main(*sys.argv[1:])
