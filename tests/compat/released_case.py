"""What the tests of compatibility share: a folder, and clusters from the sets of releases."""

from __future__ import annotations

import shutil
import subprocess
import tempfile
import unittest
from typing import Any

from nodes import Addresses, annal_rpc, cluster_module, program
from release import Release


class ReleasedCase(unittest.TestCase):
    work: str

    def setUp(self) -> None:
        addresses = Addresses()
        self.addCleanup(addresses.close)
        self.work = tempfile.mkdtemp(prefix="annal-compat-")
        self.addCleanup(self.clean)

    def clean(self) -> None:
        result: Any = self._outcome.result  # type: ignore[attr-defined]
        failed = [getattr(test, "test_case", test) for test, _ in result.failures + result.errors]
        if any(test is self for test in failed):
            print(f"logs and data are kept in {self.work}", flush=True)
        else:
            shutil.rmtree(self.work)

    def assert_error(self, code: str, call: Any, *arguments: Any, **options: Any) -> None:
        with self.assertRaises(annal_rpc.RpcError) as caught:
            call(*arguments, **options)
        self.assertEqual(caught.exception.code, code)

    def of_release(self, release: Release) -> Any:
        """The three nodes of the set, not started."""
        parent = tempfile.mkdtemp(prefix=f"{release.name}-", dir=self.work)
        cluster = release.unpack_cluster(parent)
        self.addCleanup(cluster.stop)
        return cluster

    def start_node(self, release: Release, archive: str) -> Any:
        """Returns the running cluster of one node that the archive holds."""
        cluster = release.unpack_cluster(tempfile.mkdtemp(dir=self.work), archive)
        self.addCleanup(cluster.stop)
        cluster.start().wait_writable()
        return cluster

    def restore(self, directory: str, *options: str) -> Any:
        """Returns a running node."""
        cluster = cluster_module.Cluster(1, cluster_module.SMALL_SEGMENTS, tempfile.mkdtemp(dir=self.work))
        self.addCleanup(cluster.stop)
        node = cluster.start()[1]
        node.stop()
        node.wipe()
        command = [program("annald"), "restore", directory, "--data", node.data, "--config", node.conf, *options]
        done = subprocess.run(command, capture_output=True, text=True, check=False)
        self.assertEqual(done.returncode, 0, done.stderr)
        node.restart()
        cluster.wait_writable()
        return node
