"""The operator procedures that sweep.py tests, and the data that they work on."""

import gzip
import json
import os
import re
import shutil
import signal
import subprocess
import threading
import time
from collections.abc import Callable
from typing import NamedTuple

from attempt import HANG_SECONDS, Process, wait_until
from node_work import Client, command_of, free_base_port, program

ANNAL, ANNALD = program("annal"), program("annald")
SECRET = "very-private-value"
OWNER = 65534 if os.geteuid() == 0 else os.geteuid()  # of a data directory; root must hand its files over
OLD_EXPORT = b"an earlier export\n" * 1000
SMALL = ["--segment-bytes", "3M", "--max-append", "512K", "--max-event", "256K"]
UPLOAD = '#!/bin/sh\nmkdir -p "remote/$ANNAL_BACKUP_ID" && cp "$1" "remote/$ANNAL_BACKUP_ID/"\n'


class Procedure(NamedTuple):
    """The command runs in a new directory, which the functions get. Its standard output is the file `output` there."""

    name: str
    command: list
    result: Callable  # describes what the user has afterward; it must equal the result of a run without a failure
    prepare: Callable = lambda here: None
    is_kept: Callable = lambda here, expected: True  # checks after a failure that nothing is lost
    remains: tuple = ()  # what the user is told to remove before repeating the command
    code: int = 0  # the right exit code; another one than 0 means that the command must refuse
    failure_codes: tuple = ()
    drive: Callable | None = None  # for a service: gets its process too, which is stopped afterward
    runs_alone: bool = False
    prints_result: bool = False  # so it must check the close of its standard output


def output_of(*command, check=False):
    done = subprocess.run([str(word) for word in command], capture_output=True, text=True, check=check)
    return done.returncode, done.stdout


def contents(directory):
    files = (path for path in directory.rglob("*") if path.is_file() and "lock" not in path.name)
    return {str(path.relative_to(directory)): hash(path.read_bytes()) for path in files}


def until_printed(text):
    return lambda here, process: wait_until(lambda: text in process.output(), HANG_SECONDS, text, process)


class Fixtures:
    """A running node, a stopped copy of it, and its backups from before and after an erasure."""

    def __init__(self, directory):
        self.directory, self.base, self.node = directory, free_base_port(), None
        self.url = f"annal://127.0.0.1:{self.base + 1}?timeout_ms=60000"
        self.turn = threading.Lock()

    def start(self):
        command = command_of(str(self.directory / "running"), self.base, {"cluster-name": "swept"})
        self.node = Process(command, None, None, self.directory)
        self.client = Client(self.node, f"127.0.0.1:{self.base + 1}", seconds=24 * 3600)
        level = self.client.call("hello")["max_level"]
        wait_until(lambda: self.client.call("cluster_status")["level"] == level, HANG_SECONDS, "the start")

    def annal(self, *words):
        return output_of(ANNAL, *words, "--url", self.url, check=True)[1]

    def back_up(self):
        work = self.directory / "follower"
        follower = Process([str(word) for word in self.follow("--upload", self.upload)], None, None, work, cwd=work)
        wait_until(lambda: "is current" in follower.output(), HANG_SECONDS, "the continuous backup")
        follower.end()
        self.annal("backup", "--to", self.directory / "nightly")
        time.sleep(1)  # a backup is named after its second

    def follow(self, *options):
        return [ANNAL, "backup", "--follow", "chain", "--every", "100ms", "--url", self.url, *options]

    @property
    def upload(self):
        return self.directory / "upload"

    def prepare(self, scratch, library):
        if self.node is not None:
            return
        for name in ("nightly", "follower"):
            (self.directory / name).mkdir(parents=True)
        self.upload.write_text(UPLOAD)
        self.upload.chmod(0o755)
        output_of(ANNALD, "--make-cluster-key", self.directory / "key", check=True)
        for name in ("one", "other"):
            output_of(ANNALD, "--make-certificate", self.directory / name, "localhost", check=True)
        self.start()
        self.client.append("Person-1", data=b"to be erased")
        self.client.append("Order-1", 100, data=SECRET.encode())
        self.annal("backup", self.directory / "old.annal")
        self.back_up()
        self.annal("erase", "Person-1", "--yes")
        self.client.append("Order-2", 50)
        self.back_up()
        (self.directory / "erasures").write_text(self.annal("erasures", "--export"))
        self.head = self.client.append("Order-3", 20)["position"]
        self.node.end()
        shutil.copytree(self.directory / "running", self.directory / "stopped")
        self.start()

    def wait_for_backups(self):
        wait_until(lambda: not self.client.call("stats")["backup_wanted"], HANG_SECONDS, "the end of a backup")

    def close(self):
        if self.node is not None:
            self.node.end()


