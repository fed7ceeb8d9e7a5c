"""Continuous backup: `annal backup --follow`, `annal verify DIR` and `annald restore DIR --until`."""

import os
import pathlib
import re
import resource
import shutil
import struct
import subprocess
import urllib.request

from annal_rpc import RpcError, event
from case import Case
from cluster import SMALL_SEGMENTS, Cluster, program, with_long_timeout
from follower import Follower, files, verify
from stored import files_with
from test_backup import DAMAGE, USAGE, BackupCase, annald

REFUSED = 1
DATA = 6  # the index in an event


class FollowCase(BackupCase):
    nodes = 1

    def call(self, method, **params):
        return self.cluster.leader().call(method, {"timeout_ms": 60000, **params}, 70)

    def add(self, stream, data=b"", count=1):
        return self.call("append", stream=stream, events=[event(data=data) for _ in range(count)])["position"]

    def follow(self, *options, name="chain", url=None):
        follower = Follower(self.path(name), url or self.cluster.url(), "--every", "30ms", *options)
        self.addCleanup(follower.kill)
        return follower

    def catch_up(self, follower):
        """Waits until a file ends at the head, and returns that position."""
        head = self.call("ping")["head"]
        self.until(lambda: follower.position() >= head or follower.process.poll() is not None, seconds=120)
        self.assertIsNone(follower.process.poll(), follower.said())
        return follower.position()

    def restore(self, directory, *options, absent=()):
        """Replaces the node's data, checks that its files lack some texts, and returns what annald printed."""
        node = self.cluster[1]
        node.stop()
        accepts = ["--accept-warnings"] if "--since" in options else []
        output = self.replace_data(node, directory, *options, *accepts)
        self.assertEqual([text for text in absent if files_with(node.data, text)], [])
        node.restart()
        self.cluster.wait_writable()
        return output

    def data_of(self, stream):
        return [each[DATA] for each in self.call("read_stream", stream=stream)["events"]]

    def confirmations(self):
        """Returns the time of the last confirmation by the backup's name. The name "" stands for any backup."""
        with urllib.request.urlopen(f"http://{self.cluster[1].address}/metrics", timeout=60) as response:
            found = re.findall(r'(?m)^annal_backup_follow\w+(?:{name="(.*)"})? (.*)', response.read().decode())
        return {name: float(time) for name, time in found}

    def confirmed_at(self):
        return self.confirmations().get("", 0)


class NameTest(FollowCase):
    def test_a_running_backup_does_not_hide_one_that_has_stopped(self):
        east, _ = (self.follow("--name", name, name=name) for name in ("east", "west"))
        self.until(lambda: self.confirmations().keys() == {"", "east", "west"})
        self.assertEqual(east.stop(), 0)
        before = self.confirmations()
        self.until(lambda: self.confirmations()["west"] > before["west"])
        self.assertEqual(self.confirmations()["east"], before["east"])

    def test_confirmations_survive_a_restart(self):
        node = self.cluster[1]
        confirm = {"after": 0, "cluster_id": self.call("hello")["cluster_id"], "confirm": True}
        history = pathlib.Path(node.data, "last-backup")

        def kill():
            self.until(lambda: b"last".hex() in history.read_text(encoding="ascii"))
            node.kill()

        for names, end in ((("east 1", "é" * 32, "east 1"), node.stop), (("west", "last"), kill)):
            for name in names:
                self.call("backup_read", **confirm, name=name)
            before = self.confirmations()
            self.assertLess(set(names), before.keys())
            end()
            node.restart()
            self.cluster.wait_writable()
            self.assertEqual(self.confirmations(), before)

    def test_an_increment_that_a_full_backup_has_overtaken_is_deleted(self):
        follower = self.follow(name="overtaken")
        for _ in range(2):
            self.add("Order-1")
            self.catch_up(follower)
        self.assertEqual(follower.stop(), 0)
        obstacle = os.path.join(follower.directory, ".full.partial")
        os.mkdir(obstacle)
        options = ("--every", "1h", "--full-every", "100ms", "--keep", "1")
        slow = Follower(follower.directory, self.cluster.url(), *options)
        self.addCleanup(slow.kill)
        self.until(lambda: "is up to date" in slow.said(), seconds=120)
        head = self.add("Order-1")
        os.rmdir(obstacle)
        self.until(lambda: "deleted" in slow.said(), seconds=120)
        self.assertEqual(slow.stop(), 0)  # takes the increment
        self.assertEqual([position for position, _ in files(slow.directory)], [head])
        self.assertEqual(verify(slow.directory)[0], 0)

    def test_a_node_keeps_the_sixteen_names_that_confirmed_last(self):
        confirm = {"after": 0, "cluster_id": self.call("hello")["cluster_id"], "confirm": True}
        names = [f"{number:064}" for number in range(17)]
        for name in (*names[:16], names[0], names[16]):
            self.call("backup_read", **confirm, name=name)
        self.assertEqual(self.confirmations().keys(), {"", *names} - {names[1]})
        client = self.connect(self.cluster[1])
        self.assert_error("INVALID_ARGUMENT", client, "backup_read", {**confirm, "name": "n" * 65}, argument="name")


