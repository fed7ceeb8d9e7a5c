"""gRPC on the client port: the transport, authentication, discovery and the administrative calls."""

import json
import os
import socket
import ssl
import struct
import subprocess
import tempfile
import urllib.parse
import urllib.request

from annal_rpc import DATA, event
from audit import latest_audit_entries
from case import SharedCase
from cluster import Cluster, program
from grpc_client import (
    FEATURES,
    GOSSIP,
    OPERATIONS,
    PERSISTENT,
    PROJECTIONS,
    STREAMS,
    Channel,
    GrpcError,
    basic,
    framed,
)
from hyperframe.frame import DataFrame

ENABLE = PROJECTIONS + "Enable"
MERGE = OPERATIONS + "MergeIndexes"
LEADER, FOLLOWER = 8, 6


class GrpcCase(SharedCase):
    def channel(self, node=None, **options):
        channel = Channel.to(node or self.leader, **options)
        self.addCleanup(channel.close)
        return channel

    def assert_status(self, status, action, *arguments, **options):
        with self.assertRaises(GrpcError) as caught:
            action(*arguments, **options)
        self.assertEqual(caught.exception.status, status, caught.exception.trailers)
        return caught.exception


class DiscoveryTest(GrpcCase):
    def test_features_name_the_calls_that_are_served(self):
        channel = self.channel()
        features = channel.unary(FEATURES + "GetSupportedMethods", response_type="SupportedMethods")
        self.assertRegex(features.event_store_server_version, r"^\d+\.\d+\.\d+$")
        names = {(method.service_name, method.method_name) for method in features.methods}
        self.assertIn(("event_store.client.gossip.gossip", "read"), names)
        self.assertNotIn(("event_store.client.operations.operations", "shutdown"), names)

    def test_every_node_gossips_the_same_members(self):
        def view(node):
            members = self.channel(node).unary(GOSSIP + "Read", response_type="ClusterInfo").members
            states = sorted(member.state for member in members if member.is_alive)
            return states == [FOLLOWER, FOLLOWER, LEADER] and {
                f"{member.http_end_point.address}:{member.http_end_point.port}": str(member.instance_id)
                for member in members
            }

        views = [self.until(lambda node=node: view(node)) for node in self.cluster.nodes.values()]
        self.assertEqual(set(views[0]), {node.address for node in self.cluster.nodes.values()})
        self.assertEqual(len(set(views[0].values())), 3)
        self.assertEqual(views, [views[0]] * 3)

    def test_http_serves_the_health_and_gossip_paths(self):
        def get(path):
            opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
            with opener.open(f"http://{self.leader.address}{path}", timeout=60) as response:
                return response.read()

        self.assertEqual(get("/health/liveness"), get("/livez"))
        self.assertIn("checks", json.loads(get("/health/readiness")))
        members = json.loads(get("/gossip"))["members"]
        self.assertEqual(
            {f"{member['httpEndPointIp']}:{member['httpEndPointPort']}" for member in members},
            {node.address for node in self.cluster.nodes.values()},
        )

    def test_only_the_built_in_views_can_be_enabled(self):
        channel = self.channel()
        channel.unary(ENABLE, "NamedReq", {"options": {"name": "$by_category"}})
        self.assert_status("UNIMPLEMENTED", channel.unary, ENABLE, "NamedReq", {"options": {"name": "mine"}})

    def test_a_scavenge_can_be_started_and_stopped(self):
        channel = self.channel()
        started = channel.unary(OPERATIONS + "StartScavenge", response_type="ScavengeResp")
        name = {"options": {"name": started.scavenge_id}}
        stopped = channel.unary(OPERATIONS + "StopScavenge", "NamedReq", name, "ScavengeResp")
        self.assertEqual((stopped.scavenge_id, stopped.scavenge_result), (started.scavenge_id, 2))

    def test_other_calls_are_unimplemented_and_name_an_alternative(self):
        channel = self.channel()
        error = self.assert_status("UNIMPLEMENTED", channel.call("/event_store.client.users.Users/Create").receive)
        self.assertIn("annal user", error.message)
        self.assert_status("UNIMPLEMENTED", channel.call("/").receive)


