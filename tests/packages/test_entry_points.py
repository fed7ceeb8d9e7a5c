"""The image's entry point, compose.yaml and kubernetes.yaml, as namespaces.py runs them. Requires root."""

import http.client
import json
import os
import signal
import subprocess
import sys
import tempfile
import time
import unittest
import uuid
from pathlib import Path

import namespaces
import yaml
from namespaces import FILES, PROGRAMS, ROOT, Container, Pod, Service, manifest

KURRENT_PYTHON = ROOT / "build" / "kurrent" / "python" / "bin" / "python"
READ_WITH_KURRENT = """
from kurrentdbclient import KurrentDBClient
for port, preference in (7001, "leader"), (7002, "follower"), (7003, "leader"):
    seeds = f"127.0.0.1:{port},127.0.0.1:7009"  # with several seeds, the client uses the addresses in the gossip
    with KurrentDBClient(f"kurrentdb://{seeds}?tls=false&nodePreference={preference}") as client:
        assert len(client.get_stream("Order-1")) == 1
        assert sorted((member.address, member.port) for member in client.read_gossip()) == [
            ("127.0.0.1", 7001), ("127.0.0.1", 7002), ("127.0.0.1", 7003)]
"""


class Case(unittest.TestCase):
    url = "annal://127.0.0.1:7001"

    def setUp(self):
        self.work = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.client = Container(self.work / "client", namespace="shop")
        self.containers = []

    def add(self, container):
        self.containers.append(container)
        self.addCleanup(container.kill)
        return container

    def until(self, condition, seconds=180):
        deadline = time.monotonic() + seconds
        while not (found := condition()):
            if time.monotonic() > deadline:
                self.fail("\n".join(["timed out", *(container.log()[-2500:] for container in self.containers)]))
            time.sleep(0.25)
        return found

    def annal(self, *arguments, url=None):
        """Run the CLI until it succeeds, because a busy machine may be between leaders."""

        def attempt():
            result = self.client.run("annal", *arguments, "--url", url or self.url)
            return result.returncode == 0 and [result.stdout]

        return self.until(attempt)[0]

    def append(self, url=None):
        self.annal("append", "Order-1", "--type", "Placed", "--id", str(uuid.uuid4()), url=url)

    def count_events(self, url=None):
        read = ["read", "Order-1", "--linearizable", "--output", "ndjson"]
        return len(self.annal(*read, url=url).splitlines())

    def wait_until_healthy(self, container):
        self.until(lambda: container.run(*container.health_check).returncode == 0)

    def voters(self, count=3, without=()):
        """Wait until the members are this many voters, and return their IDs by client address."""

        def settled():
            nodes = json.loads(self.annal("status", "--output", "json"))["nodes"]
            good = [node for node in nodes if node["member"] == "voter" and node["id"] not in without]
            return len(good) == len(nodes) == count and {node["address"]: node["id"] for node in nodes}

        return self.until(settled)


class FilesTest(unittest.TestCase):
    def validate(self, tool, *arguments):
        subprocess.run([Path(sys.executable).parent / tool, *arguments], check=True, stdout=subprocess.DEVNULL)

    def test_manifest_matches_the_schema_of_kubernetes(self):
        self.validate("kubernetes-validate", "--strict", "--kubernetes-version", "1.30", FILES / "kubernetes.yaml")

    def test_compose_file_matches_the_compose_specification(self):
        self.validate("check-jsonschema", "--builtin-schema", "vendor.compose-spec", FILES / "compose.yaml")

    def test_pods_find_each_other_before_they_are_ready_and_request_resources(self):
        spec = manifest("StatefulSet")["spec"]
        self.assertEqual(spec["podManagementPolicy"], "Parallel")
        self.assertTrue(manifest("Service")["spec"]["publishNotReadyAddresses"])
        self.assertEqual(manifest("Service")["metadata"]["name"], spec["serviceName"])
        self.assertEqual(set(spec["template"]["spec"]["containers"][0]["resources"]["requests"]), {"cpu", "memory"})

    def test_an_update_stops_no_pod_and_clients_reach_only_ready_pods(self):
        spec = manifest("StatefulSet")["spec"]
        self.assertEqual(spec["updateStrategy"], {"type": "OnDelete", "rollingUpdate": None})
        self.assertEqual(manifest("PodDisruptionBudget")["spec"]["maxUnavailable"], 1)
        service = manifest("Service", "annal-client")["spec"]
        self.assertEqual(service["selector"], spec["template"]["metadata"]["labels"])
        self.assertNotIn("publishNotReadyAddresses", service)


