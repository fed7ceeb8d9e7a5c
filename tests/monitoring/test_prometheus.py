"""A real Prometheus scrapes a cluster: figures, alerts and the queries of the dashboard."""

import functools
import json
import math
import os
import re
import shutil
import subprocess
import tempfile
import time
import unittest
import urllib.parse
import urllib.request
from collections.abc import Callable
from typing import Any

from annal_rpc import Connection
from cluster import LONG_TIMEOUT, ROOT, Cluster, free_base_port
from cluster import program as program_of_annal

MONITORING = os.path.join(ROOT, "cluster", "monitoring")
PATIENCE_SECONDS = 120
# A leader that waits for the CPU of a busy machine must keep its role.
SETTINGS = ("election-timeout-ms=3000", LONG_TIMEOUT)
RATE_INTERVAL = "10m"  # includes the workload, however long the test takes
# What a figure of each unit can be in a small cluster that works for seconds: another scale is another unit.
MEASURES = {
    "s": (0, 600),
    "eps": (0.1, 10_000),
    "reqps": (0, 10_000),
    "percentunit": (0, 4),
    "bytes": (1 << 12, 1 << 50),
    "short": (0, 1000),
    "none": (0, 1),
}
# With such limits, each alert fires as soon as the figures are there that it looks at.
NO_LIMITS = {" for: .*": "", "(?<!==) > [0-9.]+( [*] 3600)?$": " >= 0", "< 0.15": "< 1", "< 14 [*] 86400": "< 1e10"}
NO_LIMITS |= {
    r"/ \((annal_disk_inodes) > 0\) < 0.05": r"<= \1",
    r"< time\(\)\)": "< 1e10)",
    r"1d:1m\]\)\) < 600": "1m:1s]))",
    r"(annal_tag_misses_total) > 0 unless": r"\1 unless",
}


def program(name: str) -> str:
    """Returns the path of the program: installed, or unpacked by tests/integration/unpack-server.sh."""
    return shutil.which(name) or os.path.join(ROOT, "build", "servers", "usr", "bin", name)


def wait_until(done: Callable[[], object], what: object) -> Any:
    """Returns the first true result. Every check must wait, because a slow scrape fails and hides the node's series."""
    deadline = time.monotonic() + PATIENCE_SECONDS
    while not (found := done()):
        if time.monotonic() > deadline:
            raise AssertionError(f"not within {PATIENCE_SECONDS} s: {what}")
        time.sleep(0.25)
    return found


class Prometheus:
    def __init__(self, targets: list[str], rules: str = "", **job: object) -> None:
        self.folder = tempfile.mkdtemp(prefix="annal-prometheus-")
        self.base_port = free_base_port()
        self.url = f"http://127.0.0.1:{self.base_port + 1}"
        config = os.path.join(self.folder, "prometheus.yml")
        settings = {  # YAML takes JSON
            "global": {"scrape_interval": "1s", "evaluation_interval": "1s"},
            "rule_files": [rules or os.path.join(MONITORING, "alerts.yml")],
            "scrape_configs": [{"job_name": "orders", "static_configs": [{"targets": targets}], **job}],
        }
        with open(config, "w", encoding="utf-8") as file:
            json.dump(settings, file)
        with open(os.path.join(self.folder, "log"), "wb") as log:
            self.process = subprocess.Popen(
                [
                    program("prometheus"),
                    f"--config.file={config}",
                    f"--storage.tsdb.path={self.folder}/data",
                    f"--web.listen-address={self.url.removeprefix('http://')}",
                ],
                stdout=log,
                stderr=log,
            )

    def close(self) -> None:
        self.process.kill()
        self.process.wait()
        shutil.rmtree(self.folder)

    def get(self, path: str, **parameters: str) -> Any:
        url = f"{self.url}/api/v1/{path}?{urllib.parse.urlencode(parameters)}"
        try:
            with urllib.request.urlopen(url, timeout=PATIENCE_SECONDS) as answer:
                return json.load(answer)["data"]
        except ConnectionError, urllib.error.URLError:
            return None

    def query(self, expression: str) -> list[dict[str, Any]]:
        found = self.get("query", query=expression)
        return found["result"] if found else []

    def firing(self) -> set[str]:
        return {alert["labels"]["alertname"] for alert in self.get("alerts")["alerts"] if alert["state"] == "firing"}

    def wait_for_alerts(self, names: set[str]) -> None:
        """Waits until exactly these alerts fire."""
        differing: set[str] = set()

        def matches() -> bool:
            differing.clear()
            differing.update(self.firing() ^ names)
            return not differing

        wait_until(lambda: self.get("alerts") and matches(), differing)