class DirectoryTest(FollowCase):
    """One directory with a full backup and five increments, of which the fourth has an erasure."""

    one_for_all = True

    def setUp(self):
        super().setUp()
        if not os.path.exists(self.path("chain")):
            self.add("Order-1", b"<secret>")
            follower = self.follow()
            for number in range(5):
                self.catch_up(follower)
                if number == 3:
                    self.call("erase", stream="Order-1", versions=[1])
                else:
                    self.add("Order-1", b"event", 3)
            self.catch_up(follower)
            self.assertEqual(follower.stop(), 0)
        self.directory = shutil.copytree(self.path("chain"), self.path(self._testMethodName))
        pathlib.Path(self.directory, ".lock").write_bytes(b"")  # it stands for an original, as of release af6172a
        self.files = files(self.directory)
        self.assertEqual(len(self.files), 6)

    def try_restore(self, *options, source=None):
        data = self.path("restored")
        shutil.rmtree(data, ignore_errors=True)
        config = ["--config", self.cluster[1].conf]
        return annald("restore", source or self.directory, "--data", data, *config, *options)

    def assert_named(self, path, until):
        code, report, said = verify(self.directory)
        self.assertEqual((code, report["problems"], report.get("until_position")), (REFUSED, 1, until), said)
        self.assertIn(path, said)

    def test_the_printed_range_can_be_restored(self):
        code, report, said = verify(self.directory)
        self.assertEqual((code, said, report["full_backups"], report["increments"]), (0, "", 1, 5))
        self.assertEqual((report["from_position"], report["until_position"]), (self.files[0][0], self.files[-1][0]))
        second = self.files[1][0]
        points = {report["from"]: self.files[0][0], str(second + 2): second, report["until"]: self.files[-1][0]}
        for until, position in points.items():
            code, output = self.try_restore("--until", until)
            self.assertEqual(code, 0, output)
            self.assertIn(f"to position {position} at ", output)
            self.assertFalse(files_with(self.path("restored"), b"<secret>"))

    def test_a_point_beyond_the_end_is_rejected(self):
        for until in "20260131", "2200-01-01":
            code, output = self.try_restore("--until", until)
            self.assertEqual((code, "beyond the end" in output), (1, True), output)
            self.assertFalse(os.path.exists(self.path("restored")))

    def test_impossible_targets_are_rejected(self):
        for until in ("0", "2001-01-01", "yesterday", ""):
            self.assertEqual(self.try_restore("--until", until)[0], USAGE, until)
        self.assertEqual(self.try_restore("--until", "3", "--join")[0], USAGE)
        self.assertEqual(self.try_restore("--until", "3", source=self.files[0][1])[0], USAGE)
        self.assertEqual(self.try_restore(source=self.files[1][1])[0], USAGE)
        self.assertFalse(os.path.exists(self.path("restored")))

    def test_each_missing_truncated_or_corrupt_file_is_named(self):
        for index, (_, path) in enumerate(self.files):
            with open(path, "rb") as file:
                whole = file.read()
            for content in (None, whole[:-1], whole[:-70] + bytes([whole[-70] ^ 1]) + whole[-69:]):
                os.remove(path)
                if content is not None:
                    with open(path, "wb") as file:
                        file.write(content)
                code, report, said = verify(self.directory)
                self.assertEqual(
                    (code, report.get("until_position")), (REFUSED, self.files[index - 1][0] if index else None)
                )
                self.assertIn(path, said)
                if len(content or b"") < len(whole):
                    code, output = self.try_restore()
                    self.assertEqual((code, path in output), (DAMAGE, True), output)
                with open(path, "wb") as file:
                    file.write(whole)

    def test_a_copy_restores_whenever_its_state_file_was_copied_unless_it_lacks_an_erasure(self):
        state = pathlib.Path(self.directory, "state")
        newest = state.read_text(encoding="ascii")
        for _, path in self.files[4:]:
            os.remove(path)
        first, last = self.files[0][0], self.files[3][0]
        older = re.sub(r"last \d+\nerasures \d+", f"last {first}\nerasures 0", newest)
        pruned = re.sub(r"first \d+", f"first {self.files[-1][0]}", newest)
        lock = pathlib.Path(self.directory, ".lock")
        for copy_lock in (lock.unlink, lambda: shutil.copy(self.path("chain/.lock"), lock)):
            copy_lock()
            for text in (older, newest, pruned):
                state.write_text(text, encoding="ascii")
                code, report, said = verify(self.directory)
                self.assertEqual((code, report["until_position"], "warning" in said), (0, last, text != older), said)
                code, output = self.try_restore()
                self.assertEqual((code, "cannot apply erasure" in output), (0, False) if text == older else (4, True))
                state.write_text(re.sub(r"erasures \d+", "erasures 0", text), encoding="ascii")
                code, output = self.try_restore()
                self.assertEqual((code, "warning" in output), (0, text != older), output)
        os.remove(self.files[2][1])
        self.assert_named(self.files[2][1], self.files[1][0])

    def test_a_file_of_another_cluster_is_named(self):
        other = self.other_cluster()
        self.assertEqual(annald("restore", self.directory, "--data", other[1].data, "--config", other[1].conf)[0], 0)
        other[1].restart()
        other.wait_writable()
        foreign = os.path.join(self.directory, "other.annal")
        other[1].call("backup", {"path": foreign, "timeout_ms": 60000}, 70)
        self.assert_named(foreign, self.files[-1][0])
        os.remove(os.path.join(self.directory, "state"))
        os.rename(foreign, self.files[2][1])
        self.assert_named(self.files[2][1], self.files[1][0])

        # The restored cluster has a new ID, so it must not continue the directory.
        before = sorted(os.listdir(self.directory))
        follower = self.follow("--keep", "1", name=self._testMethodName, url=other.url())
        self.assertEqual(follower.process.wait(120), REFUSED)
        self.assertEqual(sorted(os.listdir(self.directory)), before)

    def test_a_lost_file_blocks_earlier_points_only_if_it_had_an_erasure(self):
        first = str(self.files[0][0])
        os.remove(self.files[2][1])
        self.assertEqual(self.try_restore("--until", first)[0], 0)
        self.assertFalse(files_with(self.path("restored"), b"<secret>"))
        os.remove(self.files[4][1])
        self.assertEqual(self.try_restore("--until", first)[0], DAMAGE)
        with open(self.path("list"), "wb") as file:
            subprocess.run(
                [program("annal"), "erasures", "--export", "--url", self.cluster.url()], stdout=file, check=True
            )
        self.assertEqual(self.try_restore("--until", first, "--erasures", self.path("list"))[0], 0)
        self.assertFalse(files_with(self.path("restored"), b"<secret>"))

    def test_an_erasure_in_an_interrupted_copy_is_not_overlooked(self):
        first, (_, erasing) = str(self.files[0][0]), self.files[4]
        os.remove(os.path.join(self.directory, "state"))
        os.remove(self.files[5][1])
        os.truncate(erasing, os.path.getsize(erasing) - 1)
        self.assertEqual(self.try_restore("--until", first)[0], DAMAGE)
        os.remove(erasing)  # the documented last resort
        self.assertEqual(self.try_restore()[0], 0)

    def test_a_deleted_full_backup_is_replaced_and_its_increments_are_kept(self):
        follower = self.follow("--keep", "2", name=self._testMethodName)
        self.until(lambda: "up to date" in follower.said())
        os.rename(self.files[0][1], self.path("aside"))
        self.until(lambda: "wrote a full backup" in follower.said())
        follower.stop()
        restarted = self.follow("--keep", "2", name=self._testMethodName)
        self.until(lambda: "up to date" in restarted.said())
        self.assertEqual(files(self.directory, "increment"), self.files[1:])
        self.assertEqual(self.try_restore()[0], 0)

    def test_a_restart_rebuilds_the_state_file(self):
        state = pathlib.Path(self.directory, "state")
        before = state.read_text(encoding="ascii")
        state.unlink()
        self.assertEqual(verify(self.directory)[0], 0)
        self.catch_up(self.follow(name=self._testMethodName))
        self.assertEqual(state.read_text(encoding="ascii"), before)

    def test_a_restart_repairs_a_broken_chain(self):
        os.remove(self.files[2][1])
        os.truncate(self.files[-1][1], 100)
        self.follow(name=self._testMethodName)
        self.until(lambda: verify(self.directory)[1].get("until_position") == self.files[-1][0])
        self.until(lambda: verify(self.directory)[1]["problems"] == 1)
        self.assertEqual(self.try_restore()[0], 0)

    def test_an_idle_follower_confirms_writes_nothing_and_excludes_another(self):
        follower = self.follow(name=self._testMethodName)
        for _ in range(3):
            before = self.confirmed_at()
            self.until(lambda before=before: self.confirmed_at() > before)
        self.assertEqual(self.follow(name=self._testMethodName).process.wait(120), REFUSED)
        self.assertEqual((follower.stop(), files(self.directory)), (0, self.files))
        # Both the full backup and the chain have the erased event, and the chain is listed once.
        self.assertEqual(len(self.call("erasure_status", erasure=1)["erasures"][0]["older_backups"]), 2)

    def test_the_node_checks_where_an_increment_begins(self):
        client = self.connect()
        digest = client.call("digest", {"position": 2})
        good = {"after": 2, "hash": digest["hash"], "cluster_id": client.call("hello")["cluster_id"]}
        for argument, value in (("cluster_id", "0" * 32), ("cluster_id", None), ("hash", "0" * 16), ("hash", "x")):
            self.assert_error("INVALID_ARGUMENT", client, "backup_read", good | {argument: value}, argument=argument)
        self.assert_error("NOT_READY", client, "backup_read", good | {"after": 10**6})
        self.assert_error("INVALID_ARGUMENT", client, "backup_read", {"confirm": True}, argument="after")
        # A full backup that waits for its reader does not delay an increment.
        self.connect().call("backup_read", {"limit": 8, "timeout_ms": 60000}, 70)
        self.assertEqual(client.call("backup_read", good | {"limit": 8, "timeout_ms": 60000}, 70)["piece"], b"ANNALIN1")


