"""Checkpoints of consumers and snapshots of streams."""

import threading
import time

from annal_rpc import POSITION, RpcError, event
from case import OwnCase, SharedCase


class CheckpointTest(SharedCase):
    def setUp(self):
        super().setUp()
        self.consumer = self.new_stream("consumer")

    def put(self, position, connection=None, **more):
        params = {"consumer": self.consumer, "position": position, **more}
        return (connection or self.client).call("checkpoint_put", params)

    def get(self, connection=None, **more):
        found = (connection or self.client).call("checkpoint_get", {"consumer": self.consumer, **more})
        return found["position"], found["epoch"]

    def assert_conflict(self, stored, method="checkpoint_put", **params):
        """`stored`: the position and epoch that are told."""
        if method == "checkpoint_put":
            params["consumer"] = self.consumer
        answer = self.assert_error("CHECKPOINT_CONFLICT", self.client, method, params)
        self.assertEqual((answer["consumer"], (answer["position"], answer["epoch"])), (self.consumer, stored))

    def test_what_was_put_is_got_on_every_node(self):
        self.assertEqual(self.put(42)["position"], 42)
        self.assertEqual(self.put(43, epoch=2)["position"], 43)
        for node in self.cluster.nodes.values():
            self.assertEqual(self.get(self.connect(node), consistency="linearizable"), (43, 2))

    def test_through_a_follower_it_is_seen_there_at_once(self):
        for number, node in enumerate(self.cluster.nodes.values(), 1):
            connection = self.connect(node)
            self.put(number, connection)
            self.assertEqual(self.get(connection), (number, 0))

    def test_none(self):
        for method in ("checkpoint_get", "checkpoint_delete"):
            answer = self.assert_error("NOT_FOUND", self.client, method, {"consumer": self.consumer})
            self.assertEqual(answer["what"], "checkpoint")

    def test_an_append_sent_again_tells_what_checkpoint_is_stored(self):
        """It writes nothing, and its checkpoint would be lost in silence."""
        params = {"stream": self.new_stream(), "events": [event()]}
        first, _ = self.append(self.client, checkpoint={"consumer": self.consumer, "position": 7, "epoch": 1}, **params)
        self.assertEqual((first["duplicate"], first["checkpoint"]), (False, {"position": 7, "epoch": 1}))
        for stored in ((7, 1), (9, 2), None):
            if stored == (9, 2):
                self.put(9, epoch=2)
            elif stored is None:
                self.client.call("checkpoint_delete", {"consumer": self.consumer})
            again, _ = self.append(self.client, checkpoint={"consumer": self.consumer, "position": 8}, **params)
            position, epoch = stored or (0, 0)
            self.assertEqual((again["duplicate"], again["checkpoint"]), (True, {"position": position, "epoch": epoch}))
        plain, _ = self.append(self.client, **params)
        self.assertNotIn("checkpoint", plain)

    def test_if_position(self):
        self.assert_conflict((0, 0), position=5, if_position=3)
        self.put(5, if_position=0)
        self.assert_conflict((5, 0), position=6, if_position=0)
        self.put(6, if_position=5)
        self.put(2, if_position=6)  # back: a projection that is built anew
        self.assertEqual(self.get(), (2, 0))

    def test_epochs_fence(self):
        self.put(10, epoch=3)
        for epoch in (0, 1, 2):
            self.assert_conflict((10, 3), position=11, epoch=epoch)
        self.assert_conflict((10, 3), position=11)
        self.put(11, epoch=3)
        self.put(12, epoch=4)
        self.assert_conflict((12, 4), position=13, epoch=3)
        self.assertEqual(self.get(), (12, 4))

    def test_waited_for_on_every_node(self):
        last = self.append(self.client, self.new_stream(), 4)[0]["position"]
        params = {"consumer": self.consumer, "position": last - 1}
        waiting = [(self.connect(node), params) for node in self.cluster.nodes.values()]
        reached = []
        threads = [
            threading.Thread(target=lambda one=one: reached.append(one[0].call("checkpoint_wait", one[1])["position"]))
            for one in waiting
        ]
        for thread in threads:
            thread.start()
        for position in (last - 3, last - 2):
            self.put(position)
            time.sleep(0.1)
        self.assertEqual(reached, [])
        self.put(last)
        for thread in threads:
            thread.join()
        self.assertEqual(reached, [last] * 3)
        self.client.call("checkpoint_delete", {"consumer": self.consumer})
        params = {"consumer": self.consumer, "position": 0, "timeout_ms": 100}
        self.assert_error("TIMEOUT", self.client, "checkpoint_wait", params, outcome="none")
        self.assert_error("INVALID_ARGUMENT", self.client, "checkpoint_wait", {"consumer": self.consumer})

    def wait(self, position, **more):
        return self.client.begin("checkpoint_wait", {"consumer": self.consumer, "position": position, **more})

    def assert_waits(self, position, checkpoint):
        params = {"consumer": self.consumer, "position": position, "timeout_ms": 200}
        self.assert_error("TIMEOUT", self.client, "checkpoint_wait", params, outcome="none")
        self.assertEqual(self.get()[0], checkpoint)

    def test_a_wait_passes_system_records_that_are_no_work(self):
        stream = self.new_stream()
        last = self.append(self.client, stream)[0]["position"]
        self.put(last, epoch=1)
        self.client.call("snapshot_put", {"stream": stream, "version": 1, "data": b""})
        head = self.client.call("ping")["head"]
        self.assertGreater(head, last + 1)
        self.assertEqual(self.wait(head).wait()["position"], last)
        future = self.wait(head + 1, timeout_ms=60000)
        self.assert_waits(head + 1, last)
        self.client.call("checkpoint_put", {"consumer": "another " + self.consumer, "position": 0})
        self.assertEqual(future.wait()["position"], last)

    def test_a_wait_passes_nothing_for_a_checkpoint_that_may_count_in_another_system(self):
        for prefix, epoch in ("", 0), ("moved-in:", 1):
            self.consumer = prefix + self.consumer
            with self.subTest(self.consumer):
                head = self.client.call("ping")["head"]
                self.put(head, epoch=epoch)
                waiting = self.wait(head + 1, timeout_ms=60000)
                self.assert_waits(head + 1, head)
                self.put(head + 1, epoch=epoch)
                self.assertEqual(waiting.wait()["position"], head + 1)

    def test_a_wait_does_not_pass_an_event_or_a_lifecycle_record(self):
        stream = self.new_stream()
        for method, params in (
            ("append", {"events": [{"type": "T", "data": b""}] * 3}),
            ("erase", {"versions": [1]}),
            ("stream_truncate", {"before": 2}),
            ("retention_put", {"max_count": 1}),
            ("stream_delete", {}),
        ):
            with self.subTest(method):
                before = self.client.call("ping")["head"]
                self.put(before, epoch=1)
                self.client.call(method, {"stream": stream, **params})
                self.assert_waits(self.client.call("ping")["head"], before)

    def test_a_wait_does_not_pass_an_event_that_was_deleted_afterward(self):
        for method, params in (
            ("stream_delete", {}),
            ("stream_tombstone", {}),
            ("stream_truncate", {"before": 3}),
            ("retention_put", {"max_count": 1}),
        ):
            with self.subTest(method):
                stream = self.new_stream()
                handled = self.append(self.client, stream)[0]["position"]
                self.put(handled, epoch=1)
                awaited = self.append(self.client, stream)[0]["position"]
                self.append(self.client, stream)
                self.client.call(method, {"stream": stream, **params})
                self.assert_waits(awaited, handled)

    def test_who_waits_and_goes_leaves_nothing(self):
        for _ in range(50):
            connection = self.leader.connect()
            connection.begin("checkpoint_wait", {"consumer": self.consumer, "position": 5})
            connection.close()
            self.put(1)
        self.put(5)
        self.assertEqual(self.client.call("checkpoint_wait", {"consumer": self.consumer, "position": 5})["position"], 5)

    def test_deleted_and_put_again(self):
        self.put(7, epoch=9)
        self.assertIn("log_position", self.client.call("checkpoint_delete", {"consumer": self.consumer}))
        self.assert_error("NOT_FOUND", self.client, "checkpoint_get", {"consumer": self.consumer})
        self.put(1, if_position=0)
        self.assertEqual(self.get(), (1, 0))

    def test_list(self):
        prefix = self.new_stream("many")
        for number in (3, 1, 2):
            params = {"consumer": f"{prefix}-{number}", "position": number, "epoch": number}
            self.client.call("checkpoint_put", params)
        self.client.call("checkpoint_delete", {"consumer": f"{prefix}-2"})
        found = self.client.call("checkpoint_list", {"prefix": prefix})["checkpoints"]
        shown = [(c["consumer"], c["position"], c["epoch"]) for c in found]
        self.assertEqual(shown, [(f"{prefix}-1", 1, 1), (f"{prefix}-3", 3, 3)])
        self.assertTrue(all(c["updated"] > 10**18 for c in found))

    def test_with_events_in_one_step(self):
        stream = self.new_stream()
        params = {
            "writes": [{"stream": stream, "expected_version": 0, "events": [event(), event()]}],
            "checkpoint": {"consumer": self.consumer, "position": 20, "epoch": 1},
        }
        answer = self.client.call("append", params)
        self.assertEqual(answer["versions"], {stream: 2})
        self.assertEqual(answer["position"] - answer["first_position"], 1)
        self.assertEqual(self.get(), (20, 1))
        self.put(30, epoch=1)
        stored = {"duplicate": True, "checkpoint": {"position": 30, "epoch": 1}}
        self.assertEqual(self.client.call("append", params), {**answer, **stored})
        self.assertEqual(self.get(), (30, 1), "a duplicate writes nothing")

    def test_both_or_neither(self):
        stream = self.new_stream()
        self.put(5, epoch=2)
        write = {"stream": stream, "events": [event()]}
        checkpoint = {"consumer": self.consumer, "position": 6, "epoch": 1}
        self.assert_conflict((5, 2), "append", writes=[write], checkpoint=checkpoint)
        self.assert_error("STREAM_NOT_FOUND", self.client, "stream_info", {"stream": stream})
        wrong = {"writes": [{**write, "expected_version": 3}], "checkpoint": {**checkpoint, "epoch": 2}}
        self.assert_error("WRONG_EXPECTED_VERSION", self.client, "append", wrong)
        self.assertEqual(self.get(), (5, 2))

    def test_alone_in_an_append(self):
        checkpoint = {"consumer": self.consumer, "position": 8}
        for params in ({"writes": [], "checkpoint": checkpoint}, {"checkpoint": checkpoint}):
            answer = self.client.call("append", params)
            self.assertEqual((answer["versions"], answer["duplicate"]), ({}, False))
            self.assertEqual(self.get(consistency={"at_least": answer["position"]}), (8, 0))

    def test_positions_of_events_skip_them_and_system_shows_them(self):
        stream = self.new_stream()
        first, _ = self.append(self.client, stream)
        self.put(1)
        second, _ = self.append(self.client, stream)
        self.assertEqual(second["position"], first["position"] + 2)
        page = {"from": first["position"], "limit": 3}
        events = self.client.call("read_all", page)["events"]
        self.assertEqual([e[POSITION] for e in events], [first["position"], second["position"]])
        everything = self.client.call("read_all", {**page, "system": True})["events"]
        self.assertEqual([e[POSITION] for e in everything][0::2], [first["position"], second["position"]])
        self.assertEqual(everything[1][4:6], [f"$checkpoint-{self.consumer}", "$checkpoint"])

    def test_malformed(self):
        for params in (
            {"position": 1},
            {"consumer": "", "position": 1},
            {"consumer": 5, "position": 1},
            {"consumer": "c" * 1025, "position": 1},
            {"consumer": "c\n", "position": 1},
            {"consumer": "c"},
            {"consumer": "c", "position": -1},
            {"consumer": "c", "position": "1"},
            {"consumer": "c", "position": 1, "epoch": -1},
            {"consumer": "c", "position": 1, "if_position": "x"},
        ):
            with self.subTest(params=str(params)[:80]):
                self.assert_error("INVALID_ARGUMENT", self.client, "checkpoint_put", params)

    def test_one_of_many_moves_it_on(self):
        """16 consumers that believe to be the one: each position is taken once."""
        moved = []

        def run(node):
            with node.connect() as connection:
                for position in range(1, 21):
                    try:
                        self.put(position, connection, if_position=position - 1)
                        moved.append(position)
                    except RpcError as error:
                        if error.code != "CHECKPOINT_CONFLICT":
                            raise

        nodes = list(self.cluster.nodes.values())
        threads = [threading.Thread(target=run, args=(nodes[n % len(nodes)],)) for n in range(16)]
        for thread in threads:
            thread.start()
        for thread in threads:
            thread.join()
        self.assertEqual(sorted(moved), list(range(1, len(moved) + 1)))
        self.assertEqual(self.get()[0], len(moved))


