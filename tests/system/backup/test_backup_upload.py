"""`annal backup --follow --upload`, with a directory as the remote storage. tests/runbooks uses a real S3 server."""

import os
import shutil
import signal
import subprocess
from pathlib import Path

from cluster import program
from follower import files, verify
from test_backup_follow import REFUSED, FollowCase
from test_backup_watch import corrupt
from test_restore_erased import files_with

USAGE = 2

# A file `fail`, `hang` or `late` in the storage's directory holds a pattern for the calls that it affects.
STORAGE = r"""#!/bin/sh
cd "$(dirname "$0")" || exit
action=${0##*/} name=${1##*/}
call="$action $name"
affects() { pattern=$(cat "$1" 2>/dev/null) && case $call in $pattern) echo "$1 $call" >>calls ;; *) false ;; esac; }
hang() { trap 'echo "$call" >>terminated; exit 1' TERM; sleep 3600 & echo "$$ $!" >>hung; wait; exit 1; }
[ $# = 1 ] && ! affects fail || exit 7
affects hang && hang
mkdir -p "$ANNAL_CLUSTER_ID"
echo "$ANNAL_BACKUP_ID" >>ids
case $action in
upload) cp "$1" "part$$" && mv "part$$" "$ANNAL_CLUSTER_ID/$name" || exit ;;
remove) rm -f "$ANNAL_CLUSTER_ID/$1" ;;
esac
affects late && exit 8
echo "$call" >>calls
[ "$call" != "upload state" ] || { tr '\n' ' ' <"$1"; ls "$ANNAL_CLUSTER_ID" | tr '\n' ' '; echo; } >>states
"""


def names(directory):
    return [os.path.basename(path) for _, path in files(directory)]


def is_running(process):
    try:
        return Path(f"/proc/{process}/stat").read_text().rsplit(") ", 1)[1][0] != "Z"
    except (FileNotFoundError, ProcessLookupError):
        return False


def children_of(process):
    return [int(child) for child in Path(f"/proc/{process}/task/{process}/children").read_text().split()]