def alerts() -> tuple[str, set[str]]:
    """The rules, and their names."""
    with open(os.path.join(MONITORING, "alerts.yml"), encoding="utf-8") as file:
        text = file.read()
    return text, set(re.findall("- alert: (.*)", text))


def park_one(connection: Connection, **options: int) -> None:
    """Creates a group over all events, parks the first one, and acknowledges the second one."""
    group = {"group": "billing", "timeout_ms": 30_000}
    connection.call("group_put", {**group, "query": "all", "key": "none", **options})
    first, second = connection.call("group_fetch", {**group, "lease": "a", "limit": 2})["events"]
    failed = [{"position": first[0], "park": True}]
    connection.call("group_ack", {**group, "lease": "a", "positions": [second[0]], "failed": failed})


class RulesTest(unittest.TestCase):
    def test_each_alert_fires_when_its_cause_is_there(self) -> None:
        tests = ""
        for name in ("alerts_test.yml", "alerts_of_days_test.yml"):
            path = os.path.join(os.path.dirname(__file__), name)
            command = [program("promtool"), "test", "rules", path]
            tried = subprocess.run(command, capture_output=True, text=True, timeout=600)
            self.assertEqual(tried.returncode, 0, tried.stdout + tried.stderr)
            with open(path, encoding="utf-8") as file:
                tests += file.read()
        self.assertEqual([name for name in alerts()[1] if f"alertname: {name}\n" not in tests], [])


class ScrapeTest(unittest.TestCase):
    def setUp(self) -> None:
        self.cluster = Cluster(3, SETTINGS)
        self.addCleanup(self.cluster.close)
        self.cluster.start()
        self.prometheus = Prometheus([node.address for node in self.cluster.nodes.values()])
        self.addCleanup(self.prometheus.close)

    def work(self) -> None:
        with self.cluster.leader().connect() as connection:
            for number in range(200):
                connection.call("append", {"stream": "Order-1", "events": [{"type": "T", "data": b""}]})
                if number == 100:
                    connection.call("checkpoint_put", {"consumer": "mailer", "position": 50})
            park_one(connection)

    def test_figures_alerts_and_dashboard(self) -> None:
        prometheus = self.prometheus
        wait_until(lambda: len(prometheus.query("up == 1")) == 3, "all nodes are scraped")
        self.work()
        url = f"http://{self.cluster.leader().address}/metrics"
        answer = urllib.request.urlopen(url, timeout=PATIENCE_SECONDS).read()
        command = [program("promtool"), "check", "metrics"]
        checked = subprocess.run(command, input=answer, capture_output=True, timeout=PATIENCE_SECONDS)
        self.assertEqual((checked.returncode, checked.stderr), (0, b""))
        behind = 'annal_consumer_lag_positions{consumer="mailer"} > 100'
        wait_until(lambda: prometheus.query(behind), "the lag of a consumer")
        wait_until(lambda: len(prometheus.query("annal_is_leader == 1")) == 1, "one leader")
        rate = "rate(annal_group_acked_total[30s])"
        wait_until(lambda: len(prometheus.query(rate)) == 1, "two samples of the group, from the leader alone")
        self.ask_dashboard()
        prometheus.wait_for_alerts(set())
        leader = self.cluster.leader()
        first, second = (node for node in self.cluster.nodes.values() if node is not leader)
        first.kill()
        prometheus.wait_for_alerts({"AnnalNodeAway"})
        second.kill()
        wait_until(lambda: "AnnalNoLeader" in prometheus.firing(), "an alert, since no node knows a leader")
        leader.kill()
        wait_until(lambda: not prometheus.query("up == 1"), "no node answers")
        time.sleep(3)
        self.assertIn("AnnalNoLeader", prometheus.firing())

    def ask_dashboard(self) -> None:
        with open(os.path.join(MONITORING, "dashboard.json"), encoding="utf-8") as file:
            panels = json.load(file)["panels"]
        self.assertGreater(len(panels), 8)
        for panel in panels:
            least, most = MEASURES[panel["fieldConfig"]["defaults"]["unit"]]
            for target in panel["targets"]:
                expression = target["expr"].replace("$job", "orders").replace("$__rate_interval", RATE_INTERVAL)
                with self.subTest(panel=panel["title"], expression=expression):
                    found = self.prometheus.query(expression)
                    if not found and "errors_total" not in expression:  # it is empty without errors
                        found = wait_until(functools.partial(self.prometheus.query, expression), "a result")
                    for value in (float(one["value"][1]) for one in found):
                        is_idle_group = 0 <= value < least and "annal_group_" in expression
                        self.assertTrue(math.isnan(value) or is_idle_group or least <= value <= most, value)


