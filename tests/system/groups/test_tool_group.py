"""`annal group`: managing consumer groups, and running a command for each event."""

import json
import os
import signal
import socket
import subprocess

from annal_rpc import event
from case import SharedCase
from cluster import program
from test_tool import DONE, REFUSED, USAGE, Tool

# Announces its event, and ends once its gate, the file $0, exists.
GATED = 'cat; until [ -e "$0" ]; do sleep 0.02; done'


class GroupCase(Tool, SharedCase):
    def setUp(self):
        super().setUp()
        self.name = self.type = self.unique("g")

    def put(self, *options):
        return self.good("group", "put", self.name, "--type", self.type, "--lease-ms", 600000, *options).json()

    def add(self, *values, stream=None):
        """Appends an event for each value, and returns their positions."""
        events = [event(self.type, json.dumps(value).encode()) for value in values]
        result = self.append(self.client, stream or self.new_stream(), events=events)[0]
        return list(range(result["first_position"], result["position"] + 1))

    def status(self):
        return self.good("group", "get", self.name).json()

    def work(self, count, *command):
        return self.good("group", "run", self.name, "--limit", count, "--", *command)

    def start(self, *command, **options):
        worker = subprocess.Popen(
            [program("annal"), "group", "run", self.name, "--", *command],
            **{"stdout": subprocess.PIPE, "stderr": subprocess.PIPE, "env": self.environment(), **options},
            text=True,
            start_new_session=True,
        )
        self.addCleanup(self.end, worker)
        return worker

    def end(self, worker):
        with worker:
            if worker.poll() is None:
                os.killpg(worker.pid, signal.SIGKILL)

    def assert_next(self, *values):
        """These events are next, and no attempt has been counted for them."""
        lines = self.work(len(values), "sh", "-c", "cat; echo $ANNAL_ATTEMPT").lines()
        self.assertEqual(([line["data"] for line in lines[::2]], lines[1::2]), (list(values), [1] * len(values)))


class ManageTest(GroupCase):
    def test_put_changes_only_the_given_options(self):
        self.assertEqual(self.put("--key", "tag:user:", "--max-attempts", 0, "--if-revision", 0)["revision"], 1)
        self.assertEqual(self.good("group", "put", self.name, "--retry-ms", 0).json()["revision"], 2)
        self.bad(REFUSED, "WRONG_EXPECTED_VERSION", "group", "put", self.name, "--max-parked", 5, "--if-revision", 1)
        self.bad(USAGE, "annal group reset", "group", "put", self.name, "--all")
        self.assertIn("--after", self.good("group", "put", self.name, "--after", "end").err)
        wanted = {
            "query": [{"types": [self.type]}],
            "key": {"tag": "user:"},
            "lease_ms": 600000,
            "max_attempts": 0,
            "retry_ms": 0,
            "max_parked": 1000,
        }
        (listed,) = self.good("group", "list", "--prefix", self.name).lines()
        for shown in self.status(), listed:
            self.assertEqual({key: shown[key] for key in wanted}, wanted)
        self.assertIn(self.name, self.good("group", "list", "--prefix", self.name, "-o", "table").out)

    def test_get_shows_the_error_that_stopped_a_worker(self):
        self.put()
        self.assertNotIn("failure", self.status())
        self.cluster.leader().call("group_ack", {"group": self.name, "lease": "stopped", "stopped": "KeyError"})
        self.assertEqual(self.status()["failure"], {"reason": "KeyError"})
        self.assertIn("KeyError", self.good("group", "get", self.name, "-o", "table").out)

    def test_reset_moves_a_group_and_can_change_its_query(self):
        first, _ = self.add(1, 2)
        self.put("--after", "end")
        self.add(3)
        self.assert_next(3)
        self.good("group", "reset", self.name, "--after", first)
        self.assert_next(2, 3)
        stream = self.new_stream()
        self.add(4, stream=stream)
        self.good("group", "reset", self.name, "--query", f"stream={stream}")
        self.assert_next(4)

    def test_a_wider_query_needs_a_choice_about_the_earlier_events(self):
        self.put()
        other = self.unique("other")
        self.append(self.client, self.new_stream(), events=[event(other, b"1")])
        self.add(2)
        self.assert_next(2)
        wider = ("group", "put", self.name, "--type", self.type, "--type", other)
        self.bad(USAGE, "1 earlier event ", *wider)
        self.bad(USAGE, "deliver", *wider, "--widen", "yes")
        self.assertEqual(self.good(*wider, "--widen", "deliver").json()["earlier_events"], 1)
        self.add(3)
        self.assert_next(1, 3)

    def test_an_unknown_group_is_not_created_by_accident(self):
        self.bad(USAGE, "--all", "group", "put", self.name)
        for words in (["reset", "--all"], ["delete"], ["unpark", "--all"], ["run", "--", "true"], ["get"]):
            with self.subTest(words):
                self.bad(REFUSED, "NOT_FOUND", "group", words[0], self.name, *words[1:])

    def test_wrong_usage(self):
        for words, arguments in (
            ("--all", ["unpark", "g"]),
            ("--all", ["unpark", "g", "1", "--all"]),
            ("--all", ["skip", "g", "--all"]),
            ("POSITION", ["skip", "g"]),
            ("POSITION", ["skip", "g", "first"]),
            ("--all", ["put", "g", "--all", "--type", "T"]),
            ("--key", ["put", "g", "--key", "tag:"]),
            ("--lease-ms", ["run", "g", "--lease-ms", "500", "--", "true"]),
            ("filters", ["run", "g", "--type", "T", "--", "true"]),
            ("filters", ["list", "--type", "T"]),
            ("-- COMMAND", ["run", "g", "true"]),
            ("-- COMMAND", ["run", "g", "--"]),
        ):
            with self.subTest(arguments):
                self.bad(USAGE, words, "group", *arguments)


