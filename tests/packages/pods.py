"""The pods that Kubernetes makes of cluster/packaging/containers/kubernetes.yaml, as far as podman plays them.
Their names come from each pod's /etc/hosts, and nobody asks the probes.
usage: pods.py FILE NETWORK IMAGE      writes them to standard output; pod N has the address NETWORK.(10 + N)"""

import copy
import sys
from typing import Any

import yaml


def pods(stateful_set: dict[str, Any], network: str, image: str) -> list[dict[str, Any]]:
    service, count = stateful_set["spec"]["serviceName"], stateful_set["spec"]["replicas"]
    names = [f"{stateful_set['metadata']['name']}-{number}" for number in range(count)]
    aliases = [{"ip": f"{network}.{10 + at}", "hostnames": [f"{name}.{service}"]} for at, name in enumerate(names)]
    made = []
    for name in names:
        spec = copy.deepcopy(stateful_set["spec"]["template"]["spec"])
        del spec["affinity"]
        for container in spec["containers"]:
            for key in ("livenessProbe", "readinessProbe", "ports"):
                del container[key]
            container["image"] = image
        spec["hostAliases"] = aliases
        claim = stateful_set["spec"]["volumeClaimTemplates"][0]["metadata"]["name"]
        spec["volumes"] = [{"name": claim, "persistentVolumeClaim": {"claimName": f"{claim}-{name}"}}]
        made.append({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name}, "spec": spec})
    return made


if __name__ == "__main__":
    path, of_network, of_image = sys.argv[1:]
    with open(path, encoding="utf-8") as file:
        found = next(part for part in yaml.safe_load_all(file) if part["kind"] == "StatefulSet")
    print(yaml.safe_dump_all(pods(found, of_network, of_image)))
