"""`annal backup --to DIR --keep N`: a folder of backups that were read back, and no more of them than are wanted."""

import json
import os
import subprocess
import time
import urllib.request

from case import OwnCase, SharedCase, shared_cluster
from cluster import program, with_long_timeout

USAGE, UNREACHABLE = 2, 3


class BackupFolderTest(SharedCase):
    def setUp(self):
        super().setUp()
        self.folder = os.path.join(self.cluster.parent, f"backups-{self.id().rsplit('.', 1)[-1]}")
        os.mkdir(self.folder)
        self.append(self.client, self.new_stream(), 3)

    def annal(self, *arguments):
        node = next(iter(self.cluster.nodes.values()))
        command = [program("annal"), *arguments, "--url", with_long_timeout(f"annal://{node.address}"), "-o", "json"]
        return subprocess.run(command, capture_output=True, text=True, check=False, timeout=60)

    def backups(self):
        return sorted(name for name in os.listdir(self.folder) if name.endswith(".annal"))

    def test_the_last_ones_are_kept_and_other_files_left_alone(self):
        others = ["notes.annal", "2020-01-01.annal", "2020-01-01T000000Z.annal.partial"]
        for name in others:
            with open(os.path.join(self.folder, name), "w", encoding="utf-8") as file:
                file.write("mine")
        made = []
        for _ in range(4):
            done = self.annal("backup", "--to", self.folder, "--keep", "2")
            self.assertEqual(done.returncode, 0, done.stderr)
            answer = json.loads(done.stdout)
            self.assertTrue(answer["verified"])
            self.assertEqual(self.annal("verify", answer["path"]).returncode, 0)
            made.append(os.path.basename(answer["path"]))
            time.sleep(1)  # a name has its second
        self.assertEqual(self.backups(), sorted([*made[2:], *others[:2]]))
        self.assertTrue(os.path.exists(os.path.join(self.folder, others[2])))

    def backup_named(self, name, node=None):
        """Writes a backup whose name claims that time, and returns its path."""
        path = os.path.join(self.folder, f"{name}T000000Z.annal")
        (node or self.leader).call("backup", {"path": path, "timeout_ms": 30000}, 40)
        return path

    def test_only_superseded_backups_of_this_cluster_are_counted_and_removed(self):
        other_cluster = self.backup_named("2001-01-01", shared_cluster(1).leader())
        oldest = self.backup_named("2999-01-01")
        self.append(self.client, self.new_stream())
        previous = self.backup_named("2002-01-01")
        truncated = self.backup_named("2003-01-01")
        os.truncate(truncated, os.path.getsize(truncated) - 1)
        link = os.path.join(self.folder, "2004-01-01T000000Z.annal")
        os.symlink(previous, link)
        done = self.annal("backup", "--to", self.folder, "--keep", "2")
        self.assertEqual(done.returncode, 0, done.stderr)
        kept = [other_cluster, previous, truncated, link, json.loads(done.stdout)["path"]]
        self.assertEqual(self.backups(), sorted(map(os.path.basename, kept)), f"only {oldest} goes")

    def test_nothing_is_removed_when_there_is_no_new_one(self):
        self.assertEqual(self.annal("backup", "--to", self.folder).returncode, 0)
        before = self.backups()
        blocked = self.annal("backup", "--to", self.folder, "--keep", "1", "--timeout", "1")
        self.assertNotEqual(blocked.returncode, 0)
        self.assertEqual(self.backups(), before)

    def test_a_missing_folder_is_named(self):
        done = self.annal("backup", "--to", f"{self.folder}/none")
        self.assertEqual(done.returncode, USAGE)
        self.assertIn(f"{self.folder}/none", done.stderr)

    def test_options_that_do_not_fit(self):
        stale = ("--to", self.folder, "--keep", "1", "--allow-stale")
        for arguments in ((), ("/tmp/x", "--to", self.folder), ("/tmp/x", "--keep", "3"), stale):
            self.assertEqual(self.annal("backup", *arguments).returncode, USAGE, arguments)


class RemovedNodeTest(OwnCase):
    def test_a_removed_node_writes_no_backup_and_removes_none(self):
        node, folder = self.cluster.followers()[0], os.path.join(self.cluster.parent, "backups")
        os.mkdir(folder)
        command = [program("annal"), "--url", f"annal://{node.address}", "backup"]
        nightly = ["--to", folder, "--keep", "1"]
        subprocess.run([*command, *nightly], capture_output=True, check=True, timeout=60)
        before = os.listdir(folder)
        self.cluster.leader().call("cluster_remove", {"id": node.number, "timeout_ms": 30000}, 40)
        self.append(self.connect(), self.new_stream())
        for target in (nightly, ["-"]):
            done = subprocess.run([*command, *target, "-t", "1000"], capture_output=True, check=False, timeout=60)
            self.assertEqual((done.returncode, done.stdout), (UNREACHABLE, b""), done.stderr)
        self.assertEqual(os.listdir(folder), before)


class LastBackupTest(OwnCase):
    nodes = 1

    def say(self, *arguments):
        command = [program("annal"), *arguments, "--url", f"annal://{self.cluster[1].address}"]
        done = subprocess.run(command, capture_output=True, text=True, check=False, timeout=60)
        self.assertEqual(done.returncode, 0, done.stderr)
        return done.stdout

    def test_its_age_is_known_after_a_restart(self):
        figure = "annal_backup_last_success_timestamp_seconds "
        metrics = f"http://{self.cluster[1].address}/metrics"
        self.assertIn("last backup: none", self.say("status", "-t", "30s", "-o", "table"))
        self.assertNotIn(figure, urllib.request.urlopen(metrics, timeout=60).read().decode())
        begun = time.time()
        self.say("backup", "--to", self.cluster.folder)
        self.cluster[1].restart()
        self.cluster.wait_writable()
        self.assertIn("last backup: 0 minutes ago, by node 1", self.say("status", "-t", "30s", "-o", "table"))
        shown = urllib.request.urlopen(metrics, timeout=60).read().decode()
        self.assertAlmostEqual(float(shown.split(f"\n{figure}")[1].split()[0]), begun, delta=60)
