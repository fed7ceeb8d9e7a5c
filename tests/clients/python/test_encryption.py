"""What the Python client does behind annals://: whom it trusts, and what it says when it does not."""

import asyncio
import os
import shutil
import subprocess
import tempfile
import unittest

from support import PATIENCE, diagnosis

import annal
import annal.testing
from annal import AsyncClient, new


def program():
    return os.path.join(os.environ["ANNAL_BIN_DIR"], "annald")


class EncryptionTest(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.folder = tempfile.mkdtemp(prefix="annal-test-")
        cls.addClassCleanup(shutil.rmtree, cls.folder)
        cls.key = os.path.join(cls.folder, "key")
        subprocess.run([program(), "--make-cluster-key", cls.key], check=True, stdout=subprocess.DEVNULL)
        cls.url = cls.enterClassContext(annal.testing.node({"cluster-key-file": cls.key}))
        cls.url += f"&timeout_ms={PATIENCE}000"

    def with_ca(self, ca):
        return f"{self.url.partition('?')[0]}?timeout_ms={PATIENCE}000&ca={ca}"

    def test_large_and_small_events_come_back(self):
        sent = [new(f"Size-{size}", "T", bytes([size % 251]) * size) for size in (0, 1, 16384, 1_000_000)]
        with annal.connect(self.url) as store:
            before = store.head()
            store.append(sent)
            found = [event.data_bytes for event in store.read(after=before)]
        self.assertTrue(found == [event.data for event in sent], [len(data) for data in found])

    def test_asyncio_encrypts_too(self):
        async def work():
            async with AsyncClient(self.url) as store:
                await store.append(new("Async-1", "T", {"a": 1}))
                return [event.data async for event in store.read("Async-1")]

        self.assertEqual(asyncio.run(work()), [{"a": 1}])

    def test_the_file_does_as_well_as_the_fingerprint(self):
        with annal.connect(self.with_ca(self.key)) as store:
            store.head()

    def test_others_are_refused_by_a_sentence(self):
        for ca, words in (("sha256:" + "0" * 64, "is not that of this cluster"), ("", "trusted authority")):
            with self.subTest(ca=ca), annal.connect(self.with_ca(ca)) as store:
                self.assertRaisesRegex(annal.Unavailable, f"no node could be verified.*{words}", store.head)
        with annal.connect(self.with_ca("").replace("annals:", "annal:").replace("&ca=", "")) as store:
            self.assertIn("annals://", diagnosis(store))

    def test_the_port_of_nodes_is_told_from_that_of_clients(self):
        with annal.connect(self.url) as store:
            node = store.call("cluster_status")["nodes"][0]
        self.assertIn(node["client_address"], self.url)
        with annal.connect(self.url.replace(node["client_address"], node["address"])) as store:
            self.assertIn("client-listen", diagnosis(store))

    def test_what_is_no_ca_is_refused_at_once(self):
        for ca, words in (("sha256:12", "64 hexadecimal"), ("/there/is/no/such/file", "start with sha256:"),
                          ("0" * 64, "start with sha256:"), ("/dev/null", "no certificate")):  # fmt: skip
            with self.subTest(ca=ca):
                self.assertRaisesRegex(ValueError, f"ca.*{words}", annal.connect, self.with_ca(ca))
        self.assertRaisesRegex(ValueError, "annals://", annal.connect, f"annal://127.0.0.1:7001?ca={self.key}")
