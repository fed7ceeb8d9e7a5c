"""The operator's path from an overloaded node to the account that causes it."""

import json
import subprocess
from typing import Any

import idle_subscribers
from annal_rpc import Connection, RpcError
from case import OwnCase
from cluster import program
from http_client import Http


class AccountCase(OwnCase):
    def annal(self, *words: str) -> subprocess.CompletedProcess[str]:
        command = [program("annal"), *words, "--url", self.cluster.url()]
        return subprocess.run(command, capture_output=True, text=True, check=False)

    def rows(self, node: Any) -> dict[str, Any]:
        done = self.annal("stats", "--accounts", "--output", "json", "--timeout", "30s")
        self.assertEqual(done.returncode, 0, done.stderr)
        rows = json.loads(done.stdout)
        self.assertEqual({row["node"] for row in rows}, set(self.cluster.nodes))
        return {row["account"]: row for row in rows if row["node"] == node.number}


class SecureTest(AccountCase):
    nodes = 1
    secure = True
    settings = ("max-connections=12",)

    def make_token(self, name: str, grant: str) -> str:
        return self.annal("token", "make", name, grant, "--raw", "--timeout", "30s").stdout.strip()

    def authenticate(self, **hello: str) -> Any:
        connection = self.enterContext(Connection(self.cluster[1].address, certificate=self.cluster.key))
        connection.call("hello", hello)
        return connection

    def metrics(self, token: str) -> str:
        http = Http(self.cluster[1], token)
        self.addCleanup(http.close)
        http.send(http.head("/metrics", verb="GET"))
        return str(http.response()[1], "utf-8")

    def test_the_holder_of_all_connections_is_named_and_can_be_limited(self) -> None:
        node = self.cluster[1]
        batch, checkout = self.make_token("batch", "writer:*"), self.make_token("checkout", "writer:*")
        for subscribe in idle_subscribers.PROTOCOLS:
            self.enterContext(subscribe(node, "Order-1", batch))
        self.authenticate(token=batch, client="report").call("count", {"query": "all"})
        held = 4
        with self.assertRaises(RpcError):
            while held < 20:
                self.authenticate(token=batch, client="report")
                held += 1
        self.assertRegex(node.log_text(), f'account="token batch" holds={held} from=127.0.0.1 client="?report')

        row = self.rows(node)["token batch"]
        self.assertEqual((row["connections"], row["subscriptions"]), (held, 3))
        self.assertEqual((row["clients"][0]["client"], row["clients"][0]["connections"]), ("report", held - 3))
        for key in "requests", "request_bytes", "response_bytes", "read_us":
            self.assertGreater(row[key], 0, key)
        table = self.annal("stats", "--accounts", "--output", "table", "--timeout", "30s").stdout
        self.assertRegex(table, r"token batch .* 127.0.0.1 \(report\)")

        self.annal("limit", "put", "token", "batch", "--connections", "1", "--timeout", "30s").check_returncode()
        self.until(lambda: node.call("stats")["connections"] < 6)
        self.append(self.authenticate(token=checkout), "Order-1")

    def test_the_names_of_users_require_the_users_grant(self) -> None:
        password = "a long enough password"
        self.cluster[1].call("user_put", {"user": "anna", "password": password, "grants": ["reader:*"]})
        operator = self.make_token("prometheus", "operator")
        self.assert_error("ACCESS_DENIED", self.authenticate(user="anna", password=password), "account_stats")
        self.assertIn('annal_account_connections{account="anna"} 1\n', self.metrics(self.cluster.token()))
        metrics = self.metrics(operator)
        self.assertIn('annal_account_connections{account="(users)"} 1\n', metrics)
        self.assertIn('annal_account_connections{account="token prometheus"} 1\n', metrics)
        self.assertNotRegex(metrics + str(self.authenticate(token=operator).call("account_stats")), r"\banna\b")


class OpenTest(AccountCase):
    def test_all_nodes_are_listed_and_no_quorum_is_needed(self) -> None:
        node = self.cluster[1]
        with node.connect() as departed:
            for _ in range(200):
                departed.call("ping")
        self.connect(node).call("hello", {"client": "importer"})
        row = self.rows(node)["(anonymous)"]
        self.assertGreater(row["requests"], 200)
        self.assertIn("importer", [client["client"] for client in row["clients"]])

        self.cluster[2].kill()
        self.cluster[3].kill()
        done = self.annal("stats", "--accounts", "--output", "json", "--timeout", "3s")
        self.assertEqual((done.returncode, {row["node"] for row in json.loads(done.stdout)}), (3, {1}))
        self.assertIn("node 2", done.stderr)
