"""The image, compose.yaml and the pods of kubernetes.yaml, as Podman runs them. Requires root."""

import json
import os
import re
import socket
import subprocess
import tempfile
import unittest
from pathlib import Path

import yaml
from podman import FILES, PROGRAMS, ROOT, docker_api, inspect, isolate, log_of, podman, run, until

KURRENT_PYTHON = ROOT / "build" / "kurrent" / "python" / "bin" / "python"
USE_KURRENT_CLIENT = """
import sys
from kurrentdbclient import KurrentDBClient, NewEvent, StreamState
with KurrentDBClient(f"kurrentdb://{sys.argv[1]}?tls=false") as client:
    client.append_to_stream("Order-1", events=[NewEvent("Placed", b"{}")], current_version=StreamState.NO_STREAM)
    client.create_subscription_to_stream("billing", "Order-1")
    with client.read_subscription_to_stream("billing", "Order-1") as subscription:
        print(next(subscription).type, client.get_stream("$ce-Order", resolve_links=True)[0].stream_name)
"""
USE_TESTCONTAINERS = """
import json, subprocess, sys
from testcontainers.core.container import DockerContainer
from testcontainers.core.wait_strategies import HttpWaitStrategy
image, variables, *client = sys.argv[1:]
container = DockerContainer(image).with_envs(**json.loads(variables)).with_exposed_ports(2113)
with container.waiting_for(HttpWaitStrategy(2113, "/health/live").for_status_code(204)):
    subprocess.run([*client, f"{container.get_container_host_ip()}:{container.get_exposed_port(2113)}"], check=True)
"""
# What KurrentDB's samples set for an insecure single node.
OPEN = "--env=ANNAL_ALLOW_PLAIN=yes"
KURRENT_SAMPLE = {
    "CLUSTER_SIZE": "1",
    "RUN_PROJECTIONS": "All",
    "START_STANDARD_PROJECTIONS": "true",
    "NODE_PORT": "2113",
    "INSECURE": "true",
    "ENABLE_ATOM_PUB_OVER_HTTP": "true",
}


class Case(unittest.TestCase):
    image = None

    def setUp(self):
        self.work = Path(self.enterContext(tempfile.TemporaryDirectory(dir="/run")))
        self.addCleanup(podman, "volume", "rm", "--all", "--force")
        self.addCleanup(podman, "rm", "--all", "--force", "--time", "0")

    def logs(self):
        return "\n".join(log_of(name)[-2500:] for name in podman("ps", "--all", "--quiet").split())

    def is_healthy(self, name):
        """Runs the image's health check, which Podman schedules only where systemd runs."""
        result = run("podman", "healthcheck", "run", name, check=False)
        if result.returncode > 1:
            self.fail(result.stderr + self.logs())
        return result.returncode == 0

    def wait_until_healthy(self, *names):
        for name in names:
            until(lambda name=name: self.is_healthy(name), self.logs)

    def annal(self, url, *arguments):
        return run(PROGRAMS / "annal", *arguments, "--url", url, "--timeout", "2m").stdout

    def append(self, url, kind):
        self.annal(url, "append", "Order-1", "--type", kind)

    def types(self, url):
        lines = self.annal(url, "read", "Order-1", "--linearizable", "--output", "ndjson").splitlines()
        return [json.loads(line)["type"] for line in lines]


