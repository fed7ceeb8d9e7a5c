"""Clients of a cluster with a key log in: what was made on one node counts on all, and after a restore."""

import json
import os
import re
import subprocess
import time

from annal_rpc import Connection, RpcError, event
from case import OwnCase
from cluster import ROOT as SOURCES
from cluster import SMALL_SEGMENTS, Cluster, free_base_port, program

ROOT = {"user": "root", "password": "correct horse"}


class LoginCase(OwnCase):
    nodes = 3

    def setUp(self):
        self.cluster = Cluster(self.nodes, SMALL_SEGMENTS, secure=True)
        self.addCleanup(self.cluster.close)
        self.cluster.start()

    def log_in(self, address, **secret):
        connection = Connection(address, certificate=self.cluster.key)
        self.addCleanup(connection.close)
        connection.call("hello", {**secret, "timeout_ms": 30000}, timeout=40)
        return connection

    def assert_code(self, code, connection, method, params=None):
        with self.assertRaises(RpcError) as caught:
            connection.call(method, params)
        self.assertEqual(caught.exception.code, code, caught.exception)

    def wait_refused(self, connection):
        deadline = time.monotonic() + 60
        while True:
            try:
                connection.call("count")
            except RpcError as error:
                self.assertEqual(error.code, "UNAUTHENTICATED")
                return
            self.assertLess(time.monotonic(), deadline, "the token still counts")
            time.sleep(0.02)

    def wait_audit(self, method, text):
        deadline = time.monotonic() + 60
        while time.monotonic() < deadline:
            try:
                entries = self.cluster.leader().call("read_stream", {"stream": "$audit", "limit": 1000})["events"]
            except RpcError:
                entries = []
            found = [entry for entry in entries if entry[5] == method and text in entry[6]]
            if found:
                return found
            time.sleep(0.1)
        self.fail("the audit does not tell it")


class FirstAdministratorTest(LoginCase):
    nodes = 1

    def test_the_commands_of_the_page_work_one_after_the_other(self):
        with open(os.path.join(SOURCES, "docs", "operations", "authentication.md"), encoding="utf-8") as page:
            section = page.read().split("## The first administrator")[1].split("\n## ")[0]
        commands = "".join(re.findall(r"^```\n(.*?)^```", section, re.MULTILINE | re.DOTALL))
        for shown, here in (
            ("annald --config /etc/annal/annald.conf --print-connection", f"echo '{self.cluster.url()}'"),
            ("annal user put anna admin", "annal user put anna admin --password - --timeout 30000 <<<'correct horse'"),
            ("anna:PASSWORD", "anna:correct%20horse"),
            ("annal token make", "annal token make --timeout 30000"),
        ):
            self.assertIn(shown, commands)
            commands = commands.replace(shown, here)
        path = os.path.dirname(program("annal")) + ":" + os.environ["PATH"]
        command = ["bash", "-ec", commands]
        done = subprocess.run(command, env={**os.environ, "PATH": path}, capture_output=True, text=True, timeout=90)
        self.assertEqual(done.returncode, 0, done.stderr)
        self.assertIn('"token":"checkout.', done.stdout)


class EveryNodeTest(LoginCase):
    def test_rights_are_the_same_on_every_node_and_on_one_that_joins(self):
        made = self.cluster.leader().call("token_make", {"token": "shop", "grants": ["writer:Order-*"]})
        self.cluster.wait_converged()
        node = self.cluster.add(4)
        join = {"id": 4, "peer_address": node.peer_address, "client_address": node.address, "timeout_ms": 60000}
        self.cluster.leader().call("cluster_add", join, timeout=70)
        self.cluster.wait_converged()
        clients = [self.log_in(node.address, token=made["token"]) for node in self.cluster.nodes.values()]
        for client in clients:
            self.append(client, "Order-1")
            self.assert_code("ACCESS_DENIED", client, "append", {"stream": "Account-1", "events": [event()]})
            self.assert_code("ACCESS_DENIED", client, "cluster_status")
        self.cluster.followers()[0].call("token_revoke", {"token": "shop"})
        for client in clients:
            self.wait_refused(client)

    def test_the_audit_names_who_asked_a_follower(self):
        follower = self.cluster.followers()[0]
        follower.call("user_put", {"user": "anna", "password": "correct horse", "grants": ["reader:*"]}, timeout=30)
        users = self.cluster.leader().call("user_list")["users"]
        self.assertEqual([(user["user"], user["made_by"]) for user in users], [("anna", "the first token")])
        self.wait_audit("user_put", b'"user": "anna"')

    def test_the_audit_knows_what_a_killed_node_saw_without_a_leader(self):
        alone = self.cluster.followers()[0]
        others = [node for node in self.cluster.nodes.values() if node is not alone]
        for node in others:
            node.kill()
        for attempt in range(3):
            with self.assertRaises(RpcError) as caught:
                self.log_in(alone.address, user=f"ghost-{attempt}", password="who knows")
            self.assertEqual(caught.exception.code, "NO_LEADER")
            time.sleep(0.4)
        alone.kill()
        self.assertGreater(os.path.getsize(os.path.join(alone.data, "audit")), 0)
        self.cluster.start()
        for attempt in range(3):
            self.assertEqual(len(self.wait_audit("login", b'"ghost-%d"' % attempt)), 1)
        deadline = time.monotonic() + 60
        while os.path.getsize(os.path.join(alone.data, "audit")) > 0:
            self.assertLess(time.monotonic(), deadline, "the file keeps what is stored")
            time.sleep(0.1)


