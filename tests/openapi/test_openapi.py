"""A real node behaves as its /openapi.json says, and standard tools can use that description."""

import json
import os
import subprocess
import sys
import unittest

from cluster import ROOT, Cluster
from conformance import API, DESCRIPTION, METHODS, mismatches
from http_client import HttpConnection, both_versions, http1_only
from openapi_spec_validator import validate
from test_http import get, post

HERE = os.path.dirname(os.path.abspath(__file__))
# They need a second node, and return an empty object.
WITHOUT_EXAMPLE = {"cluster_add", "cluster_move", "cluster_remove"}


def example_of(method):
    return METHODS[method]["requestBody"]["content"]["application/json"]["example"]


@both_versions
class OpenApiTest(unittest.TestCase):
    def start_node(self, *settings, secure=False):
        self.cluster = Cluster(1, settings, secure=secure)
        self.addCleanup(self.cluster.close)
        self.node = self.cluster.start()[1]
        self.url = f"http://{self.node.address}"

    def run_tool(self, *command, **environment):
        """Runs it in the test's directory, where it may leave caches."""
        done = subprocess.run(command, cwd=self.cluster.parent, env=os.environ | environment, check=False)
        self.assertEqual(done.returncode, 0, command[0])

    def test_the_node_serves_a_valid_description(self):
        self.start_node()
        status, text = get(self.node.address, "/openapi.json")
        self.assertEqual((status, json.loads(text)), (200, DESCRIPTION))
        validate(DESCRIPTION)

    def test_the_examples_succeed_in_order(self):
        self.start_node()
        for method in METHODS:
            if method in WITHOUT_EXAMPLE:
                continue
            with self.subTest(method):
                params = example_of(method) | {"timeout_ms": 60000}
                if "path" in params:
                    params["path"] = os.path.join(self.cluster.parent, "backup.annal")
                if method == "tag_stop":  # the example of tag_keep is a dry run
                    self.node.call("tag_keep", {"rules": example_of("tag_keep")["rules"]})
                status, body = post(self.node.address, method, params)
                self.assertEqual((status, mismatches(method, status, body)), (200, []), body)

    def test_a_blank_body_has_no_parameters(self):
        self.start_node()
        for body, status in ((b"", 200), (b" \t\r\n", 200), (b"\xef\xbb\xbf\n", 200), (b"\tx", 400), (b"\f", 400)):
            connection = HttpConnection(self.node.address)
            self.addCleanup(connection.close)
            connection.request("POST", "/v1/ping", body, {"Content-Type": "application/json"})
            self.assertEqual(connection.getresponse().status, status, body)

    @http1_only
    def test_no_method_is_described_as_accepting_a_misspelled_parameter(self):
        for method, operation in METHODS.items():
            schema = API.resolve(operation["requestBody"]["content"]["application/json"]["schema"])
            self.assertIs(schema.get("additionalProperties"), False, method)

    def test_each_method_requires_its_grant(self):
        self.start_node(secure=True)
        connection = HttpConnection(self.node.address, certificate=self.cluster.key)
        self.addCleanup(connection.close)
        token = self.node.call("token_make", {"token": "nothing", "grants": []})["token"]
        for method, operation in METHODS.items():
            for headers, denied in (({}, 401), ({"Authorization": f"Bearer {token}"}, 403)):
                with self.subTest(method=method, denied=denied):
                    params = {} if method in WITHOUT_EXAMPLE else example_of(method)
                    connection.request("POST", f"/v1/{method}", json.dumps(params), headers)
                    response = connection.getresponse()
                    body = json.load(response)
                    self.assertEqual(response.status, denied if operation["x-grant"] else 200, body)
                    self.assertEqual(mismatches(method, response.status, body), [])
                    if response.status == 403:
                        self.assertEqual(body["needs"], operation["x-grant"])

    @http1_only
    def test_schemathesis_finds_no_mismatch(self):
        self.start_node("timeout-ms=200")
        self.run_tool(
            *("schemathesis", "--config-file", os.path.join(HERE, "schemathesis.toml")),
            *("run", f"{self.url}/openapi.json", "--phases", "examples,coverage,fuzzing"),
            *("--seed", os.environ.get("SEED", "1"), "--max-examples", os.environ.get("EXAMPLES_PER_METHOD", "50")),
            *("--exclude-path", "/v1/subscribe"),  # Its response never ends.
            *("--generation-database", "none", "--suppress-health-check", "all", "--request-timeout", "60"),
            "--continue-on-failure",
            PYTHONPATH=os.pathsep.join([HERE, os.path.join(ROOT, "docs")]),
            SCHEMATHESIS_HOOKS="hooks",
            OWN_CLIENT_ADDRESS=self.node.address,
            OWN_PEER_ADDRESS=self.node.peer_address,
            OWN_DIRECTORY=self.cluster.parent,
            NO_PROXY="127.0.0.1",
        )

    @http1_only
    def test_a_generated_client_appends_and_reads(self):
        self.start_node("timeout-ms=60000")
        self.run_tool(
            *("openapi-python-client", "generate", "--url", f"{self.url}/openapi.json"),
            *("--meta", "none", "--output-path", "annal_client", "--fail-on-warning"),
            NO_PROXY="127.0.0.1",
        )
        script = os.path.join(HERE, "use_generated_client.py")
        self.run_tool(sys.executable, script, self.url, PYTHONPATH=self.cluster.parent, NO_PROXY="127.0.0.1")


if __name__ == "__main__":
    unittest.main(verbosity=2)
