"""What somebody sees who hears all that nodes and clients send each other."""

import os
import shutil
import socket
import subprocess
import tempfile
import threading
import time
import unittest

from annal_rpc import Connection, RpcError, event
from case import Case
from cluster import free_base_port, program
from keys import first_token_of, make_key

MARKER = b"nobody-may-read-this"


class Eavesdropper:
    """Stands before a port, and keeps all that passes."""

    def __init__(self, address):
        self.address = address
        self.heard = bytearray()
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.port = self.listener.getsockname()[1]
        threading.Thread(target=self._accept, daemon=True).start()

    def _accept(self):
        while True:
            try:
                client, _ = self.listener.accept()
            except OSError:
                return
            host, port = self.address.rsplit(":", 1)
            try:
                node = socket.create_connection((host, int(port)))
            except OSError:
                client.close()
                continue
            for ends in ((client, node), (node, client)):
                threading.Thread(target=self._pass_on, args=ends, daemon=True).start()

    def _pass_on(self, source, target):
        try:
            while data := source.recv(65536):
                self.heard += data
                target.sendall(data)
        except OSError:
            pass
        for one in (source, target):
            try:
                one.shutdown(socket.SHUT_RDWR)
            except OSError:
                pass

    def close(self):
        self.listener.close()


class WireTest(Case):
    def test_what_is_stored_is_seen_on_no_wire(self):
        """Each node reaches the others through somebody who listens. Without encryption the same test hears it."""
        for secure in (False, True):
            with self.subTest(secure=secure):
                heard = self.append_and_listen(secure)
                self.assertGreater(len(heard), 50_000)
                self.assertEqual(MARKER in heard, not secure)

    def append_and_listen(self, secure):
        folder = tempfile.mkdtemp(prefix="annal-test-")
        self.addCleanup(shutil.rmtree, folder, ignore_errors=True)
        base, numbers, ears = free_base_port(), (1, 2, 3), []
        key = os.path.join(folder, "key")
        make_key(key)

        def ear_before(port):
            ears.append(Eavesdropper(f"127.0.0.1:{port}"))
            self.addCleanup(ears[-1].close)
            return f"127.0.0.1:{ears[-1].port}"

        at = {number: (ear_before(base + 100 + number), ear_before(base + number)) for number in numbers}
        members = ",".join(f"{number}={peer}/{served}" for number, (peer, served) in at.items())
        for number, (peer, served) in at.items():
            settings = {
                "node-id": number,
                "data-dir": f"{folder}/{number}",
                "client-listen": f"127.0.0.1:{base + number}",
                "peer-listen": f"127.0.0.1:{base + 100 + number}",
                "client-advertise": served,
                "peer-advertise": peer,
                "initial-members": members,
                "pack-log": "no",
                "cluster-key-file": key if secure else "",
            }
            flags = [part for name, value in settings.items() for part in (f"--{name}", str(value))]
            node = subprocess.Popen([program("annald"), *flags], stderr=subprocess.DEVNULL)
            self.addCleanup(node.wait)
            self.addCleanup(node.kill)
        for number in numbers:  # two of them send it on to the leader
            append = {"stream": "Secret-1", "events": [event(data=MARKER * 500)], "timeout_ms": 20000}
            with self.connect_when_it_listens(f"127.0.0.1:{base + number}", key if secure else None) as connection:
                self.append_when_there_is_a_leader(connection, append)
        return b"".join(bytes(ear.heard) for ear in ears)

    def append_when_there_is_a_leader(self, connection, append):
        for _ in range(100):
            try:
                return connection.call("append", append, timeout=30)
            except RpcError as error:
                self.assertEqual(error.code, "NO_LEADER", error)
                time.sleep(0.1)
        return self.fail("there is no leader")

    @staticmethod
    def connect_when_it_listens(address, key):
        for _ in range(100):
            try:
                connection = Connection(address, certificate=key)
                break
            except ConnectionRefusedError:
                time.sleep(0.1)
        else:
            raise TimeoutError(address)
        if key:
            connection.call("hello", {"token": first_token_of(key)})
        return connection


if __name__ == "__main__":
    unittest.main()