class RecoveryTest(FollowCase):
    def test_a_mistaken_tombstone_and_retention_policy_are_undone(self):
        follower = self.follow()
        self.catch_up(follower)
        self.add("Order-1", b"order", 3)
        self.add("Order-2", b"order", 2)
        self.call("group_put", group="billing", query=[{"categories": ["Order"]}])
        leased = self.call("group_fetch", group="billing", lease="a", member="m", limit=1)["events"]
        self.call("group_ack", group="billing", lease="a", positions=[leased[0][0]], release=True)
        good = self.catch_up(follower)
        group, level = self.call("group_get", group="billing"), self.call("cluster_status")["level"]

        self.call("stream_tombstone", stream="Order-2")
        policy = self.call("retention_put", category="Order", max_age_s=1)["position"]
        self.catch_up(follower)
        follower.stop()
        self.assertIn(f"--until {policy - 1} ", self.restore(follower.directory))
        self.assertEqual(self.data_of("Order-2"), [])

        self.assertNotIn("warning", self.restore(follower.directory, "--until", str(good)))
        self.assertEqual((self.data_of("Order-1"), self.data_of("Order-2")), ([b"order"] * 3, [b"order"] * 2))
        self.assertIsNone(self.call("retention_get", category="Order")["max_age_s"])
        self.assertEqual(self.call("cluster_status")["level"], level)
        self.assertEqual(self.call("group_get", group="billing")["waiting"], group["waiting"])

    def test_the_restore_of_a_single_file_warns_of_an_age_limit(self):
        self.add("Order-1", b"order")
        policy = self.call("retention_put", category="Order", max_age_s=3600)["position"]
        path = os.path.join(self.cluster.folder, "nightly.annal")
        self.call("backup", path=path)
        self.assertRegex(self.restore(path), f"1h, for category Order.* before position {policy} ")

    def test_erasures_apply_from_any_later_file(self):
        self.add("Early-1", b"<early>")
        follower = self.follow()
        self.catch_up(follower)
        for stream in ("Collected-1", "Late-1"):
            self.add(stream, f"<{stream}>".encode(), 2)
            self.add(stream, b"harmless")
        self.call("snapshot_put", stream="Early-1", version=1, data=b"<early snapshot>")
        self.catch_up(follower)
        self.call("erase", stream="Early-1", versions=[1])
        self.catch_up(follower)
        self.call("snapshot_put", stream="Early-1", version=1, data=b"rebuilt")
        target = self.catch_up(follower)

        # Two hours later, an erasure completes only after the truncated events have been collected.
        self.call("stream_truncate", stream="Collected-1", before=3)
        self.cluster[1].stop()
        self.cluster.shift_clocks(7200)
        self.cluster[1].restart()
        self.cluster.wait_writable()
        number = self.call("erase", positions=[self.add("Tick")])["erasure"]
        self.until(lambda: self.call("erasure_status", erasure=number)["erasures"][0]["nodes"][0]["removed"])
        self.assertEqual(self.call("erase", query=[{"streams": ["Collected-1"]}], until=target)["events"], 1)
        self.call("erase", stream="Late-1", versions=[1, 2])
        self.catch_up(follower)
        follower.stop()

        # In the copy, only a later full backup has the last erasures.
        copy = shutil.copytree(follower.directory, self.path("copy"))
        for position, path in files(copy):
            if position > target:
                os.remove(path)
        self.backup(self.cluster[1], "copy/later.annal")
        for directory in (follower.directory, copy):
            secrets = [b"<early>", b"<early snapshot>", b"<Collected-1>", b"<Late-1>"]
            self.restore(directory, "--until", str(target), absent=secrets)
            self.assertEqual(self.data_of("Late-1"), [b"", b"", b"harmless"])
            self.assertEqual(self.data_of("Collected-1"), [b""] * 3)
            self.assertEqual(self.call("snapshot_get", stream="Early-1")["data"], b"rebuilt")
            self.assertEqual(len(self.call("erasure_status")["erasures"]), 3)

    def test_files_may_begin_and_end_inside_a_hole(self):
        client = self.connect()

        def put_checkpoints(count):
            puts = [client.begin("checkpoint_put", {"consumer": "c", "position": 1 + n % 2}) for n in range(count)]
            return max(put.wait(120)["log_position"] for put in puts)

        def is_collected(position):
            self.add("Order-1")
            return client.call("read_event", {"position": position}) is None

        self.add("Order-1", count=2)
        follower = self.follow()
        self.catch_up(follower)
        put_checkpoints(2)
        end = self.catch_up(follower)
        follower.stop()
        put_checkpoints(2)
        full = self.backup(self.cluster[1], "chain/between.annal")["position"]
        put_checkpoints(1100)
        with self.assertRaises(RpcError):
            self.until(lambda: is_collected(full))

        follower.start()
        head = self.catch_up(follower)
        follower.stop()
        digest = self.call("digest")
        code, report, said = verify(files(follower.directory)[-1][1])
        self.assertEqual((code, report["after"], report["holes"] > 0), (0, end, True), said)
        self.assertEqual(verify(follower.directory)[1]["state"], "good")
        for start in (full, files(follower.directory)[0][0]):
            self.assertIn(f"full backup at position {start} ", self.restore(follower.directory))
            self.assertEqual(self.call("digest", position=head)["hash"], digest["hash"])
            self.assertEqual(self.call("checkpoint_get", consumer="c")["position"], 2)
            pathlib.Path(self.path("chain/between.annal")).unlink(missing_ok=True)

    def test_a_node_with_a_slow_clock_causes_no_extra_full_backups(self):
        self.cluster[1].stop()
        self.cluster.shift_clocks(-7200)
        self.cluster[1].restart()
        self.cluster.wait_writable()
        follower = self.follow("--full-every", "1h")
        for _ in range(5):
            self.add("Order-1")
            self.catch_up(follower)
        self.assertEqual(len(files(follower.directory, "full")), 1)

    def test_old_chains_are_deleted_and_a_full_disk_loses_nothing(self):
        follower = self.follow("--full-every", "100ms", "--keep", "2")
        seen = set()
        while len(seen) < 4:
            self.add("Order-1")
            self.catch_up(follower)
            seen.add(files(follower.directory, "full")[-1][0])

        resource.prlimit(follower.process.pid, resource.RLIMIT_FSIZE, (30000, resource.RLIM_INFINITY))
        head = self.add("Order-1", os.urandom(40000))
        self.until(lambda: ".increment.partial" in follower.said())
        confirmed = self.confirmed_at()
        self.add("Order-1")
        self.assertEqual((self.confirmed_at(), follower.position() < head), (confirmed, True))
        resource.prlimit(follower.process.pid, resource.RLIMIT_FSIZE, (resource.RLIM_INFINITY,) * 2)
        self.until(lambda: [position for position, _ in files(follower.directory, "full")][1:] == [head + 1])
        self.until(lambda: files(follower.directory)[0] == files(follower.directory, "full")[0])
        follower.stop()
        code, report, said = verify(follower.directory)
        self.assertEqual((code, report["until_position"], report["full_backups"]), (0, head + 1, 2), said)


