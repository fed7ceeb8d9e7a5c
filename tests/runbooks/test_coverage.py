"""Every section of docs/operations that has commands is followed by a test, or is listed here with a reason."""

import importlib
import unittest
from pathlib import Path

from pages import SECTIONS
from runbook_case import FOLLOWED

NOT_FOLLOWED = {
    "authentication.md#Identity providers": "needs an identity provider; check-tokens follows it",
    "containers.md": "needs a container runtime; check-entry-points runs the files' commands in namespaces",
    "deployment.md#Install with pip": "involves no cluster; check-packages installs the wheel",
    "deployment.md#Run under systemd": "its commands are systemd's own; test_service checks the unit",
    "kubernetes.md": "needs a Kubernetes cluster; check-kubernetes follows it",
    "reference/deployment.md#Build on another distribution": "needs another system; test_build_system checks it",
    "reference/kubernetes.md": "needs a Kubernetes cluster; check-kubernetes follows it",
    "reference/membership.md#With auto-join": "needs a container runtime; check-containers follows it",
    "tagging-by-restore.md#Procedure": "needs the guide's example service; test_changing follows it",
    "tls.md#Encrypt the data directory": "its commands are cryptsetup's own, and need a disk and the device mapper",
    "reference/older-upgrades.md#Stop, upgrade and start": "needs older releases' data; make compat follows it",
}


class CoverageTest(unittest.TestCase):
    def test_every_procedure_has_a_test_or_a_reason(self):
        for path in Path(__file__).parent.glob("test_*.py"):
            importlib.import_module(path.stem)
        untested = {
            page if (page := name.split("#")[0]) in NOT_FOLLOWED else name for name in SECTIONS.keys() - FOLLOWED
        }
        self.assertEqual(untested, set(NOT_FOLLOWED))
