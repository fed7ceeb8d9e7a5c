"""What `annal` says of itself, and of mistakes in a command."""

import os
import re
import subprocess

from cluster import program
from test_tool import UNREACHABLE, USAGE, ToolCase


class HelpTest(ToolCase):
    def test_every_command_has_help_with_an_example(self):
        listed = re.findall(r"^  ([a-z]+) +[A-Z]", self.good("help").out, re.M)
        self.assertGreater(len(listed), 20)
        for command in listed:
            with self.subTest(command):
                text = self.good("help", command).out
                self.assertRegex(text, rf"Examples?:\n  annal {command}\b[\s\S]*Options of all commands:")
                self.assertEqual([line for line in text.split("Options of")[0].splitlines() if len(line) > 79], [])
                self.assertEqual(self.good(command, "--help").out, text)
                self.assertEqual(self.good(command, "-h").out, text)

    def test_query_syntax_is_in_the_help_once(self):
        self.assertEqual(self.good("--help").out.count("A QUERY says"), 1)

    def test_the_list_of_commands_has_a_line_for_each(self):
        listed = self.good("--help").out.split("Work with an annal cluster.\n\n")[1].split("\n\n")[0]
        self.assertEqual([line for line in listed.splitlines() if not re.match(r"  [a-z]+ +[A-Z].*\.$", line)], [])

    def test_what_is_stored_as_it_is_but_hardly_meant_so_is_told(self):
        stream = self.new_stream()
        for words, arguments in (
            ("at byte 2: expected straight", ["append", stream, "--type", "T", "--data", "{'total': 12}"]),
            ("at byte 4: unexpected text", ["append", stream, "--type", "T", "--metadata", "[1] 2"]),
            ("", ["append", stream, "--type", "T", "--data", ' {"total": 12} ']),
            ("", ["append", stream, "--type", "T", "--data", "a {b"]),
            ("leading byte order mark", ["append", stream, "--type", "T", "--data", '\ufeff{"total": 12}']),
            ("use --prefix", ["count", "--type", "Order*"]),
        ):
            with self.subTest(arguments):
                told = self.good(*arguments).err
                self.assertEqual((words in told, bool(told)), (True, bool(words)), told)

    def test_a_variable_that_is_nearly_the_one_for_the_address_is_refused(self):
        environment = {name: value for name, value in os.environ.items() if not name.startswith("ANNAL_")}
        for name, refused in (("ANNAL_URLS", True), ("ANNAL_SERVICE_HOST", False), ("ANNAL_BACKUPS", False)):
            with self.subTest(name):
                done = subprocess.run(
                    [program("annal"), "ping", "--timeout", "100"],
                    capture_output=True,
                    text=True,
                    env={**environment, name: "annal://127.0.0.1:1"},
                )
                self.assertEqual("did you mean ANNAL_URL?" in done.stderr, refused, done.stderr)

    def test_wrong_usage(self):
        for words, arguments in (
            ("no command specified", []),
            ("unknown command 'begin'", ["begin"]),
            ("unknown command 'begin'", ["help", "begin"]),
            ("did you mean `annal append`?", ["appned", "S"]),
            ("did you mean `annal streams`?", ["ls"]),
            ("did you mean `annal tail`?", ["sub", "ship.7"]),
            ("did you mean `annal stream delete`?", ["delete", "S"]),
            ("did you mean `annald restore`?", ["restore", "FILE"]),
            ("--prefix 'Order' to list", ["streams", "Order"]),
            ("select events with options", ["count", "S"]),
            ("not of the form CONSUMER=POSITION", ["append", "S", "--type", "T", "--checkpoint", "c"]),
            ("did you mean --backward?", ["read", "S", "--bakward"]),
            ("did you mean --backward?", ["read", "S", "--reverse"]),
            ("did you mean --url?", ["--ulr", "x", "status"]),
            ("use --data to pass", ["append", "S", "{}", "--type", "T"]),
            ("did you mean --expect?", ["append", "S", "--type", "T", "--expected-version", "1"]),
            ("did you mean --version?", ["append", "S", "--type", "T", "--verison"]),
            ("`annal read --help` for a list of options", ["read", "S", "--colour=red"]),
            ("two dashes, as in --type", ["append", "S", "-type", "T"]),
            ("two dashes, as in --all", ["read", "\N{EN DASH}all"]),
            ("--from cannot be combined", ["read", "--all", "--from", "1", "--since", "1h"]),
            ("--to 1 comes before --from 2", ["read", "S", "--from", "2", "--to", "1"]),
            ("when reading --backward", ["read", "S", "--from", "1", "--to", "2", "--backward"]),
            ("must be later than", ["read", "--all", "--since", "1h", "--until", "2h"]),
            ("put `--` before", ["load", "-1"]),
            ("use only one of", ["tail", "--all", "--last", "1", "--after", "end"]),
            ("not a valid time", ["read", "--all", "--since", "yesterday"]),
            ("not a number or a valid time", ["read", "--all", "--from", "-1"]),
            ("'x' is not of the form NAME=FIELD", ["import", "-", "--map", "x"]),
            ("'x' is not a field", ["import", "-", "--map", "y=x"]),
            ("--output", ["status", "-o", "xml"]),
            ("stream, --all", ["read"]),
            ("combined with filters", ["read", "S", "--type", "T"]),
            ("combined with filters", ["tail", "S", "--tag", "T"]),
            ("--query cannot be combined", ["read", "--type", "T", "--query", "tag=x"]),
            ("--query cannot be combined", ["count", "--query", "tag=x", "--tag", "x"]),
            ("at character 1", ["count", "--query", "colour=red"]),
            ("at character 10", ["read", "--query", "type=A,B,"]),
            ("is empty", ["count", "--tag", ""]),
            ("system records", ["read", "--type", "T", "--system"]),
            ("--batch", ["append", "S"]),
            ("events in the batch file", ["append", "S", "--batch", "-"]),
            ("--after requires", ["append", "S", "--type", "T", "--after", "1"]),
            ("--epoch requires", ["append", "S", "--type", "T", "--epoch", "1"]),
            ("--if-none: syntax error at character", ["append", "S", "--type", "T", "--if-none", "x"]),
            ("STREAM=VERSION", ["append", "S", "--type", "T", "--check", "S"]),
            ("would match every version", ["append", "S", "--type", "T", "--check", "S=any"]),
            ("not a version", ["append", "S", "--type", "T", "--check", "S=new"]),
            ("expected a value", ["append", "S", "--type", "T", "--tags", "a,,b"]),
            ("unexpected argument", ["load", "S", "S"]),
            ("a stream name is required", ["load"]),
            ("not a valid time", ["at", "yesterday"]),
            ("not a valid time", ["at", "2026-02-30"]),
            ("a time is required", ["at"]),
            ("expected `annal", ["checkpoint", "put", "me"]),
            ("get, put", ["checkpoint"]),
            ("apply only to `checkpoint put`", ["checkpoint", "get", "me", "--epoch", "1"]),
            ("not a number", ["checkpoint", "put", "me", "far"]),
            ("expected `annal", ["snapshot", "put", "S", "1"]),
            ("apply only to `snapshot get`", ["snapshot", "delete", "S", "--raw"]),
            ("absolute path", ["backup", "here"]),
            ("a backup destination is required", ["backup"]),
            ("a backup file or directory is required", ["verify"]),
            ("cannot open", ["verify", "/no/such/file"]),
            ("cannot open", ["import", "/no/such/file"]),
            ("cannot open", ["append", "--batch", "/no/such/file"]),
            ("cannot open", ["export", "/no/such/folder/file"]),
            ("cannot open", ["append", "S", "--type", "T", "--data", "@/no/such/file"]),
            ("--kill", ["bench", "--rows", "failover"]),
            ("no known workload", ["bench", "--rows", "nonsense"]),
        ):
            with self.subTest(arguments):
                self.bad(USAGE, words, *arguments)

    def test_an_argument_that_only_the_node_refuses_is_wrong_usage_too(self):
        for arguments in (
            ["append", "$reserved", "--type", "T"],
            ["append", self.new_stream(), "--type", "x" * 256],
            ["cluster", "assign", "1", "king"],
        ):
            with self.subTest(arguments):
                self.bad(USAGE, "INVALID_ARGUMENT", *arguments)

    def test_nobody_there(self):
        url = "annal://127.0.0.1:1"
        for command in (["count"], ["streams"], ["load", "S"], ["checkpoint", "get", "x"], ["at", "now"]):
            with self.subTest(command):
                self.bad(UNREACHABLE, "refused", *command, "--timeout", "1000", url=url)

    def test_nobody_there_and_nobody_named(self):
        hint = "neither --url nor ANNAL_URL is set"
        own_network = "-n" if os.geteuid() == 0 else "-rn"  # no other cluster answers there
        alone = ["unshare", own_network, program("annal"), "status", "--timeout", "1000"]
        for url, hinted in (("", True), ("annal://127.0.0.1:7001", False)):
            with self.subTest(url):
                done = subprocess.run(alone, capture_output=True, text=True, env={**os.environ, "ANNAL_URL": url})
                self.assertEqual((done.returncode, hint in done.stderr), (UNREACHABLE, hinted), done.stderr)
