"""Accounts from the providers file: reloading, revocation, and the end of sessions."""

import json
import subprocess
import time

from annal_rpc import DATA, event
from audit import latest_audit_entries
from cluster import program
from grpc_client import basic
from jwt_case import HOUR, ISSUER, JwtCase, Key, replace_file
from kurrent_case import next_event, proposed, until_caught_up
from limit_case import limit
from test_kurrent_persistent import Subscription, revisions

APPEND = {"stream": "Order-1", "events": [{"type": "placed", "data": b"{}"}]}


class FilesTest(JwtCase):
    def test_a_bad_file_prevents_the_start_and_names_the_entry(self):
        def provider(**changes):
            return [{key: value for key, value in {**self.provider, **changes}.items() if value is not None}]

        def account(**changes):
            return provider(accounts=[{k: v for k, v in {**self.account, **changes}.items() if v is not None}])

        def start(*flags):
            command = [program("annald"), "--data-dir", self.directory / "data", "--providers-file", path, *flags]
            done = subprocess.run(command, capture_output=True, text=True, timeout=60, check=False)
            self.assertEqual(done.returncode, 1, done.stderr)
            return done.stderr

        path, secure = self.directory / "bad.json", ("--cluster-key-file", self.cluster.key)
        self.assertIn("cluster-key-file", start())
        self.assertIn(str(path), start(*secure))
        for content, named in (
            ("", "empty"),
            ('[\n{"a": 1,}]', "line 2"),
            ({}, "array"),
            (provider(audience=None), "provider 1.*audience"),
            (provider(isuer="x"), "provider 1.*isuer"),
            (provider(keys="keys.json"), "provider 1.*absolute"),
            (provider(keep_sessions="true"), "provider 1.*keep_sessions"),
            (provider() + provider(accounts=[]), "provider 2.*issuer"),
            (provider() + provider(issuer="x"), "provider 2.*checkout.*name"),
            (account(name="a b"), "account 1.*name"),
            (account(grants=["wirter:*"]), "checkout.*wirter"),
            (account(subject=None), "checkout.*subject"),
            (account(subject=""), "checkout.*subject"),
            (account(claim=["a"], has="b"), "checkout.*subject"),
            (account(subject=None, claim=["a"]), "checkout.*has"),
            (account(subject=None, claim=[], has="b"), "checkout.*claim"),
            (account(limits={"connections": 0.5}), "checkout.*connections"),
            (account(limits={"sockets": 1}), "checkout.*sockets"),
        ):
            path.write_text(content if isinstance(content, str) else json.dumps(content))
            self.assertRegex(start(*secure), named)
        self.assertFalse((self.directory / "data").exists())

    def test_each_file_keeps_its_last_valid_version(self):
        old = self.token()
        session = self.login(old)
        for path in (self.providers_file, self.keys_file):
            with self.reloading():
                replace_file(path, '{"keys": [')
            self.login(old)
        self.key = Key("next")
        with self.reloading():
            self.publish(self.key)
        self.login(self.token())
        self.assertEqual(self.outcome(self.login, old), "unknown_key")
        session.call("append", APPEND)

    def test_files_from_windows_work(self):
        for encoding in ("utf-8-sig", "utf-16"):
            self.key, self.account["subject"] = Key(encoding), encoding
            for path, value in ((self.providers_file, self.providers), (self.keys_file, {"keys": [self.key.jwk]})):
                replace_file(path, json.dumps(value, indent=1).replace("\n", "\r\n").encode(encoding))
            self.node.reload()
            self.until(lambda encoding=encoding: self.outcome(self.login, self.token(sub=encoding)) == "ok")

    def test_the_keys_and_the_issuer_may_arrive_after_the_start(self):
        del self.provider["issuer"]
        self.declare()
        self.keys_file.unlink()
        self.node.restart()
        self.cluster.wait_writable()
        for issuer in (ISSUER, ""):
            self.assertEqual(self.outcome(self.login, self.token(iss=issuer)), "unknown_key")
        self.publish(self.key, issuer=ISSUER)
        self.until(lambda: self.outcome(self.login, self.token()) == "ok")
        self.assertEqual(self.outcome(self.login, self.token(iss="")), "issuer")


