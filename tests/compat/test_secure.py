"""The users, tokens, limits and audit log that a release stored are in force on every node."""

from __future__ import annotations

import subprocess
import tempfile
from typing import Any

from nodes import BUILD, annal_rpc, digest_at, program
from reads import answer_of, holds
from release import Release, releases_with
from released_case import ReleasedCase
from secure import PASSWORD, audit_of, connect_as, use_token


class SecureTest(ReleasedCase):
    def test_accounts_keep_their_credentials_and_permissions(self) -> None:
        for release in releases_with("secure.json"):
            with self.subTest(release.name):
                self.check_cluster(release)

    def check_cluster(self, release: Release) -> None:
        about = release.read("secure.json")
        tokens = about["tokens"]
        cluster = release.unpack_cluster(tempfile.mkdtemp(dir=self.work), "secure.tar.zst")
        self.addCleanup(cluster.stop)
        subprocess.run([program("annald"), "--make-cluster-key", cluster.key], check=True, capture_output=True)
        cluster.secure = True
        cluster.start()
        bootstrap = cluster.token()
        use_token(cluster, tokens["admin"])
        for node in cluster.nodes.values():
            self.assertEqual(digest_at(node, about["position"]), about["hash"])
            for method, listing in about["listings"].items():
                self.assertTrue(holds(answer_of(listing), answer_of(node.call(method))), method)
            for name in ("shop", "expiring"):
                self.assert_writes_only_orders(node, token=tokens[name])
            for token in (tokens["revoked"], bootstrap):
                self.assert_error("UNAUTHENTICATED", connect_as, node, token=token)
            if "limited" in tokens:
                self.assert_limits_apply(node, tokens["limited"])
        self.assert_writes_only_orders(cluster[1], user="clerk", password=PASSWORD)
        self.assert_error("UNAUTHENTICATED", connect_as, cluster[2], user="clerk", password="previous password")
        self.assert_error("UNAUTHENTICATED", connect_as, cluster[3], user="deleted", password=PASSWORD)
        audit = audit_of(BUILD, cluster, tokens["admin"])
        self.assertTrue(holds(about["audit"], audit[: len(about["audit"])]), audit)
        cluster.stop()

    def assert_limits_apply(self, node: Any, token: str) -> None:
        """The token may have one connection and one subscription on each node."""
        with connect_as(node, token=token) as connection:
            self.assert_error("OVERLOADED", connect_as, node, token=token)
            connection.subscribe(stream="Order-1")
            self.assert_error("OVERLOADED", connection.subscribe, stream="Order-1")

    def assert_writes_only_orders(self, node: Any, **credentials: str) -> None:
        with connect_as(node, **credentials) as connection:
            appended = connection.call("append", {"stream": "Order-1", "events": [annal_rpc.event()]})
            self.assertGreater(appended["version"], 1)
            self.assert_error("ACCESS_DENIED", connection.call, "read_stream", {"stream": "Salary-1"})
