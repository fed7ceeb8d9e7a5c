"""Operating commands touch only what they were given, and print what a script or a person can rely on."""

import os
import re
import subprocess
from pathlib import Path

from case import Case, OwnCase, SharedCase
from cluster import SMALL_SEGMENTS, Cluster, program
from test_tool import USAGE, Tool

INVISIBLE = "\u202e\u2066\u200b\u0085"


class OutputTest(Tool, SharedCase):
    def setUp(self):
        super().setUp()
        self.stream, self.directory = self.new_stream(), Path(self.folder())

    def export(self, path, **options):
        self.good("append", self.stream, "--type", "Exported")
        command = [program("annal"), "export", path, "--stream", self.stream]
        return subprocess.run(command, env=self.environment(), stderr=subprocess.PIPE, check=True, **options).stderr

    def test_an_export_changes_only_the_contents_of_a_file(self):
        def link(make):
            return lambda target: make(target, target.with_name(f"to-{target.name}")) or f"to-{target.name}"

        def restrict(target):
            target.chmod(0o640)
            os.chown(target, *((1, 1) if os.getuid() == 0 else (-1, -1)))

        ways = {"mode": restrict, "symbolic": link(lambda to, at: at.symlink_to(to.name))}
        for name, prepare in ways.items():
            with self.subTest(name):
                target = self.directory / name
                target.write_text("old " * 1000)
                given = self.directory / (prepare(target) or name)
                before = [(one.st_mode, one.st_uid, one.st_gid, one.st_nlink) for one in map(os.lstat, (given, target))]
                self.export(given)
                self.assertRegex(target.read_text(), r'^({.*"Exported".*}\n)+$')
                after = [(one.st_mode, one.st_uid, one.st_gid, one.st_nlink) for one in map(os.lstat, (given, target))]
                self.assertEqual(after, before)
        self.assertEqual(list(self.directory.glob("*.part")), [])

    def test_an_export_leaves_a_hard_link_to_the_previous_one_unchanged(self):
        latest, archived = self.directory / "latest", self.directory / "monday"
        latest.write_text("old")
        latest.chmod(0o640)
        os.link(latest, archived)
        self.assertIn(b"hard links", self.export(latest))
        self.assertIn("Exported", latest.read_text())
        self.assertNotIn(b"hard links", self.export(latest))
        self.assertEqual((archived.read_text(), latest.stat().st_mode), ("old", archived.stat().st_mode))

    def test_an_export_reaches_a_missing_target_and_an_open_descriptor(self):
        (self.directory / "latest").symlink_to("new")
        self.export(self.directory / "latest")
        self.assertIn("Exported", (self.directory / "new").read_text())
        (self.directory / "stdout").symlink_to("/proc/self/fd/1")
        with (self.directory / "log").open("a+") as log:
            print("earlier", file=log, flush=True)
            self.export(self.directory / "stdout", stdout=log)
            log.seek(0)
            self.assertRegex(log.read(), "^earlier\n.*Exported")

    def test_overlapping_exports_publish_only_their_own_contents(self):
        target, own = self.directory / "events", self.directory / "events.part"
        own.write_text("mine")
        self.append(self.connect(), self.stream, 2000)
        command = [program("annal"), "export", target, "--stream", self.stream]
        exports = [subprocess.Popen(command, env=self.environment(), stderr=subprocess.DEVNULL) for _ in range(6)]
        self.assertEqual([export.wait(120) for export in exports], [0] * 6)
        self.assertEqual((len(target.read_text().splitlines()), own.read_text()), (2000, "mine"))

    def test_no_table_prints_a_character_that_changes_the_text_around_it(self):
        marks = INVISIBLE[:3]
        stream = self.stream + marks
        self.good("append", stream, "--type", f"T{marks}", "--tag", f"a{marks}", "--data", f'"{INVISIBLE}"')
        self.good("append", stream, "--type", "Text", "--data", INVISIBLE, "--metadata", INVISIBLE)
        self.good("snapshot", "put", stream, 1, "--type", f"S{marks}", "--data", INVISIBLE)
        commands = [("read", stream), ("event", f"{stream}@1"), ("load", stream), ("stream", stream)]
        commands += [("event", f"{stream}@2")]
        commands += [("erase", stream, "--dry-run"), ("snapshot", "get", stream), ("streams", "--prefix", self.stream)]
        for command in commands:
            with self.subTest(command[0]):
                result = self.good(*command, "-o", "table")
                self.assertIn("\\u202e", result.out + result.err)
                self.assertNotRegex(result.out + result.err, f"[{INVISIBLE}]")


class SecureTest(Tool, Case):
    def setUp(self):
        self.cluster = Cluster(3, SMALL_SEGMENTS, secure=True, patient=True)
        self.addCleanup(self.cluster.close)
        self.cluster.start()

    def test_a_new_token_can_be_printed_alone(self):
        token = self.good("token", "make", "script", "reader:*", "--raw").out
        self.assertRegex(token, r"^\S+\n$")
        self.good("count", url=self.cluster.url().replace(self.cluster.token(), token.strip()))
        self.bad(USAGE, "token list", "token", "list", "--raw")

    def test_the_printed_connection_lists_the_present_members(self):
        node, removed = self.cluster.leader(), self.cluster.followers()[0]

        def listed():
            text = subprocess.check_output([program("annald"), "--print-connection", "--config", node.conf], text=True)
            return set(re.search("@([^?]*)", text)[1].split(","))

        everyone = {one.address for one in self.cluster.nodes.values()}
        self.assertEqual(listed(), everyone)
        node.call("cluster_remove", {"id": removed.number})
        self.until(lambda: listed() == everyone - {removed.address})


class VolumeTest(OwnCase):
    nodes = 1

    def test_hidden_entries_do_not_block_a_new_volume_and_others_are_named(self):
        node = self.cluster[1]
        node.stop()
        node.wipe()
        Path(node.data, ".snapshot").mkdir(parents=True)
        Path(node.data, ".gitkeep").touch()
        Path(node.data, "notes.txt").touch()
        done = subprocess.run([program("annald"), "--config", node.conf], capture_output=True, text=True, timeout=60)
        self.assertIn("notes.txt", done.stderr)
        Path(node.data, "notes.txt").unlink()
        node.restart()
        self.cluster.wait_writable()