class CredentialsTest(JwtCase):
    def test_a_password_may_look_like_a_jwt(self):
        self.client.call("user_put", {"user": "anna", "password": "eyJust.a.password", "grants": ["reader:*"]})
        for password, outcome in (
            ("eyJust.a.password", "ok"),
            (self.token(), "ok"),
            (self.token(exp=1), "expired"),
            (self.token(iss="x"), "issuer"),
            (self.token(iss="x" * 2000), "issuer"),
        ):
            self.channel(basic("anna", password))
            self.assertEqual(self.outcome(self.fetch, "Order-1"), outcome)

    @limit("JWT")
    def test_the_size_is_limited(self):
        for size, outcome in ((8192, "malformed"), (8193, "INVALID_ARGUMENT")):
            token = "eyJ..".ljust(size, "x")
            self.assertEqual(self.outcome(self.login, token), outcome)
            for version in (1, 2):
                self.assertEqual(self.outcome(self.http(token, version).call, "ping"), outcome)
            self.channel(basic("anna", token))
            self.assertEqual(self.outcome(self.fetch, "Order-1"), outcome)

    def test_a_misplaced_jwt_is_masked_in_the_audit_log(self):
        token = self.token()
        self.assert_error("ACCESS_DENIED", self.login(token), "stream_delete", {"stream": token})
        self.until(lambda: "stream_delete" in str(latest_audit_entries(self.client)))
        self.assertNotIn(token.split(".")[1][:8], str(latest_audit_entries(self.client)))

    def test_a_jwt_gets_no_cookie(self):
        http, body = self.http(None), json.dumps({"token": self.token()}).encode()
        http.send(http.head("/login", len(body)) + body)
        self.assertEqual(http.response()[0], 400)

    def test_actions_and_denials_name_their_subject(self):
        def subjects():
            entries = [json.loads(entry[DATA]) for entry in latest_audit_entries(self.client)]
            return [(one.get("subject"), one["outcome"]) for one in entries if "Gone-1" in str(one)]

        self.provider["accounts"] = [{"name": "staff", "claim": ["aud"], "has": "annal", "grants": ["erase:*"]}]
        self.declare()
        self.append(self.client, "Gone-1")
        session, erase = self.login(self.token(sub="a")), {"stream": "Gone-1", "versions": [1]}
        session.call("erase", erase)
        session.call("hello", {"token": self.token(sub="b")})
        self.assert_error("ACCESS_DENIED", session, "read_stream", {"stream": "Gone-1"})
        self.http(self.token(sub="c")).call("erase", erase)
        session.call("hello", {"token": self.cluster.token()})
        session.call("erase", erase)
        self.until(lambda: len(subjects()) == 4)
        self.assertEqual(subjects(), [(None, "OK"), ("c", "OK"), ("b", "ACCESS_DENIED"), ("a", "OK")])

    def test_rejections_are_counted_by_reason(self):
        for claims in {"aud": "other"}, {"aud": "other"}, {"exp": 1}, {}:
            self.outcome(self.login, self.token(**claims))
        http = self.http(self.cluster.token())
        http.send(http.head("/metrics", verb="GET"))
        text = http.response()[1].decode()
        for reason, count in ("audience", 2), ("expired", 1), ("unknown_key", 0):
            self.assertIn(f'annal_jwt_rejections_total{{reason="{reason}"}} {count}\n', text)

    def test_each_subject_is_audited_and_the_bootstrap_token_stays(self):
        def subjects():
            entries = [json.loads(entry[DATA]) for entry in latest_audit_entries(self.client)]
            return [entry["about"]["subject"] for entry in entries if entry["who"] == "jwt staff"]

        self.provider["accounts"] = [{"name": "staff", "claim": ["aud"], "has": "annal", "grants": ["admin"]}]
        self.declare()
        for subject in ('a"\\', 'a"\\', "b"):
            self.login(self.token(sub=subject))
        self.until(lambda: "b" in subjects())
        self.assertEqual(subjects(), ["b", 'a"\\'])
        self.assertEqual(self.node.call("user_list")["users"], [])


class RevocationTest(JwtCase):
    nodes = 3

    def test_a_forwarded_write_needs_the_account_on_the_leader(self):
        self.node, own = self.cluster.followers()[0], self.directory / "own.json"
        self.account["subject"] = "client-18"
        own.write_text(json.dumps(self.providers))
        self.node.stop()
        process = self.node.launch("--providers-file", own)
        self.addCleanup(process.communicate)
        self.addCleanup(process.terminate)
        self.cluster.wait_writable(self.node)
        session = self.login(self.token(sub="client-18"))
        self.assert_error("OVERLOADED", session, "append", APPEND, reason="no_account")
        self.declare()
        session.call("append", APPEND)

    def test_changes_reach_open_sessions_on_a_follower(self):
        self.node = self.cluster.followers()[0]
        session = self.login(self.token())
        session.call("append", APPEND)
        subscription = session.subscribe(stream="Order-2")
        self.account.update(grants=["reader:*"], limits={"connections": 1})
        self.declare()
        self.assert_error("ACCESS_DENIED", session, "append", APPEND)
        self.assertEqual(self.outcome(self.login, self.token()), "OVERLOADED")
        self.provider["audience"] = "db"
        self.declare()
        self.assertEqual(self.outcome(subscription.events, 1), "ACCESS_DENIED")
        self.assert_error("UNAUTHENTICATED", session, "read_all")
        session = self.login(self.token(aud="db"))
        self.providers.clear()
        self.declare()
        self.assert_error("UNAUTHENTICATED", session, "read_all")


