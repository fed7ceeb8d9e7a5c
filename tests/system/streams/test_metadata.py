"""Metadata documents of streams, through the protocol."""

import os
import subprocess
import uuid

from annal_rpc import DATA, VERSION
from case import OwnCase
from cluster import program
from stored import files_with


class MetadataTest(OwnCase):
    nodes = 1
    one_for_all = True

    def setUp(self):
        super().setUp()
        self.client = self.connect()
        self.stream = self.new_stream()

    def put(self, data, **params):
        return self.client.call("metadata_put", {"stream": self.stream, "data": data, **params})

    def documents(self):
        return [record[DATA] for record in self.read(self.client, "$$" + self.stream)["events"]]

    def versions(self):
        return [record[VERSION] for record in self.read(self.client, self.stream)["events"]]

    def test_a_document_and_its_policy_are_stored_together_or_not_at_all(self):
        self.append(self.client, self.stream, 5)
        self.assert_error(
            "WRONG_EXPECTED_VERSION",
            self.client,
            "metadata_put",
            {"stream": self.stream, "data": b"no", "max_count": 1, "expected_version": 7},
        )
        request = {"max_count": 2, "expected_version": 0, "id": uuid.uuid4().bytes}
        first = self.put(b"two", **request)
        self.assertEqual(self.put(b"two", **request), {**first, "duplicate": True})
        self.put(b"policy unchanged")
        self.append(self.client, self.stream)
        self.assertEqual(self.versions(), [5, 6])
        self.put(b"unlimited", max_count=0)
        self.append(self.client, self.stream)
        self.cluster[1].kill()
        self.cluster[1].restart()
        self.cluster.wait_writable()
        self.client = self.connect()
        self.assertEqual((self.versions(), self.documents()), ([5, 6, 7], [b"two", b"policy unchanged", b"unlimited"]))

    def test_an_erased_document_is_not_restored_from_an_older_backup(self):
        secret = uuid.uuid4().hex.encode()
        self.put(secret, max_count=5)
        self.put(b"kept")
        backup, erasures, restored = (os.path.join(self.cluster.folder, name) for name in ("b", "e", "r"))
        self.client.call("backup", {"path": backup, "timeout_ms": 60000}, 70)
        erased = self.client.call("erase", {"stream": "$$" + self.stream, "versions": [1]})
        self.assertEqual((erased["events"], self.documents()), (1, [b"", b"kept"]))

        with open(erasures, "wb") as file:
            subprocess.run(
                [program("annal"), "erasures", "--export", "--url", self.cluster.url()], stdout=file, check=True
            )
        restore = [program("annald"), "restore", backup, "--data", restored, "--erasures", erasures]
        subprocess.run(restore, check=True, capture_output=True)
        subprocess.run([program("annald"), "verify", restored], check=True, capture_output=True)
        self.assertFalse(files_with(restored, secret))

        # The backup is compressed, so only a restore shows that it still has the document.
        unerased = restored + "-unerased"
        os.remove(erasures)
        subprocess.run([program("annald"), "restore", backup, "--data", unerased], check=True, capture_output=True)
        self.assertTrue(files_with(unerased, secret))

    def test_bad_documents_and_names_are_rejected(self):
        for argument, params in (("data", {"data": bytes(65537)}), ("stream", {"stream": "$audit"})):
            request = {"stream": self.stream, **params}
            self.assert_error("INVALID_ARGUMENT", self.client, "metadata_put", request, argument=argument)
