"""`annal preload` creates a secure cluster whose imported events keep their timestamps."""

import contextlib
import json
import os
import re
import shutil
import signal
import socket
import subprocess
import unittest

from cluster import program
from test_login import LoginCase
from test_tool import DONE, INTERRUPTED, REFUSED, USAGE, Tool

LINE = {"stream": "Order-1", "type": "T", "version": 7, "created": "2020-01-01T00:00:00.000000Z"}


class PreloadTest(Tool, LoginCase):
    nodes = 1

    def setUp(self):
        super().setUp()
        self.first, self.work = self.cluster[1], self.folder()
        self.first.stop()
        shutil.rmtree(self.first.data)
        self.preload = ["preload", "--data", self.first.data, "--work-dir", self.work]
        self.importing = [program("annal"), "import", self.file(json.dumps(LINE))]

    def assert_has_history(self):
        self.assertEqual(os.listdir(self.work), [])
        self.cluster.start()
        self.wait_audit("login", b"OK")
        stored = self.good("read", "Order-1").json()
        self.assertEqual({name: stored[name] for name in LINE}, LINE)

    def assert_nothing_is_left(self):
        self.assertEqual((os.path.exists(self.first.data), os.listdir(self.work)), (False, []))

    def start_script(self, script):
        """Returns the running command, in its own process group, and the address of its temporary node."""
        command = [program("annal"), *self.preload, "--config", self.first.conf, "--", "sh", "-c", script]
        process = subprocess.Popen(command, stdout=subprocess.PIPE, text=True, start_new_session=True)
        self.enterContext(process)
        self.addCleanup(process.kill)
        host, port = process.stdout.readline().strip().removeprefix("annal://").split(":")
        return process, (host, int(port))

    def test_the_history_keeps_its_timestamps(self):
        self.good(*self.preload, "--config", self.first.conf, "--", *self.importing)
        self.assert_has_history()

    def test_a_node_that_cannot_identify_its_own_user_does_not_start(self):
        hide = 'mount -t tmpfs none /proc/$$/net && exec "$@"'
        without_tables = ["unshare", "--map-root-user", "--mount", "sh", "-c", hide, "sh"]
        if subprocess.run([*without_tables, "true"], capture_output=True, check=False).returncode != 0:
            self.skipTest("this user cannot create a mount namespace")
        node = [program("annald"), "--config", self.first.conf, "--same-user-only=yes"]
        done = subprocess.run([*without_tables, *node], capture_output=True, text=True, timeout=120, check=False)
        self.assertEqual((done.returncode != 0, "/proc/net/tcp" in done.stderr), (True, True), done.stderr)

    @unittest.skipUnless(os.geteuid() == 0, "only root can connect as another user")
    def test_the_temporary_node_serves_only_its_own_user(self):
        process, (host, port) = self.start_script('echo "$ANNAL_URL"; exec sleep 600')

        def is_served(user, family):
            try:
                os.seteuid(user)  # a socket belongs to the user that creates it
                client = socket.socket(family)
            finally:
                os.seteuid(0)
            with client, contextlib.suppress(ConnectionError):
                client.settimeout(60)
                client.connect((host if family == socket.AF_INET else f"::ffff:{host}", port))
                client.sendall(b"GET /metrics HTTP/1.1\r\nHost: localhost\r\n\r\n")
                return client.recv(4) == b"HTTP"
            return False

        for family in [socket.AF_INET, *[socket.AF_INET6] * os.path.exists("/proc/net/tcp6")]:
            self.assertEqual((is_served(0, family), is_served(65534, family)), (True, False), family)
        process.terminate()
        process.wait(60)

    def test_a_failed_import_creates_nothing(self):
        for command in ([program("annal"), "import", self.file("{}")], [os.path.join(self.work, "absent")]):
            self.bad(REFUSED, "was not created", *self.preload, "--config", self.first.conf, "--", *command)
            self.assert_nothing_is_left()

    def test_a_volume_may_have_hidden_entries(self):
        os.makedirs(os.path.join(self.first.data, ".snapshot"))
        self.good(*self.preload, "--config", self.first.conf, "--", *self.importing)
        self.assertGreater(set(os.listdir(self.first.data)), {".snapshot"})

    def test_a_mistake_is_found_before_the_import(self):
        witness = os.path.join(self.work, "started")
        wrong = self.file("[node]\ncolor = red\n", "annald.conf")
        self.bad(USAGE, "color", *self.preload, "--config", wrong, "--", "touch", witness)
        self.bad(USAGE, "with a cluster key", *self.preload, "--", "touch", witness)
        self.assert_nothing_is_left()
        os.makedirs(os.path.join(self.first.data, "other"))
        self.bad(USAGE, "not an empty directory", *self.preload, "--", "touch", witness)
        self.assertEqual((os.listdir(self.first.data), os.listdir(self.work)), (["other"], []))

    def test_an_importer_can_finish_its_work_after_ctrl_c(self):
        script = f"trap 'exec {' '.join(self.importing)}' INT; echo $ANNAL_URL; while :; do sleep 0.1; done"
        process, _ = self.start_script(script)
        os.killpg(process.pid, signal.SIGINT)
        self.assertEqual(process.wait(120), DONE)
        self.assert_has_history()

    def test_a_terminated_command_leaves_no_node_and_no_files(self):
        self.addCleanup(signal.signal, signal.SIGHUP, signal.signal(signal.SIGHUP, signal.SIG_DFL))  # under nohup
        for number in (signal.SIGTERM, signal.SIGHUP):
            process, address = self.start_script("echo $ANNAL_URL; exec sleep 600")
            process.send_signal(number)
            self.assertEqual(process.wait(120), INTERRUPTED)
            self.assert_nothing_is_left()
            self.assertRaises(ConnectionRefusedError, socket.create_connection, address)

    def tagging(self, *options, values=(1, 2)):
        """Returns the arguments that import one event for each customer, and tag it."""
        self.rules = self.file('[{"field": "data.customer", "prefix": "customer:"}]', "rules.json")
        lines = [json.dumps({"stream": "Order-1", "type": "T", "data": {"customer": each}}) for each in values]
        importing = [program("annal"), "import", self.file("\n".join(lines))]
        return [*self.preload, "--tags", self.rules, *options, "--", *importing]

    def assert_tags(self, *expected):
        self.cluster.start()
        self.assertEqual([each.get("tags", []) for each in self.good("read", "Order-1").lines()], list(expected))

    def test_the_history_gets_tags(self):
        self.good(*self.tagging("--config", self.first.conf, "--allow-missed", values=(1, None, "b")))
        self.assertEqual(os.listdir(self.work), [])
        self.assert_tags(["customer:1"], [], ["customer:b"])

    def test_a_dry_run_reports_the_rules_and_needs_no_cluster_key(self):
        self.assertIn("rule 1 (data.customer): 2 tagged", self.good(*self.tagging("--dry-run")).out)
        self.bad(REFUSED, "rule 1 misses", *self.tagging("--dry-run", values=(1, None)))
        self.assert_nothing_is_left()

    def test_a_missed_event_does_not_cost_the_import(self):
        failed = self.bad(REFUSED, "rule 1 misses", *self.tagging("--config", self.first.conf, values=(1, None)))
        self.assertFalse(os.path.exists(self.first.data))
        (kept,) = re.findall(r"kept in (\S+\.annal)", failed.err)
        options = ["--data", self.first.data, "--config", self.first.conf, "--tags", self.rules, "--allow-missed"]
        subprocess.run([program("annald"), "restore", kept, *options], capture_output=True, check=True)
        self.assert_tags(["customer:1"], [])

    def test_bad_rules_are_found_before_the_import(self):
        command = ["--", "touch", os.path.join(self.work, "started")]
        self.bad(USAGE, "rule 1", *self.preload, "--tags", self.file('[{"field": "id"}]'), *command)
        self.bad(USAGE, "regular file", *self.preload, "--tags", "/dev/stdin", *command)
        self.bad(USAGE, "requires --tags", *self.preload, "--allow-missed", *command)
        self.assert_nothing_is_left()

    def configure(self, text):
        with open(self.first.conf, "a", encoding="utf-8") as conf:
            conf.write(f"\n{text}\n")

    def test_the_temporary_node_leaves_out_the_providers(self):
        self.configure(f"[security]\nproviders-file = {self.file('{}')}")
        self.good(*self.preload, "--config", self.first.conf, "--", *self.importing)
        self.assertTrue(os.path.exists(self.first.data))

    def test_the_size_limits_apply_to_the_import(self):
        self.configure("[limits]\nmax-event = 1K")
        importing = [program("annal"), "import", self.file(json.dumps({**LINE, "data": "x" * 2000}))]
        self.bad(REFUSED, "1024", *self.preload, "--config", self.first.conf, "--", *importing)
        self.assert_nothing_is_left()
