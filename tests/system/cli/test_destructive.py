"""A destructive command does exactly what was asked: no value is dropped or widened, and a terminal is asked first."""

import os
import pty
import re
import select
import subprocess
import time

from annal_rpc import event
from case import SharedCase
from cluster import ROOT, program
from test_http import post
from test_tool import DONE, REFUSED, USAGE, Tool

# Options whose values accumulate, by command.
ADDS_UP = {
    "append": {"--tag", "--tags", "--if-none", "--check"},
    "import": {"--map", "--keep", "--drop"},
    "erase": {"--position", "--id", "--versions", "--fields", "--mask"},
}
QUERY_OPTIONS = {"--type", "--tag", "--category", "--prefix", "--query"}
# Two valid values for each placeholder that does not accept a plain number.
VALUES = {
    "CONSUMER=POSITION": ("a=1", "b=2"),
    "UUID": ("0" * 31 + "1", "0" * 31 + "2"),
    "TIME": ("1h", "2h"),
    "FORMAT": ("json", "table"),
    "ROLE": ("voter", "spare"),
    "DIR": ("/a", "/b"),
    "DURATION": ("1s", "2s"),
    "PROGRAM": ("/bin/true", "/bin/false"),
    "KEY": ("stream", "none"),
    "@FILE": (f"@{ROOT}/.python-version", "-"),
}
NUMBERS = {"--lease-ms": ("600", "700"), "--streams": ("600", "700"), "--tagged": ("20000", "30000")}


class UnsetTest(Tool, SharedCase):
    def setUp(self):
        super().setUp()
        self.stream, self.type = self.new_stream(), self.unique("T")
        events = [event(self.type, b"personal", tags=[f"guest:{n}"], metadata=b"desk") for n in (1, 2)]
        self.until_position = self.append(self.client, self.stream, events=events)[0]["position"]

    def payloads(self):
        return [tuple(one[6:8]) for one in self.read(self.client, self.stream, consistency="linearizable")["events"]]

    def test_a_nil_or_unknown_query_part_erases_nothing(self):
        follower = self.connect(self.cluster.followers()[0])
        for part in ("tags", "categories", "streams", "stream_prefix", "tenant"):
            value = "acme" if part == "tenant" else None
            query = [{"streams": ["Other-1"]}, {"types": [self.type], part: value}]
            params = {"query": query, "until": self.until_position}
            with self.subTest(part):
                for connection in (self.client, follower):
                    self.assert_error("INVALID_ARGUMENT", connection, "erase", params, argument=f"query[1].{part}")
                self.assertEqual(post(self.leader.address, "erase", params)[0], 400)
        self.assertEqual(self.payloads(), [(b"personal", b"desk")] * 2)

    def test_nil_fields_erase_nothing(self):
        params = {"stream": self.stream, "versions": [1], "fields": None}
        self.assert_error("INVALID_ARGUMENT", self.client, "erase", params, argument="fields")
        self.assertEqual(post(self.leader.address, "erase", params)[0], 400)
        self.assertEqual(self.payloads(), [(b"personal", b"desk")] * 2)

    def test_repeated_fields_add_up(self):
        self.good("erase", self.stream, "--versions", 1, "--fields", "data", "--fields", "metadata", "--yes")
        self.assertEqual(self.payloads(), [(b"", b""), (b"personal", b"desk")])