class SnapshotTest(SharedCase):
    def setUp(self):
        super().setUp()
        self.stream = self.new_stream("Snapped")
        self.append(self.client, self.stream, 5)

    def put(self, version, data=b"", **more):
        return self.client.call(
            "snapshot_put", {"stream": self.stream, "version": version, "data": data, **more}
        )

    def get(self, connection=None, **more):
        found = (connection or self.client).call("snapshot_get", {"stream": self.stream, **more})
        return found["version"], found["data"]

    def load(self, connection=None):
        return (connection or self.client).call("load", {"stream": self.stream})

    def test_the_latest_and_older_ones(self):
        self.assertIn("log_position", self.put(2, b"two", type="Order.v1"))
        self.put(4, b"four")
        self.assertEqual(self.get(), (4, b"four"))
        self.assertEqual(self.get(max_version=4), (4, b"four"))
        self.assertEqual(self.get(max_version=3), (2, b"two"))
        self.assert_error(
            "NOT_FOUND", self.client, "snapshot_get", {"stream": self.stream, "max_version": 1},
            what="snapshot",
        )
        found = self.client.call("snapshot_get", {"stream": self.stream, "max_version": 2})
        self.assertEqual(found["type"], "Order.v1")
        self.assertGreater(found["created"], 10**18)

    def test_the_stream_must_be_that_far(self):
        self.put(5)
        params = {"stream": self.stream, "version": 6, "data": b""}
        answer = self.assert_error("WRONG_EXPECTED_VERSION", self.client, "snapshot_put", params)
        self.assertEqual(answer["violations"][0]["actual"], 5)
        params = {"stream": self.new_stream(), "version": 1, "data": b""}
        self.assert_error("STREAM_NOT_FOUND", self.client, "snapshot_put", params)
        params = {"stream": self.stream, "version": 0, "data": b""}
        self.assert_error("INVALID_ARGUMENT", self.client, "snapshot_put", params)

    def test_deleted(self):
        delete = {"stream": self.stream}
        self.assert_error("NOT_FOUND", self.client, "snapshot_delete", delete, what="snapshot")
        self.put(3, b"three")
        self.assertIn("log_position", self.client.call("snapshot_delete", delete))
        self.assert_error("NOT_FOUND", self.client, "snapshot_get", delete)
        self.assertIsNone(self.load()["snapshot"])
        self.put(2, b"new")
        self.assertEqual(self.get(), (2, b"new"))

    def test_load(self):
        loaded = self.load()
        self.assertIsNone(loaded["snapshot"])
        self.assertEqual([e[1] for e in loaded["events"]], [1, 2, 3, 4, 5])
        self.put(3, b"state", type="T")
        for node in self.cluster.nodes.values():
            loaded = node.call(
                "load", {"stream": self.stream, "consistency": "linearizable"}
            )
            snapshot = loaded["snapshot"]
            self.assertEqual(
                (snapshot["version"], snapshot["type"], snapshot["data"]), (3, "T", b"state")
            )
            self.assertEqual([e[1] for e in loaded["events"]], [4, 5])
            self.assertEqual(loaded["version"], 5)
        self.put(5, b"all")
        self.assertEqual(self.load()["events"], [])
        self.assert_error("STREAM_NOT_FOUND", self.client, "load", {"stream": self.new_stream()})

    def test_snapshots_are_no_events(self):
        before = self.client.call("stream_info", {"stream": self.stream})
        self.put(5)
        after = self.client.call("stream_info", {"stream": self.stream})
        self.assertEqual((before["version"], before["count"]), (after["version"], after["count"]))
        listed = self.client.call("stream_list", {"prefix": self.stream})["streams"]
        self.assertEqual([name for name, _ in listed], [self.stream])


