"""A restore keeps revocations, holds and the cluster's name, and does not guess at histories or times."""

import json
import os
import pathlib
import shutil
import subprocess
import time

from annal_rpc import Connection, RpcError, event
from case import Case
from cluster import SMALL_SEGMENTS, Cluster, program
from follower import Follower, files
from stored import files_with
from test_backup import USAGE, annald
from test_backup_follow import FollowCase


def utc(seconds):
    return time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(seconds))


class RestoreCase(FollowCase):
    def export_erasures(self, name):
        command = [program("annal"), "erasures", "--export", "--url", self.cluster.url()]
        text = subprocess.run(command, capture_output=True, text=True, check=True).stdout
        pathlib.Path(self.path(name)).write_text(text, encoding="utf-8")
        return text

    def try_restore(self, source, *options):
        shutil.rmtree(self.path("restored"), ignore_errors=True)
        return annald("restore", self.path(source), "--data", self.path("restored"), *options)

    def shift_clock(self, seconds):
        self.cluster[1].stop()
        self.cluster.shift_clocks(seconds)
        self.cluster[1].restart()
        self.cluster.wait_writable()


class RestoreTest(RestoreCase):
    def test_a_resaved_list_is_accepted(self):
        self.add("Customer-1", b"<secret>")
        self.backup(self.cluster[1], "old")
        self.call("erase", positions=[self.add("Filler-1", count=4000)])
        self.call("erase", positions=list(range(1, 4001)))  # a line that spans several chunks
        text = self.export_erasures("list")
        forms = [(text + "\n", "utf-8"), (text, "utf-8-sig"), (text.rstrip(), "utf-16-be"), (text, "utf-32")]
        forms += [(text.replace("\n", "\r\n"), "utf-16"), ("\n " + text.replace("\n", " \n\n\t"), "utf-8")]
        forms += [(text.replace("\n", "\r"), "utf-8")]
        for content, encoding in forms:
            pathlib.Path(self.path("list")).write_bytes(content.encode(encoding))
            code, output = self.try_restore("old", "--erasures", self.path("list"))
            self.assertEqual((code, files_with(self.path("restored"), b"<secret>")), (0, []), output)

    def test_a_list_or_a_newer_backup_can_come_from_a_pipe(self):
        position = self.add("Customer-1", b"<secret>")
        self.backup(self.cluster[1], "old")
        self.call("erase", positions=[position])
        self.export_erasures("list")
        self.backup(self.cluster[1], "new")
        script = '"$0" restore old --data restored --erasures <(head -c "$1" "$2")'
        for name in ("list", "new"):
            for size, code in (("0", USAGE), ("-9", USAGE), ("-0", 0)):
                shutil.rmtree(self.path("restored"), ignore_errors=True)
                command = ["bash", "-c", script, program("annald"), size, name]
                done = subprocess.run(command, cwd=self.path(""), capture_output=True, text=True, check=False)
                self.assertEqual((done.returncode, os.path.exists(self.path("restored"))), (code, code == 0), done)
            self.assertIn("erasures made after the backup: 1", done.stdout)
            self.assertEqual(files_with(self.path("restored"), b"<secret>"), [])

    def test_a_continuous_backup_supplies_its_erasures_only_if_it_is_complete(self):
        secrets = [b"<erased in the full backup>", b"<erased in an increment>"]
        first, second = (self.add("Customer-1", secret) for secret in secrets)
        self.add("Customer-1", b"<kept>")
        self.backup(self.cluster[1], "old")
        self.call("erase", positions=[first])
        follower = self.follow()
        self.catch_up(follower)
        self.call("erase", positions=[second])
        self.catch_up(follower)
        erasing = files(self.path("chain"), "increment")[-1][1]
        self.add("Order-1")
        self.assertEqual(follower.stop(), 0)
        self.add("Order-1")
        self.backup(self.cluster[1], "newest")
        os.mkdir(self.path("empty"))

        def assert_rejected(backup, newer, named):
            code, output = self.try_restore(backup, "--erasures", self.path(newer))
            self.assertEqual((code, named in output, "--until" in output), (USAGE, True, False), output)
            self.assertFalse(os.path.exists(self.path("restored")))

        assert_rejected("newest", "chain", "is not newer")
        assert_rejected("old", "empty", "no usable full backup")
        intact = pathlib.Path(erasing).read_bytes()
        for offset in range(0, len(intact), len(intact) // 5):
            pathlib.Path(erasing).write_bytes(intact[:offset] + bytes([intact[offset] ^ 1]) + intact[offset + 1 :])
            assert_rejected("old", "chain", os.path.basename(erasing))
        os.remove(erasing)
        assert_rejected("old", "chain", os.path.basename(erasing))
        pathlib.Path(erasing).write_bytes(intact)
        output = self.restore(self.path("old"), "--erasures", self.path("chain"), absent=secrets)
        self.assertIn(f"revocations up to position {follower.position()} at ", output)
        self.assertEqual(self.data_of("Customer-1"), [b"", b"", b"<kept>"])
        self.assert_error("STREAM_NOT_FOUND", self.connect(), "read_stream", {"stream": "Order-1"})

    def test_a_directory_of_erasures_may_have_no_file_that_could_be_newer(self):
        node, position = self.cluster[1], self.add("Customer-1", b"<secret>")
        os.mkdir(self.path("nightly"))
        for name in ("old", "nightly/first", "nightly/second"):
            self.backup(node, name)
        self.restore(self.path("old"))
        self.call("erase", positions=[position])
        self.backup(node, "nightly/third.annal")
        third = pathlib.Path(self.path("nightly/third.annal"))
        foreign = third.read_bytes()
        for content, name in ((foreign, "third.annal"), (foreign[:20], "third.annal"), (b"", "third")):
            third = third.rename(third.with_name(name))
            third.write_bytes(content)
            code, output = self.try_restore("old", "--erasures", self.path("nightly"))
            self.assertEqual((code, "third" in output.splitlines()[-1]), (USAGE, True), output)

    def test_a_directory_of_erasures_falls_back_from_a_corrupt_full_backup(self):
        position = self.add("Customer-1", b"<secret>")
        self.backup(self.cluster[1], "old")
        follower = self.follow()
        self.catch_up(follower)
        self.call("erase", positions=[position])
        self.add("Order-1", os.urandom(5000))
        self.assertEqual(follower.stop(), 0)
        self.backup(self.cluster[1], "chain/newest")
        content = bytearray(pathlib.Path(self.path("chain/newest")).read_bytes())
        content[len(content) // 2] ^= 1
        pathlib.Path(self.path("chain/newest")).write_bytes(content)
        output = self.restore(self.path("old"), "--erasures", self.path("chain"), absent=[b"<secret>"])
        self.assertIn("trying an older full backup", output)

    def test_a_file_gets_the_erasures_of_the_later_files_beside_it(self):
        node, position = self.cluster[1], self.add("Customer-1", b"<secret>")
        os.mkdir(self.path("nightly"))
        self.backup(node, "nightly/monday.annal")
        self.call("erase", positions=[position])
        self.backup(node, "nightly/tuesday.annal")
        os.mkfifo(self.path("nightly/pipe.annal"))
        os.symlink("gone", self.path("nightly/latest.annal"))
        os.mkdir(self.path("nightly/old.annal"))
        for source in "nightly/monday.annal", "nightly":
            code, output = self.try_restore(source)
            self.assertEqual((code, files_with(self.path("restored"), b"<secret>")), (0, []), output)
        pathlib.Path(self.path("rules")).write_text('[{"categories": ["Customer"], "field": "data.a", "prefix": "a:"}]')
        output = self.try_restore("nightly/monday.annal", "--tags", self.path("rules"))[1]
        self.assertIn("later backup with erasures", output)

        self.export_erasures("list")
        tuesday = pathlib.Path(self.path("nightly/tuesday.annal"))
        intact = tuesday.read_bytes()
        for damaged in intact[:-1], intact[:150] + bytes([intact[150] ^ 1]) + intact[151:]:
            tuesday.write_bytes(damaged)
            for source in ["nightly/monday.annal"], ["nightly", "--until", str(position)]:
                code, output = self.try_restore(*source)
                self.assertEqual((code != 0, "tuesday.annal" in output), (True, True), output)
                self.assertFalse(os.path.exists(self.path("restored")))
                code, output = self.try_restore(*source, "--erasures", self.path("list"))
                self.assertEqual((code, files_with(self.path("restored"), b"<secret>")), (0, []), output)

    def test_a_list_beside_the_backup_is_applied(self):
        position = self.add("Customer-1", b"<secret>")
        os.mkdir(self.path("nightly"))
        self.backup(self.cluster[1], "nightly/monday.annal")
        os.symlink(self.path("nightly/monday.annal"), self.path("link"))
        self.export_erasures("nightly/early.list")
        self.call("erase", positions=[position])
        self.export_erasures("nightly/late.list")
        for source in "nightly/monday.annal", "nightly", "link":
            code, output = self.try_restore(source)
            self.assertEqual((code, files_with(self.path("restored"), b"<secret>")), (0, []), output)
            self.assertNotIn("late.list is foreign", output)
        code, output = self.try_restore("nightly", "--erasures", self.path("nightly/early.list"))
        self.assertEqual((code, "late.list is a newer list" in output), (USAGE, True), output)
        os.rename(self.path("nightly/late.list"), self.path("late.list"))  # beside the link
        self.assertEqual((self.try_restore("link")[0], files_with(self.path("restored"), b"<secret>")), (0, []))

    def test_a_point_within_an_outage_of_the_backup_is_rejected(self):
        self.add("Order-1")
        follower = self.follow()
        point = self.catch_up(follower)
        self.assertEqual(follower.stop(), 0)
        self.add("Order-2", count=5)
        self.shift_clock(600)
        mistake = self.add("Mistake-1")
        self.catch_up(self.follow())
        code, output = self.try_restore("chain", "--until", str(mistake - 1))
        self.assertEqual((code, f"Pass --until {point} " in output), (USAGE, True), output)
        self.assertEqual(self.try_restore("chain", "--until", str(point))[0], 0)

    def test_a_later_file_with_another_history_or_without_a_header_stops_the_restore(self):
        node, nightly = self.cluster[1], pathlib.Path(self.path("nightly"))
        nightly.mkdir()
        node.call("append", {"stream": "Setup-1", "events": [event()]})
        node.stop()
        shutil.copytree(node.data, self.path("snapshot"))
        for name, count in ("reverted", 5), ("current", 1):
            node.restart()
            self.cluster.wait_writable()
            node.call("append", {"stream": name, "events": [event() for _ in range(count)]})
            self.backup(node, f"nightly/{name}.annal")
            node.stop()
            shutil.rmtree(node.data)
            shutil.copytree(self.path("snapshot"), node.data)
        code, output = annald("restore", str(nightly), "--dry-run")
        self.assertEqual((code, "current.annal has another history" in output), (USAGE, True), output)
        for problem in "reverted.annal has another history", "may be the newest backup":
            code, output = annald("restore", str(nightly / "current.annal"), "--dry-run")
            self.assertEqual((code > 0, problem in output), (True, True), output)
            (nightly / "reverted.annal").write_bytes(b"")
        (nightly / "reverted.annal").unlink()
        self.assertEqual(annald("restore", str(nightly / "current.annal"), "--dry-run")[0], 0)

    def test_a_copy_that_lacks_a_counted_erasure_or_the_requested_position_is_rejected(self):
        position = self.add("Customer-1", b"<secret>")
        follower = self.follow()
        self.catch_up(follower)
        self.call("erase", positions=[position])
        self.assertEqual(follower.stop(), 0)
        code, output = self.try_restore("chain", "--until", str(int(time.time())))
        self.assertEqual((code, "beyond the end" in output), (USAGE, True), output)
        shutil.copytree(self.path("chain"), self.path("copy"), ignore=shutil.ignore_patterns("increment-*"))
        for source in "copy", os.path.relpath(files(self.path("copy"), "full")[0][1], self.path("")):
            code, output = self.try_restore(source)
            self.assertEqual((code != 0, "cannot apply erasure 1" in output), (True, True), output)

    def test_a_list_that_cannot_prove_its_history_needs_an_option(self):
        node = self.cluster[1]
        self.add("Filler-1", count=921)  # the list has a running hash for this position
        self.backup(node, "fork")
        self.add("Customer-1", b"<of the first history>")
        self.backup(node, "first")
        self.restore(self.path("fork"))
        self.add("Filler-1", count=200)
        head = self.add("Customer-1", count=2)
        self.call("stream_truncate", stream="Customer-1", before=2)  # so that the erasure records its scope
        self.shift_clock(7200)
        number = self.call("erase", positions=[self.add("Tick")])["erasure"]
        self.until(lambda: self.call("erasure_status", erasure=number)["erasures"][0]["nodes"][0]["removed"])
        self.call("erase", query=[{"streams": ["Customer-1"]}], until=head)
        header, *lines = self.export_erasures("list").splitlines()
        unanchored = json.dumps({key: value for key, value in json.loads(header).items() if key != "anchors"})
        pathlib.Path(self.path("unanchored")).write_text("\n".join([unanchored, *lines]), encoding="ascii")
        self.assertEqual(self.try_restore("fork", "--erasures", self.path("list"))[0], 0)
        for name in ("list", "unanchored"):
            code, output = self.try_restore("first", "--erasures", self.path(name))
            self.assertEqual((code, "--trust-erasures" in output), (USAGE, True), output)
            self.assertEqual(self.try_restore("first", "--erasures", self.path(name), "--trust-erasures")[0], 0)
            self.assertEqual(files_with(self.path("restored"), b"<of the first history>"), [])

    def test_a_time_is_rejected_where_a_clock_jump_makes_it_ambiguous(self):
        first = self.add("Order-1")
        follower = self.follow()
        self.catch_up(follower)
        before = time.time()
        for seconds in (30 * 86400, 0):
            follower.stop()
            self.shift_clock(seconds)
            last = self.add("Order-1")
            follower.start()
            self.catch_up(follower)
            code, output = self.try_restore("chain", "--until", utc(before + 3600))
            self.assertEqual(
                (code, f"after position {first} and up to position {last} " in output), (USAGE, True), output
            )
        self.assertIn("beyond the end", self.try_restore("chain", "--until", utc(before + 31 * 86400))[1])
        for options in ("--until", str(last)), ():
            self.assertIn(f"up to position {last} ", self.try_restore("chain", *options)[1])

    def test_a_store_whose_clock_was_ahead_warns_and_can_be_backed_up_and_moved(self):
        def annal(*words, cluster=self.cluster, given=None):
            command = [program("annal"), *words, "--url", cluster.url()]
            return subprocess.run(command, input=given, capture_output=True, text=True, check=True)

        self.add("Order-1")
        self.shift_clock(30 * 86400)
        self.add("Order-1")
        follower = self.follow("--full-every", "1d")
        self.catch_up(follower)
        follower.stop()
        self.shift_clock(0)
        self.until(lambda: "last timestamp is in the future" in self.cluster[1].log_text())
        self.assertIn("in the future", annal("status", "-o", "table").stdout)

        self.add("Order-1")
        follower.start()
        self.until(lambda: len(files(follower.directory, "full")) == 2)

        other = Cluster(1, SMALL_SEGMENTS)
        self.addCleanup(other.close)
        other.start()
        exported = annal("export").stdout
        self.assertIn("of 2 events was not preserved", annal("import", "-", cluster=other, given=exported).stderr)
        annal("import", "-", cluster=other, given=exported)
        events = other[1].call("read_stream", {"stream": "Order-1"})["events"]
        self.assertEqual([each[2] < time.time_ns() for each in events], [True] * 3)

    def test_a_time_is_rejected_while_the_clock_was_behind(self):
        self.add("Order-1")
        follower = self.follow()
        self.catch_up(follower)
        follower.stop()
        self.shift_clock(-86400)
        self.add("Order-1")
        follower.start()
        self.catch_up(follower)
        output = self.try_restore("chain", "--dry-run")[1]
        stuck = output.split(" at ")[1].split(",")[0]
        self.assertEqual(self.try_restore("chain", "--until", stuck)[0], USAGE)

    def test_the_cluster_keeps_its_name_unless_a_setting_changes_it(self):
        node = self.cluster[1]
        self.add("Order-1")
        self.backup(node, "old")
        name = self.call("hello")["cluster"]
        self.assertEqual(self.try_restore("old", "--cluster-name", "other")[0], 0)
        self.assertEqual(pathlib.Path(self.path("restored/cluster")).read_text(encoding="ascii"), "other\n")
        node.configure("node", "cluster-name", None)
        self.restore(self.path("old"))
        self.assertEqual((self.call("hello")["cluster"], name), ("local", "local"))
        self.assertIn("need_restart=0", node.reload())


class AccountTest(Case):
    def setUp(self):
        self.cluster = Cluster(1, SMALL_SEGMENTS, secure=True)
        self.addCleanup(self.cluster.close)
        self.node = self.cluster.start()[1]

    def logs_in(self, **credentials):
        with Connection(self.node.address, certificate=self.cluster.key) as connection:
            try:
                connection.call("hello", credentials)
            except RpcError as error:
                self.assertEqual(error.code, "UNAUTHENTICATED")
                return False
        return True

    def make_token(self, name):
        return self.node.call("token_make", {"token": name, "grants": ["read:*"]})["token"]

    def test_a_copy_under_another_name_has_no_credentials_of_the_original(self):
        node, token, path = self.node, self.make_token("reader"), os.path.join(self.cluster.parent, "all.annal")
        node.call("user_put", {"user": "anna", "password": "a password", "grants": ["read:*"]})
        node.call("backup", {"path": path})
        for name, is_valid in ("local", True), ("staging", False):
            node.stop()
            shutil.rmtree(node.data)
            node.configure("node", "cluster-name", name)
            code, output = annald("restore", path, "--data", node.data, "--config", node.conf)
            self.assertEqual(code, 0, output)
            node.restart()
            self.cluster.wait_writable()
            self.assertEqual(self.logs_in(token=token), is_valid)
            self.assertEqual(self.logs_in(user="anna", password="a password"), is_valid)

    def test_a_restore_without_an_administrator_keeps_the_bootstrap_token_disabled(self):
        node, bootstrap = self.node, self.cluster.token()
        directory = pathlib.Path(self.cluster.parent, "nightly")
        directory.mkdir()

        def call_as(token, method, /, **params):
            with Connection(node.address, certificate=self.cluster.key) as connection:
                connection.call("hello", {"token": token})
                return connection.call(method, params)

        reader = self.make_token("reader")
        call_as(bootstrap, "backup", path=str(directory / "none.annal"))
        anna = call_as(bootstrap, "token_make", token="anna", grants=["admin"])["token"]
        call_as(anna, "backup", path=str(directory / "anna.annal"))
        ben = call_as(anna, "token_make", token="ben", grants=["admin"])["token"]
        call_as(ben, "token_revoke", token="anna")
        call_as(ben, "backup", path=str(directory / "ben.annal"))
        for name, valid in ("none", [reader]), ("anna", [reader]), ("ben", [ben, reader]):
            node.stop()
            shutil.rmtree(node.data)
            source = str(directory / f"{name}.annal")
            code, output = annald("restore", source, "--data", node.data, "--config", node.conf)
            self.assertEqual((code, "reset-login" in output), (0, name != "ben"), output)
            self.assertEqual(annald("verify", node.data)[0], 0)
            node.restart()
            self.assertEqual([token for token in (bootstrap, anna, ben, reader) if self.logs_in(token=token)], valid)

    def test_later_revocations_and_passwords_stay_in_force(self):
        node, directory = self.node, os.path.join(self.cluster.parent, "chain")
        tokens = {name: self.make_token(name) for name in ("kept", "revoked", "replaced")}
        for user in ("anna", "gone"):
            node.call("user_put", {"user": user, "password": "old password", "grants": ["read:*", "append:*"]})
        follower = Follower(directory, self.cluster.url(), "--every", "30ms", "--timeout", "1m")
        self.addCleanup(follower.kill)
        self.until(lambda: follower.position() > 0)
        point, full = files(directory, "full")[0]
        for name in ("revoked", "replaced"):
            node.call("token_revoke", {"token": name})
        tokens |= {"replacement": self.make_token("replaced"), "later": self.make_token("later")}
        node.call("user_put", {"user": "anna", "password": "new password", "grants": ["read:*"]})
        node.call("user_delete", {"user": "gone"})
        self.assertEqual(follower.stop(), 0)
        copy = shutil.copytree(directory, directory + "-copy")
        for _, path in files(copy, "increment"):
            if path != files(copy, "increment")[-1][1]:
                os.remove(path)
        newer = os.path.join(copy, "newer.annal")
        node.call("backup", {"path": newer})

        def restore(*arguments):
            node.stop()
            shutil.rmtree(node.data)
            code, output = annald("restore", *arguments, "--data", node.data)
            self.assertEqual(code, 0, output)
            return output

        sources = [(each, "--until", str(point)) for each in (directory, copy)]
        for source in sources + [(full, "--erasures", each) for each in (newer, directory)]:
            self.assertNotIn("warning", restore(*source, "--config", node.conf))
            self.assertEqual(annald("verify", node.data)[0], 0)
            node.restart()
            self.cluster.wait_writable()
            self.assertEqual(
                [name for name, token in tokens.items() if self.logs_in(token=token)], ["kept", "replacement"]
            )
            users = node.call("user_list")["users"]
            self.assertEqual([(user["user"], user["grants"]) for user in users], [("anna", ["read:*"])])
        self.assertEqual(
            [self.logs_in(user="anna", password=f"{age} password") for age in ("old", "new")], [False, True]
        )
        self.assertNotIn("may be valid again", restore(full))  # the later files lie beside it
        alone = shutil.copy(full, self.cluster.parent)
        for output in (annald("restore", alone, "--dry-run")[1], restore(alone)):
            self.assertEqual(("may be valid again" in output, "To require a login" in output), (True, True), output)
