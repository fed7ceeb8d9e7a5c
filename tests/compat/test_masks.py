"""A stored mask gives the same bytes in every release, and a release without masks never erases anything for one."""

from __future__ import annotations

import base64
import json
import pathlib
import subprocess
import tempfile
import time
from typing import Any

from nodes import BUILD, annal_rpc, cluster_module, run_tool, use_build
from release import Release
from release_build import build_of
from released_case import ReleasedCase

LONG = b'"' + b"x" * 4000 + b'"'
# The mask, the data before it, and the data after it. Frozen with feature level 18: add rows, but change none.
EXAMPLES = [
    (b'{"data.a": "x"}', b' { "n":1.10, "a" :\t[1] ,"b":1e400}\n', b' { "n":1.10, "a" :\t"x" ,"b":1e400}\n'),
    (b'{"data.a": { "b": 1.0 } }', b'{"a":null}', b'{"a":{ "b": 1.0 }}'),
    (b'{"data.a":0}', rb'{"a":1,"\u0061":2,"A":3,"\ud800":4}', rb'{"a":0,"\u0061":0,"A":3,"\ud800":4}'),
    (b'{"data.a":0}', b'\xef\xbb\xbf{"a":1}', b'\xef\xbb\xbf{"a":0}'),
    (rb'{"data.\"a.b\".\"\"":0}', b'{"a":{"b":1},"a.b":{"":2}}', b'{"a":{"b":1},"a.b":{"":0}}'),
    (b'{"data[].a":0,"data[].b":1}', b'[{"b":7,"a":7}, null,{}]', b'[{"b":1,"a":0}, null,{}]'),
    (b'{"data.l[]":null}', b'{"l":[ 1 ,[2]],"l":[ ]}', b'{"l":[ null ,null],"l":[ ]}'),
    (b'{"data.a":0}', b"", b""),
    (b'{"metadata.a":0}', b"\xff", b"\xff"),
    # The leader rejects these, but a restore can meet them.
    (b'{"data.a.b":0}', b'{"a":"text","a":[{"b":1}],"a":{"b":1}}', b'{"a":"text","a":[{"b":1}],"a":{"b":0}}'),
    (b'{"data.a":0}', b'{"a":1,}', b""),
    (b'{"data.a":0}', b'{"a":"\xff"}', b""),
    (b'{"data[]":%s}' % LONG, b"[" + b"77," * 1100 + LONG + b"]", b"[" + b"0," * 1100 + LONG + b"]"),
]
INVOICE = b'{"name":"Anna","total":120}'
MASK = {"stream": "Invoice-1", "versions": [1], "fields": ["mask"], "replacement": b'{"data.name":null}'}
COMMAND = ("erase", "Invoice-1", "--mask", "data.name", "--yes")


def call(node: Any, method: str, params: dict[str, Any]) -> Any:
    """Waits for a definite response, which a node cannot give until it has heard from the leader and caught up."""
    deadline = time.monotonic() + 120
    while True:
        try:
            return node.call(method, params)
        except annal_rpc.RpcError as error:
            if error.code not in ("NO_LEADER", "NOT_LEADER", "OVERLOADED", "TIMEOUT") or time.monotonic() > deadline:
                raise
        time.sleep(0.05)


def data_of(node: Any) -> list[bytes]:
    page = call(node, "read_stream", {"stream": "Invoice-1", "consistency": "linearizable"})
    return [one[annal_rpc.DATA] for one in page["events"]]


class MaskTest(ReleasedCase):
    def start(self, build: str, nodes: int, payloads: list[bytes]) -> Any:
        """Returns a cluster with these events, and with their backup in the file `old`."""
        cluster = cluster_module.Cluster(nodes, cluster_module.SMALL_SEGMENTS, tempfile.mkdtemp(dir=self.work))
        self.addCleanup(cluster.stop)
        use_build(cluster, build)
        cluster.start().wait_writable()
        leader = cluster.leader()
        call(leader, "append", {"stream": "Invoice-1", "events": [annal_rpc.event(data=one) for one in payloads]})
        leader.call("backup", {"path": f"{cluster.parent}/old", "timeout_ms": 60000})
        return cluster

    def test_frozen_examples(self) -> None:
        cluster = self.start(BUILD, 1, [before for _, before, _ in EXAMPLES])
        for version in range(1, len(EXAMPLES) + 1):
            cluster[1].call("erase", {"stream": "Invoice-1", "versions": [version]})
        lines = run_tool(BUILD, "erasures", "--export", url=cluster.url()).stdout.decode().splitlines()
        for number, (mask, _, _) in enumerate(EXAMPLES, 1):
            change = {"fields": ["mask"], "replacement_base64": base64.b64encode(mask).decode()}
            lines[number] = json.dumps(json.loads(lines[number]) | change, separators=(",", ":"))
        pathlib.Path(cluster.parent, "list").write_text("\n".join(lines) + "\n", encoding="utf-8")
        node = self.restore(f"{cluster.parent}/old", "--erasures", f"{cluster.parent}/list")
        self.assertEqual(data_of(node), [after for _, _, after in EXAMPLES])

    def assert_rejected(self, cluster: Any, leader: int) -> None:
        if cluster.leader().number != leader:
            call(cluster[leader], "cluster_transfer", {"id": leader})
        for node in cluster.nodes.values():
            self.assert_error("INVALID_ARGUMENT", call, node, "erase", MASK)
        self.assertNotEqual(run_tool(BUILD, *COMMAND, url=cluster.url()).returncode, 0)
        self.assertEqual(data_of(cluster[leader]), [INVOICE])

    def upgrade_and_mask(self, release: str) -> None:
        old = build_of(Release(release))
        cluster = self.start(old, 3, [INVOICE])
        use_build(cluster, BUILD)
        for number, leader in ((1, 3), (2, 3), (3, 1)):
            self.assert_rejected(cluster, leader)
            cluster[number].stop()
            cluster[number].restart()
        deadline = time.monotonic() + 120
        while any(node.call("cluster_status")["level"] < 18 for node in cluster.nodes.values()):
            self.assertLess(time.monotonic(), deadline)
            time.sleep(0.05)
        self.assertEqual(run_tool(BUILD, *COMMAND, url=cluster.url()).returncode, 0)

        backup, erasures = f"{cluster.parent}/old", pathlib.Path(cluster.parent, "list")
        erasures.write_bytes(run_tool(old, "erasures", "--export", url=cluster.url()).stdout)
        for node in (cluster[3], self.restore(backup, f"--erasures={erasures}")):
            self.assertEqual(data_of(node), [b'{"name":null,"total":120}'])
        restore = [f"{old}/annald", "restore", backup, f"--erasures={erasures}", "--data", f"{cluster.parent}/x"]
        done = subprocess.run(restore, capture_output=True, text=True, check=False)
        self.assertEqual((done.returncode, str(erasures) in done.stderr), (1, True), done.stderr)