class NodeTest(Case):
    def start(self, port, *options):
        """Returns the address on the host that is mapped to the port."""
        podman("run", "--detach", "--name", "node", "--publish", f"127.0.0.1::{port}", *options, self.image)
        self.wait_until_healthy("node")
        return podman("port", "node", str(port))

    def test_the_image_is_small_and_both_files_name_its_version(self):
        self.assertLessEqual(inspect(self.image)["Size"], 100_000_000)
        self.assertEqual(inspect("localhost/annal")["Id"], inspect(self.image)["Id"])
        version = podman("run", "--rm", "--network", "none", self.image, "--version").split()[1].partition("+")[0]
        self.assertEqual(self.image, f"localhost/annal:{version}")
        for name in ("compose.yaml", "kubernetes.yaml"):
            self.assertEqual(re.findall(r"image: (\S+)", (FILES / name).read_text()), [self.image])

    def test_the_loader_finds_the_library_that_prints_backtraces(self):
        options = ["--rm", "--network", "none", "--env", "LD_PRELOAD=libgcc_s.so.1", "--entrypoint", "bash"]
        self.assertIn("/libgcc_s.so.1", podman("run", *options, self.image, "-c", 'echo "$(</proc/$$/maps)"'))
        notices = podman("run", *options, self.image, "-c", 'echo "$(</usr/share/doc/annal/LIBRARIES)"')
        self.assertIn("libgcc-s1", notices)

    def test_a_volume_keeps_events_through_a_clean_stop_and_a_kill(self):
        options = ["--volume", "events:/var/lib/annal", "--cap-drop", "ALL", "--read-only"]
        url = self.start(7001, OPEN, *options)
        status = Path(f"/proc/{inspect('node')['State']['Pid']}/status").read_text()
        self.assertRegex(status, r"Uid:\s+701\s+701\s[^\n]*\nGid:\s+701\s+701\s")
        stored = []
        for command, code in (["stop", "--time", "120"], 0), (["kill"], 137):
            stored.append(f"Before-{command[0]}")
            self.append(url, stored[-1])
            podman(*command, "node")
            self.assertEqual(podman("wait", "node"), str(code), self.logs())
            podman("rm", "node")
            url = self.start(7001, OPEN, *options)
            self.assertEqual(self.types(url), stored)

    def test_a_node_finds_its_memory_limit_and_serves_slow_subscribers_within_it(self):
        url = self.start(7001, OPEN, "--memory", "512m", "--memory-swap", "512m")
        events = self.work / "events.ndjson"
        events.write_text((json.dumps({"stream": "Order-1", "type": "Placed", "data": "x" * 1_000_000}) + "\n") * 20)
        self.annal(url, "import", events)
        host, port = url.split(":")
        for _ in range(150):
            subscriber = self.enterContext(socket.create_connection((host, int(port)), timeout=120))
            subscriber.sendall(b"GET /v1/subscribe?stream=Order-1&after=0 HTTP/1.1\r\nHost: localhost\r\n\r\n")
            self.assertIn(b" 200 ", subscriber.recv(100))
        self.annal(url, "append", "Other-1", "--type", "Placed")
        self.assertEqual(json.loads(self.annal(url, "stats", "--output", "json"))["memory_limit_bytes"], 512 << 20)
        self.assertTrue(inspect("node")["State"]["Running"], self.logs())

    def test_a_mounted_configuration_sets_the_port_and_enables_tls(self):
        self.work.chmod(0o777)
        mount = ["--volume", f"{self.work}:/etc/annal"]
        podman("run", "--rm", "--network", "none", *mount, self.image, "--make-cluster-key", "/etc/annal/cluster.key")
        settings = "[client]\nclient-listen = 0.0.0.0:8001\n[security]\ncluster-key-file = /etc/annal/cluster.key\n"
        (self.work / "annald.conf").write_text(settings)
        address = self.start(8001, *mount)
        url = podman("exec", "node", "annald", "--print-connection")
        podman("exec", "node", "annal", "append", "Order-1", "--type", "Inside", "--url", url, "--timeout", "2m")
        self.assertEqual(self.types(url.replace("127.0.0.1:8001", address)), ["Inside"])
        self.assertNotEqual(run(PROGRAMS / "annal", "read", "Order-1", "--url", address, check=False).returncode, 0)

    def test_the_image_replaces_kurrentdbs_behind_a_mapped_port(self):
        variables = [f"--env=KURRENTDB_{name}={value}" for name, value in KURRENT_SAMPLE.items()]
        address = self.start(2113, *variables, "--volume", "events:/var/lib/annal")
        self.annal(address, "ready", "--write")
        self.assertEqual(run(KURRENT_PYTHON, "-c", USE_KURRENT_CLIENT, address).stdout, "Placed Order-1\n")
        reported = set(re.findall(r" warn .* name=KURRENTDB_(\w+)", log_of("node")))
        self.assertEqual(reported, {"RUN_PROJECTIONS", "ENABLE_ATOM_PUB_OVER_HTTP"})

    def test_a_node_does_not_start_open_or_beside_an_unused_volume(self):
        for options, remedy in (
            ([], "ANNAL_ALLOW_PLAIN=yes"),
            (["--env=KURRENTDB_INSECURE=true", "--volume", "unused:/var/lib/kurrentdb"], "/var/lib/annal"),
        ):
            result = run("podman", "run", "--rm", "--network", "none", *options, self.image, check=False)
            self.assertEqual((result.returncode, remedy in result.stderr), (1, True), result)

    def test_fixtures_can_pass_insecure_wait_for_the_leader_and_check_with_curl(self):
        podman(
            "run", "--detach", "--name", "node", "--network", "none", self.image, "--insecure", "--run-projections=All"
        )
        until(lambda: "IS LEADER... SPARTA!" in podman("logs", "node"), self.logs)
        self.assertTrue(self.is_healthy("node"))
        podman("exec", "node", "sh", "-c", "curl -f http://localhost:2113/health/live || exit 1")

    def test_a_backup_can_be_brought_in_as_kubectl_cp_does(self):
        url = self.start(7001, OPEN)
        self.append(url, "Saved")
        self.annal(url, "backup", "/tmp/events.annal")
        podman("cp", "node:/tmp/events.annal", self.work)
        run("tar", "-C", self.work, "-cf", self.work / "copy.tar", "events.annal")
        podman(
            "run", "--detach", "--name", "restore", "--network", "none", "--entrypoint=sleep", self.image, "infinity"
        )
        podman("exec", "restore", "test", "-d", "/tmp")
        with open(self.work / "copy.tar", "rb") as archive:
            run("podman", "exec", "--interactive", "restore", "tar", "-xmf", "-", "-C", "/tmp", stdin=archive)
        podman("exec", "restore", "annald", "restore", "/tmp/events.annal", "--data", "/var/lib/annal")
        podman("exec", "restore", "annald", "verify", "/var/lib/annal")

    def test_the_health_check_and_the_cli_find_the_nodes_port(self):
        for name, arguments in {
            "argument": [OPEN, self.image, "--client-listen", "0.0.0.0:8001"],
            "kurrent": ["--env=KURRENTDB_INSECURE=true", self.image],
        }.items():
            podman("run", "--detach", "--name", name, "--network", "none", "--read-only", *arguments)
            self.wait_until_healthy(name)
            podman("exec", name, "annal", "append", "Order-1", "--type", "Inside", "--timeout", "2m")

    def test_testcontainers_starts_the_image_in_place_of_kurrentdbs(self):
        environment = {
            "DOCKER_HOST": self.enterContext(docker_api()),
            "HOME": str(self.work),  # ~/.testcontainers.properties could name another engine
            "TESTCONTAINERS_HOST_OVERRIDE": "127.0.0.1",
            "TESTCONTAINERS_CONNECTION_MODE": "docker_host",
            "TESTCONTAINERS_RYUK_DISABLED": "true",  # its image would need a registry
        }
        variables = json.dumps({f"KURRENTDB_{name}": value for name, value in KURRENT_SAMPLE.items()})
        client = [KURRENT_PYTHON, "-c", USE_KURRENT_CLIENT]
        result = run(KURRENT_PYTHON, "-c", USE_TESTCONTAINERS, self.image, variables, *client, env=environment)
        self.assertEqual(result.stdout, "Placed Order-1\n")
        self.assertEqual(podman("ps", "--all", "--quiet"), "")


