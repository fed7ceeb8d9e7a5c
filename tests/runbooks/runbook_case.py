"""Builds the manual's three-node cluster on machines in namespaces, and follows runbooks while an application runs.

A test takes every command from its page, in order, and replaces only placeholders such as DIR. No command is repeated.
Steps that a page gives in prose, such as "start the node", are performed by the test.
"""

import contextlib
import fcntl
import functools
import json
import os
import re
import sqlite3
import subprocess
import sys
import tempfile
import termios
import time
import unittest
from pathlib import Path

from pages import ROOT, SECTIONS

sys.path.append(str(ROOT / "tests" / "faults"))

from machines import Machines  # noqa: E402

PRIMARY = ("db1", "db2", "db3")
DATA, CONFIG = "/var/lib/annal", "/etc/annal/annald.conf"
PLACES = {"DIR": DATA, "annald.conf": CONFIG}
SETUP, ADMINISTRATOR = "deployment.md#Set up a three-node cluster", "authentication.md#The first administrator"
PASSWORD = "correct7horse"
WAIT_SECONDS = 180
SETTINGS = {
    "ANNAL_MAX_EVENT": "64K",  # small limits allow small segments, which a node fills with zeros when it starts
    "ANNAL_MAX_APPEND": "128K",
    "ANNAL_SEGMENT_BYTES": "3M",
    "ANNAL_DISK_FREE_BYTES": "16M",
    "ANNAL_ELECTION_TIMEOUT_MS": "2000",  # the test relays every packet, and may have to wait for the CPU
    "ANNAL_TIMEOUT_MS": "60000",
}
# Gives the CLI a timeout that suffices on a busy machine, unless the page states one.
PATIENT_CLI = 'annal() { [[ $* == *--timeout* ]] || set -- "$@" --timeout 2m; command annal "$@"; }\n'
FOLLOWED = {SETUP, ADMINISTRATOR}


def follows(*sections):
    """Passes a Runbook for each section to the test, which fails unless it runs all of their commands."""
    FOLLOWED.update(sections)

    def decorate(test):
        @functools.wraps(test)
        def run(self):
            runbooks = [Runbook(self, section) for section in sections]
            test(self, *runbooks)
            for runbook in runbooks:
                self.assertEqual(runbook.remaining, [], "the test did not run these commands")

        return run

    return decorate


class Runbook:
    def __init__(self, case, section):
        self.case = case
        self.remaining = list(SECTIONS[section])

    def take(self, placeholders=None):
        """Returns the next command's hosts, and its script with the placeholders replaced."""
        command = self.remaining.pop(0)
        script = command.script
        for name, value in (placeholders or {}).items():
            script = re.sub(rf"(?<!\w)(?<!\w/){re.escape(name)}(?!\w)", str(value), script)
        return command.hosts, script

    def step(self, placeholders=None, on=("db1",), **options):
        """Runs the next command on the hosts that the page names, or else on `on`. Returns the output."""
        hosts, script = self.take(placeholders)
        return "".join(self.case.shell(host, script, **options) for host in hosts or on)

    def finish(self, placeholders=None, **options):
        return "".join(self.step(placeholders, **options) for _ in list(self.remaining))


def rows(output):
    return [json.loads(line) for line in output.splitlines()]


def type_at_prompts(process, keyboard, terminal, text):
    """Types a line whenever the terminal hides its input and has none waiting."""
    while process.poll() is None:
        hidden = not termios.tcgetattr(terminal)[3] & termios.ECHO
        if hidden and not any(fcntl.ioctl(terminal, termios.FIONREAD, bytes(4))):
            os.write(keyboard, f"{text}\n".encode())
        time.sleep(0.02)


