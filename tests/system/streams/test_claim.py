"""Claims: one holder at a time, and never two of one epoch."""

import threading
import time
from typing import Any

from annal_rpc import Connection, ConnectionLost, NoAnswer, RpcError, event
from case import OwnCase, SharedCase


class ClaimTest(SharedCase):
    def setUp(self) -> None:
        super().setUp()
        self.consumer = self.new_stream("consumer")

    def claim(self, holder: str, ttl_ms: int = 60_000, connection: Connection | None = None) -> dict[str, Any]:
        params = {"consumer": self.consumer, "holder": holder, "ttl_ms": ttl_ms}
        return (connection or self.client).call("claim", params)

    def assert_held(self, by: str, holder: str) -> None:
        params = {"consumer": self.consumer, "holder": holder, "ttl_ms": 60_000}
        for node in self.cluster.nodes.values():
            answer = self.assert_error("CLAIM_HELD", self.connect(node), "claim", params, holder=by)
            self.assertGreater(answer["expires"], time.time_ns())

    def test_one_holder_until_it_lets_go(self) -> None:
        first = self.claim("a")
        self.assertEqual((first["position"], first["epoch"] > 0), (0, True))
        self.assertAlmostEqual(first["expires"] / 1e9, time.time() + 60, delta=5)
        self.assert_held("a", "b")
        self.assert_error("CLAIM_HELD", self.client, "release", {"consumer": self.consumer, "holder": "b"})
        self.assertIn("log_position", self.client.call("release", {"consumer": self.consumer, "holder": "a"}))
        second = self.claim("b")
        self.assertGreater(second["epoch"], first["epoch"])
        self.assert_held("b", "a")

    def test_delivering_needs_a_stored_query(self) -> None:
        self.client.call("checkpoint_put", {"consumer": self.consumer, "position": 7})
        params = {"consumer": self.consumer, "holder": "a", "ttl_ms": 60_000, "query": "all"}
        self.assert_error("INVALID_ARGUMENT", self.client, "claim", {**params, "widen": "deliver"}, argument="widen")
        self.client.call("claim", params)
        self.assertEqual(self.client.call("claim", {**params, "widen": "deliver"})["position"], 7)

    def test_a_wider_query_needs_widen_and_delivering_rewinds_past_the_former_one(self) -> None:
        def params(holder: str, query: Any, **more: Any) -> dict[str, Any]:
            return {"consumer": self.consumer, "holder": holder, "ttl_ms": 60_000, "query": query, **more}

        def put(position: int, epoch: int) -> None:
            self.client.call("checkpoint_put", {"consumer": self.consumer, "position": position, "epoch": epoch})

        narrow, wide = [{"types": ["A"]}], [{"types": ["A", "B"]}]
        first = self.client.call("claim", params("a", narrow))
        put(7, first["epoch"])
        self.assert_error("INVALID_ARGUMENT", self.client, "claim", params("b", wide), argument="widen")
        second = self.client.call("claim", params("b", wide, widen="deliver"))
        self.assertEqual((second["position"], second["passed"]), (0, {"query": narrow, "until": 7}))
        self.assert_error(
            "INVALID_ARGUMENT", self.client, "claim", params("a", narrow, widen="skip"), argument="narrow"
        )
        put(3, second["epoch"])
        self.assert_error("INVALID_ARGUMENT", self.client, "claim", params("c", "all", widen="skip"), argument="widen")
        self.client.call("release", {"consumer": self.consumer, "holder": "b"})
        third = self.client.call("claim", params("c", wide))
        self.assertEqual((third["position"], third["passed"]), (3, second["passed"]))
        put(7, third["epoch"])
        put(0, third["epoch"])
        self.assertNotIn("passed", self.client.call("claim", params("c", wide)))
        self.client.call("checkpoint_delete", {"consumer": self.consumer})
        self.assertNotIn("passed", self.client.call("claim", params("d", "all")))

    def test_former_queries_are_remembered_outside_the_checkpoint(self) -> None:
        def run(types: str, to: int, **more: Any) -> dict[str, Any]:
            names = {"consumer": self.consumer, "holder": types, "ttl_ms": 60_000}
            found = self.client.call("claim", {**names, "query": of(types), **more})
            self.client.call("checkpoint_put", {"consumer": self.consumer, "position": to, "epoch": found["epoch"]})
            return found

        def of(types: str) -> list[dict[str, list[str]]]:
            return [{"types": [name * 100 for name in types]}]

        run("AB", 5)
        self.assertEqual(run("A", 9, narrow=True)["position"], 5)
        again = run("AB", 6, widen="deliver")
        self.assertEqual((again["position"], again["passed"]), (5, {"query": of("A"), "until": 9}))
        wider = run("ABC", 7, widen="deliver")
        passed = {"query": of("AB"), "until": 6, "older": [{"query": of("A"), "until": 9}]}
        self.assertEqual((wider["position"], wider["passed"]), (0, passed))
        records = self.client.call("read_stream", {"stream": f"$checkpoint-{self.consumer}"})["events"]
        self.assertNotIn("A" * 100, str(records))

    def test_hidden_stays_until_it_is_removed(self) -> None:
        put = {"consumer": self.consumer, "position": 3}
        self.assert_error("INVALID_ARGUMENT", self.client, "checkpoint_put", {**put, "hidden": [1]}, argument="hidden")
        self.client.call("checkpoint_put", {**put, "hidden": [1, 2]})
        put["epoch"] = self.claim("a")["epoch"]
        self.client.call("checkpoint_put", put)
        self.assertEqual(self.claim("a")["hidden"], [1, 2])
        self.client.call("checkpoint_put", {**put, "hidden": []})
        self.assertNotIn("hidden", self.claim("a"))

    def test_renewing_writes_nothing(self) -> None:
        first = self.claim("a")
        before = self.client.call("ping")["head"]
        for node in self.cluster.nodes.values():
            self.assertEqual(self.claim("a", connection=self.connect(node))["epoch"], first["epoch"])
        self.assertEqual(self.client.call("ping")["head"], before)

    def test_whoever_held_it_before_is_fenced_at_once(self) -> None:
        first = self.claim("a", ttl_ms=1)
        mine = {"consumer": self.consumer, "position": 7, "epoch": first["epoch"]}
        self.append(self.client, self.new_stream(), checkpoint=mine)
        time.sleep(0.05)
        second = self.claim("b")
        self.assertEqual((second["position"], second["epoch"] > first["epoch"]), (7, True))
        late = {"consumer": self.consumer, "position": 8, "epoch": first["epoch"]}
        params = {"stream": self.new_stream(), "events": [event()], "checkpoint": late}
        self.assert_error("CHECKPOINT_CONFLICT", self.client, "append", params, epoch=second["epoch"], position=7)

    def test_the_checkpoint_deleted_the_claim_is_gone_and_its_epoch_never_comes_again(self) -> None:
        first = self.claim("a")
        self.client.call("checkpoint_delete", {"consumer": self.consumer})
        self.assertGreater(self.claim("b")["epoch"], first["epoch"])

    def test_at_end_places_only_a_checkpoint_that_the_claim_creates(self) -> None:
        claim = {"consumer": self.consumer, "holder": "a", "ttl_ms": 600_000, "at_end": True}
        last = self.append(self.client, self.new_stream())[0]["position"]
        first = self.client.call("claim", claim)
        self.assertIn(first["position"], range(last, first["epoch"]))
        self.client.call("checkpoint_put", {"consumer": self.consumer, "position": 0, "epoch": first["epoch"]})
        self.client.call("release", {"consumer": self.consumer, "holder": "a"})
        self.assertEqual(self.client.call("claim", claim)["position"], 0)
        self.client.call("checkpoint_delete", {"consumer": self.consumer})
        later = self.append(self.client, self.new_stream())[0]["position"]
        again = self.client.call("claim", claim)
        self.assertIn(again["position"], range(first["epoch"], later))
        self.assertEqual((first.get("recreated"), again["recreated"]), (None, True))

    def test_of_many_that_want_it_one_gets_it(self) -> None:
        got: list[str] = []

        def want(number: int) -> None:
            node = list(self.cluster.nodes.values())[number % 3]
            connection = node.connect()
            try:
                self.claim(f"holder-{number}", connection=connection)
                got.append(f"holder-{number}")
            except RpcError as error:
                self.assertEqual(error.code, "CLAIM_HELD")
            finally:
                connection.close()

        threads = [threading.Thread(target=want, args=(number,)) for number in range(12)]
        for thread in threads:
            thread.start()
        for thread in threads:
            thread.join()
        self.assertEqual(len(got), 1, got)

    def test_a_failure_is_shown_until_the_checkpoint_passes_it_or_another_holder_claims(self) -> None:
        follower, named = self.connect(self.cluster.followers()[0]), {"consumer": self.consumer}
        failure = {"position": 9, "reason": "KeyError"}

        def shown(*steps: tuple[str, dict[str, Any]]) -> tuple[str | None, Any]:
            """Claims for "a" and reports the failure first. Repeats if a new leader has forgotten the report."""
            while True:
                term = self.cluster.leader().call("cluster_status")["term"]
                follower.call("checkpoint_put", {**named, "position": 0, "epoch": (epoch := self.claim("a")["epoch"])})
                self.assertEqual(follower.call("claim_fail", {**named, "holder": "a", **failure}), {"recorded": True})
                for method, params in steps:
                    follower.call(method, {**named, **params, **({"epoch": epoch} if "position" in params else {})})
                found = follower.call("claim_get", named)
                follower.call("checkpoint_delete", named)
                if term == self.cluster.leader().call("cluster_status")["term"]:
                    return found.get("holder"), found.get("failure")

        self.assertEqual(follower.call("claim_get", named), {})
        self.assertEqual(follower.call("claim_fail", {**named, "holder": "a", **failure}), {"recorded": False})
        release = ("release", {"holder": "a"})
        self.assertEqual(shown(("claim_fail", {"holder": "b", "reason": "Other"})), ("a", failure))
        self.assertEqual(shown(("checkpoint_put", {"position": 8}), release), (None, failure))
        self.assertEqual(shown(("checkpoint_put", {"position": 9})), ("a", None))
        self.assertEqual(shown(release, ("claim", {"holder": "b", "ttl_ms": 600_000})), ("b", None))
        for reason in (None, "", "r" * 201):
            params = {**named, "holder": "a", "reason": reason}
            self.assert_error("INVALID_ARGUMENT", follower, "claim_fail", params, argument="reason")

    def test_an_expired_claim_has_no_holder(self) -> None:
        self.claim("a", ttl_ms=1)
        self.until(lambda: self.client.call("claim_get", {"consumer": self.consumer}) == {})

    def test_arguments(self) -> None:
        good: dict[str, Any] = {"consumer": self.consumer, "holder": "a", "ttl_ms": 10}
        for name, value in (("consumer", ""), ("holder", None), ("holder", "h" * 256), ("ttl_ms", None), ("ttl_ms", 0)):
            self.assert_error("INVALID_ARGUMENT", self.client, "claim", {**good, name: value}, argument=name)