class ComposeTest(Case):
    url = "annal://127.0.0.1:7001,127.0.0.1:7002,127.0.0.1:7003"

    def leader(self):
        status = run(PROGRAMS / "annal", "status", "--output", "json", "--url", self.url, check=False).stdout
        return next((node["id"] for node in json.loads(status or "{}").get("nodes", []) if node["role"] == "leader"), 0)

    def test_three_containers_survive_the_loss_of_their_leader(self):
        environment = {**os.environ, "DOCKER_HOST": self.enterContext(docker_api())}
        run("docker-compose", "--file", FILES / "compose.yaml", "up", "--detach", env=environment)
        service = "label=com.docker.compose.service=annal-"
        names = {number: podman("ps", "--quiet", "--filter", f"{service}{number}") for number in (1, 2, 3)}
        self.wait_until_healthy(*names.values())
        self.append(self.url, "Before")
        leader = until(self.leader, self.logs)
        first, second, last = names.pop(leader), *names.values()
        podman("kill", first)
        podman("wait", first)
        self.append(self.url, "After")

        podman("kill", second)
        until(lambda: not self.is_healthy(last), self.logs)
        podman("start", first)
        self.wait_until_healthy(first, last)
        self.assertEqual(self.types(f"annal://127.0.0.1:700{leader}"), ["Before", "After"])
        self.replace_from_a_copy(next(iter(names)), last, environment)

    def has_flushed(self, name):
        """A new node's database is empty until its first flush, and the restore rejects an empty copy."""
        stats = json.loads(podman("exec", name, "annal", "stats", "--output", "json"))
        return stats["durable_position"] == stats["head"] > 0

    def replace_from_a_copy(self, number, source, environment):
        """Follows the manual for the node that is down, with a copy of the frozen source's volume."""
        page = (ROOT / "docs/reference/membership.md").read_text()
        commands = page.split("### With auto-join")[1].split("```")[1].replace("annal-3", f"annal-{number}")
        copy = Path(self.enterContext(tempfile.TemporaryDirectory()), "copy")
        url = f"annal://127.0.0.1:700{number}"
        until(lambda: self.has_flushed(source), self.logs)
        podman("kill", "--signal", "STOP", source)
        run("cp", "--archive", inspect(source)["Mounts"][0]["Source"], copy)
        podman("kill", "--signal", "CONT", source)
        commands = commands.replace("docker compose", "docker-compose").replace("docker volume", "podman volume")
        run("sh", "-ec", commands, cwd=FILES, env={**environment, "COPY": str(copy)}, stdin=subprocess.DEVNULL)
        name = podman("ps", "--quiet", "--filter", f"label=com.docker.compose.service=annal-{number}")
        self.wait_until_healthy(name)
        self.assertRegex(log_of(name), r'node=\d{9} msg="started".* head=[1-9]')
        self.assertEqual(self.types(f"{url}?follow=off&read_from=any"), ["Before", "After"])


