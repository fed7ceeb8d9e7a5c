"""Clusters and connection strings for the tests with KurrentDB's clients."""

import os
import re
import subprocess
import sys
import tempfile
import unittest

HERE = os.path.dirname(os.path.abspath(__file__))
ROOT = os.path.dirname(os.path.dirname(HERE))
sys.path += [
    os.path.join(ROOT, place) for place in ("tests/system", "tests/faults", "tests/bench/peers", "client/python")
]

import migration_guide  # noqa: E402, F401
from cluster import Cluster, Node, program  # noqa: E402

# What rules.mk installs and builds.
CLIENTS = os.environ.get("KURRENT_CLIENTS") or os.path.join(ROOT, "build", "kurrent")
# A leader that waits for the CPU of a busy machine must keep its role.
PATIENT = ("election-timeout-ms=10000", "timeout-ms=60000")


def connection_string(cluster):
    return f"kurrentdb://{','.join(node.address for node in cluster.nodes.values())}?tls=false"


def make_certificate(directory):
    """Writes ca.pem and node.pem for this machine into `directory`."""
    command = [program("annald"), "--make-certificate", directory, "localhost", "127.0.0.1"]
    subprocess.run(command, check=True, stdout=subprocess.DEVNULL)


class SecureCluster(Cluster):
    """A cluster with TLS and KurrentDB's default administrator. `certificates` was filled by make_certificate()."""

    def __init__(self, nodes, certificates, settings=()):
        settings = [*PATIENT, *settings, f"tls-cert-file={certificates}/node.pem"]
        super().__init__(nodes, settings, tempfile.mkdtemp(prefix="annal-test-"), secure=True)

    def start(self):
        super().start()
        self.leader().call("user_put", {"user": "admin", "password": "changeit", "grants": ["admin"]}, 70)
        return self


def on_port(cluster, first_port):
    """Moves a cluster that has not started yet to consecutive client ports. Returns the cluster."""
    cluster.base_port = first_port - 1
    cluster.nodes = {number: Node(cluster, number) for number in cluster.nodes}
    return cluster


def guide_program(language, url, index=0, guide="kurrentdb"):
    """Returns a Python program of the guide, or the example in another language, changed to connect to `url`."""
    examples = {"js": "main.mjs", "go": "main.go", "java": "Main.java", "rust": "main.rs"}
    path = f"examples/kurrentdb/{examples[language]}" if language in examples else f"docs/guides/{guide}.md"
    with open(os.path.join(ROOT, path), encoding="utf-8") as file:
        text = file.read()
    if language not in examples:
        text = re.findall(rf"^```{language}\n(.*?)^```$", text, re.M | re.S)[index]
    return text.replace("kurrentdb://127.0.0.1:7001?tls=false", url)


class ClusterCase(unittest.TestCase):
    """Tests that share a cluster of `size` nodes, whose connection string is `url`."""

    size = 1
    settings = PATIENT

    @classmethod
    def setUpClass(cls):
        cls.cluster = Cluster(cls.size, cls.settings)
        cls.addClassCleanup(cls.cluster.close)
        cls.url = connection_string(cls.cluster.start())

    def output_of(self, *command, **options):
        done = subprocess.run(command, capture_output=True, text=True, timeout=600, **options)
        self.assertEqual(done.returncode, 0, done.stdout + done.stderr)
        return done.stdout