class ImageTest(Case):
    def client_address(self, url):
        return json.loads(self.annal("status", "--output", "json", url=url))["nodes"][0]["address"]

    def test_a_node_needs_only_the_permission_to_be_open(self):
        node = self.add(Container(self.work / "node", {"ANNAL_ALLOW_PLAIN": "yes"}))
        node.start()
        self.wait_until_healthy(node)
        self.append(f"annal://{namespaces.NETWORK}.1:7001")
        self.assertEqual(self.client_address(self.url), "127.0.0.1:7001")
        self.assertTrue((node.volume / "store").exists())

    def test_a_mounted_file_overrides_the_image_and_a_variable_overrides_the_file(self):
        variables = {"ANNAL_CLUSTER_NAME": "of-variable", "ANNAL_ALLOW_PLAIN": "yes"}
        node = self.add(Container(self.work / "node", variables))
        settings = (
            "[client]\nclient-listen = 0.0.0.0:8001\n[node]\ndata-dir = /var/lib/annal/own\ncluster-name = of-file\n"
        )
        for path, flags in ("/etc/annal/annald.conf", []), ("/etc/other.conf", ["--config", "/etc/other.conf"]):
            node.write("/etc/annal/annald.conf", "not read if --config is given")
            node.write(path, settings)
            node.command += flags
            node.start()
            self.append("annal://127.0.0.1:8001")
            self.assertEqual(self.client_address("annal://127.0.0.1:8001"), "127.0.0.1:8001")
            self.assertEqual((node.volume / "own" / "cluster").read_text(), "of-variable\n")
            node.write(path, settings + "log-level = warn\n")
            node.process.send_signal(signal.SIGHUP)
            self.until(lambda: "changed=1 need_restart=0" in node.log())
            node.kill()


class ComposeTest(Case):
    url = "annal://127.0.0.1:7001,127.0.0.1:7002,127.0.0.1:7003"

    def test_host_reaches_every_node_and_the_cluster_survives_a_reboot_and_a_lost_volume(self):
        for name, service in yaml.safe_load((FILES / "compose.yaml").read_text())["services"].items():
            self.assertEqual(service["restart"], "always")
            self.add(Service(self.work / name, service)).start()
        self.append()
        before = self.voters()
        for address in before:
            self.assertEqual(self.count_events(f"annal://{address}"), 1)
        self.until(lambda: subprocess.run([KURRENT_PYTHON, "-c", READ_WITH_KURRENT], check=False).returncode == 0)

        for node in self.containers:
            node.kill()
        self.containers[1].replace_volume()
        for node in self.containers:
            node.start()
        self.voters(without=[before["127.0.0.1:7002"]])
        for node in self.containers:
            self.wait_until_healthy(node)
        self.assertEqual(self.count_events("annal://127.0.0.1:7002"), 1)


