"""No one gets in without a login, unless the operator has asked for that."""

import contextlib
import pathlib
import subprocess
import tempfile
import time

from annal_rpc import Connection, ConnectionLost, RpcError
from case import OwnCase
from cluster import program
from test_backup import USAGE


class OpenNodeTest(OwnCase):
    nodes = 1
    secure = True

    def assert_rejected(self, remedy, *flags):
        process = self.cluster[1].launch(*flags)
        self.addCleanup(process.kill)
        output = process.communicate(timeout=60)[0]
        self.assertEqual((process.returncode, remedy in output), (USAGE, True), output)

    def with_token(self, token):
        connection = self.enterContext(Connection(self.cluster[1].address, certificate=self.cluster.key))
        connection.call("hello", {"token": token})
        return connection

    def test_a_node_without_a_key_does_not_listen_on_a_network_address(self):
        self.cluster[1].stop()
        for setting in "client-listen", "peer-listen":
            self.assert_rejected("allow-plain = yes", "--cluster-key-file=", f"--{setting}=192.0.2.1:7001")

    def test_a_store_with_accounts_is_served_without_a_key_only_on_request(self):
        node = self.cluster[1]
        node.call("token_make", {"token": "reader", "grants": ["read:*"]})
        node.stop()
        for remedy in "allow-plain = yes", "the cluster's existing key":
            self.assert_rejected(remedy, "--cluster-key-file=")
        node.configure("security", "cluster-key-file", None)
        node.configure("security", "allow-plain", "yes")
        node.restart()
        with Connection(node.address) as connection:
            self.assertEqual([token["token"] for token in connection.call("token_list")["tokens"]], ["reader"])

    def test_status_names_a_node_that_has_a_key_but_requires_no_login(self):
        def warnings():
            command = [program("annal"), "status", "--url", self.cluster.url(), "--timeout=1m"]
            return subprocess.run(command, capture_output=True, text=True, check=True).stderr

        self.assertNotIn("allow-plain", warnings())
        self.cluster[1].configure("security", "allow-plain", "yes")
        self.cluster[1].restart()
        self.cluster.wait_writable()
        self.assertIn("node 1 has a cluster key but runs with allow-plain", warnings())

    def test_an_account_that_is_only_in_the_raft_log_counts_too(self):
        node = self.cluster[1]
        node.call("token_make", {"token": "reader", "grants": ["read:*"]})
        node.kill()
        self.assert_rejected("allow-plain = yes", "--cluster-key-file=")
        node.restart()
        self.cluster.wait_writable()
        self.assertEqual([token["token"] for token in node.call("token_list")["tokens"]], ["reader"])

    def test_two_simultaneous_removals_leave_one_administrator(self):
        survivor = "first"
        admin = self.with_token(self.cluster[1].call("token_make", {"token": survivor, "grants": ["admin"]})["token"])
        for name in map(str, range(10)):
            other = self.with_token(admin.call("token_make", {"token": name, "grants": ["admin"]})["token"])
            calls = [admin.begin("token_revoke", {"token": name}), other.begin("token_revoke", {"token": survivor})]
            for call in calls:
                with contextlib.suppress(RpcError, ConnectionLost):
                    call.wait()
            left = []
            for connection in admin, other:
                with contextlib.suppress(RpcError, ConnectionLost, OSError):
                    left.append((connection, connection.call("token_list")["tokens"]))
            self.assertEqual([len(tokens) for _, tokens in left], [1])
            admin, survivor = left[0][0], left[0][1][0]["token"]

    def test_a_key_that_all_users_can_read_is_rejected(self):
        node = self.cluster[1]
        directory = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory(dir="/tmp")))  # anyone can search /tmp
        key = pathlib.Path(self.cluster.key).copy_into(directory)
        key.chmod(0o644)
        node.configure("security", "cluster-key-file", str(key))
        node.restart()  # the directory is private
        self.cluster.wait_writable()
        directory.chmod(0o755)
        node.reload()
        self.until(lambda: "chmod o-r" in node.log_text())
        key.chmod(0o440)
        node.reload()
        self.until(lambda: "reloaded the key" in node.log_text())
        node.restart()
        node.stop()
        key.chmod(0o644)
        self.assert_rejected("chmod o-r")

    def test_the_last_administrator_cannot_be_removed(self):
        first = self.cluster[1].call("token_make", {"token": "first", "grants": ["admin"]})["token"]
        admin = self.with_token(first)
        self.assert_error("INVALID_ARGUMENT", admin, "token_revoke", {"token": "first"}, argument="token")
        admin.call("user_put", {"user": "anna", "password": "a password", "grants": ["admin"]})
        admin.call("token_revoke", {"token": "first"})
        with Connection(self.cluster[1].address, certificate=self.cluster.key) as anna:
            anna.call("hello", {"user": "anna", "password": "a password"})
            for method, more in ("user_delete", {}), ("user_put", {"grants": ["read:*"]}):
                self.assert_error("INVALID_ARGUMENT", anna, method, {"user": "anna", **more}, argument="user")
            anna.call("user_put", {"user": "anna", "grants": ["users"]})

    def test_the_bootstrap_token_stays_disabled_when_the_administrator_expires(self):
        node, day = self.cluster[1], 86400
        node.stop()
        self.cluster.shift_clocks(0)
        node.restart()
        self.cluster.wait_writable()
        bootstrap, expires = self.cluster.token(), time.time_ns() + day * 10**9
        admin = node.call("token_make", {"token": "admin", "grants": ["admin"], "expires": expires})["token"]
        self.with_token(admin)
        self.cluster.skip_wall_time(2 * day)

        def has_expired():
            with Connection(node.address, certificate=self.cluster.key) as connection:
                try:
                    connection.call("hello", {"token": admin})
                except RpcError as error:
                    return error.code == "UNAUTHENTICATED"
            return False

        self.until(has_expired)
        with Connection(node.address, certificate=self.cluster.key) as connection:
            self.assert_error("UNAUTHENTICATED", connection, "hello", {"token": bootstrap})