class LeaderChangeTest(OwnCase):
    """Holders that renew, lose and take over claims while leaders are killed."""

    def hold(self, name: str, over: threading.Event) -> None:
        """Claims again and again through any node, and notes which epochs it was given."""
        number = hash(name) % 3
        connection = None
        while not over.is_set():
            try:
                if connection is None:
                    number = number % 3 + 1
                    connection = self.cluster[number].connect()
                params = {"consumer": "work", "holder": name, "ttl_ms": 300, "timeout_ms": 1000}
                self.given.append((connection.call("claim", params, 3)["epoch"], name))
                time.sleep(0.4 if len(self.given) % 5 == 0 else 0.05)
            except RpcError as error:
                self.refusals.add(error.code)
                time.sleep(0.02)
            except OSError, ConnectionLost, NoAnswer:
                if connection is not None:
                    connection.close()
                connection = None
        if connection is not None:
            connection.close()

    def test_never_two_holders_of_one_epoch(self) -> None:
        self.given: list[tuple[int, str]] = []
        self.refusals: set[str] = set()
        over = threading.Event()
        threads = [threading.Thread(target=self.hold, args=(name, over)) for name in ("a", "b", "c", "d")]
        for thread in threads:
            thread.start()
        try:
            for _ in range(3):
                time.sleep(2)
                leader = self.cluster.leader()
                leader.kill()
                time.sleep(1)
                leader.restart()
            self.until(lambda: len({epoch for epoch, _ in self.given}) > 3 and "CLAIM_HELD" in self.refusals)
        finally:
            over.set()
            for thread in threads:
                thread.join()
        holders: dict[int, set[str]] = {}
        for epoch, name in self.given:
            holders.setdefault(epoch, set()).add(name)
        self.assertEqual([epoch for epoch, names in holders.items() if len(names) > 1], [])
        self.assertGreater(len(holders), 3)
        self.assertIn("CLAIM_HELD", self.refusals)

    def test_the_failure_of_a_released_claim_outlives_its_leader(self) -> None:
        leader, named = self.cluster.leader(), {"consumer": "work", "holder": "a"}
        failure = {"position": 9, "reason": "K" * 200}
        leader.call("claim", {**named, "ttl_ms": 600_000})
        leader.call("claim_fail", {**named, **failure})
        leader.call("release", named)
        leader.kill()
        connection = self.connect(self.cluster.leader())
        self.assertEqual(connection.call("claim_get", {"consumer": "work"}), {"failure": failure})
        connection.call("claim", {**named, "ttl_ms": 600_000})
        self.assertNotIn("failure", connection.call("claim_get", {"consumer": "work"}))

    def test_a_claim_outlives_its_leader(self) -> None:
        claim = {"consumer": "work", "holder": "a", "ttl_ms": 600_000}
        epoch = self.cluster.leader().call("claim", claim)["epoch"]
        self.cluster.leader().kill()
        connection = self.connect(self.cluster.leader())
        self.assert_error("CLAIM_HELD", connection, "claim", {**claim, "holder": "b"}, holder="a")
        self.assertEqual(connection.call("claim", claim)["epoch"], epoch)
