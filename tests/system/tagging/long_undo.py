"""An undo with two million erased events. `make check-long` runs it."""

import re

from annal_rpc import DATA, event, new_id
from tag_case import ask, encode, head, read
from test_backup import annald
from test_undo_erasures import CollectingCase


class MemoryTest(CollectingCase):
    def test_too_little_memory_for_the_repeated_erasures_fails_the_restore(self):
        def undo(*options):
            node, _ = self.restored(follower.directory, "--undo", "deletion:V-1", "--since", str(point), *options)
            self.other.wait_writable()
            self.assertEqual({one[DATA] for one in read(node, query=[{"types": ["A"]}])}, {b"209"})
            self.assertEqual(read(node, query=[{"types": ["A"]}], erased="skip"), [])

        for _ in range(10):
            ask(self.node, "append", stream="V-1", events=[event("A", b"{}", tags=["canary"]) for _ in range(1000)])
        ask(self.node, "append", stream="V-1", events=[event("B")])
        follower = self.follow()
        point = ask(self.node, "stream_tombstone", stream="V-1")["position"]
        self.wait_backed_up(follower)
        self.skip(0, 7200)
        self.until(self.is_collected)
        for run in range(210):
            ask(self.node, "append", stream="V-2", events=[event("B", b"{}")])
            more = {"replacement": encode(run), "until": head(self.node), "id": new_id()}
            ask(self.node, "erase", query=[{"categories": ["V"]}], fields=["data"], **more)
        self.wait_backed_up(follower)

        arguments = ("--undo", "deletion:V-1", "--since", str(point), "--accept-warnings", "--data", self.path("small"))
        code, output = annald("restore", follower.directory, *arguments, "--config", self.node.conf)
        self.assertEqual((code, re.findall(r"too little memory.* --memory-bytes (\w+)", output)), (1, ["513MiB"]))
        undo("--memory-bytes", "513MiB")
        undo("--until", str(point))
