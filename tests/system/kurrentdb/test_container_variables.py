"""What annald does in the image (ANNAL_CONTAINER=yes): KurrentDB's variables, and the health check."""

import json
import re
import subprocess
import tempfile
import time
import unittest
from pathlib import Path

from annal_rpc import Connection
from cluster import SMALL_SEGMENTS, Cluster, free_base_port, program

WAIT_SECONDS = 120


class ContainerVariablesTest(unittest.TestCase):
    def setUp(self):
        self.work = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.base = free_base_port()
        self.port = self.base + 1
        self.flags = [f"--{setting}" for setting in SMALL_SEGMENTS]
        self.flags += [f"--data-dir={self.work}/data", f"--peer-listen=127.0.0.1:{self.base + 101}"]
        self.listen = {"ANNAL_CLIENT_LISTEN": f"127.0.0.1:{self.port}"}
        self.container = {"ANNAL_CONTAINER": "yes", "TMPDIR": str(self.work)}

    def annald(self, variables, *flags):
        command, variables = [program("annald"), *self.flags, *flags], self.container | variables
        return subprocess.run(command, env=variables, capture_output=True, text=True, timeout=WAIT_SECONDS, check=False)

    def start(self, variables):
        variables = {**self.container, "ANNAL_LOG_FORMAT": "json", **variables}
        with open(self.work / "log", "w", encoding="utf-8") as log, open(self.work / "out", "wb") as out:
            command = [program("annald"), *self.flags]
            node = self.enterContext(subprocess.Popen(command, env=variables, stdout=out, stderr=log))
        self.addCleanup(node.kill)

    def wait_for_check(self, variables, condition=lambda result: result.returncode == 0):
        deadline = time.monotonic() + WAIT_SECONDS
        while not condition(result := self.annald(variables, "--check-ready")):
            self.assertLess(time.monotonic(), deadline, result.stderr + (self.work / "log").read_text())
            time.sleep(0.05)
        return result

    def reported(self):
        lines = map(json.loads, (self.work / "log").read_text().splitlines())
        return {line["name"] for line in lines if line["level"] == "warn" and "name" in line}

    def address(self, variables):
        return re.search("//([^?]*)", self.annald(variables, "--print-connection=kurrentdb").stdout)[1]

    def test_a_fixtures_variables_start_a_node_and_each_one_without_effect_is_reported(self):
        honored = {"INSECURE": "True", "CLUSTER_SIZE": "1", "NODE_IP": "127.0.0.1", "NODE_PORT": str(self.port)}
        honored |= {"START_STANDARD_PROJECTIONS": "true", "ALLOW_ANONYMOUS_STREAM_ACCESS": "true"}
        lacking = {"RUN_PROJECTIONS": "All", "ENABLE_ATOM_PUB_OVER_HTTP": "true", "MEM_DB": "true"}
        lacking |= {f"OPTION_{number}": "1" for number in range(20)}  # more than the log's rate limit
        variables = {f"KURRENTDB_{name}": value for name, value in (honored | lacking).items()}
        self.start(variables)
        self.wait_for_check(variables)
        with Connection(f"127.0.0.1:{self.port}") as connection:
            self.assertEqual(connection.call("hello")["node_id"], 1)
        self.assertEqual(self.reported(), {f"KURRENTDB_{name}" for name in lacking})

    def test_a_fixtures_flags_start_a_node_that_takes_writes_once_it_announces_itself(self):
        self.flags += ["--insecure", "--run-projections=All", "--ext-ip", "127.0.0.1", "--skip-db-verify"]
        self.flags += [f"--http-port={self.port}", "--log-level", "info"]
        self.start({"KURRENTDB_HTTP_PORT": "1"})
        deadline = time.monotonic() + WAIT_SECONDS
        while "IS LEADER... SPARTA!\n" not in (self.work / "out").read_text():
            self.assertLess(time.monotonic(), deadline, (self.work / "log").read_text())
            time.sleep(0.001)
        with Connection(f"127.0.0.1:{self.port}") as connection:
            self.assertEqual(connection.call("metadata_put", {"stream": "Order-1", "data": b"{}"})["version"], 1)
        self.assertEqual(self.reported(), {"KURRENTDB_RUN_PROJECTIONS", "KURRENTDB_SKIP_DB_VERIFY"})
        self.assertEqual((self.work / "out").read_text().count("SPARTA"), 1)

    def test_flags_that_cannot_be_honored_prevent_the_start(self):
        for flags, words in {
            ("--insecure=false",): "KURRENTDB_INSECURE",
            ("--insecure=maybe",): "expected true",
            ("--insecure", "--certificate-file", "node.crt"): "KURRENTDB_CERTIFICATE_FILE",
            ("--insecure", "--cluster-size=3"): "KURRENTDB_CLUSTER_SIZE",
            ("--mem-db",): "requires KURRENTDB_INSECURE",
            ("--cluster-key-fil=key",): "cluster-key-fil",
        }.items():
            with self.subTest(flags):
                result = self.annald(self.listen, *flags)
                self.assertEqual(result.returncode, 1)
                self.assertIn(words, result.stderr)

    def test_addresses_follow_the_variables_and_annals_own_settings_win(self):
        for expected, more in {
            "127.0.0.1:2113": {},
            "127.0.0.1:2114": {"EVENTSTORE_HTTP_PORT": "2114"},
            "127.0.0.1:2115": {"EVENTSTORE_INSECURE": '"true"', "KURRENTDB_NODE_PORT": "'2115'"},
            "[::1]:2113": {"EventStore__ExtIp": "::1"},
            "db.invalid:2113": {"KURRENTDB_ADVERTISE_HOST_TO_CLIENT_AS": "db.invalid"},
            "127.0.0.1:32113": {"KURRENTDB_ADVERTISE_NODE_PORT_TO_CLIENT_AS": "32113"},
            "127.0.0.1:8001": {"KURRENTDB_NODE_PORT": "2114", "ANNAL_CLIENT_LISTEN": "127.0.0.1:8001"},
            "127.0.0.1:7001": {"ANNAL_CONTAINER": "no"},
        }.items():
            self.assertEqual(self.address({"EVENTSTORE_INSECURE": "true", **more}), expected)

    def test_a_request_for_security_or_for_a_cluster_prevents_the_start(self):
        for name, value in {
            "EVENTSTORE_INSECURE": "false",
            "KURRENTDB_INSECURE": "maybe",
            "KURRENTDB_DEV": "true",
            "KURRENTDB_CERTIFICATE_FILE": "/certs/node.crt",
            "EVENTSTORE_TRUSTED_ROOT_CERTIFICATES_PATH": "/certs/ca",
            "KURRENTDB_DEFAULT_ADMIN_PASSWORD": "a-secret",
            "KURRENTDB_DEFAULT_OPS_PASSWORD": "0",
            "KURRENTDB_ALLOW_ANONYMOUS_STREAM_ACCESS": "false",
            "KURRENTDB_AUTHENTICATION_TYPE": "ldaps",
            "KurrentDB__Transform": "aes-gcm",
            "KurrentDB__EncryptionAtRest__Enabled": "true",
            "KURRENTDB_CONFIG": "/etc/kurrentdb/kurrentdb.conf",
            "KURRENTDB_CLUSTER_SIZE": "3",
            "KURRENTDB_DB": "/data",
        }.items():
            with self.subTest(name):
                result = self.annald({**self.listen, "KURRENTDB_INSECURE": "true", name: value})
                self.assertEqual(result.returncode, 1)
                self.assertIn(name, result.stderr)
                self.assertNotIn("a-secret", result.stderr)
                self.assertFalse((self.work / "data").exists())

    def test_a_malformed_address_is_reported_with_its_variable(self):
        for name, value in {
            "KURRENTDB_NODE_PORT": "65536",
            "EVENTSTORE_HTTP_PORT": "http",
            "KURRENTDB_ADVERTISE_NODE_PORT_TO_CLIENT_AS": "1:2",
            "KURRENTDB_NODE_IP": "a b",
            "KURRENTDB_ADVERTISE_HOST_TO_CLIENT_AS": "db/1",
        }.items():
            with self.subTest(name):
                result = self.annald({"KURRENTDB_INSECURE": "true", name: value}, "--print-connection=kurrentdb")
                self.assertEqual(result.returncode, 1)
                self.assertIn(name, result.stderr)

    def test_server_options_without_insecure_ask_for_kurrentdbs_secure_default(self):
        result = self.annald({**self.listen, "KURRENTDB_CLUSTER_SIZE": "1"})
        self.assertEqual(result.returncode, 1)
        self.assertIn("KURRENTDB_INSECURE", result.stderr)

    def test_variables_about_a_neighboring_kurrentdb_change_nothing(self):
        links = {"KURRENTDB_SERVICE_PORT_TLS": "2113", "EVENTSTORE_PORT_2113_TCP": "tcp://db.invalid:2113"}
        variables = {**links, "KURRENTDB_URL": "kurrentdb://db.invalid", "KURRENTDB_CERTIFICATE_FILE": ""}
        self.assertEqual(self.address(variables), "127.0.0.1:7001")
        self.start(variables | self.listen)
        self.wait_for_check(variables | self.listen)
        self.assertEqual(self.reported(), {"KURRENTDB_URL"})
        self.assertEqual((self.work / "out").read_text(), "")

    def test_the_health_check_fails_without_a_node_and_without_a_leader(self):
        self.assertEqual(self.annald(self.listen, "--check-ready").returncode, 1)
        members = ",".join(f"{n}=127.0.0.1:{self.base + 100 + n}/127.0.0.1:{self.base + n}" for n in (1, 2, 3))
        self.start({**self.listen, "ANNAL_INITIAL_MEMBERS": members})
        self.assertEqual(self.wait_for_check(self.listen, lambda result: "not ready" in result.stderr).returncode, 1)

    def test_the_health_check_finds_a_port_in_the_nodes_arguments(self):
        overridden = {"ANNAL_CLIENT_LISTEN": f"127.0.0.1:{self.base + 2}"}
        self.flags.append(f"--client-listen=127.0.0.1:{self.port}")
        self.start(overridden)
        self.wait_for_check(overridden)
        self.flags = []
        self.assertEqual(self.annald(overridden, "--check-ready").returncode, 0)
        self.assertEqual(self.annald({}, "--check-ready", f"--client-listen=127.0.0.1:{self.base + 2}").returncode, 1)

    def test_the_health_check_needs_no_credentials(self):
        subprocess.run([program("annald"), "--make-cluster-key", self.work / "key"], capture_output=True, check=True)
        self.start({**self.listen, "ANNAL_CLUSTER_KEY_FILE": str(self.work / "key")})
        self.assertEqual(self.wait_for_check(self.listen).stderr, "")

    def test_status_does_not_report_another_cluster_that_has_the_advertised_address(self):
        other = Cluster(1, SMALL_SEGMENTS)
        self.addCleanup(other.close)
        other.start()
        self.start({**self.listen, "ANNAL_CLIENT_ADVERTISE": other[1].address})
        self.wait_for_check(self.listen)
        command = [program("annal"), "status", "--timeout", "2m", "--url", f"127.0.0.1:{self.port}"]
        result = subprocess.run(command, capture_output=True, text=True, check=False)
        states = [node["state"] for node in json.loads(result.stdout)["nodes"]]
        self.assertEqual((result.returncode, states), (1, ["other-cluster"]))