class RepeatedOptionTest(Tool, SharedCase):
    def test_every_other_option_is_rejected_with_two_values(self):
        tried = 0
        for command in re.findall(r"^  ([a-z]+) +[A-Z]", self.good("help").out, re.MULTILINE):
            text = self.good(command, "--help").out
            adds_up = ADDS_UP.get(command, set()) | (QUERY_OPTIONS if "--query=" in text else set())
            for option, placeholder in re.findall(r"^ +(?:-\S, )?(--[a-z-]+)=(\S+)", text, re.MULTILINE):
                if option in adds_up:
                    continue
                first, second = NUMBERS.get(option) or VALUES.get(placeholder, ("1", "2"))
                with self.subTest(command=command, option=option):
                    self.bad(USAGE, f"{option} is given twice", command, option, first, option, second)
                tried += 1
        self.assertGreater(tried, 100)

    def test_an_option_before_and_after_the_command_counts_as_repeated(self):
        result = self.bad(USAGE, "--url is given twice", "-u", "annals://SECRET@a:1", "ping", "--ur=annal://b:1")
        self.assertNotIn("SECRET", result.err)

    def test_the_same_value_may_be_repeated(self):
        stream = self.new_stream()
        self.good("-o", "json", "append", stream, "-T", "A", "-T", "A", "-d", "-", "-d", "-", "-o", "json", stdin=b"7")
        self.assertEqual(self.good("read", stream).json()["data"], 7)

    def test_tail_has_one_start(self):
        self.bad(USAGE, "--since", "tail", "--all", "--from", 1, "--since", "1h")

    def test_offline_commands_reject_two_values(self):
        data = os.path.join(self.folder(), "data")
        for command in (["restore", "backup.annal"], ["recover", "--inspect"]):
            for flags in (["--data-dir", data + "2"], ["--node-id", "1", "--node-id=2"]):
                arguments = [program("annald"), *command, "--data", data, *flags]
                done = subprocess.run(arguments, capture_output=True, text=True, check=False)
                self.assertEqual(done.returncode, 1, done.stderr)
                self.assertIn(f"{flags[0]} is given twice", done.stderr)

    def test_help_accepts_common_options_anywhere(self):
        url = ("--url", self.cluster.url())
        for arguments in ((*url, "help"), ("help", *url), ("help", "help")):
            self.assertEqual(self.good(*arguments).out, self.good("--help").out)
        for arguments in ((*url, "help", "read"), ("help", *url, "read"), ("help", "read", *url)):
            self.assertEqual(self.good(*arguments).out, self.good("read", "--help").out)

    def test_a_url_given_as_an_operand_is_not_shown(self):
        url = "annals://anna:SECRET@db1:7001"
        for arguments in ((url, "count"), ("count", url), ("help", url)):
            self.assertNotIn("SECRET", self.bad(USAGE, "--url", *arguments).err)