class WaitOverHolesTest(OwnCase):
    nodes = 1

    def restart(self):
        self.cluster[1].restart()
        self.cluster.wait_writable()
        return self.connect(self.cluster[1])

    def until(self, condition):
        deadline = time.monotonic() + 60
        while not condition():
            self.assertLess(time.monotonic(), deadline, "garbage collection has not removed the records")
            time.sleep(0.1)

    def test_a_wait_passes_removed_checkpoints(self):
        client = self.connect(self.cluster[1])
        last = self.append(client, "Cart-1")[0]["position"]
        checkpoint = {"consumer": "c", "position": last, "epoch": 1}
        for request in [client.begin("checkpoint_put", checkpoint) for _ in range(3000)]:
            request.wait(60)
        client = self.restart()
        self.until(lambda: len(self.cluster.read_all(self.cluster[1], system=True)) < 2000)
        wait = {"consumer": "c", "position": client.call("ping")["head"]}
        self.assertEqual(client.call("checkpoint_wait", wait)["position"], last)

    def test_a_wait_does_not_pass_a_removed_event(self):
        client = self.connect(self.cluster[1])
        client.call("checkpoint_put", {"consumer": "c", "position": 0, "epoch": 1})
        awaited = self.append(client, "Cart-1")[0]["position"]
        client.call("checkpoint_put", {"consumer": "another", "position": 0})
        self.append(client, "Cart-1")
        client.call("stream_tombstone", {"stream": "Cart-1"})
        self.cluster[1].stop()
        self.cluster.shift_clocks(7200)
        client = self.restart()
        client.call("erase", {"positions": [self.append(client, "Tick")[0]["position"]]})  # starts a collection
        self.until(lambda: client.call("stats")["removed_records"] > 0)
        for position in (awaited, awaited + 1):
            wait = {"consumer": "c", "position": position, "timeout_ms": 200}
            self.assert_error("TIMEOUT", client, "checkpoint_wait", wait, outcome="none")
        self.assertEqual(client.call("checkpoint_wait", {"consumer": "c", "position": awaited - 1})["position"], 0)