class KubernetesTest(Case):
    """Substitutes for what Podman 4.3 lacks: StatefulSets, Services, $(VARIABLE) references and Secret volumes."""

    def pod(self, ordinal, addresses):
        parts = yaml.safe_load_all((FILES / "kubernetes.yaml").read_text())
        stateful_set = next(part for part in parts if part["kind"] == "StatefulSet")["spec"]
        spec, name = stateful_set["template"]["spec"], f"annal-{ordinal}"
        values = {"POD": name, "NAMESPACE": "default"}
        for variable in spec["containers"][0]["env"]:
            if "value" in variable:
                values[variable["name"]] = re.sub(r"\$\((\w+)\)", lambda found: values[found[1]], variable["value"])
        spec["containers"][0]["env"] = [{"name": name, "value": value} for name, value in values.items()]
        # Podman would publish the ports on the host, and run the probes with curl inside the container.
        for key in ("ports", "livenessProbe", "startupProbe"):
            del spec["containers"][0][key]
        spec["volumes"] = [
            {"name": "cluster-key", "hostPath": {"path": str(self.work / "secret")}},
            {"name": "data", "persistentVolumeClaim": {"claimName": f"data-{name}"}},
        ]
        service = stateful_set["serviceName"]
        spec["hostAliases"] = [
            {"ip": address, "hostnames": [f"annal-{number}.{service}", f"annal-{number}.{service}.default.svc"]}
            for number, address in enumerate(addresses)
        ]
        return {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name}, "spec": spec}

    def test_pods_of_the_template_form_a_cluster_with_tls(self):
        key = self.work / "secret" / "cluster.key"
        key.parent.mkdir()
        run(PROGRAMS / "annald", "--make-cluster-key", key)
        os.chown(key, 701, 701)
        addresses = [f"10.89.8.{10 + ordinal}" for ordinal in range(3)]
        podman("network", "create", "--disable-dns", "--subnet", "10.89.8.0/24", "pods")
        self.addCleanup(podman, "pod", "rm", "--all", "--force", "--time", "0")
        for ordinal, address in enumerate(addresses):
            (self.work / "pod.yaml").write_text(yaml.safe_dump(self.pod(ordinal, addresses)))
            podman("kube", "play", "--network", "pods", "--ip", address, self.work / "pod.yaml")
        url = podman("exec", "annal-0-annald", "annald", "--print-connection")
        options = ["--url", url, "--timeout", "2m"]
        for ordinal in range(3):
            command = ["podman", "exec", f"annal-{ordinal}-annald", "annald", "--check-ready"]
            until(lambda command=command: run(*command, check=False).returncode == 0, self.logs)
        podman("exec", "annal-0-annald", "annal", "append", "Order-1", "--type", "Placed", *options)
        podman("pod", "stop", "annal-0")
        read = podman("exec", "annal-2-annald", "annal", "read", "Order-1", "--linearizable", *options)
        self.assertEqual(json.loads(read)["type"], "Placed")