class AccessTest(Case):
    def test_a_token_without_the_operate_grant_finds_the_other_members(self):
        self.cluster = Cluster(3, secure=True)
        self.addCleanup(self.cluster.close)
        leader = self.cluster.start().leader()
        connection = self.connect(leader)
        writer = connection.call("token_make", {"token": "writer", "grants": ["operate", "append:*"]})["token"]
        token = connection.call("token_make", {"token": "backup", "grants": ["users", "read:*"]})["token"]
        self.cluster.token = lambda: writer  # an administrator disables the bootstrap token
        # The URL names the leader, so that the `leader` field of `hello` reveals no other member.
        url = re.sub("//[^?]*", f"//{token}@{leader.address}", self.cluster.url())
        follower = Follower(os.path.join(self.cluster.parent, "chain"), url, "--every", "30ms")
        self.addCleanup(follower.kill)
        self.until(lambda: follower.position() >= 0)
        leader.kill()
        self.cluster.wait_writable()
        head = self.cluster.leader().call("append", {"stream": "Order-1", "events": [event()]})["position"]
        self.until(lambda: follower.position() >= head, "the backup did not move to another member")

    def test_a_token_follows_without_filling_the_audit_log_and_survives_a_restore(self):
        self.cluster = Cluster(1, SMALL_SEGMENTS, secure=True)
        self.addCleanup(self.cluster.close)
        node = self.cluster.start()[1]
        url, first = self.cluster.url(), self.cluster.token()
        tokens = [
            node.call("token_make", {"token": name, "grants": grants})["token"]
            for name, grants in (("narrow", ["read:*"]), ("backup", ["users", "read:*", "append:*"]))
        ]
        self.cluster.token = lambda: tokens[1]  # an administrator disables the bootstrap token
        directory = os.path.join(self.cluster.parent, "chain")
        narrow = Follower(directory, url.replace(first, tokens[0]))
        self.addCleanup(narrow.kill)
        self.assertEqual(narrow.process.wait(120), REFUSED)

        follower = Follower(directory, url.replace(first, tokens[1]), "--every", "10ms", "--timeout", "1m")
        self.addCleanup(follower.kill)
        for _ in range(20):
            head = node.call("append", {"stream": "Order-1", "events": [event()]})["position"]
            self.until(lambda head=head: follower.position() >= head)
        follower.stop()
        node.call("token_revoke", {"token": "narrow"})

        def audit_log():
            return repr(self.cluster.read_all(node, system=True)).encode()

        self.until(lambda: b"token_revoke" in audit_log())
        self.assertIn(audit_log().count(b"backup_read"), range(2, 15))

        node.stop()
        shutil.rmtree(node.data)
        self.assertEqual(annald("restore", directory, "--data", node.data, "--config", node.conf)[0], 0)
        node.restart()
        self.cluster.wait_writable()
        self.assertEqual(self.connect(node).call("hello", {"token": tokens[1]})["node_id"], 1)