class KubernetesTest(Case):
    """The pods are in the namespace `events`, and the client is in `shop`."""

    def setUp(self):
        super().setUp()
        key = self.work / "cluster.key"
        subprocess.run([f"{PROGRAMS}/annald", "--make-cluster-key", key], check=True, stdout=subprocess.DEVNULL)
        self.secrets = {"annal-cluster-key": {key.name: key.read_text()}}
        self.stateful_set = manifest("StatefulSet")
        self.pods = [self.start_pod(ordinal) for ordinal in range(self.stateful_set["spec"]["replicas"])]
        self.url = self.pods[0].run("annald", "--print-connection").stdout.strip()
        self.append()
        self.ids = self.voters()
        for pod in self.pods:
            self.assertEqual(self.count_events(self.url_of(pod)), 1)

    def start_pod(self, ordinal):
        pod = self.add(Pod(self.work / str(ordinal), self.stateful_set, ordinal, "events", self.secrets))
        pod.start()
        return pod

    def url_of(self, pod):
        credentials, _, rest = self.url.partition("@")
        return f"{credentials}@{pod.environment['ANNAL_CLIENT_ADVERTISE']}?{rest.partition('?')[2]}"

    def id_of(self, pod):
        return self.ids[pod.environment["ANNAL_CLIENT_ADVERTISE"]]

    def get(self, pod, path, port=7001):
        connection = http.client.HTTPConnection(pod.address, port, timeout=60)
        try:
            connection.request("GET", path)
            return connection.getresponse().status
        except OSError:
            return None
        finally:
            connection.close()

    def probe(self, pod, kind):
        request = pod.spec[f"{kind}Probe"]["httpGet"]
        ports = {port["name"]: port["containerPort"] for port in pod.spec["ports"]}
        return self.get(pod, request["path"], ports[request["port"]])

    def assert_waits_without_voting(self, pod):
        warnings = pod.log().count("annald recover")
        self.until(lambda: pod.log().count("annald recover") > warnings)
        self.assertEqual((self.probe(pod, "liveness"), self.probe(pod, "readiness")), (200, 503))
        self.assertFalse((pod.volume / "hardstate").exists())

    def test_probes_pass_clients_must_authenticate_and_service_names_are_accepted(self):
        pod = self.pods[1]
        for kind in ("startup", "liveness", "readiness"):
            self.until(lambda kind=kind: self.probe(pod, kind) == 200)
        self.assertNotEqual(
            self.client.run("annal", "read", "Order-1", "--url", f"annal://{pod.host}:7001").returncode, 0
        )
        self.assertNotIn(" warn settings ", pod.log())
        accepted = ["annal", "annal.events", "annal.events.svc", "annal.events.svc.cluster.local", "localhost"]
        accepted += [f"annal-client{end}" for end in ("", ".events", ".events.svc", ".events.svc.cluster.local")]
        accepted += [pod.host.removesuffix(end) for end in ("", ".cluster.local", ".svc.cluster.local")]
        for host in [*accepted, "annal.example"]:
            curl = ["curl", "-sk", "--noproxy", "*", "-o", os.devnull, "-w", "%{http_code}", "-H", f"Host: {host}:7001"]
            status = subprocess.run(
                [*curl, f"https://{pod.address}:7001/openapi.json"], capture_output=True, check=True
            )
            self.assertEqual(status.stdout == b"200", host in accepted, host)

    def test_pod_0_rejoins_under_a_new_id_each_time_it_loses_its_volume(self):
        # An administrator ends the bootstrap token, so the pod can rely only on the cluster key.
        made = self.annal("token", "make", "admin", "admin", "--timeout", "2m", "--output", "json")
        self.url = f"annals://{json.loads(made)['token']}@{self.url.partition('@')[2]}"
        pod, old_ids = self.pods[0], []
        for events in (2, 3):
            old_ids.append(self.id_of(pod))
            pod.kill()
            pod.replace_volume()
            pod.start()
            self.append()
            self.ids = self.voters(without=old_ids)
            self.assertEqual(self.count_events(self.url_of(pod)), events)
            self.until(lambda: not (pod.volume / "joining").exists())

        # The new member keeps its ID at a new IP address, and its vote counts.
        pod.kill()
        pod.start()
        self.pods[1].kill()
        self.append(self.url_of(pod))
        self.assertIn(f"node={self.id_of(pod)} ", pod.log())

    def test_an_empty_pod_waits_for_pods_that_are_down_and_then_rejoins(self):
        for pod in self.pods:
            pod.kill()
        self.pods[0].replace_volume()
        self.pods[0].start()
        self.assert_waits_without_voting(self.pods[0])
        for pod in self.pods[1:]:
            pod.start()
        self.voters(without=[self.id_of(self.pods[0])])
        self.assertEqual(self.count_events(self.url_of(self.pods[0])), 1)

    def test_two_empty_pods_wait_until_the_third_is_recovered(self):
        *lost, survivor = self.pods
        for pod in self.pods:
            pod.kill()
        for pod in lost:
            pod.replace_volume()
            pod.start()
        self.assert_waits_without_voting(lost[0])
        survivor.start()
        self.assert_waits_without_voting(lost[0])
        self.assert_waits_without_voting(lost[1])
        self.assertEqual(self.until(lambda: self.probe(survivor, "readiness")), 503)

        survivor.kill()
        recovered = survivor.run("annald", "recover", "--data", "/var/lib/annal", "--accept-loss")
        self.assertEqual(recovered.returncode, 0, recovered.stderr)
        survivor.start()
        self.voters(without=[self.id_of(pod) for pod in lost])
        for pod in self.pods:
            self.assertEqual(self.count_events(self.url_of(pod)), 1)

    def test_empty_pods_join_a_restored_pod(self):
        first = self.pods[0]
        first.path("/run/backups").mkdir()
        os.chown(first.path("/run/backups"), first.user, first.user)
        self.annal("backup", "/run/backups/copy.annal", url=self.url_of(first))
        for pod in self.pods:
            pod.kill()
            pod.replace_volume()
        restored = first.run("annald", "restore", "/run/backups/copy.annal", "--data", "/var/lib/annal")
        self.assertEqual(restored.returncode, 0, restored.stderr)
        for pod in self.pods:
            pod.start()
        self.voters()
        self.assertEqual([self.count_events(self.url_of(pod)) for pod in self.pods], [1, 1, 1])

    def test_added_pods_join(self):
        variables = self.stateful_set["spec"]["template"]["spec"]["containers"][0]["env"]
        members = next(variable for variable in variables if variable["name"] == "ANNAL_INITIAL_MEMBERS")
        members["value"] += "".join(f", {n + 1}=annal-{n}.annal:7101/annal-{n}.$(SERVICE):7001" for n in (3, 4))
        added = [self.start_pod(3), self.start_pod(4)]
        self.assertLess(self.ids.items(), self.voters(5).items())
        self.assertEqual([self.count_events(self.url_of(pod)) for pod in added], [1, 1])


if __name__ == "__main__":
    os.umask(0o022)
    namespaces.isolate()
    unittest.main()