def store_in(here):
    """Describes a data directory: its events, its position, its files and their owners, and its cluster's name."""
    data = here / "data"
    owners = {path.lstat().st_uid for path in [data, *data.rglob("*")] if path.exists()}
    code, report = output_of(ANNALD, "verify", data)
    if code != 0:
        return None
    names = sorted(path.name for path in data.iterdir())
    return re.findall(r"\d+ events|position \d+", report), owners, names, (data / "cluster").read_text()


def offline_procedures(fixed):
    def hand_over(here):
        for path in [here, *here.rglob("*")]:
            os.chown(path, OWNER, -1)

    def copy_node(here):
        shutil.copytree(fixed / "stopped", here / "data")
        hand_over(here)

    def copy_source(here):  # a restore locks its source
        shutil.copytree(fixed / "stopped", here / "source")
        hand_over(here)

    def copy_both(here):
        copy_source(here)
        copy_node(here)

    def is_unchanged(here, expected=None):
        return contents(here / "data") == contents(fixed / "stopped")

    def has_same_events(here, expected):
        return (store_in(here) or [None])[0] == expected[0]

    def is_unusable_or_complete(here, expected):
        return store_in(here) is None or has_same_events(here, expected)

    def restore(name, source, *options, prepare=hand_over):
        command = [ANNALD, "restore", source, "--data", "data", *SMALL, *options]
        return Procedure(name, command, store_in, prepare, is_unusable_or_complete, remains=("data",))

    def refused(procedure, prepare):
        return procedure._replace(prepare=prepare, result=is_unchanged, is_kept=is_unchanged, remains=(), code=3)

    def empty_newest(here):
        max(shutil.copytree(fixed / "nightly", here / "nightly").iterdir()).write_bytes(b"")

    def printed(here):
        return (here / "output").read_bytes()

    def has_key(here):
        return output_of(ANNALD, "--print-connection", "--data-dir", here, "--cluster-key-file", here / "key")[0] == 0

    def certificates(here):
        return [path.read_text().count("-----END") for path in sorted((here / "tls").iterdir())]

    old, chain, join = fixed / "old.annal", fixed / "follower/chain", ("--join", "--node-id", "4")
    members = ["--initial-members", "1=127.0.0.1:7101/127.0.0.1:7001", "--cluster-key-file", fixed / "key"]
    return [
        restore("restore", old),
        restore("restore-join", old, *join),
        restore("restore-copy", "source", *join, prepare=copy_source),
        restore("restore-chain", chain),
        restore("restore-until", chain, "--until", "101"),
        restore("restore-nightly", fixed / "nightly"),
        restore("restore-erasures", old, "--erasures", fixed / "erasures"),
        refused(restore("restore-occupied", old), copy_node),
        refused(restore("copy-occupied", "source", *join), copy_both),
        restore("restore-gap", "nightly")._replace(
            prepare=empty_newest, result=lambda here: not (here / "data").exists(), code=4
        ),
        Procedure("compact", [ANNALD, "compact", "data"], store_in, copy_node, has_same_events),
        Procedure("recover", [ANNALD, "recover", "--data", "data", "--accept-loss", *SMALL], store_in, copy_node),
        Procedure("find", [ANNALD, "verify", "data", "--find", SECRET], is_unchanged, copy_node, is_unchanged, code=6),
        Procedure("verify-chain", [ANNAL, "verify", chain], printed),
        Procedure("make-key", [ANNALD, "--make-cluster-key", "key"], has_key, remains=("key",)),
        Procedure("make-certificate", [ANNALD, "--make-certificate", "tls", "a"], certificates, remains=("tls",)),
        Procedure("connection", [ANNALD, "--print-connection", "--data-dir", fixed / "stopped", *members], printed),
    ]


