"""Reads a systemd unit and runs a program under the unit's seccomp restrictions, without a running systemd.

usage: systemd_unit.py UNIT PROGRAM [ARGUMENT...]

SystemCallFilter, RestrictAddressFamilies and MemoryDenyWriteExecute are enforced. A violation always kills the program
with SIGSYS, even where systemd would return an error, so that a test cannot overlook it.
"""

import ctypes
import mmap
import os
import shlex
import socket
import string
import subprocess
import sys

# From seccomp.h.
ALLOW, KILL_PROCESS = 0x7FFF0000, 0x80000000
MASKED_EQUAL = 7
ADDRESS_FAMILIES = range(64)


class Unit:
    def __init__(self, path):
        with open(path, encoding="utf-8") as file:
            self.pairs = [line.strip().split("=", 1) for line in file if "=" in line and not line.startswith("#")]

    def values(self, name):
        return [value for key, value in self.pairs if key == name]

    def environment(self):
        return dict(word.split("=", 1) for value in self.values("Environment") for word in shlex.split(value))

    def commands(self, name, environment):
        """Returns the commands of a setting such as ExecStart, with variables expanded. $NAME is split into words."""

        def expanded(word):
            value = string.Template(word).substitute(environment)
            return shlex.split(value) if word.startswith("$") and word[1:].isidentifier() else [value]

        lines = (shlex.split(value.lstrip("+")) for value in self.values(name))
        return [[part for word in words for part in expanded(word)] for words in lines]

    def allowed_system_calls(self):
        """Returns None if the unit has no filter."""
        filters = self.values("SystemCallFilter")
        if not filters:
            return None
        groups = system_call_groups()
        allowed = expand(["@known" if filters[0].startswith("~") else "@default"], groups)
        for value in filters:
            named = expand(value.lstrip("~").split(), groups)
            allowed = allowed - named if value.startswith("~") else allowed | named
        return allowed


def system_call_groups():
    """Returns the members of each group, as this machine's systemd defines them."""
    command = ["systemd-analyze", "syscall-filter", "--no-pager"]
    # Newer versions would report their own exit status to the node's notification socket.
    environment = {name: value for name, value in os.environ.items() if name != "NOTIFY_SOCKET"}
    listing = subprocess.run(command, env=environment, capture_output=True, text=True, check=True).stdout
    groups, members = {}, []
    for line in listing.splitlines():
        if line.startswith("@"):
            members = groups[line.strip()] = []
        elif line.startswith(" ") and not line.lstrip().startswith("#"):
            members.append(line.strip())
    return groups


def expand(names, groups):
    return {call for name in names for call in (expand(groups[name], groups) if name.startswith("@") else [name])}


class Comparison(ctypes.Structure):
    _fields_ = (
        ("argument", ctypes.c_uint),
        ("operator", ctypes.c_int),
        ("mask", ctypes.c_uint64),
        ("value", ctypes.c_uint64),
    )


def load_filter(default, action, rules):
    """Applies `action` to each rule (a system call with argument comparisons) and `default` to everything else."""
    seccomp = ctypes.CDLL("libseccomp.so.2")
    seccomp.seccomp_init.restype = ctypes.c_void_p
    context = ctypes.c_void_p(seccomp.seccomp_init(ctypes.c_uint32(default)))
    for name, *comparisons in rules:
        number = seccomp.seccomp_syscall_resolve_name(name.encode())
        if number < 0:  # The call belongs to another architecture.
            continue
        array = (Comparison * len(comparisons))(*comparisons)
        if status := seccomp.seccomp_rule_add_array(context, ctypes.c_uint32(action), number, len(array), array):
            raise OSError(-status, f"cannot add a seccomp rule for {name}")
    if status := seccomp.seccomp_load(context):
        raise OSError(-status, "cannot load the seccomp filter")


def restrict(unit):
    allowed = unit.allowed_system_calls()
    denied = []
    if families := [getattr(socket, name) for name in " ".join(unit.values("RestrictAddressFamilies")).split()]:
        others = set(ADDRESS_FAMILIES) - set(families)
        denied += [("socket", Comparison(0, MASKED_EQUAL, 0xFFFFFFFF, family)) for family in others]
    if unit.values("MemoryDenyWriteExecute") == ["yes"]:
        for call, protection in (("mmap", mmap.PROT_EXEC | mmap.PROT_WRITE), ("mprotect", mmap.PROT_EXEC)):
            denied.append((call, Comparison(2, MASKED_EQUAL, protection, protection)))
    load_filter(ALLOW, KILL_PROCESS, denied)
    if allowed is not None:
        load_filter(KILL_PROCESS, ALLOW, [(name,) for name in allowed])


def restricted_command(unit_path, *command):
    return [sys.executable, os.path.abspath(__file__), unit_path, *command]


if __name__ == "__main__":
    restrict(Unit(sys.argv[1]))
    os.execvp(sys.argv[2], sys.argv[2:])