class ConfirmationTest(Tool, SharedCase):
    def on_terminal(self, *arguments, reply=None, meanwhile=None, shows_output=False):
        """Returns the exit code and what the terminal showed."""
        ours, theirs = pty.openpty()
        self.addCleanup(os.close, ours)
        self.addCleanup(os.close, theirs)
        command = [program("annal"), *map(str, arguments)]
        output = theirs if shows_output else subprocess.DEVNULL
        process = subprocess.Popen(command, stdin=theirs, stdout=output, stderr=theirs, env=self.environment())
        self.addCleanup(process.kill)
        shown = b""
        while reply is not None and b"[yes/no]" not in shown:
            self.assertTrue(select.select([ours], [], [], 30)[0], shown)
            shown += os.read(ours, 4096)
        if meanwhile:
            meanwhile()
        os.write(ours, reply or b"")
        code = process.wait(60)
        while select.select([ours], [], [], 0)[0]:
            shown += os.read(ours, 4096)
        return code, shown.decode()

    def filled(self, count, category="Test"):
        stream = self.new_stream(category)
        self.append(self.client, stream, count)
        return stream

    def info(self, stream):
        found = self.client.call("stream_info", {"stream": stream, "consistency": "linearizable"})
        return found["state"], found["count"]

    def test_a_tombstone_requires_yes(self):
        stream = self.filled(7)
        for reply in (b"no\n", b"\n", b"\x04"):
            code, shown = self.on_terminal("stream", "tombstone", stream, reply=reply)
            self.assertEqual((code, self.info(stream)), (REFUSED, ("live", 7)))
            self.assertIn("7 events", shown)
        self.assertEqual(self.on_terminal("stream", "tombstone", stream, reply=b"yes\n")[0], DONE)
        self.assertEqual(self.info(stream), ("tombstoned", 0))

    def test_a_benchmark_pauses_in_a_used_store_and_names_a_cleanup_that_works(self):
        def left():
            query = [{"categories": ["Bench"]}]
            return self.client.call("count", {"query": query, "consistency": "linearizable"})["count"]

        stream, before = self.filled(1), left()
        bench = ("bench", "--rows", "append-1", "--seconds", 1, "--streams", 512)
        refused = self.bad(REFUSED, "--yes", *bench)
        self.assertEqual(left(), before)
        shown = self.good(*re.search("run: annal (.*)", refused.err)[1].split()).err
        self.assertGreater(left(), before)
        self.good(*re.search("`annal (.*?)`", shown)[1].split())
        self.until(lambda: left() == 0)
        self.good("retention", "remove", "--category", "Bench")
        self.assertEqual(self.info(stream), ("live", 1))

    def test_a_deleted_stream_can_be_tombstoned(self):
        stream = self.filled(3)
        self.good("stream", "delete", stream)
        code, shown = self.on_terminal("stream", "tombstone", stream, reply=b"y\n")
        self.assertEqual((code, self.info(stream)), (DONE, ("tombstoned", 0)))
        self.assertIn("version 3", shown)

    def test_events_appended_during_the_question_survive(self):
        stream = self.filled(1)
        code, _ = self.on_terminal(
            "stream", "tombstone", stream, reply=b"yes\n", meanwhile=lambda: self.append(self.client, stream)
        )
        self.assertEqual((code, self.info(stream)), (REFUSED, ("live", 2)))

    def test_scripts_are_not_asked(self):
        for run in (self.good, lambda *arguments: self.on_terminal(*arguments, "--yes")):
            stream = self.filled(3)
            run("retention", "put", stream, "--max-count", 2)
            self.assertEqual(self.info(stream), ("live", 2))
            run("stream", "tombstone", stream)
            self.assertEqual(self.info(stream), ("tombstoned", 0))

    def test_resetting_or_deleting_a_group_requires_yes(self):
        name = self.unique("g")
        self.good("group", "put", name, "--type", name)
        for verb in ("reset", "delete"):
            code, shown = self.on_terminal("group", verb, name, reply=b"no\n")
            self.assertEqual((code, self.good("group", "get", name).json()["revision"]), (REFUSED, 1))
            self.assertIn("0 parked", shown)
        self.assertEqual(self.on_terminal("group", "reset", name, reply=b"yes\n")[0], DONE)
        self.assertEqual(self.good("group", "get", name).json()["revision"], 2)
        self.assertEqual(self.on_terminal("group", "delete", name, "--yes")[0], DONE)
        self.bad(REFUSED, "NOT_FOUND", "group", "get", name)

    def test_a_count_limit_shows_its_loss(self):
        stream = self.filled(7)
        code, shown = self.on_terminal("retention", "put", stream, "--max-count", 2, reply=b"no\n")
        self.assertEqual((code, self.info(stream)), (REFUSED, ("live", 7)))
        self.assertIn("5 of the 7", shown)
        code, _ = self.on_terminal("retention", "put", stream, "--max-count", 2, reply=b"yes\n")
        self.assertEqual((code, self.info(stream)), (DONE, ("live", 2)))

    def test_an_age_limit_shows_its_loss(self):
        stream = self.filled(4)
        created = self.read(self.client, stream)["events"][-1][2]
        self.until(lambda: time.time_ns() > created + 10**9)
        for age, loss in (("1h", "0 of the 4"), ("1s", "4 of the 4")):
            self.assertIn(loss, self.on_terminal("retention", "put", stream, "--max-age", age, reply=b"no\n")[1])

    def test_a_category_counts_all_of_its_streams(self):
        category = self.unique("C")
        writes = [{"stream": f"{category}-{number}", "events": [event(), event()]} for number in range(1500)]
        self.client.append({"writes": writes})
        _, shown = self.on_terminal("retention", "put", category, "--category", "--max-count", 1, reply=b"no\n")
        self.assertIn("1500 of the 3000 events in 1500 streams", shown)

    def test_a_category_counts_streams_by_the_limit_that_applies(self):
        category = self.unique("C")
        self.filled(5, category)
        own = self.filled(6, category)
        self.good("retention", "put", own, "--max-count", 100)
        code, shown = self.on_terminal("retention", "put", category, "--category", "--max-count", 2, reply=b"yes\n")
        self.assertEqual(code, DONE)
        self.assertIn("3 of the 11", shown)
        code, shown = self.on_terminal("retention", "remove", own, reply=b"no\n")
        self.assertEqual((code, self.info(own)), (REFUSED, ("live", 6)))
        self.assertIn("4 of the 6", shown)