def backup_procedures(fixtures):
    fixed, url = fixtures.directory, ("--url", fixtures.url)

    def reach(path):
        code, report = output_of(ANNAL, "verify", path)
        found = json.loads(report) if code == 0 else {}
        return found.get("position", found.get("until_position", 0))

    def is_current(path):
        return reach(path) >= fixtures.head

    def copy_nightly(here):
        shutil.copytree(fixed / "nightly", here / "nightly")

    def has_current(here):
        return any(map(is_current, (here / "nightly").iterdir()))

    def has_nightly(here, expected):
        time.sleep(1)  # the repetition needs another name
        return has_current(here) or contents(here / "nightly") == contents(fixed / "nightly")

    def copy_chain(here):
        for name in ("chain", "remote"):
            shutil.copytree(fixed / "follower" / name, here / name)

    def has_chain(here, expected):
        return reach(here / "chain") >= reach(fixed / "follower/chain")

    def remote_copies(here):
        copies = {path.name: is_current(path) for path in (here / "remote").iterdir()}
        return all(copies.values()) and copies

    # A service manager restarts a continuous backup after these codes.
    follow = Procedure(
        "follow", fixtures.follow(), lambda here: is_current(here / "chain"), failure_codes=(1, 3, 70)
    )._replace(drive=until_printed("is up to date"), runs_alone=True)
    upload = follow._replace(name="upload", command=fixtures.follow("--upload", fixtures.upload), result=remote_copies)
    return [
        Procedure(
            "backup",
            [ANNAL, "backup", "-", *url],
            lambda here: is_current(here / "output"),
            runs_alone=True,
            prints_result=True,
        ),
        Procedure(
            "backup-to", [ANNAL, "backup", "--to", "nightly", "--keep", "1", *url], has_current, copy_nightly
        )._replace(is_kept=has_nightly, runs_alone=True),
        follow,
        upload._replace(prepare=copy_chain, is_kept=has_chain, drive=until_printed("is current")),
    ]


def export_procedures(fixtures):
    def export(name, file, has_attribute=False):
        def prepare(here):
            (here / file).write_bytes(OLD_EXPORT)
            (here / file).chmod(0o640)
            if has_attribute:  # an ACL that gives user 1 read access
                acl = "02000000 01000600ffffffff 0200040001000000 04000400ffffffff 10000400ffffffff 20000000ffffffff"
                os.setxattr(here / file, "system.posix_acl_access", bytes.fromhex(acl))

        def result(here):
            data = (here / file).read_bytes()
            text = gzip.decompress(data) if data.startswith(b"\x1f\x8b") else data
            return hash(text), (here / file).stat().st_mode, os.listxattr(here / file)

        def is_kept(here, expected):
            return result(here) in (expected, (hash(OLD_EXPORT), *expected[1:]))

        return Procedure(name, [ANNAL, "export", file, "--url", fixtures.url], result, prepare, is_kept)

    def printing(name, *words):
        command = [ANNAL, *words, "--url", fixtures.url]
        return Procedure(name, command, lambda here: (here / "output").read_bytes(), prints_result=True)

    return [
        export("export", "events.ndjson"),
        export("export-gzip", "events.gz"),
        export("export-acl", "events.ndjson", has_attribute=True),
        printing("export-stdout", "export"),
        printing("read", "read", "Order-1"),
        printing("erasures", "erasures", "--export"),
    ]


def renewal_procedure(fixtures):
    fixed = fixtures.directory

    def has_reloaded(here):
        return "reloaded the key and certificates" in (here / "log").read_text()

    def renew(here, process):
        def reload():
            process.process.send_signal(signal.SIGHUP)
            time.sleep(0.05)
            return has_reloaded(here)

        if until_printed('msg="started"')(here, process):
            unused = {(fixed / name / "node.pem").read_bytes() for name in ("one", "other")}
            (here / "node.pem").write_bytes(min(unused - {(here / "node.pem").read_bytes()}))
            wait_until(reload, HANG_SECONDS, "the reload", process)

    def prepare(here):
        shutil.copy(fixed / "one/node.pem", here)

    command = command_of("data", fixtures.base + 1, {"cluster-key-file": fixed / "key", "tls-cert-file": "node.pem"})
    return Procedure("renewal", command, has_reloaded, prepare, drive=renew, runs_alone=True)


def procedures(fixtures):
    offline = offline_procedures(fixtures.directory)
    return [*offline, *backup_procedures(fixtures), *export_procedures(fixtures), renewal_procedure(fixtures)]
