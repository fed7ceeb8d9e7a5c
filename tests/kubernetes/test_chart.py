"""Lints and renders the Helm chart, without a cluster. `make check-chart` runs this."""

import json
import os
import shutil
import subprocess
import sys
import tempfile
import unittest
from pathlib import Path
from typing import Any

import yaml  # type: ignore[import-untyped]

PACKAGING = Path(__file__).resolve().parents[2] / "cluster/packaging"
CHART = PACKAGING / "chart"
VERSION = os.environ["ANNAL_VERSION"]
REQUIRED = ("--set", "image=localhost/annal:1,clusterKeySecret=key")
RESTORE = "stopped=true,backup.urlSecret=url,restore.from=/backups/old"
ZONE = {"matchExpressions": [{"key": "zone", "operator": "Exists"}]}
LIMITS = {"limits": {"cpu": "2", "memory": "8Gi"}}
OPTIONAL: dict[str, Any] = {
    "imagePullSecrets": [{"name": "registry"}],
    "certificateSecret": "certificate",
    "replicas": 5,
    "storage": {"class": "fast"},
    "settings": {"tail-bytes": "10000000", "cluster-name": 'a "b": c', "log-level": ""},
    "httpHosts": ["events.example"],
    "clusterDomain": "k8s.example",
    "backup": {"urlSecret": "url", "options": ["--every", "5"], "resources": LIMITS},
    "restore": {"options": ["--until", "120000"]},
    "nodeSelector": {"disk": "ssd"},
    "tolerations": [{"key": "database", "operator": "Exists"}],
    "affinity": {"nodeAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": [ZONE]}}},
    "podLabels": {"team": "shop", "example.com/tier": "1"},
    "priorityClassName": "database",
    "podSecurityContext": {"runAsUser": 1000650000, "runAsGroup": 0, "fsGroup": "auto"},
    "service": {"type": "LoadBalancer", "annotations": {"internal": "true"}, "labels": {"team": "shop"}},
    "resources": LIMITS,
    "rolloutResources": LIMITS,
    "podAnnotations": {"team": "shop"},
    "extraContainers": [{"name": "agent", "image": "localhost/agent:1"}],
    "extraVolumes": [{"name": "scripts", "emptyDir": {}}],
    "extraVolumeMounts": [{"name": "scripts", "mountPath": "/scripts"}],
}
ACCOUNT = ("--set", "accounts.a.serviceAccount=shop/web,accounts.a.grants={reader:*}")
EVERYTHING = ("--set-json", json.dumps(OPTIONAL))