class AuditBatchTest(LoginCase):
    def setUp(self):
        self.cluster = Cluster(3, ("segment-bytes=4M", "max-append=64K", "max-event=64K"), secure=True)
        self.addCleanup(self.cluster.close)
        self.cluster.start()

    def test_a_kept_batch_is_stored_after_max_message_was_lowered(self):
        """The node returns as a follower, so the batch exceeds its own limit and the leader's."""
        alone, *others = self.cluster.nodes.values()
        command = [program("annal"), "audit", "--url", self.cluster.url()]
        for node in others:
            node.stop()
        with Connection(alone.address, certificate=self.cluster.key) as stranger:
            for _ in range(15):
                self.assert_code("UNAUTHENTICATED", stranger, "erase", {"reason": "\1" * 2000})
        alone.stop()
        self.assertGreater(os.path.getsize(os.path.join(alone.data, "audit")), 150_000)
        for node in self.cluster.nodes.values():
            node.configure("limits", "max-message", "128K")
        for node in others:
            node.restart()
        self.cluster.wait_writable(others[0])
        alone.restart()
        self.until(lambda: subprocess.check_output(command).count(b'"erase"') == 15, "the entries were not stored")
        self.assertEqual(len(subprocess.check_output([*command, "--limit", "12"]).splitlines()), 12)  # three pages
        self.assertEqual(alone.call("hello")["limits"]["max_message"], 128 * 1024)


