#!/usr/bin/env python3
"""Captures every packet between nodes and clients, and checks that a secure cluster sends nothing but TLS 1.3.

Start it with `make check-sniffer`. It moves into a new network namespace first, so it sees only its own traffic.
"""

import contextlib
import ctypes
import os
import socket
import struct
import subprocess
import unittest

from annal_rpc import RpcError, event
from case import Case
from cluster import SMALL_SEGMENTS, Cluster

# Linux constants that Python 3.11 does not define.
CLONE_NEWNET, ETH_P_IP, SO_RCVBUFFORCE, SOL_PACKET, PACKET_STATISTICS = 0x40000000, 0x0800, 33, 263, 6
TCP_SYN = 0x02
TLS_CONTENT_TYPES = range(20, 24)
TLS_HANDSHAKE, TLS_SERVER_HELLO = 22, 2
TLS_1_3_SELECTED = bytes.fromhex("002b 0002 0304")  # the supported_versions extension of a ServerHello

SECRETS = ["Patient-4711", "DiagnosisMade", "nobody-may-read-this", "ward:seven", "a long password"]


class Capture:
    """Moves this process into a new network namespace, and records the packets on its loopback interface."""

    def __init__(self):
        if ctypes.CDLL(None, use_errno=True).unshare(CLONE_NEWNET) != 0:
            raise OSError(ctypes.get_errno(), "cannot create a network namespace; this test requires root")
        subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
        self.socket = socket.socket(socket.AF_PACKET, socket.SOCK_DGRAM)
        # The kernel queues the complete capture, so no reader has to keep up with the traffic.
        self.socket.setsockopt(socket.SOL_SOCKET, SO_RCVBUFFORCE, 256 << 20)
        self.socket.bind(("lo", ETH_P_IP))
        self.socket.setblocking(False)

    def packets(self):
        """Returns the IP packets that have been captured."""
        packets = []
        with contextlib.suppress(BlockingIOError):
            while True:
                packets.append(self.socket.recv(1 << 17))
        _, dropped = struct.unpack("II", self.socket.getsockopt(SOL_PACKET, PACKET_STATISTICS, 8))
        if dropped:
            raise AssertionError(f"the capture lost {dropped} packets")
        return packets


def streams_of(packets):
    """Returns the bytes sent in each direction of each TCP connection. Segments may be repeated or out of order."""
    connections, latest = {}, {}
    for packet in packets:
        if packet[9] != socket.IPPROTO_TCP:
            raise AssertionError(f"not a TCP packet: {packet!r}")
        segment = packet[(packet[0] & 15) * 4 :]
        flow, sequence = packet[12:20] + segment[:4], int.from_bytes(segment[4:8], "big")
        if segment[13] & TCP_SYN:
            latest[flow] = sequence + 1
        elif data := segment[(segment[12] >> 4) * 4 :]:
            connections.setdefault((flow, latest[flow]), []).append(((sequence - latest[flow]) % 2**32, data))
    streams = []
    for segments in connections.values():
        stream = bytearray()
        for offset, data in sorted(segments):
            if offset <= len(stream):  # a connection can end before a lost segment is sent again
                stream[offset : offset + len(data)] = data
        streams.append(bytes(stream))
    return [stream for stream in streams if stream]


def tls_records(stream):
    """Returns each record's content type and body, or None if the stream is not TLS. The last may be incomplete."""
    records = []
    while len(stream) >= 5:
        content_type, major_version, length = struct.unpack_from("!BBxH", stream)
        if content_type not in TLS_CONTENT_TYPES or major_version != 3:
            return None
        records.append((content_type, stream[5 : 5 + length]))
        stream = stream[5 + length :]
    return records


class SnifferTest(Case):
    def test_a_cluster_without_a_key_reveals_every_secret(self):
        """Shows that the capture can find what the other test expects to be absent."""
        streams = self.capture(secure=False)
        self.assertEqual(self.secrets_in(streams), SECRETS)
        self.assertFalse(any(map(tls_records, streams)))

    def test_a_secure_cluster_sends_only_tls_1_3(self):
        streams = self.capture(secure=True)
        self.assertEqual(self.secrets_in(streams), [])
        self.assertEqual([stream[:100] for stream in streams if tls_records(stream) is None], [])
        handshakes = [body for stream in streams for kind, body in tls_records(stream) if kind == TLS_HANDSHAKE]
        server_hellos = [body for body in handshakes if body[0] == TLS_SERVER_HELLO]
        self.assertGreater(len(server_hellos), len(self.cluster.nodes))
        self.assertEqual([hello for hello in server_hellos if TLS_1_3_SELECTED not in hello], [])

    @staticmethod
    def secrets_in(streams):
        return [secret for secret in SECRETS if any(secret.encode() in stream for stream in streams)]

    def capture(self, secure):
        """Sends the secrets through every node of a new cluster, and returns all TCP streams."""
        capture = Capture()
        self.addCleanup(capture.socket.close)
        stream, event_type, data, tag, password = SECRETS
        self.cluster = Cluster(3, secure=secure, settings=(*SMALL_SEGMENTS, "pack-log=no"), patient=True)
        self.addCleanup(self.cluster.close)
        self.cluster.start()
        for node in self.cluster.nodes.values():  # the followers forward the append to the leader
            secret = event(event_type, data=data.encode(), tags=[tag], id=os.urandom(16))
            response, _ = self.append(self.connect(node), stream, events=[secret])
        for connection in self.everywhere(response["position"]):
            self.assertEqual(len(self.read(connection, stream)["events"]), 3)
        with contextlib.suppress(RpcError):  # the account does not exist
            self.connect().call("hello", {"user": "anna", "password": password})
        self.cluster.stop()
        return streams_of(capture.packets())


if __name__ == "__main__":
    unittest.main()