class UploadTest(FollowCase):
    one_for_all = True

    def setUp(self):
        super().setUp()
        self.name = f"{self._testMethodName} $(exit 1); '"  # a shell would not pass this on
        self.storage = Path(self.path(f"{self._testMethodName} storage"))
        self.storage.mkdir()
        for action in ("upload", "remove"):
            (self.storage / action).write_text(STORAGE)
            (self.storage / action).chmod(0o755)
        self.remote = self.storage / self.call("hello")["cluster_id"]
        self.remote.mkdir()
        self.add("Order-1")

    def upload(self, *options):
        programs = ("--upload", str(self.storage / "upload"), "--remove", str(self.storage / "remove"))
        return self.follow(*programs, *options, name=self.name)

    def fault(self, kind, pattern=None):
        (self.storage / "next").write_text(pattern or "nothing")
        (self.storage / "next").rename(self.storage / kind)

    def lines(self, name):
        path = self.storage / name
        return path.read_text().splitlines() if path.exists() else []

    def grow(self, follower, data=b""):
        self.add("Order-1", data)
        return self.catch_up(follower)

    def await_current(self, follower):
        """Waits for a confirmation of the present head, and checks that the remote copy alone reaches it."""
        head = self.catch_up(follower)
        self.until(lambda: any(f" last {head} " in line for line in self.lines("states")), seconds=120)
        before = self.confirmed_at()
        self.until(lambda: self.confirmed_at() > before, seconds=120)
        self.assertEqual(verify(str(self.remote))[1]["until_position"], head)

    def assert_not_confirmed(self, follower):
        """The follower confirms between two increments, so the first two end any confirmation that was under way."""
        self.grow(follower)
        self.grow(follower)
        before = self.confirmed_at()
        for _ in range(3):
            self.grow(follower)
        self.assertEqual(self.confirmed_at(), before)

    def assert_mirrored(self, follower):
        self.until(lambda: names(self.remote) == names(follower.directory), seconds=120)
        state = Path(follower.directory, "state")
        self.until(lambda: self.lines(self.remote / "state") == state.read_text().splitlines(), seconds=120)
        self.assertEqual(verify(str(self.remote)), (0, verify(follower.directory)[1] | {"path": str(self.remote)}, ""))

    def new_chain(self, follower):
        head = self.grow(follower)
        self.until(lambda: files(follower.directory, "full")[-1][0] == head, seconds=120)

    def test_every_file_is_uploaded_once_and_before_the_state_that_names_it(self):
        follower = self.upload()
        for _ in range(5):
            self.grow(follower)
        head = self.add("Order-1")
        self.assertEqual((follower.stop(), verify(str(self.remote))[1]["until_position"]), (0, head))
        follower.start()
        self.grow(follower)
        self.await_current(follower)
        self.assert_mirrored(follower)
        uploads = [line.split()[1] for line in self.lines("calls") if line != "upload state"]
        self.assertEqual(sorted(uploads), sorted(names(follower.directory)))
        for state in self.lines("states"):
            words = state.split()
            self.assertIn(f"full-{int(words[3]):020}.annal", words)
            self.assertIn(f"-{int(words[5]):020}.annal", state)

    def test_the_backup_is_not_current_while_any_upload_fails(self):
        self.fault("fail", "upload full*")
        follower = self.upload()
        for pattern in ("upload full*", "upload increment*", "upload state"):
            self.fault("fail", pattern)
            self.assert_not_confirmed(follower)
            self.fault("fail")
            self.await_current(follower)
        self.assertIn("exit code 7", follower.said())
        self.fault("fail", "*")
        self.add("Order-1")
        self.assertEqual(follower.stop(), REFUSED)

    def test_a_hanging_command_is_killed_with_its_children_and_retried(self):
        follower = self.upload("--upload-timeout", "500ms")
        self.await_current(follower)
        self.fault("hang", "upload increment*")
        self.assert_not_confirmed(follower)
        self.until(lambda: len(self.lines("hung")) >= 2, seconds=120)
        self.assertTrue(self.lines("terminated"))
        self.fault("hang")
        self.await_current(follower)
        self.until(lambda: not any(is_running(one) for line in self.lines("hung") for one in line.split()))
        self.assertIn("--upload-timeout", follower.said())

    def test_a_child_can_clean_up_after_sigterm_has_ended_its_script(self):
        child = "(trap 'sleep 0.5; echo >>terminated; exit' TERM; sleep 3600 & wait)"
        (self.storage / "upload").write_text(f'#!/bin/sh\ncd "$(dirname "$0")" && {child}\nexit 1\n')
        self.upload("--upload-timeout", "500ms")
        self.until(lambda: self.lines("terminated"), seconds=120)

    def test_increments_pass_a_full_backup_and_a_kill_repeats_only_that_upload(self):
        follower = self.upload()
        self.await_current(follower)
        self.assertEqual(follower.stop(), 0)
        self.fault("hang", "upload full*")
        follower = self.upload("--full-every", "100ms", "--upload-timeout", "1h")
        self.grow(follower)
        self.until(lambda: self.lines("hung"), seconds=120)
        script, child = self.lines("hung")[0].split()
        self.grow(follower)
        self.await_current(follower)
        follower.kill()
        self.until(lambda: not is_running(script) and not is_running(child))
        self.fault("hang")
        follower.start()
        self.new_chain(follower)
        self.assert_mirrored(follower)
        self.assertEqual(self.lines("calls").count(f"upload {names(self.remote)[0]}"), 1)

    def test_an_existing_directory_is_uploaded_newest_chain_first(self):
        follower = self.follow("--full-every", "100ms", name=self.name)
        self.catch_up(follower)
        for _ in range(2):
            self.new_chain(follower)
        self.assertEqual(follower.stop(), 0)
        follower = self.upload()
        self.assert_mirrored(follower)
        uploads = [line.split()[1] for line in self.lines("calls") if line != "upload state"]
        order = sorted(files(follower.directory), key=lambda file: (file[0], "/full-" in file[1]), reverse=True)
        self.assertEqual(uploads, [os.path.basename(path) for _, path in order])

    def test_a_chain_is_removed_only_after_its_successor_is_uploaded(self):
        self.add("Customer-1", b"<secret>")
        follower = self.upload("--keep", "1")
        self.await_current(follower)
        (oldest,) = names(self.remote)
        self.fault("fail", "upload full*")
        self.fault("late", "upload increment*")  # stored, but not reported as stored
        self.call("erase", stream="Customer-1", versions=[1])
        self.until(lambda: any(line.startswith("late") for line in self.lines("calls")), seconds=120)
        self.assertEqual(follower.stop(), REFUSED)
        follower = self.upload("--full-every", "100ms", "--keep", "1")
        self.new_chain(follower)
        self.until(lambda: len(files(follower.directory)) == 1, seconds=120)
        follower.kill()
        self.assertEqual(names(self.remote)[0], oldest)
        self.assertTrue(files(self.remote, "increment"))
        self.assertTrue(files_with(self.remote, b"<secret>"))

        self.fault("fail", "remove *")
        follower.start()
        self.until(lambda: f"fail remove {oldest}" in self.lines("calls"), seconds=120)
        self.await_current(follower)
        self.fault("fail")
        self.assert_mirrored(follower)
        self.assertFalse(files_with(self.remote, b"<secret>"))
        self.until(lambda: not os.listdir(Path(follower.directory, ".upload", "started")))

    def test_a_file_that_is_lost_before_its_upload_starts_a_new_chain(self):
        for harm, chains in ((corrupt, 2), (os.remove, 3)):
            follower = self.upload()
            self.await_current(follower)
            self.assertEqual(follower.stop(), 0)
            follower = self.follow(name=self.name)
            for _ in range(3):
                self.grow(follower)
            self.assertEqual(follower.stop(), 0)
            lost = files(follower.directory, "increment")[-2][1]
            harm(lost)
            # This file keeps the local chain complete, but is not uploaded.
            self.backup(self.cluster[1], os.path.join(follower.directory, f"{harm.__name__}.annal"))
            follower = self.upload()
            self.until(lambda chains=chains: len(files(self.remote, "full")) == chains, seconds=120)
            self.await_current(follower)
            self.assertNotIn(os.path.basename(lost), names(self.remote))
            self.assertEqual(follower.stop(), 0)

    def test_a_restore_from_the_remote_copy_applies_later_erasures(self):
        self.add("Customer-2", b"<private>")
        follower = self.upload()
        before = self.grow(follower)
        self.call("erase", stream="Customer-2", versions=[1])
        self.assertEqual(follower.stop(), 0)
        self.assert_mirrored(follower)
        shutil.rmtree(follower.directory)
        data = self.path("restored")
        command = [program("annald"), "restore", self.remote, "--until", str(before), "--data", data]
        subprocess.run(command, check=True, capture_output=True)
        self.assertTrue(files_with(self.remote, b"<private>"))
        self.assertFalse(files_with(data, b"<private>"))

    def test_each_directory_has_its_own_lasting_id(self):
        programs = ("--upload", str(self.storage / "upload"))
        for name in ("first", "first", "second"):
            follower = self.follow(*programs, name=f"{self.name} {name}")
            self.grow(follower)
            self.assertEqual(follower.stop(), 0, follower.said())
        self.assertEqual([len(one) for one in set(self.lines("ids"))], [8, 8])

    def test_a_changed_program_receives_every_file_again(self):
        follower = self.upload()
        self.catch_up(follower)
        self.grow(follower)
        self.assertEqual(follower.stop(), 0, follower.said())
        shutil.rmtree(self.remote)
        self.remote.mkdir()
        (self.storage / "upload").write_text(STORAGE + "# another destination\n")
        follower.start()
        self.assert_mirrored(follower)

    def test_new_increments_do_not_wait_for_the_files_that_are_sent_again(self):
        follower = self.upload()
        self.catch_up(follower)
        for _ in range(3):
            self.grow(follower)
        self.assertEqual(follower.stop(), 0, follower.said())
        target = Path(follower.directory, ".upload", "target")
        target.write_text(target.read_text().replace(" 2\n", "\n"))  # as release 0.5 wrote it
        self.fault("fail", "upload " + next(name for name in names(self.remote) if not name.startswith("full")))
        follower.start()
        head = self.grow(follower)
        self.until(lambda: verify(str(self.remote))[1]["until_position"] == head, seconds=120)
        self.assert_not_confirmed(follower)
        self.fault("fail")
        self.assert_mirrored(follower)

    def test_process_1_collects_orphans_and_stops_on_sigterm(self):
        namespace = ["unshare", "--user", "--map-root-user", "--pid", "--fork", "--kill-child"]
        if subprocess.run([*namespace, "true"], check=False).returncode != 0:
            self.skipTest("this system does not allow user namespaces")
        (self.storage / "upload").write_text(STORAGE + "(true &)\n")
        follower = self.upload()
        follower.kill()
        follower.command[:0] = namespace
        follower.start()
        for _ in range(5):
            self.grow(follower)
            self.await_current(follower)
        (first,) = children_of(follower.process.pid)
        self.until(lambda: all(is_running(child) for child in children_of(first)))
        os.kill(first, signal.SIGTERM)
        self.assertEqual(follower.process.wait(120), 0, follower.said())

    def test_a_replaced_directory_is_uploaded_too(self):
        follower = self.upload()
        self.await_current(follower)
        os.rename(follower.directory, self.path("aside"))
        head = self.add("Order-1")
        os.mkdir(follower.directory)
        self.await_current(follower)
        self.assertEqual((files(self.remote, "full")[-1][0], follower.stop()), (head, 0))

    def test_the_marks_of_another_cluster_do_not_count(self):
        follower = self.upload()
        self.await_current(follower)
        self.assertEqual(follower.stop(), 0)
        self.restore(follower.directory)
        for path in Path(follower.directory).glob("[!.]*"):
            path.unlink()
        self.remote = self.storage / self.call("hello")["cluster_id"]
        follower.start()
        head = self.catch_up(follower)
        self.assertEqual((follower.stop(), verify(str(self.remote))[1]["until_position"]), (0, head))

    def test_a_full_backup_that_is_corrupted_during_an_outage_is_replaced(self):
        self.fault("fail", "upload full*")
        follower = self.upload()
        self.until(lambda: any(line.startswith("fail upload full") for line in self.lines("calls")), seconds=120)
        corrupt(files(follower.directory, "full")[0][1])
        self.fault("fail")
        self.await_current(follower)

    def test_wrong_options_are_rejected(self):
        follow = ("--follow", self.path("unused"))
        for options in (
            (*follow, "--upload", "cp -t /tmp"),
            (*follow, "--upload", ""),
            (*follow, "--upload", "true", "--keep", "2"),
            (*follow, "--upload", "true", "--upload-timeout", "0"),
            (*follow, "--remove", "true"),
            ("--to", self.path("unused"), "--upload", "true"),
        ):
            command = [program("annal"), "backup", "--url", self.cluster.url(), *options]
            done = subprocess.run(command, capture_output=True, timeout=120, check=False)
            self.assertEqual(done.returncode, USAGE, options)
        self.assertFalse(os.path.exists(self.path("unused")))
