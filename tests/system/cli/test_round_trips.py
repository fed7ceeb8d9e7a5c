"""A bulk job of the CLI waits for the cluster a few times, and never once per item."""

import contextlib
import json
import os
import pty
import select
import socket
import subprocess
import threading
import uuid

from cluster import program
from test_login import LoginCase
from test_tool import DONE, REFUSED, Tool

ITEMS = 400
MOST = 60  # round trips, including the handshakes


class Relay:
    """Counts how often a client sends again after it has received something."""

    def __init__(self, target):
        host, port = target.rsplit(":", 1)
        self.target = (host, int(port))
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.address = f"127.0.0.1:{self.listener.getsockname()[1]}"
        self.round_trips = 0
        threading.Thread(target=self.accept, daemon=True).start()

    def close(self):
        self.listener.shutdown(socket.SHUT_RDWR)
        self.listener.close()

    def accept(self):
        with contextlib.suppress(OSError):
            while True:
                threading.Thread(target=self.pass_on, args=self.listener.accept()[:1], daemon=True).start()

    def pass_on(self, client):
        has_received = True
        with contextlib.suppress(OSError), client, socket.create_connection(self.target) as node:
            for end in (client, node):
                end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while True:
                source = client if client in select.select([client, node], [], [])[0] else node
                data = source.recv(1 << 20)
                if not data:
                    return
                self.round_trips += source is client and has_received
                has_received = source is node
                (node if source is client else client).sendall(data)


def event(stream, **fields):
    return {"stream": stream, "type": "T", "id": str(uuid.uuid4()), **fields}


