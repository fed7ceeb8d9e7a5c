"""A volume that was copied into another Kubernetes namespace must not lead clients to the original."""

import subprocess
import unittest
from pathlib import Path

from cluster import SMALL_SEGMENTS, Cluster, program

# These names are only compared and printed. No node runs with them.
PEER, CLIENT = "orders-0.orders:7101", "orders-0.orders.staging.svc:7001"
PRINT = "--print-connection=kurrentdb"


class CopiedVolumeTest(unittest.TestCase):
    def setUp(self):
        cluster = Cluster(1, SMALL_SEGMENTS)
        self.addCleanup(cluster.close)
        self.node = cluster.start()[1]
        self.node.stop()
        self.members = Path(self.node.data, "members")

    def annald(self, *flags, peer=PEER, initial=CLIENT):
        flags += (f"--data-dir={self.node.data}", f"--peer-advertise={peer}", f"--client-advertise={CLIENT}")
        flags += (f"--initial-members=1={peer}/{initial}", f"--client-listen={self.node.address}")
        return subprocess.run([program("annald"), *flags], capture_output=True, text=True, timeout=120, check=False)

    def test_a_copy_neither_starts_nor_prints_a_url_until_it_is_recovered_with_its_own_address(self):
        original = "orders-0.orders.shop.svc:7001"
        self.members.write_text(f"{original},orders-1.orders.shop.svc.cluster.local:7001")
        for flags in [], [PRINT]:
            done = self.annald(*flags)
            self.assertEqual((done.returncode, done.stdout), (5, ""))
            self.assertIn(original, done.stderr)
        recover = [program("annald"), "recover", "--data", self.node.data, "--accept-loss", "--client-advertise"]
        for address, code in (original, 5), (CLIENT, 0):
            subprocess.run([*recover, address], capture_output=True, check=True)
            self.assertEqual(self.annald(PRINT).returncode, code)

    def test_other_differences_in_the_addresses_are_allowed(self):
        other = "orders-1.orders.shop.svc:7001"
        for members, settings in (
            ("orders-1.orders.staging.svc.cluster.local:7001", {}),
            ("orders-0.orders:7001", {}),
            (f"{other},{CLIENT}", {}),
            (other, {"initial": other}),
            (other, {"peer": "orders-0.orders.staging.svc:7101"}),
        ):
            self.members.write_text(members)
            done = self.annald(PRINT, **settings)
            self.assertIn(members, done.stdout, done.stderr)
