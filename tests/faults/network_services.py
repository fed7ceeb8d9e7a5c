"""A name server and a load balancer for the hosts of a Fabric. Both run in the runner's own network namespace."""

import contextlib
import ipaddress
import select
import socket
import socketserver
import struct
import subprocess
import threading
import time
from pathlib import Path

from fabric import CLIENTS, CLIENTS6


class Service(socketserver.ThreadingMixIn):
    daemon_threads = allow_reuse_address = True
    request_queue_size = 128

    def __enter__(self):
        threading.Thread(target=self.serve_forever, daemon=True).start()
        return self

    def __exit__(self, *_):
        self.shutdown()
        self.server_close()


class NameServer(Service, socketserver.UDPServer):
    """Resolves each name in `addresses` to its list, after `delay` seconds."""

    def __init__(self, addresses, has_ipv4):
        self.address_family = socket.AF_INET if has_ipv4 else socket.AF_INET6
        super().__init__((CLIENTS if has_ipv4 else CLIENTS6, 53), None)
        self.addresses, self.delay, self.delayed = addresses, 0, 0

    def finish_request(self, request, sender):
        query, connection = request
        end = query.index(0, 12)
        known, kind = self.addresses.get(query[13:end].decode().lower(), []), query[end + 2]
        records = [one.packed for one in map(ipaddress.ip_address, known) if kind == {4: 1, 6: 28}[one.version]]
        response = query[:2] + struct.pack(">5H", 0x8180 if known else 0x8183, 1, len(records), 0, 0)
        response += query[12 : end + 5]
        for record in records:
            response += struct.pack(">3HIH", 0xC00C, kind, 1, 0, len(record)) + record
        self.delayed += self.delay > 0
        time.sleep(self.delay)
        with contextlib.suppress(OSError):  # the scenario may have ended
            connection.sendto(response, sender)


def use_name_server(directory):
    """Replaces the resolver's files with those in the directory. The caller must have a private mount namespace."""
    servers = f"nameserver {CLIENTS}\nnameserver {CLIENTS6}\n"
    files = {"resolv.conf": f"{servers}search .\n", "nsswitch.conf": "hosts: files dns\n", "hosts": ""}
    for name, text in files.items():
        Path(directory, name).write_text(text)
        subprocess.run(["mount", "--bind", Path(directory, name), f"/etc/{name}"], check=True)


class Balancer(Service, socketserver.TCPServer):
    """Relays each connection to the first of the hosts that accepts it."""

    def __init__(self, hosts, port):
        super().__init__((CLIENTS, port), None)
        self.targets = [(host, port) for host in hosts]

    def finish_request(self, client, _sender):
        for target in self.targets:
            with contextlib.suppress(OSError), socket.create_connection(target) as node:
                return self.relay({client: node, node: client})

    def relay(self, other):
        with contextlib.suppress(OSError):
            for end in other:
                end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while True:
                for end in select.select(other, [], [])[0]:
                    if not (data := end.recv(65536)):
                        return
                    other[end].sendall(data)