class TimeoutTest(FollowCase):
    def erase_one(self):
        return self.call("erase", positions=[self.add("Order-1", b"secret")])["erasure"]

    def run_across_an_hour(self, name, *options):
        """Moves the node's monotonic clock by 61 minutes during a backup. Returns how its first attempt ended."""
        node = self.cluster[1]
        # An increment that nobody reads pauses garbage collection, which a backup waits for after an erasure.
        reader = self.connect()
        increment = {"after": 0, "hash": "0" * 16, "cluster_id": reader.call("hello")["cluster_id"]}
        reader.call("backup_read", increment | {"limit": 8, "timeout_ms": 60000}, 70)
        self.erase_one()
        url = with_long_timeout(self.cluster.url())
        command = [program("annal"), "backup", self.path(name), "--url", url, *options]
        with subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL), reader:
            self.until(lambda: self.path(name) in node.log_text())
            # The backup first waits at most a minute for a flush. Flushing a later event ends that wait.
            later = self.add("Order-1")
            self.until(lambda: node.call("stats")["durable_position"] >= later)
            with open(self.path("clock"), "r+b") as clock:
                offset = struct.unpack_from("2q", clock.read())[1]
                clock.seek(8)
                clock.write(struct.pack("q", offset + 3660))
            with self.assertRaises(RpcError):  # once this deadline has passed, the backup's has been handled too
                node.call("read_all", {"consistency": {"at_least": 10**9}, "timeout_ms": 50})
        ending = re.compile(rf'msg="backup (finished|canceled|failed)" path="{re.escape(self.path(name))}".* ms=(\d+)')
        outcome, took_ms = self.until(lambda: ending.search(node.log_text())).groups()
        self.assertGreater(int(took_ms), 3_600_000, "the attempt ended before the clock moved")
        return outcome

    def test_only_a_given_timeout_ends_a_backup_that_makes_progress(self):
        for _ in range(64):
            self.add("Filler-1", os.urandom(32768))
        self.cluster[1].stop()
        self.cluster.shift_clocks(0)
        self.cluster[1].restart()
        self.cluster.wait_writable()
        number = self.erase_one()  # garbage collection counts as progress
        self.until(lambda: self.call("erasure_status", erasure=number)["erasures"][0]["nodes"][0]["removed"])
        self.assertEqual(self.run_across_an_hour("renewed"), "finished")
        self.assertEqual(verify(self.path("renewed"))[0], 0)
        self.assertEqual(self.run_across_an_hour("given", "--timeout", "1h"), "canceled")
