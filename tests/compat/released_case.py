"""What the tests of compatibility share: a folder, and clusters from the sets of releases."""

from __future__ import annotations

import shutil
import tempfile
import unittest
from typing import Any

from nodes import Addresses, annal_rpc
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