class RoundTripsTest(Tool, LoginCase):
    nodes = 1

    def relayed(self):
        relay = Relay(self.cluster[1].address)
        self.addCleanup(relay.close)
        url = self.cluster.url().replace(self.cluster[1].address, relay.address)
        return relay, url + ("&" if "?" in url else "?") + "follow=off"

    def counted(self, *arguments, grants=None, code=DONE):
        relay, url = self.relayed()
        if grants:
            url = url.replace(self.cluster.token(), self.good("token", "make", self.unique(), *grants).json()["token"])
        result = self.annal(*arguments, url=url)
        self.assertEqual(result.code, code, result)
        self.assertIn(relay.round_trips, range(1, MOST + 1), arguments)
        return result

    def file_of(self, events):
        return self.file("".join(json.dumps(one) + "\n" for one in events))

    def imported(self, events, *options, **more):
        summary = self.counted("import", self.file_of(events), *options, **more).json()
        return summary["new"], summary["already_there"], summary["bad"]

    def log(self):
        return [line["id"] for line in self.good("export").lines()]

    def test_expected_versions_share_appends(self):
        firsts = ({"expected_version": 0}, {"expected_version": "no_stream"}, {"version": 1}, {})
        events = [event(f"Cart-{n // 4}", expected_version=n % 4) for n in range(ITEMS)]
        events += [event(f"Order-{n}", **firsts[n % 4]) for n in range(8)]
        events += [event(f"Order-{n % 8}", expected_version=n // 8 + 1) for n in range(ITEMS)]
        events += [event("Order-1", expected_version=("any", "stream_exists")[n % 2]) for n in range(ITEMS)]
        self.assertEqual(self.imported(events), (len(events), 0, 0))
        self.assertEqual(self.log(), [one["id"] for one in events])

    def test_each_expected_version_of_a_shared_append_is_checked(self):
        self.event("Used-1")
        self.event("Deleted-1")
        self.good("stream", "delete", "Deleted-1")
        for stream, first, second in (
            ("Used-1", {}, 1),
            ("Deleted-1", {"expected_version": "no_stream"}, 1),
            ("New-1", {"expected_version": 0}, 0),
            ("New-2", {"expected_version": 0}, 2),
            ("New-3", {}, "no_stream"),
            ("New-4", {"version": 7}, 1),
            ("New-1", {"version": 1}, 1),
        ):
            with self.subTest(stream):
                path = self.file_of([event(stream, **first), event(stream, expected_version=second), event(stream)])
                self.assertEqual(self.bad(REFUSED, ":2: WRONG_EXPECTED_VERSION", "import", path).json()["new"], 1)

    def test_stored_events_between_others_are_compared_together(self):
        events = [event(f"{'Order' if n % 2 else 'Cart'}-{n // 10}", data=n) for n in range(2 * ITEMS)]
        self.imported(events)
        self.assertEqual(self.imported(events[::2]), (0, ITEMS, 0))
        changed = [{**one, "data": "changed"} for one in events[::2]]
        self.assertEqual(self.imported(changed, "--skip-bad", code=REFUSED), (0, 0, ITEMS))

    def test_new_events_between_stored_and_repeated_ones_share_appends(self):
        stored = [event("Cart-1", version=n + 1) for n in range(ITEMS)]
        new = [event("Order-1", version=n + 1) for n in range(ITEMS)]
        self.imported(stored)
        mixed = [one for old, added in zip(stored, new) for one in (old, added, added)]
        self.assertEqual(self.imported(mixed), (ITEMS, 2 * ITEMS, 0))
        self.assertEqual(self.log(), [one["id"] for one in stored + new])

    def test_nothing_is_appended_after_a_changed_event(self):
        stored, before, after = event("Cart-1"), event("Order-1"), event("Order-1")
        self.imported([stored])
        self.assertEqual(self.imported([before, {**stored, "data": 1}, after], code=REFUSED), (1, 0, 1))
        self.assertEqual(self.log(), [stored["id"], before["id"]])

    def test_forbidden_events_are_skipped_or_recognized_together(self):
        events = [event(f"{'Order' if n % 2 else 'Hidden'}-{n}") for n in range(2 * ITEMS)]
        self.assertEqual(self.imported(events, "-s", grants=["writer:Order-*"], code=REFUSED), (ITEMS, 0, ITEMS))
        self.assertEqual(self.imported(events, grants=["append:*", "read:Order-*"]), (ITEMS, ITEMS, 0))
        self.assertEqual(self.imported(events, grants=["append:*", "read:Order-*"]), (0, 2 * ITEMS, 0))

    def test_erasure_flags_are_restored_together_with_a_narrow_grant(self):
        events = [event(f"Order-{n}", erased=True) for n in range(ITEMS)]
        self.imported(events, "--mark-erased", grants=["writer:*", "erase:Order-*"])
        self.assertEqual([line.get("erased") for line in self.good("export").lines()], [True] * ITEMS)

    def test_stream_metadata_is_imported_and_exported_together(self):
        policy = {"max_age_s": 0, "max_count": 5}
        lines = [event(f"Order-{n:03}") for n in range(ITEMS)]
        for n in range(ITEMS):
            lines.append(event(f"$$Order-{n:03}", version=1, data=n))
            lines.append(event(f"$$Order-{n:03}", version=2, data=-n, metadata=policy))
        self.assertEqual(self.imported(lines), (3 * ITEMS, 0, 0))
        self.assertEqual(self.imported(lines), (0, 3 * ITEMS, 0))

        def content(records):
            return [[record.get(key) for key in ("stream", "id", "data", "metadata")] for record in records]

        for grants, *query in [None], [["read:Order-*"], "--category", "Order"]:
            self.assertEqual(content(self.counted("export", *query, grants=grants).lines()), content(lines))
        self.assertEqual(self.counted("export", grants=["read:Order-*"], code=1).raw, b"")

    def test_consumers_are_listed_together(self):
        self.imported([event("Order-1") for _ in range(3)])
        first, *_, last = (line["position"] for line in self.good("export").lines())
        with self.cluster[1].connect() as connection:
            for n in range(ITEMS // 2):
                connection.call("checkpoint_put", {"consumer": f"model-{n:03}", "position": first, "epoch": n % 2})
        for command in (["consumers"], ["checkpoint", "list"]):
            rows = self.counted(*command).lines()
            self.assertEqual([(row["lag"], row["holder"]) for row in rows], [(last - first, None)] * (ITEMS // 2))
            self.assertTrue(all("lag_seconds" in row for row in rows))

    def test_the_loss_from_a_retention_policy_is_counted_together(self):
        self.imported([event(f"Order-{n % ITEMS}") for n in range(3 * ITEMS)])
        relay, url = self.relayed()
        ours, theirs = pty.openpty()  # the loss is shown only on a terminal
        self.addCleanup(os.close, ours)
        self.addCleanup(os.close, theirs)
        os.write(ours, b"no\n")
        command = [program("annal"), "retention", "put", "Order", "--category", "--max-age", "1h", "--max-count", "1"]
        done = subprocess.run(command, stdin=theirs, stderr=theirs, env=self.environment(url), timeout=120, check=False)
        self.assertEqual(done.returncode, REFUSED)
        shown = b""
        while b"[yes/no]" not in shown and select.select([ours], [], [], 30)[0]:
            shown += os.read(ours, 4096)
        self.assertIn(f"{2 * ITEMS} of the {3 * ITEMS} events in {ITEMS} streams", shown.decode())
        self.assertIn(relay.round_trips, range(1, MOST + 1))