class RunbookCase(unittest.TestCase):
    others = ("db4",)
    maxDiff = None

    def setUp(self):
        self.directory = Path(self.enterContext(tempfile.TemporaryDirectory(prefix="annal-runbooks-")))
        self.machines = Machines(self.directory, (*PRIMARY, *self.others, "app"), SETTINGS)
        self.addCleanup(self.machines.close)
        self.variables = {}  # the operator's shell variables, on every host
        self.application = None
        self.addCleanup(self.kill_application)

    # ---- the operator ----

    def spawn(self, host, script, variables=None, **streams):
        environment = self.machines.environment | self.variables | (variables or {})
        return subprocess.Popen(self.machines.command(host, script), env=environment, text=True, **streams)

    def shell(self, host, script, code=0, typing=None):
        """Runs a script that must end with this exit code, keeps the variables that it sets, and returns its output."""
        names = re.findall(r"^(?:export )?([A-Z_]+)=", script, re.MULTILINE)
        keep = "".join(f'\nprintf %s "${name}" >{self.directory}/{name}' for name in names)
        keyboard, terminal = os.openpty()
        with tempfile.TemporaryFile("w+") as output, tempfile.TemporaryFile("w+") as errors:
            stdin = terminal if typing else subprocess.DEVNULL
            process = self.spawn(host, PATIENT_CLI + script + keep, stdin=stdin, stdout=output, stderr=errors)
            if typing:
                type_at_prompts(process, keyboard, terminal, typing)
            process.wait(WAIT_SECONDS * 2)
            os.close(keyboard)
            os.close(terminal)
            output.seek(0)
            errors.seek(0)
            printed, self.errors = output.read(), errors.read()
        if code is not None and process.returncode != code:
            self.fail(f"exit code {process.returncode} on {host}: {script}\n{printed}{self.errors}{self.logs()}")
        self.variables |= {name: (self.directory / name).read_text() for name in names}
        return printed

    def annal(self, arguments, **options):
        return rows(self.shell("app", f"annal {arguments}", **options))

    def logs(self):
        tails = {path: path.read_text().splitlines()[-12:] for path in sorted(self.directory.glob("*/*.log"))}
        return "".join(f"\n--- {path.parent.name}/{path.name}\n" + "\n".join(tail) for path, tail in tails.items())

    def until(self, condition):
        deadline = time.monotonic() + WAIT_SECONDS
        while not (found := condition()):
            if time.monotonic() > deadline or (self.application and self.application.poll() is not None):
                self.fail(f"the condition does not hold, or the application has failed{self.logs()}")
            time.sleep(0.1)
        return found

    def path(self, host, path):
        """Returns where the test finds a machine's file."""
        return self.directory / host / (re.sub("^/(var/)?", "", path) if path[0] == "/" else f"home/{path}")

    def configure(self, host, section, settings):
        """Sets values in a node's configuration file, and removes those that are None."""
        path = self.path(host, CONFIG)
        lines = [line for line in path.read_text().splitlines() if line.split(" =")[0] not in settings]
        lines += [f"[{section}]", *(f"{name} = {value}" for name, value in settings.items() if value is not None)]
        path.write_text("\n".join(lines) + "\n")

    def override(self, host, unit, line):
        """Does what `systemctl edit` does."""
        path = self.path(host, f"/etc/systemd/system/{unit}.service.d/override.conf")
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(f"[Service]\n{line}\n")

    def url(self, credentials=None, hosts=None):
        """Returns the operator's URL with other credentials or hosts."""
        parts = re.fullmatch(r"(\w+://)(.*@)?([^?]*)(.*)", self.variables["ANNAL_URL"])
        scheme, ours, listed, options = parts.groups("")
        listed = ",".join(f"{host}:7001" for host in hosts) if hosts else listed
        return f"{scheme}{f'{credentials}@' if credentials else ours}{listed}{options}"

    def token(self, name, grants):
        return self.annal(f"token make {name} {grants}")[0]["token"]

    def assert_rejected(self, url, reason):
        self.assertEqual(self.annal(f"read Order-1 --url '{url}'", code=None), [])
        self.assertIn(reason, self.errors)

    # ---- the cluster ----

    def deploy(self, edit=lambda host: None):
        """Follows the deployment page, after the installation. `edit` changes a configuration before its use."""
        setup = Runbook(self, SETUP)
        self.assertIn("make install", setup.take()[1])  # test_secure_hosts runs it
        setup.step()
        hosts, script = setup.take()
        *configuration, start = script.splitlines()
        for host in hosts:
            self.shell(host, "\n".join(configuration))
            edit(host)
            self.shell(host, start)
        setup.finish()

    def start_all(self, edit=lambda host: None):
        """Starts the secure cluster with its administrator, and the application with a token of its own."""
        self.deploy(edit)
        administrator = Runbook(self, ADMINISTRATOR)
        administrator.step(typing=PASSWORD)
        self.assertIn("checkout", administrator.finish({"PASSWORD": PASSWORD}))
        self.variables["ANNAL_URL"] = self.url(self.token("operator", "admin"))  # password checks are slow
        self.shop = self.token("shop", "'writer:*'")
        self.start_application()

    def status(self):
        return self.annal("status")[0]

    def prepare_new_node(self, host, node_id, first="1=db1:7101/db1:7001"):
        """Configures an empty node, as the first step of "Add a node" says."""
        self.shell(host, f"systemctl stop annald; rm -rf {DATA}")
        if not self.path(host, CONFIG).exists():
            self.shell("db1", f"scp {CONFIG} {host}:/etc/annal/; scp /etc/annal/cluster.key {host}:/etc/annal/")
            self.shell(host, f"sed -i '/-advertise/s/db1/{host}/' {CONFIG}; chown -R annal: /etc/annal")
        self.configure(host, "node", {"node-id": node_id})
        self.configure(host, "peer", {"initial-members": first})

    def add_node(self, host, node_id):
        self.shell(host, "systemctl start annald")
        Runbook(self, "membership.md#Add a node").step({"4": node_id, "db4": host}, on=[host])

    def replace_node(self, host, old_id, new_id):
        Runbook(self, "membership.md#Remove a node").step({"3": old_id})
        self.prepare_new_node(host, new_id)
        self.add_node(host, new_id)

    def restart_in_turn(self, edit=lambda host: None):
        leader = self.status()["leader_id"]
        for node_id in sorted((1, 2, 3), key=lambda one: one == leader):
            edit(f"db{node_id}")
            Runbook(self, "upgrades.md#Rolling restart or upgrade").finish({"ID": node_id}, on=[f"db{node_id}"])
            self.await_orders()

    # ---- the application ----

    def start_application(self, options="", url=None):
        url = url or self.url(self.shop)
        variables = {
            "ANNAL_URL": f"{url}{'&' if '?' in url else '?'}timeout_ms={WAIT_SECONDS * 1000}",
            "PYTHONPATH": str(ROOT / "client" / "python"),
        }
        script = f"exec {sys.executable} -B {Path(__file__).with_name('application.py')} {options}"
        with open(self.directory / "app" / "application.log", "a") as log:
            pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
            self.application = self.spawn("app", script, variables, stderr=log, **pipes)
        self.await_orders()

    def acknowledged(self):
        path = self.path("app", "acknowledged")
        return path.stat().st_size if path.exists() else 0

    def await_orders(self):
        wanted = self.acknowledged() + 5
        self.until(lambda: self.acknowledged() >= wanted)

    def stop_writer(self):
        print(file=self.application.stdin, flush=True)
        if not self.application.stdout.readline():
            self.fail(f"the application has failed{self.logs()}")

    def stop_consumers(self):
        application, self.application = self.application, None
        application.communicate("\n", WAIT_SECONDS)
        self.assertEqual(application.returncode, 0, self.logs())

    def stop_application(self):
        self.stop_writer()
        self.stop_consumers()

    def kill_application(self):
        if self.application:
            self.application.kill()
            self.application.communicate()
            self.application = None

    def amounts(self, category):
        """Returns the amounts in a category's events, in log order."""
        return [event["data"]["amount"] for event in self.annal(f"read --all --category {category} --linearizable")]

    def modeled(self):
        with contextlib.closing(sqlite3.connect(self.path("app", "payments.db"), timeout=WAIT_SECONDS)) as database:
            if not database.execute("SELECT name FROM sqlite_master WHERE name = 'paid'").fetchall():
                return []
            return [amount for (amount,) in database.execute("SELECT amount FROM paid ORDER BY position")]

    def check_totals(self, voters=(1, 2, 3), standbys=()):
        """Checks that each acknowledged order was stored, modeled and shipped exactly once, and that members agree."""
        self.await_orders()
        self.stop_writer()
        orders = list(range(1, self.acknowledged() + 1))
        self.assertEqual(self.amounts("Order"), orders)
        self.until(lambda: orders[-1] in self.modeled())
        self.until(lambda: set(self.amounts("Shipment")) >= set(orders))
        self.stop_consumers()
        self.assertEqual(self.modeled(), orders)
        by_stream = functools.partial(sorted, key=lambda amount: amount % 3)
        self.assertEqual(by_stream(self.amounts("Shipment")), by_stream(orders))

        members = self.status()["nodes"]
        roles = dict.fromkeys(voters, "voter") | dict.fromkeys(standbys, "standby")
        self.assertEqual({member["id"]: member["member"] for member in members}, roles)
        (digest,) = self.annal("digest")
        for member in members:
            self.annal(f"ready --node {member['id']}")
            url = re.sub(r"\w+:7001(,\w+:7001)*", member["address"], self.url())
            url += f"{'&' if '?' in url else '?'}follow=off&read_from=any"
            (own,) = self.annal(f"digest --position {digest['position']} --url '{url}'")
            self.assertEqual(own["hash"], digest["hash"])