class EncryptedTest(unittest.TestCase):
    """As docs/operations/monitoring.md says how to scrape an encrypted cluster; and each alert finds its figures."""

    def setUp(self) -> None:
        self.cluster = Cluster(3, SETTINGS, secure=True)
        self.addCleanup(self.cluster.close)
        self.cluster.start()

    def tool(self, *command: str) -> str:
        return subprocess.run(
            [program_of_annal("annal"), "--url", self.cluster.url() + "&timeout_ms=60000", *command],
            check=True,
            capture_output=True,
            text=True,
        ).stdout

    def test_each_alert_finds_its_figures(self) -> None:
        rules, names = alerts()
        for limit, none in NO_LIMITS.items():
            rules = re.sub(limit, none, rules, flags=re.MULTILINE)
        path = os.path.join(self.cluster.parent, "rules.yml")
        certificate = os.path.join(self.cluster.parent, "annal.pem")
        with open(path, "w", encoding="utf-8") as file:
            file.write(rules)
        subprocess.run(["openssl", "x509", "-in", self.cluster.key, "-out", certificate], check=True)
        token = json.loads(self.tool("token", "make", "prometheus", "operator", "--expires", "90d"))["token"]
        prometheus = Prometheus(
            [node.address for node in self.cluster.nodes.values()],
            rules=path,
            scheme="https",
            authorization={"credentials": token},
            tls_config={"ca_file": certificate, "server_name": "annal.cluster"},
        )
        self.addCleanup(prometheus.close)
        self.tool("append", "Order-1", "--type", "OrderPlaced")
        self.tool("append", "Order-1", "--type", "OrderPaid")
        self.tool("append", "Reminder-1", "--type", "annal.TimerSet", "--tag", "annal.due:2020-03-01T09:00:00Z")
        self.tool("checkpoint", "put", "mailer", "1")
        with self.cluster.leader().connect() as connection:
            park_one(connection, max_parked=1)
        known = names - {"AnnalNoLeader", "AnnalBackupOld", "AnnalBackupBehind"}
        prometheus.wait_for_alerts(known)
        self.tool("backup", os.path.join(self.cluster.parent, "backup.annal"))
        cluster_id = self.cluster[1].call("hello")["cluster_id"]
        self.cluster[1].call("backup_read", {"after": 0, "cluster_id": cluster_id, "confirm": True})
        self.tool("checkpoint", "delete", "mailer")
        self.cluster.leader().call("group_delete", {"group": "billing"})
        known -= {"AnnalBackupMissing", "AnnalConsumerBehind", *(name for name in names if "Group" in name)}
        known |= {"AnnalBackupOld", "AnnalBackupBehind"}
        prometheus.wait_for_alerts(known)


if __name__ == "__main__":
    unittest.main()