class TransportTest(GrpcCase):
    def test_the_protocol_is_recognized_when_its_first_bytes_arrive_separately(self):
        channel = self.channel()
        preface = channel.http2.data_to_send()
        host, port = self.leader.address.split(":")
        with socket.create_connection((host, int(port)), 60) as http:
            for connection, data in ((channel.socket, preface), (http, b"POST /v1/ping HTTP/1.0\r\n\r\n")):
                for piece in (data[:1], data[1:2], data[2:]):
                    connection.sendall(piece)
                    self.client.call("ping")
            self.assertTrue(http.recv(100).startswith(b"HTTP/1."))
        channel.unary(MERGE)

    def test_bad_messages_end_only_their_own_call(self):
        channel = self.channel()
        for status, data in (
            ("INVALID_ARGUMENT", b""),
            ("INVALID_ARGUMENT", b"\0\0\0"),
            ("INVALID_ARGUMENT", framed(b"\x0a\x00")[:-1]),
            ("INVALID_ARGUMENT", framed(b"\x0a\x7f")),
            ("INVALID_ARGUMENT", framed(b"\x0a\x02\x08\x01")),  # a number in place of a string
            ("UNIMPLEMENTED", b"\x01\0\0\0\0"),
        ):
            with self.subTest(data=data):
                call = channel.call(ENABLE)
                call.send_raw(data, last=True)
                self.assert_status(status, call.receive)
        self.assert_status("INVALID_ARGUMENT", channel.unary, MERGE, headers={":method": "PUT"})
        channel.unary(MERGE)

    def test_an_oversized_message_is_rejected_by_its_prefix(self):
        call = self.channel().call(MERGE)
        call.send_raw(struct.pack(">BI", 0, 2**32 - 1) + bytes(3 << 20), last=True)
        error = self.assert_status("INVALID_ARGUMENT", call.receive)
        self.assertEqual(error.trailers["exception"], "maximum-append-size-exceeded")

    def test_an_oversized_message_does_not_make_the_other_appends_of_a_batch_too_large(self):
        call = self.channel().call(STREAMS + "BatchAppend")
        call.send_raw(struct.pack(">BI", 0, 17 << 20))
        self.assertNotIn("exception", self.assert_status("RESOURCE_EXHAUSTED", call.receive).trailers)

    def test_a_message_may_be_larger_than_the_window(self):
        name = "x" * (3 << 20)
        stopped = self.channel().unary(
            OPERATIONS + "StopScavenge", "NamedReq", {"options": {"name": name}}, "ScavengeResp"
        )
        self.assertEqual(stopped.scavenge_id, name)

    def test_a_call_that_is_not_read_does_not_delay_others(self):
        channel = self.channel()
        slow = channel.call(OPERATIONS + "StopScavenge", "NamedReq", "ScavengeResp")
        slow.send({"options": {"name": "x" * 500_000}}, last=True)
        for _ in range(3):
            channel.unary(MERGE)
        self.assertFalse(slow.ended)
        self.assertEqual(len(slow.result().scavenge_id), 500_000)

    def test_a_subscription_that_is_not_read_delays_no_other_and_loses_nothing(self):
        stream = self.new_stream()
        source = {"stream_identifier": {"stream_name": stream}, "start": {}}
        channel = self.channel()
        slow, fast = (channel.call(STREAMS + "Read", "ReadReq", "ReadResp") for _ in range(2))
        for call in (slow, fast):
            call.send({"options": {"stream": source, "subscription": {}}}, last=True)
        self.append(self.client, stream, events=[event(data=bytes(50_000)) for _ in range(40)])
        for call in (fast, slow):
            revisions = (message.event.event.stream_revision for message in call if message.HasField("event"))
            self.assertEqual([next(revisions) for _ in range(40)], list(range(40)))

    def test_an_unfinished_request_ends_at_its_deadline(self):
        call = self.channel().call(MERGE, headers={"grpc-timeout": "50m"})
        call.send_raw(b"\0\0")
        self.assert_status("DEADLINE_EXCEEDED", call.receive)

    def test_incomplete_messages_are_bounded_per_connection(self):
        channel = self.channel()
        calls = [channel.call(MERGE) for _ in range(6)]
        for call in calls:
            call.send_raw(struct.pack(">BI", 0, 15 << 20) + bytes(14 << 20))
        calls[-1].finish()
        self.assert_status("UNAVAILABLE", calls[-1].receive)
        calls[0].send_raw(bytes(1 << 20), last=True)
        calls[0].result()

    def test_many_cancellations_keep_the_connection(self):
        channel = self.channel()
        for _ in range(1200):
            call = channel.call(MERGE)
            call.cancel()
            # Java's client sends data after its reset.
            channel.socket.sendall(DataFrame(call.stream_id, framed(b"")).serialize())
        channel.unary(MERGE)
        self.assertIsNone(channel.goaway)


