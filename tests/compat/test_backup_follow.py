"""A continuous backup during a rolling upgrade: it reads from upgraded nodes, and cc85f2b rejects its increments."""

from __future__ import annotations

import importlib
import os
import subprocess
import time
from typing import Any

from nodes import BUILD, annal_rpc, program, use_build
from release import Release
from release_build import build_of
from released_case import ReleasedCase

follower_module: Any = importlib.import_module("follower")


class FollowTest(ReleasedCase):
    def wait_for(self, follower: Any, position: int) -> None:
        deadline = time.monotonic() + 120
        while follower.position() < position:
            self.assertTrue(follower.process.poll() is None and time.monotonic() < deadline, follower.said())
            time.sleep(0.05)

    def test_one_upgraded_node_is_enough(self) -> None:
        release = Release("cc85f2b")  # the last one without increments
        cluster, directory = self.of_release(release), os.path.join(self.work, "backup")
        use_build(cluster, build_of(release))
        cluster.start().wait_writable()
        follower = follower_module.Follower(directory, cluster.url(), "--every", "100ms", "--timeout", "1m")
        self.addCleanup(follower.kill)
        self.assertEqual(follower.process.wait(300), 1)

        upgraded = list(cluster.nodes.values())[-1]
        upgraded.stop()
        use_build(cluster, BUILD)
        upgraded.restart()
        follower.start()
        self.wait_for(follower, 1)
        cluster.wait_writable()
        append = {"stream": "Upgrade-1", "events": [annal_rpc.event()], "timeout_ms": 60000}
        head = upgraded.call("append", append, 70)["position"]
        self.wait_for(follower, head)
        follower.stop()

        restore = [program("annald"), "restore", directory, "--data", os.path.join(self.work, "restored")]
        done = subprocess.run(restore, capture_output=True, text=True, check=False)
        self.assertEqual(done.returncode, 0, done.stderr)
        for kind, code in (("full", 0), ("increment", 1)):
            verify = [os.path.join(build_of(release), "annal"), "verify", follower_module.files(directory, kind)[0][1]]
            self.assertEqual(subprocess.run(verify, capture_output=True, check=False).returncode, code)
