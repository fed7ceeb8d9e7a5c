"""A running continuous backup notices what happens to its directory, and is complete when it stops."""

import os
import pathlib
import shutil

from follower import Follower, files, verify
from test_backup import annald
from test_backup_follow import REFUSED, FollowCase

UNREACHABLE = 3


def corrupt(path):
    content = bytearray(pathlib.Path(path).read_bytes())
    content[-70] ^= 1
    pathlib.Path(path).write_bytes(content)


class WatchTest(FollowCase):
    one_for_all = True

    def started(self):
        self.add("Order-1")
        follower = self.follow(name=self._testMethodName)
        self.until(lambda: "up to date" in follower.said())
        return follower

    def test_a_stop_copies_the_last_writes_or_says_that_it_could_not(self):
        follower = Follower(self.path("hourly"), self.cluster.url(), "--every", "1h")
        self.addCleanup(follower.kill)
        self.until(lambda: "up to date" in follower.said())
        head = self.add("Order-1", count=3)
        self.assertEqual((follower.stop(), verify(follower.directory)[1]["until_position"]), (0, head))
        follower.start()
        self.until(lambda: follower.said().count("up to date") == 2)
        self.add("Order-1")
        self.cluster[1].stop()
        self.assertEqual((follower.stop(), follower.position()), (UNREACHABLE, head))

    def test_a_lost_or_corrupt_file_starts_a_new_chain(self):
        follower = self.started()
        harms = ((os.remove, "increment", -2), (corrupt, "increment", -2), (os.remove, "increment", -1))
        for harm, kind, index in (*harms, (corrupt, "full", -1)):
            for _ in range(2):
                head = self.add("Order-1")
                self.catch_up(follower)
            path = files(follower.directory, kind)[index][1]
            harm(path)
            self.until(lambda head=head: files(follower.directory, "full")[-1][0] == head)
            self.assertIn(path, follower.said())
            self.assertEqual(verify(follower.directory)[1]["until_position"], head)

    def test_a_recreated_directory_is_locked_again(self):
        follower = self.started()
        os.rename(follower.directory, self.path("aside"))
        os.mkdir(follower.directory)
        head = self.add("Order-1")
        self.catch_up(follower)
        self.assertEqual(self.follow(name=self._testMethodName).process.wait(120), REFUSED)
        self.assertEqual((follower.stop(), verify(follower.directory)[1]["until_position"]), (0, head))

    def test_a_follower_leaves_a_directory_that_another_has_taken(self):
        follower = self.started()
        other = self.follow(name="other")
        self.catch_up(other)
        os.rename(follower.directory, self.path("taken"))
        os.symlink(other.directory, follower.directory)
        self.assertEqual((follower.process.wait(120), other.stop()), (REFUSED, 0))

    def test_a_restore_falls_back_from_a_corrupt_full_backup(self):
        follower = self.started()
        self.add("Order-1")
        later = self.path(f"{self._testMethodName}/later.annal")
        self.backup(self.cluster[1], later)
        head = self.add("Order-1")
        follower.stop()
        corrupt(later)
        code, output = annald("restore", follower.directory, "--data", self.path("restored"))
        self.assertEqual((code, later in output, f"up to position {head} " in output), (0, True, True), output)
        shutil.rmtree(self.path("restored"))