class LoginTest(GrpcCase):
    nodes = 1
    secure = True

    def test_discovery_needs_no_credentials_and_other_calls_do(self):
        channel = self.channel(authorization=None)
        self.assertEqual(channel.socket.selected_alpn_protocol(), "h2")
        calls = [channel.call(path) for path in (FEATURES + "GetSupportedMethods", GOSSIP + "Read", MERGE)]
        channel.call(MERGE, headers={"authorization": "Bearer " + self.cluster.token()})  # keeps the connection
        for call in calls:
            call.send({}, last=True)
        calls[0].result()
        calls[1].result()
        error = self.assert_status("PERMISSION_DENIED", calls[2].result)
        self.assertEqual(error.trailers["exception"], "access-denied")

    def test_a_call_without_credentials_is_audited(self):
        channel, path = self.channel(), OPERATIONS + "StartScavenge"
        channel.unary(MERGE)  # keeps the connection
        self.assert_status("PERMISSION_DENIED", channel.unary, path, headers={"authorization": None})

        def outcomes():
            entries = [json.loads(each[DATA]) for each in latest_audit_entries(self.client)]
            return [entry["outcome"] for entry in entries if entry.get("method") == path]

        self.until(outcomes)
        self.assertEqual(outcomes(), ["UNAUTHENTICATED"])

    def test_each_call_has_its_own_credentials(self):
        name = self.new_stream("reader").replace(".", "-")
        token = self.client.call("token_make", {"token": name, "grants": ["reader:*"]}, 60)["token"]
        channel = self.channel()
        channel.unary(MERGE)
        reader = {"authorization": basic("anyone", token)}
        channel.unary(MERGE, headers=reader)
        delete = {"options": {"stream_identifier": {"stream_name": name}, "any": {}}}
        tombstone = (STREAMS + "Tombstone", "DeleteReq", delete, "DeleteResp")
        self.assert_status("PERMISSION_DENIED", channel.unary, *tombstone, headers=reader)
        channel.unary(*tombstone)
        for wrong in ("Basic !", "Digest x"):
            self.assert_status("UNAUTHENTICATED", channel.unary, MERGE, headers={"authorization": wrong})
        self.client.call("token_revoke", {"token": name}, 60)
        self.assert_status("UNAUTHENTICATED", channel.unary, MERGE, headers={"authorization": basic("", token)})
        channel.unary(MERGE)

    def test_operations_that_do_nothing_need_no_role(self):
        name = self.new_stream("writer").replace(".", "-")
        token = self.client.call("token_make", {"token": name, "grants": ["writer:*"]}, 60)["token"]
        channel = self.channel(authorization="Bearer " + token)
        for call in ("StartScavenge", "StopScavenge", "MergeIndexes", "RestartPersistentSubscriptions"):
            channel.unary(OPERATIONS + call)

    def test_a_subscriber_is_rejected_only_after_its_first_message(self):
        channel = self.channel()
        call = channel.call(PERSISTENT + "Read", "GroupReadReq", headers={"authorization": None})
        for _ in range(2):
            channel.unary(MERGE)
        self.assertFalse(call.ended)
        call.send({"options": {"all": {}, "group_name": "g", "buffer_size": 1}})
        self.assertEqual(self.assert_status("PERMISSION_DENIED", call.receive).trailers["exception"], "access-denied")

    def test_a_password_may_look_like_a_token(self):
        name, password = self.new_stream("user").replace(".", "-"), "ab" * 32
        self.client.call("user_put", {"user": name, "password": password, "grants": ["reader:*"]}, 60)
        self.channel(authorization=basic(name, password)).unary(MERGE)

    def test_plain_connections_are_rejected(self):
        self.assert_status("UNAUTHENTICATED", self.channel(tls=None).unary, MERGE)

    def test_a_client_that_offers_both_protocols_gets_http_2(self):
        context = ssl.create_default_context(cafile=self.cluster.key)
        context.set_alpn_protocols(["h2", "http/1.1"])
        host, port = self.leader.address.split(":")
        plain = socket.create_connection((host, int(port)), 60)
        with context.wrap_socket(plain, server_hostname="annal.cluster") as tls:
            self.assertEqual(tls.selected_alpn_protocol(), "h2")

    def test_tls_1_2_is_off_by_default(self):
        context = ssl.create_default_context(cafile=self.cluster.key)
        context.maximum_version = ssl.TLSVersion.TLSv1_2
        with self.assertRaises(ssl.SSLError):
            self.channel(tls=context)