class ForwardedExpiryTest(JwtCase):
    nodes = 3

    def test_a_forwarded_fetch_ends_empty_so_that_its_lease_name_is_not_sent_again(self):
        self.client.call("group_put", {"group": "g", "query": [{"streams": ["Order-1"]}], "lease_ms": 3_600_000})
        session = self.login(self.token(), self.cluster.followers()[0])
        fetch = {"group": "g", "lease": "a", "wait_ms": 10000, "timeout_ms": 600_000}
        waiting = session.begin("group_fetch", fetch)
        session.call("group_fetch", {"group": "g", "lease": "later"})  # it is forwarded after the first one
        self.pass_time()
        self.assertEqual(waiting.wait()["events"], [])
        self.client.call("append", APPEND)
        self.assertTrue(self.client.call("group_fetch", {**fetch, "lease": "b"})["events"])


class ExpiryTest(JwtCase):
    def test_a_session_ends_with_its_own_token(self):
        self.client.call("group_put", {"group": "g", "query": [{"streams": ["Order-1"]}], "lease_ms": 3_600_000})
        session, longer = self.login(self.token()), self.login(self.token(exp=time.time() + 9 * HOUR))
        subscription = session.subscribe(stream="Order-1")
        waiting = [
            session.begin("group_fetch", {"group": "g", "lease": "a", "wait_ms": 10000, "timeout_ms": 600_000}),
            session.begin("read_all", {"consistency": {"at_least": 10**6}, "timeout_ms": 600_000}),
        ]
        session.call("ping")
        self.pass_time()
        longer.call("append", APPEND)
        self.assertTrue(self.outcome(waiting[0].wait) == "OVERLOADED" or waiting[0].wait()["events"] == [])
        self.assertEqual(self.outcome(waiting[1].wait), "OVERLOADED")
        self.assertEqual(self.outcome(subscription.events, 1), "OVERLOADED")
        _, (error,) = session.notifications.get(timeout=60)
        self.assertEqual((error["code"], error["reason"]), ("OVERLOADED", "expired"))
        self.assertTrue(longer.call("group_fetch", {"group": "g", "lease": "b", "wait_ms": 10000})["events"])

    def test_each_http_request_and_grpc_call_is_checked(self):
        connections = [self.http(self.token(), version) for version in (1, 2)]
        self.channel(f"Bearer {self.token()}")
        self.written("Order-1", [proposed()])
        for http in connections:
            http.call("append", APPEND)
        self.pass_time()
        for http in connections:
            self.assertEqual(self.outcome(http.call, "append", APPEND), "expired")
            http.token = self.token()
            http.call("append", APPEND)
        self.assertEqual(self.outcome(self.fetch, "Order-1"), "expired")

    def test_http_and_grpc_subscriptions_end(self):
        group = Subscription(self.channel(f"Bearer {self.token()}"), "Order-1").put()
        member, call, http = group.join(), self.follow("Order-1"), self.http(self.token())
        until_caught_up(call)
        longer = group.join(channel=self.channel(f"Bearer {self.token(exp=time.time() + 9 * HOUR)}"))
        http.send(http.head("/v1/subscribe?stream=Order-1", verb="GET"))
        self.assertEqual(http.response()[0], 200)
        self.pass_time()
        self.append(self.client, "Order-1", 2)
        self.assertEqual(self.outcome(next_event, call), "UNAVAILABLE")
        self.assertEqual(self.outcome(member.take), "UNAVAILABLE")
        self.assertNotIn(b"Order-1", b"".join(iter(lambda: http.socket.recv(65536), b"")))
        self.assertCountEqual(revisions(longer.take(2)), [0, 1])

    def test_kept_sessions_outlive_the_token(self):
        self.provider["keep_sessions"] = True
        self.declare()
        token = self.token()
        subscription = self.login(token).subscribe(stream="Order-1")
        group = Subscription(self.channel(basic("any", token)), "Order-1").put()
        self.pass_time()
        self.written("Order-1", [proposed()])
        subscription.events(1)
        self.assertEqual(revisions(group.join().take()), [0])
        self.assertEqual(self.outcome(self.login, token), "expired")
        self.provider["keep_sessions"] = False
        self.declare()
        self.assertEqual(self.outcome(subscription.events, 1), "OVERLOADED")

    def test_a_running_backup_finishes_but_allows_nothing_else(self):
        self.account["grants"] = ["admin"]
        self.declare()
        self.append(self.client, "Order-1", events=[event(data=bytes(1000))])
        session = self.login(self.token())
        subscription = session.subscribe(stream="Order-2")
        offset = len(session.call("backup_read", {"limit": 10})["piece"])
        self.pass_time()
        self.append(self.client, "Order-2")
        self.assertEqual(self.outcome(subscription.events, 1), "OVERLOADED")
        session.call("hello")
        for method, params in (("append", APPEND), ("read_all", {}), ("subscribe", {}), ("backup_read", {})):
            self.assert_error("OVERLOADED", session, method, params, reason="expired")
        while piece := session.call("backup_read", {"offset": offset})["piece"]:
            offset += len(piece)
        self.until(session.is_lost)
