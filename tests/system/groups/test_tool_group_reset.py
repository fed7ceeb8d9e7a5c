"""`annal group reset` checks the group's revision even if the leader cannot read the group."""

import socketserver
import subprocess
import threading
import unittest

import msgpack
from cluster import program


class FailingLeader(socketserver.BaseRequestHandler):
    """Responds to group_get with the server's `error`, and records each group_put."""

    def handle(self):
        unpacker = msgpack.Unpacker()
        while data := self.request.recv(4096):
            unpacker.feed(data)
            for _, number, method, params in unpacker:
                self.request.sendall(msgpack.packb([1, number, *self.respond(method, params)]))

    def respond(self, method, params):
        if method == "group_get":
            return self.server.error, None
        if method == "group_put":
            self.server.puts += params
            return None, {"revision": 8, "position": 1}
        return None, {"server": "annal", "protocol": 1, "cluster": "annal", "role": "leader", "max_level": 21}


class UnreadableGroupTest(unittest.TestCase):
    def reset(self, **fields):
        """Returns the exit code, and the revision that each group_put expected."""
        server = self.enterContext(socketserver.ThreadingTCPServer(("127.0.0.1", 0), FailingLeader))
        server.error, server.puts = {"code": "INTERNAL", "message": "cannot read", **fields}, []
        threading.Thread(target=server.serve_forever).start()
        self.addCleanup(server.shutdown)
        url = f"annal://127.0.0.1:{server.server_address[1]}?follow=off"
        command = [program("annal"), "group", "reset", "billing", "--yes", "-t", "60s", "--url", url]
        done = subprocess.run(command, capture_output=True, timeout=120, check=False)
        return done.returncode, [put.get("if_revision") for put in server.puts]

    def test_an_internal_error_other_than_corruption_resets_nothing(self):
        self.assertEqual(self.reset(), (1, []))

    def test_a_corrupt_group_is_reset_at_its_revision(self):
        for revision in (0, 7):
            self.assertEqual(self.reset(reason="corrupt", revision=revision), (0, [revision]))
