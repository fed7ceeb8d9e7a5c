"""More connections than a node has room for, or time."""

import contextlib
import socket
import ssl
import threading
import time
import unittest

from annal_rpc import packed
from case import Case
from cluster import Cluster


class FullTest(Case):
    def test_silent_connections_beyond_the_limit_do_not_hide_the_health(self):
        cluster = Cluster(1, settings=("max-connections=20",), secure=True)
        self.addCleanup(cluster.close)
        cluster.start()
        host, port = cluster[1].address.rsplit(":", 1)
        context = ssl.create_default_context(cafile=cluster.key)
        for _ in range(100):
            with contextlib.suppress(OSError):
                one = socket.create_connection((host, int(port)), timeout=10)
                self.addCleanup(context.wrap_socket(one, server_hostname="annal.cluster").close)
        deadline = time.monotonic() + 20
        while True:
            try:
                with socket.create_connection((host, int(port)), timeout=10) as asks:
                    asks.sendall(b"GET /livez HTTP/1.1\r\nHost: localhost\r\n\r\n")
                    if b" 200 " in asks.recv(1000):
                        return
            except OSError:
                pass
            self.assertLess(time.monotonic(), deadline, "whoever asks is not told that the node lives")
            time.sleep(0.2)

    def test_who_does_not_log_in_keeps_nobody_out_and_is_let_go(self):
        cluster = Cluster(1, settings=("max-connections=20",), secure=True)
        self.addCleanup(cluster.close)
        cluster.start()
        host, port = cluster[1].address.rsplit(":", 1)
        here_before = self.connect(cluster[1])
        here_before.call("ping")
        context = ssl.create_default_context(cafile=cluster.key)
        begun, strangers = time.monotonic(), []
        greeting = packed([0, 1, "hello", [{}]])
        for says in (b"", b"\x94", greeting, greeting, b"GET /livez HTTP/1.1\r\nHost: localhost\r\n\r\n") * 9:
            one = socket.create_connection((host, int(port)), timeout=60)
            if says != b"\x94":  # half a message, without encryption
                one = context.wrap_socket(one, server_hostname="annal.cluster")
            self.addCleanup(one.close)
            one.sendall(says)
            strangers.append(one)
        for _ in range(3):
            self.append(self.connect(cluster[1]), "Order-1")
        for one in strangers:
            with contextlib.suppress(OSError):  # cut off to make room
                while one.recv(4096):
                    pass
        self.assertLess(time.monotonic() - begun, 45)  # less than what is waited for each of them
        self.assertEqual(here_before.call("ping")["role"], "leader")


    def test_many_who_connect_at_once_hold_up_nobody(self):
        cluster = Cluster(1, secure=True)
        self.addCleanup(cluster.close)
        cluster.start()
        host, port = cluster[1].address.rsplit(":", 1)
        heard, said = ssl.MemoryBIO(), ssl.MemoryBIO()
        client = ssl.create_default_context(cafile=cluster.key).wrap_bio(heard, said, server_hostname="annal.cluster")
        with contextlib.suppress(ssl.SSLWantReadError):
            client.do_handshake()
        hello, connection = said.read(), self.connect(cluster[1])
        strangers = [socket.create_connection((host, int(port)), timeout=60) for _ in range(400)]
        for one in strangers:
            self.addCleanup(one.close)
        begun, slowest, appended = time.monotonic(), 0, 0
        for one in strangers:
            one.sendall(hello)
        answers = threading.Thread(target=lambda: [one.recv(1) for one in strangers])
        answers.start()
        while answers.is_alive():
            sent = time.monotonic()
            self.append(connection, "Order-1")
            slowest = max(slowest, time.monotonic() - sent)
            appended += 1
        took = time.monotonic() - begun
        if took > 1 and appended < 20:  # else nobody could tell; a busy machine may halt for a while among many of them
            self.assertLess(slowest, took / 2)


if __name__ == "__main__":
    unittest.main()