class TrimTest(OwnCase):
    """Superseded checkpoints go; the last ones, the events and the digest stay, on every node."""

    def test_a_busy_consumer_leaves_holes_only(self):
        connection = self.connect(self.cluster.leader())
        stream = self.new_stream()
        self.append(connection, stream, 10)
        for start in range(0, 6000, 500):
            requests = [
                connection.begin("checkpoint_put", {"consumer": f"c{number % 3}", "position": number})
                for number in range(start, start + 500)
            ]
            for request in requests:
                request.wait(30)
            self.append(connection, stream, 1)
        self.cluster.wait_converged()
        for node in self.cluster.nodes.values():
            node.restart()
        self.cluster.wait_writable()
        self.append(connection := self.connect(self.cluster.leader()), stream, 1)
        self.cluster.wait_converged()
        for node in self.cluster.nodes.values():
            with node.connect() as one:
                for number in range(3):
                    found = one.call("checkpoint_get", {"consumer": f"c{number}"})
                    self.assertEqual(found["position"], max(n for n in range(6000) if n % 3 == number))
                events = one.call("read_stream", {"stream": stream})["events"]
                self.assertEqual(len(events), 23)
                self.assert_dropped(node)
        connection.call("checkpoint_put", {"consumer": "c0", "position": 1, "if_position": 5997})

    def assert_dropped(self, node):
        """In the background, some time after a flush."""
        deadline = time.monotonic() + 30
        while len(self.cluster.read_all(node, system=True)) > 3000:
            self.assertLess(time.monotonic(), deadline, "superseded checkpoints are still there")
            time.sleep(0.2)