class PushTest(Case):
    HOST = "127.0.0.1:5000"

    def start_registry(self):
        """Starts a registry with TLS and a password, and returns the environment for its clients."""
        run(PROGRAMS / "annald", "--make-certificate", self.work, "127.0.0.1")
        hashed = run("perl", "-e", "print crypt('secret', '$2b$05$' . '.' x 22)").stdout
        (self.work / "users").write_text(f"owner:{hashed}\n")
        settings = {
            "version": 0.1,
            "storage": {"filesystem": {"rootdirectory": f"{self.work}/registry"}},
            "auth": {"htpasswd": {"realm": "test", "path": f"{self.work}/users"}},
            "http": {"addr": self.HOST, "tls": dict.fromkeys(("certificate", "key"), f"{self.work}/node.pem")},
        }
        (self.work / "registry.yml").write_text(yaml.dump(settings))
        environment = os.environ | {
            "PATH": f"{ROOT}/build/kubernetes/helm/bin:{os.environ['PATH']}:{ROOT}/build/servers/usr/bin",
            "HOME": str(self.work),
            "SSL_CERT_FILE": f"{self.work}/ca.pem",
        }
        command, quiet = ["docker-registry", "serve", self.work / "registry.yml"], subprocess.DEVNULL
        self.addCleanup(self.enterContext(subprocess.Popen(command, env=environment, stdout=quiet, stderr=quiet)).kill)
        until(
            lambda: run("curl", "--cacert", self.work / "ca.pem", f"https://{self.HOST}", check=False).returncode == 0
        )
        return environment

    def test_the_pushed_image_and_chart_can_be_pulled(self):
        environment, version = self.start_registry(), self.image.split(":")[1]
        registry = f"{self.HOST}/team"
        podman("save", "--output", self.work / f"annal-{version}-this-image.tar", self.image)
        run(FILES.parent / "chart.sh", "package", version, self.work)
        podman("import", "--arch", "s390x", self.work / f"annal-{version}.tgz", "localhost/other")
        podman("save", "--output", self.work / f"annal-{version}-other-image.tar", "localhost/other")
        push = (FILES.parent / "push.sh", version, self.work, registry)
        self.assertNotEqual(run(*push, env=environment, check=False).returncode, 0)
        run(*push, env=environment | {"REGISTRY_USER": "owner", "REGISTRY_PASSWORD": "secret"})

        image = f"{registry}/annal:{version}"
        self.assertEqual(
            len(json.loads(run("podman", "manifest", "inspect", image, env=environment).stdout)["manifests"]), 2
        )
        run("podman", "pull", image, env=environment)
        self.assertEqual(inspect(image)["Id"], inspect(self.image)["Id"])
        chart = (f"oci://{registry}/charts/annal", "--version", version, "--set", f"image={image},clusterKeySecret=key")
        self.assertIn(f"image: {image}", run("helm", "template", "orders", *chart, env=environment).stdout)


if __name__ == "__main__":
    Case.image = isolate()
    unittest.main()
