"""Requests from a trusted proxy are audited and throttled by the client address in X-Forwarded-For."""

import contextlib
import json
import time
import unittest

from annal_rpc import DATA, TYPE
from audit import latest_audit_entries
from case import Case
from cluster import Cluster
from grpc_client import STREAMS, Channel, GrpcError
from http_client import Http, both_versions, http1_only
from kurrent_case import kind, read_options
from test_grpc import MERGE
from test_http2 import post


def audited_addresses(node, entry_type, who=None):
    """Returns the addresses in the audit log, oldest first."""
    entries = [json.loads(entry[DATA]) for entry in latest_audit_entries(node) if entry[TYPE] == entry_type]
    return [entry["from"] for entry in reversed(entries) if who in (None, entry["who"])]


def headers_of(token, lines):
    """h2 converts names to lowercase, so different spellings repeat the header."""
    names = ("x-forwarded-for", "X-Forwarded-For", "X-FORWARDED-FOR")
    return {"authorization": f"Bearer {token}", **dict(zip(names, lines, strict=False))}


class ProxyCase(Case):
    """Acts as a proxy that sends every client's requests over the same connections."""

    nodes = 1
    trusted = "10.0.0.0/8"

    @classmethod
    def setUpClass(cls):
        cls.cluster = Cluster(cls.nodes, [f"trusted-proxies={cls.trusted}"], secure=True, patient=True)
        cls.addClassCleanup(cls.cluster.close)
        cls.cluster.start()

    def setUp(self):
        self.leader = self.cluster.leader()
        self.node = (self.cluster.followers() or [self.leader])[0]

    def new_token(self, *grants):
        """Also opens new connections."""
        self.name = self.new_stream("client").replace(".", "-")
        token = self.leader.call("token_make", {"token": self.name, "grants": ["read:*", *grants]})["token"]
        self.http = self.enterContext(contextlib.closing(Http(self.node)))
        self.channel = self.enterContext(contextlib.closing(Channel.to(self.node)))
        return token

    def over_http1(self, token, *lines, path="/v1/count", verb="POST", params=None):
        body = json.dumps(params).encode() if params else b""
        self.http.token = token
        self.http.send(self.http.head(path, len(body), verb, [f"X-Forwarded-For: {line}" for line in lines]) + body)
        return self.http.response()[0] < 300

    def over_http2(self, token, *lines):
        return post(self.channel, "count", headers=headers_of(token, lines))[0] == 200

    def over_grpc(self, token, *lines):
        try:
            self.channel.unary(MERGE, headers=headers_of(token, lines))
        except GrpcError:
            return False
        return True

    def protocols(self):
        return self.over_http1, self.over_http2, self.over_grpc

    def assert_audited(self, entry_type, expected):
        def hosts():
            found = audited_addresses(self.leader, entry_type, f"token {self.name}")
            return [address.rpartition(":")[0] for address in found]

        self.until(lambda: len(hosts()) >= len(expected))
        self.assertEqual(hosts(), expected)


class UntrustedPeerTest(ProxyCase):
    def test_the_header_is_ignored(self):
        for request in self.protocols():
            with self.subTest(request.__name__):
                self.assertTrue(request(self.new_token(), "x" * 3000, "192.0.2.1"))
                self.assert_audited("login", ["127.0.0.1"])


@both_versions
class TrustedProxyTest(ProxyCase):
    nodes = 3
    trusted = "127.0.0.1,10.0.0.0/8"

    @http1_only
    def test_each_client_of_a_shared_connection_is_audited_once(self):
        for request in self.protocols():
            with self.subTest(request.__name__):
                token = self.new_token()
                for lines in (
                    ["192.0.2.1:4711"],
                    ["::ffff:192.0.2.1"],
                    [],
                    ["192.0.2.9, unknown"],
                    ["x" * 3000 + ", 192.0.2.9", "[2001:db8::1]:80", "10.1.1.1"],
                    ["2001:db8::2"],
                ):
                    self.assertTrue(request(token, *lines))
                self.assert_audited("login", ["192.0.2.1", "127.0.0.1", "[2001:db8::1]", "[2001:db8::2]"])

    def test_many_alternating_clients_are_audited_once(self):
        token, addresses = self.new_token(), [f"192.0.2.{number}" for number in range(200)]
        for address in [*addresses, *addresses, "192.0.2.255"]:
            self.assertTrue(self.over_http1(token, address))
        self.assert_audited("login", [*addresses, "192.0.2.255"])

    @http1_only
    def test_failed_logins_count_against_the_client_address(self):
        def is_delayed(request, token, address):
            began = time.monotonic()
            self.assertTrue(request(token, address))
            return time.monotonic() - began > 0.95

        for number, request in enumerate(self.protocols()):
            with self.subTest(request.__name__):
                token, failing = self.new_token(), f"198.51.100.{number}"
                for _ in range(10):
                    self.assertFalse(request("wrong", failing))
                self.assertTrue(is_delayed(request, token, failing))
                self.assert_audited("login", [failing])
                self.assertEqual(audited_addresses(self.leader, "login").count(f"{failing}:0"), 11)

    def test_browser_logins_and_subscriptions_have_the_client_address(self):
        token = self.new_token()
        self.assertTrue(self.over_http1(None, "192.0.2.1", path="/login", params={"token": token}))
        self.assertTrue(self.over_http1(None, "192.0.2.2", path="/v1/hello", params={"token": token}))
        self.assertTrue(self.over_http1(token, "192.0.2.3", path="/v1/subscribe", verb="GET"))
        self.assert_audited("login", ["192.0.2.1", "192.0.2.2", "192.0.2.3"])

    def test_a_request_that_a_follower_forwards_has_the_client_address(self):
        token, stream = self.new_token("delete:*"), self.new_stream()
        self.append(self.connect(), stream)
        self.assertTrue(self.over_http1(token, "192.0.2.1", path="/v1/stream_delete", params={"stream": stream}))
        self.assert_audited("stream_delete", ["192.0.2.1"])

    @http1_only
    def test_many_clients_can_subscribe_on_one_grpc_connection(self):
        token, addresses = self.new_token(), [f"192.0.2.{number}" for number in range(40)]
        for address in addresses:
            call = self.channel.call(STREAMS + "Read", "ReadReq", "ReadResp", headers_of(token, [address]))
            call.send({"options": {**read_options("Quiet-1", "end"), "subscription": {}}}, last=True)
            self.assertEqual(kind(call.receive()), "confirmation")
        self.assert_audited("login", addresses)

    @http1_only
    def test_one_grpc_connection_carries_at_most_1024_clients(self):
        def subscribe(number):
            headers = headers_of(token, [f"2001:db8::{number}"])
            call = self.channel.call(STREAMS + "Read", "ReadReq", "ReadResp", headers)
            call.send({"options": {**read_options("Quiet-1", "end"), "subscription": {}}}, last=True)
            return call

        token = self.new_token()
        for number in range(1024):
            self.assertEqual(kind(subscribe(number).receive()), "confirmation")
        with self.assertRaisesRegex(GrpcError, "RESOURCE_EXHAUSTED"):
            subscribe(1024).receive()

    @http1_only
    def test_former_clients_do_not_use_up_a_connection_limit(self):
        for request in self.protocols():
            with self.subTest(request.__name__):
                token = self.new_token()
                self.leader.call("limit_put", {"token": self.name, "connections": 1})
                for number in range(3):
                    self.assertTrue(request(token, f"192.0.2.{number}"))


if __name__ == "__main__":
    unittest.main()