class ToolTest(LoginCase):
    def run_tool(self, token, *words):
        url = self.cluster.url().replace(self.cluster.token(), token)
        command = [program("annal"), *words, "--url", url, "--timeout", "30000"]
        return subprocess.run(command, capture_output=True, text=True, timeout=90)

    def token_for(self, name, *grants):
        return self.cluster.leader().call("token_make", {"token": name, "grants": list(grants)}, timeout=30)["token"]

    def test_an_operator_can_do_what_the_page_on_operating_says(self):
        token = self.token_for("ops", "operator")
        backup = os.path.join(self.cluster.folder, "backup")
        self.cluster.wait_converged()
        for words in (["ready"], ["ready", "--write"], ["status"], ["stats"], ["cluster", "wait", "2"],
                      ["backup", backup], ["cluster", "transfer"]):  # fmt: skip
            done = self.run_tool(token, *words)
            self.assertEqual((done.returncode, done.stderr), (0, ""), words)
        self.wait_audit("cluster_transfer", b'"token ops"')
        audit = self.cluster.leader().call("read_stream", {"stream": "$audit", "limit": 1000})["events"]
        self.assertEqual([entry[6] for entry in audit if entry[5] == "refused"], [])

    def test_the_audit_says_who_did_what_to_streams(self):
        first = self.cluster.token()
        with self.cluster.leader().connect() as connection:
            for number in (1, 2):
                self.append(connection, f"Order-{number}", 3)
        done = [("stream", "truncate", "Order-1", "--before", "2"), ("stream", "delete", "Order-2"),
                ("stream", "undelete", "Order-2"), ("retention", "put", "Order-1", "--max-count", "9"),
                ("erase", "Order-1", "--versions", "2", "--yes"), ("stream", "tombstone", "Order-2")]  # fmt: skip
        for words in done:
            self.assertEqual(self.run_tool(first, *words).returncode, 0, words)
        self.wait_audit("stream_tombstone", b"Order-2")
        rows = [json.loads(line) for line in self.run_tool(first, "audit").stdout.splitlines()]
        for words in done:
            row = next(row for row in rows if row["what"] in ("_".join(words[:2]), words[0]))
            self.assertEqual((row["who"], row["outcome"]), ("the first token", "OK"), row)
            self.assertIn(row["about"]["stream"], words)
        # A rejected parameter that is too large to unpack a second time is left out.
        with self.cluster.leader().connect() as connection:
            self.assert_error("INVALID_ARGUMENT", connection, "erase", {"stream": "Long-1", "versions": [1] * 90_000})
        self.assertEqual(json.loads(self.wait_audit("erase", b"Long-1")[0][6])["about"], {"stream": "Long-1"})

    def test_who_may_read_a_part_is_told_that_it_is_one(self):
        first, token = self.cluster.token(), self.token_for("shop", "reader:Order-*")
        with self.cluster.leader().connect() as connection:
            self.append(connection, "Order-1", 1)
            self.append(connection, "Account-1", 1)
        self.cluster.wait_converged()
        for words in (["read", "--all"], ["count"], ["tail", "--all", "--limit", "1"]):
            done = self.run_tool(token, *words)
            self.assertEqual((done.returncode, "allowed to read all" in done.stderr), (0, True), (words, done.stderr))
            self.assertNotIn("Account-1", done.stdout)
            self.assertEqual(self.run_tool(first, *words).stderr, "", words)
        self.assertEqual(self.run_tool(token, "read", "--category", "Order").stderr, "")
        refused = self.run_tool(token, "export")
        self.assertEqual((refused.returncode, refused.stdout), (1, ""))

    def test_who_manages_users_reads_the_audit_and_no_events(self):
        token = self.token_for("manager", "users")
        deadline = time.monotonic() + 60
        while "token_make" not in self.run_tool(token, "audit").stdout:
            self.assertLess(time.monotonic(), deadline, "the audit does not tell it")
            time.sleep(0.1)
        self.assertIn("'read' for the stream 'Order-1'", self.run_tool(token, "read", "Order-1").stderr)


class RestoreTest(LoginCase):
    nodes = 1

    def start_restored(self, folder, port, *more):
        settings = {"data-dir": folder, "client-listen": f"127.0.0.1:{port}", "peer-listen": f"127.0.0.1:{port + 100}",
                    "cluster-key-file": self.cluster.key}  # fmt: skip
        flags = [part for name, value in settings.items() for part in (f"--{name}", value)]
        with open(os.path.join(self.cluster.folder, "restored.log"), "w", encoding="utf-8") as log:
            # In the test runner's session, the low-priority thread that hashes passwords can starve.
            node = subprocess.Popen([program("annald"), *flags, *more], stderr=log, start_new_session=True)
        self.addCleanup(node.wait)
        self.addCleanup(node.kill)
        while True:
            try:
                Connection(f"127.0.0.1:{port}", certificate=self.cluster.key).close()
                return node
            except OSError:
                time.sleep(0.05)

    def test_a_restore_keeps_users_and_the_first_token_can_be_had_again(self):
        first = self.cluster.token()
        self.cluster.leader().call("user_put", {**ROOT, "grants": ["admin"]}, timeout=30)
        root = self.log_in(self.cluster[1].address, **ROOT)
        backup, folder = (os.path.join(self.cluster.folder, name) for name in ("backup", "restored"))
        root.call("backup", {"path": backup, "timeout_ms": 60000}, timeout=70)
        subprocess.run([program("annald"), "restore", backup, "--data", folder], check=True, capture_output=True)
        port = free_base_port()
        address = f"127.0.0.1:{port}"
        node = self.start_restored(folder, port)
        self.log_in(address, **ROOT).call("user_list")
        with self.assertRaisesRegex(RpcError, "--reset-login"):
            self.log_in(address, token=first)
        node.terminate()
        node.wait()
        self.start_restored(folder, port, "--reset-login", "yes")
        self.log_in(address, token=first).call("user_list")
        url = f"annals://{first}@{address}?ca={self.cluster.key}"
        status = subprocess.run([program("annal"), "status", "--url", url, "--timeout=1m"], capture_output=True)
        self.assertIn(b"runs with reset-login", status.stderr)
        with Connection(address, certificate=self.cluster.key) as stranger:
            self.assertNotIn("reset_login", stranger.call("hello"))
        with open(os.path.join(self.cluster.folder, "restored.log"), encoding="utf-8") as log:
            self.assertIn("reset-login is set", log.read())