class CertificateTest(GrpcCase):
    def setUp(self):
        directory = tempfile.TemporaryDirectory()
        self.addCleanup(directory.cleanup)
        self.directory = os.path.join(directory.name, "a+b")

    def annald(self, *arguments):
        return subprocess.run([program("annald"), *arguments], capture_output=True, text=True, check=False)

    def test_the_printed_connection_string_works_until_the_node_stops(self):
        self.assertEqual(self.annald("--make-certificate", self.directory, "localhost", "127.0.0.1").returncode, 0)
        certificate = os.path.join(self.directory, "node.pem")
        self.assertEqual(os.stat(certificate).st_mode & 0o077, 0)
        self.cluster = Cluster(1, (f"tls-cert-file={certificate}", "allow-tls12=yes"), secure=True)
        self.addCleanup(self.cluster.close)
        self.cluster.start()
        node = self.cluster[1]
        printed = self.annald("--print-connection=kurrentdb", "--config", node.conf, "--tls-cert-file", certificate)
        url = urllib.parse.urlsplit(printed.stdout.strip())
        self.assertEqual((url.scheme, f"{url.hostname}:{url.port}"), ("kurrentdb", node.address))
        for version, name in ((ssl.TLSVersion.TLSv1_2, "TLSv1.2"), (ssl.TLSVersion.TLSv1_3, "TLSv1.3")):
            context = ssl.create_default_context(cafile=urllib.parse.parse_qs(url.query)["tlsCaFile"][0])
            context.verify_flags |= ssl.VERIFY_X509_STRICT
            context.maximum_version = version
            login = basic(url.username, url.password)
            channel = self.channel(node, tls=context, host=url.hostname, authorization=login)
            unfinished = channel.call(MERGE)
            channel.unary(MERGE)
            self.assertEqual(channel.socket.version(), name)
        node.stop()
        self.assert_status("UNAVAILABLE", unfinished.receive)

    def test_a_client_with_both_authorities_accepts_the_old_and_the_renewed_certificate(self):
        directories = [self.directory + suffix for suffix in ("-old", "-new")]
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        for directory in directories:
            self.assertEqual(self.annald("--make-certificate", directory, "localhost").returncode, 0)
            context.load_verify_locations(os.path.join(directory, "ca.pem"))
        for directory in directories:
            self.cluster = Cluster(1, (f"tls-cert-file={directory}/node.pem",), secure=True)
            self.addCleanup(self.cluster.close)
            login = basic("token", self.cluster.start().token())
            channel = self.channel(self.cluster[1], tls=context, host="localhost", authorization=login)
            channel.unary(MERGE)
            self.assertEqual(channel.socket.getpeercert()["subjectAltName"], (("DNS", "localhost"),))

    def test_a_bad_host_or_an_existing_file_changes_nothing(self):
        self.assertEqual(self.annald("--make-certificate", self.directory, "a,IP:1.2.3.4").returncode, 1)
        self.assertEqual(os.listdir(self.directory), [])
        with open(os.path.join(self.directory, "node.pem"), "w", encoding="ascii"):
            pass
        self.assertEqual(self.annald("--make-certificate", self.directory, "localhost").returncode, 1)
        self.assertEqual(os.listdir(self.directory), ["node.pem"])