class ChartTest(unittest.TestCase):
    maxDiff = None

    def setUp(self) -> None:
        self.work = Path(self.enterContext(tempfile.TemporaryDirectory()))

    def output(self, *command: str | Path, status: int = 0) -> str:
        result = subprocess.run(command, capture_output=True, text=True)
        self.assertEqual(result.returncode, status, result.stdout + result.stderr)
        return result.stderr if status else result.stdout

    def render(self, *options: str, name: str = "orders", chart: Path = CHART, status: int = 0) -> str:
        return self.output("helm", "template", name, chart, *REQUIRED, *options, status=status)

    def pods(self, *options: str) -> dict[str, Any]:
        """Returns the pod's specification and metadata of each workload, by the workload's name."""
        objects = yaml.safe_load_all(self.render(*options))
        pods = {
            one["metadata"]["name"]: one["spec"]["template"] for one in objects if "template" in one.get("spec", {})
        }
        return {name: pod["spec"] | pod["metadata"] for name, pod in pods.items()}

    def test_accounts_become_a_providers_file_that_replaces_the_pods(self) -> None:
        second = ("--set", "accounts.b.serviceAccount=web,accounts.b.grants={admin},accounts.b.limits.connections=2")
        rendered = self.render(*ACCOUNT, *second, "--namespace", "db", "--show-only", "templates/accounts.yaml")
        (provider,) = json.loads(yaml.safe_load(rendered)["data"]["providers.json"])
        self.assertEqual((provider["audience"], provider["keep_sessions"]), ("orders.db.annal", False))
        self.assertEqual(
            [(one["subject"], one.get("limits")) for one in provider["accounts"]],
            [("system:serviceaccount:shop:web", None), ("system:serviceaccount:db:web", {"connections": 2})],
        )
        self.assertNotEqual(self.pods(*ACCOUNT)["orders"], self.pods(*ACCOUNT, *second)["orders"])
        self.assertEqual(self.render("--set", "accounts.a=null"), self.render())
        removed = 'accounts.a={"serviceAccount": "web", "grants": []}'
        self.assertEqual(self.render("--set-json", removed), self.render())
        self.assertIn("same serviceAccount", self.render(*ACCOUNT, *second, "--namespace", "shop", status=1))
        self.assertIn("grants", self.render("--set", "accounts.a.serviceAccount=web", status=1))
        for grant in "write:Order-*", "reader", "writer:*-7", "admin:*":
            self.assertIn("pattern", self.render(*ACCOUNT, "--set", f"accounts.a.grants={{{grant}}}", status=1))
        self.assertIn("combined", self.render(*ACCOUNT, "--set", "settings.providers-file=/p", status=1))

    def test_every_mode_passes_lint_and_matches_the_schema_of_kubernetes(self) -> None:
        modes = [("--set", "replicas=1"), EVERYTHING, (*EVERYTHING, "--set", RESTORE), (*EVERYTHING, *ACCOUNT)]
        for options in modes:
            self.output("helm", "lint", "--strict", CHART, *REQUIRED, *options)
        (self.work / "all.yaml").write_text("".join(self.render(*options) for options in modes))
        validator = Path(sys.executable).with_name("kubernetes-validate")
        self.output(validator, "--strict", "--kubernetes-version", "1.30", self.work / "all.yaml")

    def test_the_manifest_is_current(self) -> None:
        self.output(PACKAGING / "chart.sh", "manifest", VERSION, self.work)
        committed = (PACKAGING / "containers/kubernetes.yaml").read_text()
        self.assertEqual(committed, (self.work / "kubernetes.yaml").read_text(), "run `make kubernetes-manifest`")

    def test_the_package_renders_like_the_directory(self) -> None:
        self.output(PACKAGING / "chart.sh", "package", VERSION, self.work)
        self.assertEqual(self.render(chart=self.work / f"annal-{VERSION}.tgz"), self.render())

    def test_values_reach_the_pods(self) -> None:
        pods = self.pods(*EVERYTHING, "--set", RESTORE) | self.pods(*EVERYTHING)
        self.assertEqual(len(pods), 4)
        for pod in pods.values():
            for field in ("imagePullSecrets", "nodeSelector", "priorityClassName", "tolerations"):
                self.assertEqual(pod[field], OPTIONAL[field])
            self.assertLessEqual(OPTIONAL["podLabels"].items(), pod["labels"].items())
            context = [
                pod["securityContext"].get(key) for key in ("runAsUser", "runAsGroup", "fsGroup", "runAsNonRoot")
            ]
            self.assertEqual(context, [1000650000, 0, None, True])
            resources = pod["containers"][0]["resources"]
            self.assertEqual((resources["limits"], set(resources["requests"])), (LIMITS["limits"], {"cpu", "memory"}))
        self.assertEqual(set(pods["orders"]["affinity"]), {"nodeAffinity", "podAntiAffinity"})
        node, backup, restore = (pods[f"orders{end}"]["containers"][0] for end in ("", "-backup", "-restore"))
        flags = ['--cluster-name=a "b": c', "--tail-bytes=10000000"]
        self.assertEqual(node["args"][2:], flags)
        self.assertEqual(restore["args"][4:], ["--until", "120000", *flags])
        self.assertEqual(backup["command"][3:], ["--every", "5"])
        for container in (node, backup, restore):
            self.assertIn(OPTIONAL["extraVolumeMounts"][0], container["volumeMounts"])

    def test_listen_addresses_can_change_their_family_but_not_their_port(self) -> None:
        pod = self.pods("--set", "settings.client-listen=[::]:7001,settings.peer-listen=[::]:7101")["orders"]
        self.assertEqual(pod["containers"][0]["args"][2:], ["--client-listen=[::]:7001", "--peer-listen=[::]:7101"])
        self.assertIn("[::]:7101", self.render("--set", "settings.peer-listen=[::]:7001", status=1))

    def test_values_reach_the_services(self) -> None:
        nodes, client = yaml.safe_load_all(self.render(*EVERYTHING, "--show-only", "templates/services.yaml"))
        self.assertEqual(nodes["metadata"]["labels"], {"app": "orders.annal", "annal/service": "nodes", "team": "shop"})
        self.assertEqual((nodes["spec"].get("type"), client["spec"]["type"]), (None, "LoadBalancer"))
        self.assertEqual(client["metadata"]["annotations"], {"internal": "true"})

    def test_fullname_override_replaces_the_release_name_everywhere(self) -> None:
        for options in (EVERYTHING, (*EVERYTHING, "--set", RESTORE)):
            renamed = self.render(*options, "--set", "fullnameOverride=orders", name="parent.v2")
            self.assertEqual(renamed, self.render(*options))

    def test_a_change_of_the_nodes_changes_the_job(self) -> None:
        job = self.pods()["orders-rollout"]
        self.assertEqual(self.pods()["orders-rollout"], job)
        self.assertNotEqual(self.pods("--set", "settings.log-format=json")["orders-rollout"], job)

    def test_empty_defaults_can_be_absent_as_with_the_reused_values_of_an_older_chart(self) -> None:
        chart = shutil.copytree(CHART, self.work / "chart")
        values = {key: value for key, value in yaml.safe_load((CHART / "values.yaml").read_text()).items() if value}
        del values["service"], values["backup"]["resources"]
        (chart / "values.yaml").write_text(json.dumps(values))
        options = ("--set", "backup.urlSecret=url")
        self.assertEqual(self.render(*options, chart=chart), self.render(*options))

    def test_bad_values_are_rejected(self) -> None:
        for values, message in {
            "image=": "image is required",
            "image=localhost/annal:": "/image",
            "clusterKeySecret=": "clusterKeySecret is required",
            "fullnameOverride=Orders": "fullnameOverride",
            "podLabels.app=shop": "set by the chart",
            "podSecurityContext.runAsUser=annal": "/podSecurityContext/runAsUser",
            "service.type=Ingress": "/service/type",
            "rolloutResources.memory=1Gi": "'memory'",
            "replica=3": "'replica'",
            "replicas=2": "/replicas",
            "replicas=5,membersRemoved=true": "membersRemoved=false",
            "storage.size=20GB": "/storage/size",
            "resources.memory=1Gi": "'memory'",
            "backup.secret=url": "'secret'",
            "backup.directory=../tmp": "/backup/directory",
            "settings.tail-bytes=10000000": "/settings/tail-bytes",
            "settings.node_id=x": "node_id",
            "settings.node-id=x": "set by the chart",
            "settings.peer-advertise=x": "set by the chart",
            "settings.http-hosts=x": "httpHosts",
            "httpHosts={https://events.example}": "/httpHosts",
            f"{RESTORE},stopped=false": "requires stopped=true",
            f"{RESTORE},backup.urlSecret=": "needs a volume",
            f"{RESTORE}/,backup.directory=old": "set backup.directory",
            f"{RESTORE},restore.options={{--dry-run}}": "restore no cluster",
        }.items():
            with self.subTest(values):
                self.assertIn(message, self.render("--set", values, status=1))

    def test_release_names_must_fit_host_names(self) -> None:
        self.render(name="a" * 52)
        self.assertIn("host names", self.render("--namespace", "n" * 40, name="a" * 52, status=1))
        for name in ("a" * 53, "orders.v2", "1orders"):
            self.assertIn("host names", self.render(name=name, status=1))


if __name__ == "__main__":
    unittest.main()
