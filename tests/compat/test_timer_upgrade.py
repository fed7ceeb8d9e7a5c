"""The timers of release 1.3 fire once, beside its scheduler during a rolling upgrade, and after it."""

import os
import subprocess
import sys
import tempfile
import time
from typing import Any

from nodes import BUILD, LEVEL_LOWEST, ROOT, annal_rpc, cluster_module, level_of, use_build
from release import BASELINE
from release_build import build_of
from released_case import ReleasedCase
from services import wait_until

SET, DUE = "annal.TimerSet", "annal.TimerDue"
HANDLER = "import annal; store = annal.connect(); store.on_timer('Served')(print); store.run()"


class TimerUpgradeTest(ReleasedCase):
    def set_timers(self, category: str, *times: str) -> None:
        streams = [f"{category}-{len(self.streams) + number}" for number in range(len(times))]
        events = ({"type": SET, "data": b"{}", "tags": [f"annal.due:{due}"]} for due in times)
        writes = [{"stream": stream, "events": [event]} for stream, event in zip(streams, events)]
        self.cluster.leader().call("append", {"writes": writes})
        self.streams += streams

    def set_soon(self, category: str) -> None:
        seconds = (time.gmtime(time.time() + offset) for offset in (-9999, 0, 1, 2) * 10)
        self.set_timers(category, *(time.strftime("%Y-%m-%dT%H:%M:%SZ", second) for second in seconds))

    def fired(self) -> list[Any]:
        page = self.cluster.leader().call("read_all", {"query": [{"types": [DUE]}], "consistency": "linearizable"})
        return sorted(event[annal_rpc.STREAM] for event in page["events"])

    def test_a_stored_delay_is_rejected_only_if_its_events_are_sure_to_be_deleted(self) -> None:
        cluster = cluster_module.Cluster(1, (), tempfile.mkdtemp(dir=self.work))
        self.addCleanup(cluster.stop)
        use_build(cluster, build_of(BASELINE))
        node = cluster.start()[1]
        node.call("retention_put", {"category": "Aged", "max_age_s": 60})
        node.call("retention_put", {"category": "Counted", "max_count": 1000})
        items = {"aged": {"categories": ["Aged"]}, "counted": {"categories": ["Counted"]}, "typed": {"types": ["T"]}}
        puts = {name: {"group": name, "query": [item], "delay_ms": 3_600_000} for name, item in items.items()}
        for put in puts.values():
            node.call("group_put", put)
        use_build(cluster, BUILD)
        node.stop()
        node.restart()
        cluster.wait_writable(node)
        with self.assertRaisesRegex(annal_rpc.RpcError, "before they are due"):
            node.call("group_put", puts.pop("aged"))
        for put in puts.values():
            node.call("group_put", put)

    def test_each_timer_fires_once(self) -> None:
        old = build_of(BASELINE)
        self.streams: list[str] = []
        self.cluster = cluster = cluster_module.Cluster(3, (), tempfile.mkdtemp(dir=self.work))
        self.addCleanup(cluster.stop)
        use_build(cluster, old)
        cluster.start()
        environment = {**os.environ, "ANNAL_URL": f"{cluster.url()}?timeout_ms=30000"}
        command = [os.path.join(old, "annal"), "timers", "run", "Served"]
        scheduler = self.enterContext(subprocess.Popen(command, env=environment, stderr=subprocess.DEVNULL))
        self.addCleanup(scheduler.kill)
        self.set_timers("Invalid", "2020-03-01", "soon")
        self.streams.clear()
        self.set_soon("Served")
        wait_until(lambda: len(self.fired()) == len(self.streams))

        # The current libraries have no scheduler, so they must not wait silently for a leader that fires nothing.
        environment["PYTHONPATH"] = os.path.join(ROOT, "client", "python")
        handler = subprocess.run([sys.executable, "-c", HANDLER], env=environment, capture_output=True, timeout=120)
        self.assertIn(b"does not support 'timers'", handler.stderr)

        self.set_soon("Unserved")
        use_build(cluster, BUILD)
        for node in cluster.nodes.values():
            self.set_soon("Served")
            node.stop()
            node.restart()
            cluster.wait_writable(node)
        wait_until(lambda: level_of(cluster.leader()) > LEVEL_LOWEST)
        self.set_soon("Served")
        wait_until(lambda: len(self.fired()) >= len(self.streams))
        self.assertIsNone(scheduler.poll())
        scheduler.kill()
        self.set_soon("Served")
        wait_until(lambda: len(self.fired()) >= len(self.streams))
        self.assertEqual(self.fired(), sorted(self.streams))
        self.assertEqual(cluster.leader().call("timer_list", {"after": "0:0"})["timers"], [])