class RunTest(GroupCase):
    def test_the_command_gets_each_event_as_read_prints_it(self):
        stream = self.new_stream()
        self.add({"name": "Anna"}, "two\nlines", stream=stream)
        self.good("erase", stream, "--versions", 1, "--yes")
        self.put()
        lines = self.work(2, "sh", "-c", 'cat; echo "\\"$ANNAL_GROUP\\""').lines()
        self.assertEqual((lines[::2], lines[1::2]), (self.good("read", stream).lines(), [self.name] * 2))
        self.assertTrue(lines[0]["erased"])
        self.assertEqual([self.status()[state] for state in ("waiting", "leased")], [0, 0])

    def test_the_command_need_not_read_a_large_event(self):
        self.add("x" * 300000, 2)
        self.put()
        self.work(1, "true")
        self.assert_next(2)

    def test_failures_are_retried_and_parked_until_they_are_unparked_or_skipped(self):
        stream = self.new_stream()
        (fails, _), (parks,), (dies,) = self.add("fails", "waits", stream=stream), self.add("parks"), self.add("dies")
        self.put("--max-attempts", 2, "--retry-ms", 0, "--max-parked", 3)
        worker = self.start("sh", "-c", "case $(cat) in *fails*) exit 3;; *parks*) exit 65;; *) kill -KILL $$;; esac")
        self.until(lambda: self.status()["halted"])
        worker.terminate()
        self.assertIn(f"position {fails} (stream {stream}, version 1), attempt 2", worker.communicate(timeout=60)[1])
        parked = [(one["position"], one["attempts"], one["reason"]) for one in self.status()["parked_events"]]
        wanted = [(fails, 2, "exit code 3"), (parks, 1, "exit code 65"), (dies, 2, "killed by signal 9")]
        self.assertEqual(parked, wanted)
        page = self.good("group", "get", self.name, "--after", fails, "--limit", 1, "-o", "table")
        self.assertEqual([reason in page.out for _, _, reason in wanted], [False, True, False])
        self.assertEqual(self.good("group", "skip", self.name, parks, dies).json(), {"count": 2})
        self.assertEqual(self.bad(REFUSED, "not parked", "group", "unpark", self.name, parks).json(), {"count": 0})
        self.assertEqual(self.good("group", "unpark", self.name, "--all").json(), {"count": 1})
        self.assert_next("fails", "waits")

    def test_a_command_that_cannot_be_started_counts_no_attempt(self):
        self.add(1)
        self.put("--max-attempts", 1)
        broken = self.file("#!/no/such/interpreter\n", "broken")
        for command in ("no-such-command", broken):
            self.bad(USAGE, command, "group", "run", self.name, "--", command)
        os.chmod(broken, 0o700)
        self.bad(REFUSED, broken, "group", "run", self.name, "--", broken)
        listed = ("consumers", "--prefix", self.name)
        self.assertIn("failed: cannot run the command", self.good(*listed, "-o", "table").out)
        self.assertIn("No such file", self.good(*listed).json()["failure"]["reason"])
        self.assert_next(1)
        self.assertNotIn("failure", self.good(*listed).json())

    def test_a_closed_output_counts_no_attempt(self):
        self.put("--max-attempts", 1)
        worker = self.start("cat")
        worker.stdout.close()
        self.add(1)
        self.assertEqual(worker.wait(60), REFUSED)
        self.assert_next(1)

    def start_gated(self):
        """Returns a worker whose command has begun the first of three events, and its gate."""
        self.add(1, 2, 3)
        self.put("--max-attempts", 1)
        gate = os.path.join(self.folder(), "gate")
        worker = self.start("sh", "-c", GATED, gate)
        self.assertEqual(json.loads(worker.stdout.readline())["data"], 1)
        return worker, gate

    def test_a_signal_lets_the_command_finish_and_nothing_is_repeated(self):
        worker, gate = self.start_gated()
        self.assertEqual([one["member"].split(":")[-1] for one in self.status()["members"]], [str(worker.pid)])
        worker.terminate()
        open(gate, "w").close()
        self.assertEqual((worker.communicate(timeout=60)[0], worker.returncode), ("", DONE))
        self.assert_next(2, 3)

    def test_the_command_ends_with_a_killed_worker(self):
        worker, _ = self.start_gated()
        worker.kill()
        self.assertEqual(worker.communicate(timeout=60)[0], "")  # returns once the command has closed its output

    def test_a_signal_that_also_ends_the_command_counts_no_attempt(self):
        worker, _ = self.start_gated()
        os.killpg(worker.pid, signal.SIGTERM)
        self.assertEqual(worker.wait(60), DONE)
        self.assert_next(1, 2, 3)

    def test_a_second_signal_ends_the_command(self):
        worker, _ = self.start_gated()
        worker.send_signal(signal.SIGINT)
        worker.send_signal(signal.SIGTERM)
        self.assertEqual(worker.wait(60), DONE)
        self.assert_next(1, 2, 3)

    def test_a_worker_survives_a_reset_and_ends_with_its_group(self):
        worker, gate = self.start_gated()
        self.good("group", "reset", self.name)
        open(gate, "w").close()
        self.assertEqual([json.loads(worker.stdout.readline())["data"] for _ in range(3)], [1, 2, 3])
        self.good("group", "delete", self.name)
        self.assertIn("NOT_FOUND", worker.communicate(timeout=60)[1])
        self.assertEqual(worker.returncode, REFUSED)

    def test_a_wrong_address_is_reported_while_the_worker_keeps_trying(self):
        address = self.unused_address()
        worker = self.start("true", env=self.environment(f"annal://{address}?timeout_ms=100"))
        for _ in range(2):
            self.assertIn(address, worker.stderr.readline())
        worker.terminate()
        self.assertEqual(worker.wait(60), DONE)

    def unused_address(self):
        """Returns an address that is reserved for this test, and refuses connections."""
        reserved = socket.socket()
        self.addCleanup(reserved.close)
        reserved.bind(("127.0.0.1", 0))
        return f"127.0.0.1:{reserved.getsockname()[1]}"


class PermissionTest(GroupCase):
    nodes = 1
    secure = True

    def test_a_revoked_token_ends_its_worker(self):
        self.put()
        made = self.good("token", "make", self.name, "read:*", f"checkpoint:{self.name}").json()
        url = self.cluster.url().replace(self.cluster.token(), made["token"])
        worker = self.start("cat", env=self.environment(url))
        self.add(1)
        self.assertEqual(json.loads(worker.stdout.readline())["data"], 1)
        self.good("token", "revoke", self.name)
        self.assertRegex(worker.communicate(timeout=60)[1], "UNAUTHENTICATED|ACCESS_DENIED")
        self.assertEqual(worker.returncode, REFUSED)
