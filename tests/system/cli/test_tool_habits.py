"""The CLI accepts what users of other tools type, and released spellings keep their meaning."""

import json
import os
import subprocess

from annal_rpc import event
from case import SharedCase
from cluster import ROOT, program
from test_tool import REFUSED, USAGE, Tool, ToolCase


class DurationTest(ToolCase):
    def test_units_and_bare_numbers_give_the_same_value(self):
        name = self.unique("g")
        for text, ms in (("90000", 90000), ("1m30s", 90000), ("500ms", 500), ("1.5s", 1500), ("1h", 3600000)):
            with self.subTest(text):
                self.good("group", "put", name, "--type", name, "--lease-ms", text, "--retry-ms", text, "-t", "1m")
                group = self.client.call("group_get", {"group": name})
                self.assertEqual((group["lease_ms"], group["retry_ms"]), (ms, ms))

    def test_a_bare_ttl_means_seconds(self):
        for text in ("1800", "30m"):
            name = self.unique()
            self.good("checkpoint", "claim", name, "me", "--ttl", text)
            left_ns = self.client.call("claim_get", {"consumer": name})["expires"] - self.client.call("ping")["time"]
            self.assertIn(left_ns // 10**9, range(1200, 1801))

    def test_an_invalid_duration_is_rejected(self):
        for text in ("", "0", "0s", "5x", "s", "1.5", "1..5s", "0.5ms", "5 s", "1m30", "9" * 40, "9" * 40 + "s", "99w"):
            with self.subTest(text):
                self.bad(USAGE, "--timeout", "ping", "--timeout", text)
        self.bad(USAGE, "--give-up", "import", "-", "--give-up", "1500ms")
        self.bad(USAGE, "--seconds", "bench", "--seconds", "2h")
        self.good("import", "-", "--give-up", "2m", stdin=b'{"stream":"%s","type":"T"}' % self.new_stream().encode())


class AddressTest(ToolCase):
    def test_addresses_need_no_scheme(self):
        addresses = [node.address for node in self.cluster.nodes.values()]
        self.good("count", "-t", "30s", "--url", addresses[0], url="not a URL")
        self.good("count", url=",".join(addresses) + "?timeout_ms=30000")
        self.assertIn(addresses[-1], self.annal("status", "-t", "30s", "-u", addresses[0]).out)

    def test_credentials_need_a_scheme_and_are_not_shown(self):
        address = self.cluster.leader().address
        for url in (f"anna:SECRET@{address}", f"annal:/SECRET@{address}"):
            self.assertNotIn("SECRET", self.bad(USAGE, "annals://", "ping", url=url).err)


class AliasTest(ToolCase):
    def test_an_alias_prints_what_its_command_prints(self):
        name = self.unique("Alias")
        stream = f"{name}-1"
        self.append(self.client, stream, events=[event(name, b"1")])
        self.assertEqual(self.good("group", "create", name, "--all", "--after", "end").json()["put"], "done")
        self.bad(USAGE, "already exists", "group", "create", name, "--all")
        self.good("retention", "set", stream, "--max-count", 5)
        for alias, command in (
            (f"stream info {stream}", f"stream {stream}"),
            (f"stream -o json show {stream}", f"stream {stream} -o json"),
            (f"stream list --prefix {name}", f"streams --prefix {name}"),
            (f"stream -p {name} ls -n 1", f"streams --prefix {name}"),
            (f"category list -p {name}", f"categories -p {name}"),
            (f"types list -p {name}", f"types -p {name}"),
            (f"retention info {stream}", f"retention get {stream}"),
        ):
            with self.subTest(alias):
                self.assertEqual(self.good(*alias.split()).out, self.good(*command.split()).out)
        self.assertEqual(self.good("groups", "--prefix", name).json()["group"], name)
        self.good("group", "rm", name)
        self.assertEqual(self.good("groups", "--prefix", name).out, "")

    def test_a_stream_that_is_named_like_a_subcommand_is_still_shown(self):
        other = self.new_stream()
        self.append(self.client, other)
        self.assertIn(other, [line["stream"] for line in self.good("stream", "list").lines()])
        self.bad(REFUSED, "STREAM_NOT_FOUND", "stream", "--", "list")
        for name in ("list", "info", "rm"):
            self.append(self.client, name)
            for arguments in ([name], [name, "-t", "1m"], ["info", name]):
                shown = self.good("stream", *arguments).json()
                self.assertEqual((shown["stream"], shown["state"]), (name, "live"))
        self.assertEqual(self.good("stream", "list", "--prefix", other).json(), {"stream": other, "version": 1})

    def test_bash_completes_subcommands(self):
        script = (
            ". cluster/packaging/annal.bash; COMP_WORDS=(annal stream ''); COMP_CWORD=2; _annal; echo ${COMPREPLY[*]}"
        )
        path = f"{os.path.dirname(os.path.abspath(program('annal')))}:{os.environ['PATH']}"
        words = subprocess.check_output(["bash", "-c", script], cwd=ROOT, env={"PATH": path}, text=True).split()
        self.assertEqual(words, ["info", "list", "truncate", "delete", "undelete", "tombstone"])


class AccountAliasTest(Tool, SharedCase):
    secure = True

    def test_tokens_and_users_are_created_listed_and_deleted(self):
        name = self.unique()
        self.assertIn("token", self.good("token", "create", name, "reader:*").json())
        self.good("user", "create", name, "reader:*", "--password", "-", "-t", "1m", stdin=b"a long password")
        self.bad(USAGE, "already exists", "user", "create", name, "admin:*")
        for noun in ("token", "user"):
            self.assertIn(name, self.good(f"{noun}s").out)
            self.good(noun, "rm", name)
            self.assertNotIn(name, self.good(noun, "ls").out)


class LastEventsTest(ToolCase):
    def versions(self, *arguments):
        return [line["version"] for line in self.good("tail", *arguments).lines()]

    def test_f_without_a_value_follows_as_tail_does(self):
        stream = self.new_stream()
        self.append(self.client, stream, 15)
        self.assertEqual(self.versions("-n", 3, "-f", stream, "--limit", 3), [13, 14, 15])
        self.assertEqual(self.versions("--limit", 2, "--prefix", stream, "-n2", "-f"), [14, 15])
        self.assertEqual(self.versions("-f", stream, "--limit", 1), [6])
        self.assertEqual(self.versions(stream, "-n", 2, "-f", 3), [4, 5])  # --limit and --after

    def test_fn_is_short_for_f_and_n(self):
        stream = self.new_stream()
        self.append(self.client, stream, 5)
        self.assertEqual(self.versions("-fn", 2, stream, "--limit", 2), [4, 5])

    def test_without_a_stream_the_whole_log_is_followed(self):
        first = self.append(self.client, self.new_stream(), 2)[0]["position"] - 1
        for options in (("-n", 2, "-f"), ("-fn", 2)):
            lines = self.good("tail", *options, "--limit", 2).lines()
            self.assertEqual([line["position"] >= first for line in lines], [True, True])

    def test_erased_events_that_are_skipped_are_not_counted(self):
        stream = self.new_stream()
        self.append(self.client, stream, 4)
        self.client.call("erase", {"stream": stream, "versions": [4]})
        self.assertEqual(self.versions("--query", f"stream={stream}", "--last", 2, "--skip-erased", "-n", 2), [2, 3])

    def test_no_event_is_lost_or_repeated_while_a_new_stream_grows(self):
        stream = self.new_stream()
        command = [program("annal"), "tail", "-n", "5", "-f", stream, "--limit", "20"]
        with subprocess.Popen(command, stdout=subprocess.PIPE, env=self.environment()) as tail:
            self.addCleanup(tail.kill)
            self.until(lambda: self.append(self.client, stream, 3) and tail.poll() is not None)
            versions = [json.loads(line)["version"] for line in tail.stdout]
        self.assertEqual((tail.returncode, versions), (0, list(range(versions[0], versions[0] + 20))))


class WrongDirectoryTest(ToolCase):
    def test_a_data_directory_is_not_reported_as_a_corrupt_backup(self):
        directory = self.folder()
        os.mkdir(os.path.join(directory, "store"))
        with open(os.path.join(directory, "store", "data.mdb"), "wb"):
            self.bad(USAGE, "annald verify", "verify", directory)

    def test_offline_commands_name_the_fix(self):
        directory = self.folder()
        for command, code, fix in (("verify", 3, "annal verify DIR"), ("restore", 1, "--data is missing")):
            done = subprocess.run([program("annald"), command, directory], capture_output=True, text=True, check=False)
            self.assertEqual(done.returncode, code, done.stderr)
            self.assertIn(fix, done.stderr)


class ConsumersTest(ToolCase):
    def test_single_consumers_and_groups_are_listed_with_lag_and_holder(self):
        name = self.unique()
        last = self.append(self.client, self.new_stream(), events=[event(name, b"1") for _ in range(3)])[0]["position"]
        self.good("checkpoint", "put", f"{name}-a", last)
        epoch = self.good("checkpoint", "claim", f"{name}-b", "one", "--ttl", "1h").json()["epoch"]
        self.good("checkpoint", "put", f"{name}-b", last - 2, "--epoch", epoch)
        self.good("group", "put", f"{name}-g", "--type", name, "--key", "none", "--lease-ms", "1h")
        fetch = {"group": f"{name}-g", "lease": name, "member": "two", "limit": 1}
        self.until(lambda: self.client.call("group_fetch", fetch)["events"])
        self.until(lambda: self.good("consumers", "--prefix", f"{name}-g").json()["lag"] == 3)
        listed = self.good("consumer", "list", "--prefix", name).lines()
        self.assertEqual(
            [(one["consumer"], one["kind"], one["lag"], one.get("holders", one.get("holder"))) for one in listed],
            [(f"{name}-a", "single", 0, None), (f"{name}-b", "single", 2, "one"), (f"{name}-g", "group", 3, ["two"])],
        )
        table = self.good("consumers", "--prefix", name, "-o", "table").out
        self.assertEqual([line.split()[5] for line in table.splitlines()], ["HOLDER", "-", "one", "two"])
        self.assertEqual(self.good("checkpoint", "get", f"{name}-b").json()["holder"], "one")
