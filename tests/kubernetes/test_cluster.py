"""The chart and the Kubernetes page in a real cluster. `make check-kubernetes` runs this inside cluster.sh."""

import json
import os
import re
import unittest
from pathlib import Path
from typing import Any

from scenario import ROOT, Scenario, manual

PREVIOUS = ROOT / "build/kubernetes/previous"


class ClusterTest(Scenario):
    def use_previous_release(self) -> None:
        self.variables["IMAGE"] = "localhost/annal:previous"
        self.step(f"'{ROOT}/tests/kubernetes/load-image.sh' $IMAGE '{PREVIOUS}'")

    def versions(self) -> set[str]:
        return {node["version"] for node in self.status()["nodes"]}

    def await_backup(self, directory: str) -> None:
        verify = f"kubectl exec deployment/orders-backup -- annal verify /backups/{directory} --current"
        self.until(lambda: self.shell(f'{verify} --url "$URL"').returncode == 0, "a current backup")

    def test_install_is_secure_and_rejects_unsafe_changes(self) -> None:
        self.step("""annald --make-certificate tls orders-client.$NAMESPACE.svc
            kubectl create secret tls certificate --cert tls/node.pem --key tls/node.pem""")
        self.install("--set certificateSecret=certificate,storage.size=1024Gi,httpHosts={events.example}")
        self.assertEqual(len({pod["spec"]["nodeName"] for pod in self.pods()}), 3)
        self.assert_fails("kubectl exec orders-0 -- annal read Order-1", "UNAUTHENTICATED")
        self.query("kubectl exec orders-0 -- test ! -e /var/run/secrets/kubernetes.io")
        curl = "curl -fsS -o /dev/null --cacert tls/ca.pem https://orders-client.$NAMESPACE.svc:7001"
        self.step(f"{curl}/openapi.json -H 'Host: events.example'")
        self.assert_fails(f"{curl}/metrics", "401")

        before = self.ready_pods()
        for values, message in {
            "replicas=1": "replicas cannot change",
            "storage.size=30Gi": "storage cannot change",
            "storage.class=fast": "storage cannot change",
            "clusterKeySecret=missing": "no Secret missing",
            "backup.urlSecret=orders-key": "with the entry url",
            "stopped=true,backup.urlSecret=url,restore.from=/backups/old": "data-orders-0 exists",
        }.items():
            self.assert_fails(self.upgrade(f"--set {values}"), message)
        self.assertIn("REVISION: 2\n", self.step(self.upgrade("")))
        self.assertEqual(self.ready_pods(), before)
        self.check_events()

    def test_a_pod_signs_in_with_its_service_account(self) -> None:
        heading = "Give a pod its account"
        self.install()
        (self.work / "accounts.yaml").write_text(manual(heading).removeprefix("yaml"))
        notes = self.step(manual(heading, 1))
        self.variables["APP_URL"] = self.step("\n".join(re.findall(r"(?m)^    (.*APP_URL.*)", notes)))
        self.assertNotIn("@", self.variables["APP_URL"])
        self.query("kubectl exec orders-0 -- test ! -e /var/run/secrets/kubernetes.io")
        # The manual's pod has no security context.
        self.query("kubectl label --overwrite namespace $NAMESPACE pod-security.kubernetes.io/enforce=baseline")
        self.step(manual(heading, 2))
        self.assertIn("Placed", self.query('annal read Order-1 --url "$URL"'))
        self.assert_fails("kubectl exec checkout -- annal read Invoice-1", "ACCESS_DENIED")
        self.step(manual(heading, 3))
        self.assert_fails("kubectl exec checkout -- annal read Order-1 --timeout 15s", "no_account")
        self.check_events()

    def test_upgrade_from_the_previous_release(self) -> None:
        self.use_previous_release()
        self.follow_notes(self.step(manual("Install").replace("cluster/packaging/chart", f"'{PREVIOUS}/chart'")))
        self.start_writer()
        identities = "kubectl get statefulset,service,pdb,pvc -o custom-columns=:metadata.name,:metadata.uid"
        objects, pods = self.query(identities), self.ready_pods()
        self.assert_fails(self.upgrade("--set fullnameOverride=events"), "the name cannot change")
        self.step(self.upgrade(""))
        self.assertEqual(self.ready_pods(), pods)

        current = {self.query("annald --version").split()[1]}
        self.assertNotEqual(self.versions(), current)
        level = self.status()["level"]
        self.variables.update(IMAGE=os.environ["IMAGE"], LEVEL=str(level))
        self.step(manual("Upgrade or reconfigure"))
        self.assertEqual(self.versions(), current)
        self.assertEqual(self.query('annal status --url "$URL" -o table').count("level hold"), 3)
        self.step(manual("Upgrade or reconfigure", 1))
        self.assertNotIn("level hold", self.query('annal status --url "$URL" -o table'))
        self.assertEqual(self.query(identities), objects)
        self.check_events()

    def test_platform_values_under_a_quota(self) -> None:
        self.step("""kubectl create quota limits --hard limits.cpu=8,limits.memory=20Gi
            kubectl create priorityclass $NAMESPACE --value 1000""")
        ids = ",".join(f"podSecurityContext.{field}=12345" for field in ("runAsUser", "runAsGroup", "fsGroup"))
        values = f"{ids},priorityClassName=$NAMESPACE,podLabels.team=shop,service.type=NodePort"
        self.install(f"{manual('Under a quota')} --set {values}")
        self.assertEqual(self.query("kubectl exec orders-0 -- bash -c 'echo $UID'"), "12345")
        self.step(manual("Back up"))
        self.assertEqual(len(self.query("kubectl get pods -l team=shop,app -o name").split()), 4)

        targets = self.query(
            "kubectl get endpointslices -l app=orders.annal,annal/service=nodes -o jsonpath={..addresses[0]}"
        ).split()
        self.assertEqual(len(targets), 3)
        self.variables["TOKEN"] = self.query('annal token make prometheus operator --raw --url "$URL"')
        for target in targets:
            self.assertIn("annal_", self.query(f'curl -fsSk --oauth2-bearer "$TOKEN" https://{target}:7001/metrics'))

        before = self.ready_pods()
        self.step(manual("Enlarge the volumes"))
        self.assertIn("storage: 40Gi", self.query("kubectl get statefulset orders -o yaml"))
        self.assertEqual(self.ready_pods(), before)
        self.check_events()
        self.await_backup("first")

    def test_dependency_of_a_chart_that_creates_the_secret(self) -> None:
        self.step("""helm create shop
            mkdir -p shop/charts && cp -r cluster/packaging/chart shop/charts/annal
            annald --make-cluster-key cluster.key
            kubectl create secret generic key --from-file=cluster.key --dry-run=client -o yaml >key.yaml
            mv key.yaml shop/templates && rm shop/templates/NOTES.txt""")
        values = "replicaCount=0,annal.fullnameOverride=orders,annal.image=$IMAGE,annal.clusterKeySecret=key"
        self.follow_notes(self.step(f"helm install shop shop --set {values} --render-subchart-notes"))
        self.start_writer()
        self.query("kubectl get service shop orders orders-client")
        before, upgrade = self.ready_pods(), "helm upgrade shop shop --reuse-values --set"
        self.assert_fails(f"{upgrade} annal.fullnameOverride=events", "the name cannot change")
        self.step(f"{upgrade} annal.settings.log-format=json")
        self.assertFalse(self.ready_pods() & before)
        self.check_events()

    def test_rendered_files_roll_out_a_change_and_its_reversal(self) -> None:
        def write_values(log_format: str) -> None:
            values = {"image": os.environ["IMAGE"], "clusterKeySecret": "orders-key"}
            (self.work / "values.yaml").write_text(json.dumps({**values, "settings": {"log-format": log_format}}))

        procedure = manual("From rendered files")
        _, apply, wait = procedure.splitlines()
        self.step(manual("Install").rpartition("\n")[0])
        write_values("")
        self.step(procedure)
        self.query("""kubectl patch job orders-rollout -p '{"spec": {"ttlSecondsAfterFinished": null}}'""")
        self.variables["URL"] = self.query("kubectl exec orders-0 -- annald --print-connection")
        self.start_writer()

        before = self.ready_pods()
        write_values("json")
        self.assert_fails(apply, "field is immutable")
        self.step(procedure)
        self.assertFalse(self.ready_pods() & before)

        before = self.ready_pods()
        write_values("")
        self.until(lambda: not self.query("kubectl get jobs -o name"), "the finished Job to disappear")
        self.step(f"{apply}\n{wait}")
        self.assertFalse(self.ready_pods() & before)
        self.check_events()

    def test_takeover_of_the_previous_manifest(self) -> None:
        self.release = "annal"
        self.use_previous_release()
        self.query(f"""sed "s|image: .*|image: $IMAGE|" '{PREVIOUS}/kubernetes.yaml' >kubernetes.yaml""")
        self.step(manual("Without Helm"))
        self.until(lambda: len(self.ready_pods()) == 3, "three ready pods")
        self.variables.update(URL=self.query("kubectl exec annal-0 -- annald --print-connection"), POD="annal-1")
        self.start_writer()
        self.step(manual("Without Helm", 1))
        self.await_pods()

        before, previous = self.ready_pods(), self.versions()
        self.step(manual("Move to Helm"))
        self.assertEqual(self.ready_pods(), before)
        self.step(self.upgrade(f"--set image={os.environ['IMAGE']}"))
        self.assertFalse(self.versions() & previous)
        self.check_events()

    def test_bad_upgrades_cause_no_outage_and_roll_back(self) -> None:
        self.install()
        before = self.ready_pods()
        self.assert_fails(self.upgrade("--set image=localhost/annal:missing,rolloutSeconds=1"), "orders-rollout")
        self.step(manual("Roll back"))
        self.assertEqual(self.ready_pods(), before)

        self.assert_fails(self.upgrade("--set settings.log-level=loud"), "orders-2 keeps crashing")
        self.assertIn("log-level", self.query("kubectl logs orders-2"))
        self.await_appends()
        self.step(manual("Roll back"))
        self.assertEqual(len(self.ready_pods() & before), 2)
        self.check_events()

    def test_an_unready_pod_is_replaced_first(self) -> None:
        sidecar = {
            "name": "agent",
            "image": self.variables["IMAGE"],
            "command": ["sh", "-c", "trap exit TERM; sleep infinity & wait"],
            "readinessProbe": {"exec": {"command": ["test", "!", "-e", "/tmp/unready"]}, "periodSeconds": 2},
            "securityContext": {"allowPrivilegeEscalation": False, "capabilities": {"drop": ["ALL"]}},
        }
        (self.work / "sidecar.json").write_text(json.dumps({"extraContainers": [sidecar]}))
        self.install("--values sidecar.json")
        self.step("""kubectl exec orders-1 -c agent -- sh -c ': >/tmp/unready'
            kubectl wait pod/orders-1 --for condition=Ready=false --timeout 5m""")
        self.step(self.upgrade("--set settings.log-format=json"))
        by_age = self.query("kubectl get pods -l app=orders.annal --sort-by .metadata.creationTimestamp -o name")
        self.assertEqual(by_age.split(), ["pod/orders-1", "pod/orders-2", "pod/orders-0"])
        self.check_events()

    def test_bad_first_values_can_be_corrected(self) -> None:
        self.assert_fails(f"{manual('Install')} --set settings.no-such-setting=x", "keeps crashing")
        self.follow_notes(self.step(self.upgrade("--set settings.no-such-setting=")))
        self.start_writer()
        self.check_events()

    def test_drain_takes_one_node_and_blocks_further_evictions(self) -> None:
        self.install()
        first, second, _ = (pod["spec"]["nodeName"] for pod in self.pods())
        self.addCleanup(self.query, f"kubectl uncordon {first} {second}")
        self.step(f"kubectl drain {first}")
        remaining = self.ready_pods()
        self.assertEqual(len(remaining), 2)
        self.assert_fails(f"kubectl drain {second} --timeout 8s", "disruption budget")
        self.assert_fails(self.upgrade("--set settings.log-format=json,rolloutSeconds=15"), "waiting for orders-0")
        self.assertEqual(self.ready_pods(), remaining)
        self.step(f"kubectl uncordon {first} {second}")
        self.await_pods()
        self.check_events()

    def test_lost_volume_is_replaced(self) -> None:
        self.install()
        self.step(manual("Replace a lost volume"))
        self.await_pods()
        self.assertNotIn(1, [node["id"] for node in self.status()["nodes"]])
        self.check_events()

    def provide_snapshot(self, source: str, target: str) -> None:
        """Stands in for a storage driver: copies the source's volume to one that is reserved for the target."""

        def volume_of(pod: str) -> Any:
            name = self.query(f"kubectl get pvc data-{pod} -o jsonpath={{.spec.volumeName}}")
            return json.loads(self.query(f"kubectl get pv {name} -o json"))["spec"]

        (pid,) = (
            pid
            for pid in self.query("pgrep --exact annald").split()
            if f"POD={source}".encode() in Path(f"/proc/{pid}/environ").read_bytes().split(b"\0")
        )
        origin, copy = volume_of(source)["local"]["path"], self.work / "snapshot"
        self.step(f"kill -STOP {pid}; sleep 1; cp -a '{origin}' '{copy}'; kill -CONT {pid}")
        claim = {"namespace": self.namespace, "name": f"data-{target}"}
        spec = {**volume_of(target), "local": {"path": str(copy)}, "claimRef": claim}
        volume = {"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": self.namespace}, "spec": spec}
        (self.work / "volume.json").write_text(json.dumps(volume))
        self.query("kubectl create -f volume.json")

    def test_volume_is_replaced_from_a_snapshot(self) -> None:
        heading = "Replace a large volume from a snapshot"
        self.install()
        head = self.status()["nodes"][0]["head"]
        stats = 'kubectl exec orders-1 -- annal stats -o json --url "$NODE"'
        node = next(node for node in self.status()["nodes"] if node["address"].startswith("orders-1."))
        self.variables["NODE"] = re.sub(r"@.*\?", f"@{node['address']}?", self.variables["URL"])
        self.until(lambda: json.loads(self.query(stats))["durable_position"] >= head, "a flush")
        self.provide_snapshot("orders-1", "orders-2")
        before = self.ready_pods()
        self.step(manual(heading))
        self.assertIn("the database of node 2", self.step(manual(heading, 1)))
        self.step(manual(heading, 2))
        self.await_pods()
        self.assertEqual(len(self.ready_pods() & before), 2)
        self.assertNotIn(3, [node["id"] for node in self.status()["nodes"]])
        log = self.query("kubectl logs orders-2")
        self.assertRegex(log, r'msg="started".* head=[1-9]')
        self.assertNotIn("restart that node", log)
        self.check_events()

    def test_scaling_up_and_down(self) -> None:
        self.install("""--set-json 'affinity={"podAntiAffinity":{}}' --set resources.requests.cpu=500m""")
        self.step(manual("Scale"))
        self.check_events(voters=5)

        self.start_writer()
        self.assert_fails(self.upgrade("--set replicas=3"), "membersRemoved=true")
        added = [node["id"] for node in self.status()["nodes"] if re.match("orders-[34]", node["address"])]
        self.variables["IDS"] = " ".join(map(str, added))
        self.step(manual("Scale", 1))
        self.assertEqual(len(self.pods()), 3)
        self.check_events()

    def test_restart_of_all_pods(self) -> None:
        self.install()
        before = self.ready_pods()
        self.step("kubectl delete pods -l app=orders.annal")
        self.await_pods()
        self.assertFalse(self.ready_pods() & before)
        self.check_events(after_outage=True)

    def test_key_rotation_restarts_no_pod(self) -> None:
        def reloads() -> int:
            return self.query("kubectl logs -l app=orders.annal --tail -1").count("reloaded the key")

        def deliver(keys: str) -> str:
            """Returns the URL with the fingerprints that the nodes now print."""
            goal = reloads() + 3
            self.step(f"cat {keys} >cluster.key\n{manual('Rotate the cluster key')}")
            self.until(lambda: reloads() >= goal, "every node to reload the key")
            printed = self.query("kubectl exec orders-0 -- annald --print-connection")
            return f"{old_url.partition('@')[0]}@{printed.partition('@')[2]}"

        self.install()
        before, old_url = self.ready_pods(), self.variables["URL"]
        self.step("cp cluster.key old.key; annald --make-cluster-key new.key")
        self.variables["URL"] = deliver("old.key new.key")
        self.check_events()
        self.start_writer()
        deliver("new.key old.key")
        self.variables["URL"] = deliver("new.key")
        self.check_events()
        self.assertEqual(self.ready_pods(), before)
        self.variables["URL"] = old_url
        self.assert_fails('annal read Order-1 --url "$URL"', "certificate")

    def test_restore_of_the_continuous_backup(self) -> None:
        self.install()
        self.step(manual("Back up"))
        self.check_events()
        self.await_backup("first")
        old_id = self.status()["cluster_id"]
        self.step(manual("Restore"))

        self.step(manual("Restore", 1).replace("/backups/first", "/backups/missing"))
        self.assert_fails(manual("Restore", 2), "the restore has not succeeded")
        self.step(manual("Restore", 1))
        self.step(manual("Restore", 2))
        self.assertNotEqual(self.status()["cluster_id"], old_id)
        self.start_writer()
        self.check_events()
        self.await_backup("second")

        self.step("helm uninstall orders --wait")
        self.assertEqual(self.query("kubectl get pvc").count(" Bound "), 4)
        self.step(f"{manual('Install').splitlines()[-1]} --set backup.urlSecret=orders-backup,backup.directory=second")
        self.start_writer()
        self.check_events()
        self.await_backup("second")

    def test_restore_of_a_single_node_into_a_new_release(self) -> None:
        self.install("--set replicas=1,resources.requests.cpu=100m,resources.requests.memory=512Mi,storage.size=2Gi")
        before = self.ready_pods()
        self.step(self.upgrade("--set settings.log-format=json"))
        self.assertFalse(self.ready_pods() & before)
        self.check_events(voters=1, after_outage=True)
        self.step("""annal backup - --url "$URL" >downloaded
            helm uninstall orders --wait
            kubectl delete pvc --all
            kubectl create secret generic orders-backup --from-literal=url="$URL" """)

        self.step(manual("Restore into a new release"))
        self.step(manual("Restore", 1))
        self.step(manual("Restore", 2))
        self.start_writer()
        self.check_events()


if __name__ == "__main__":
    unittest.main()
