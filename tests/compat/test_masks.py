"""A stored mask gives the same bytes in every release."""

from __future__ import annotations

import base64
import json
import pathlib
import tempfile
import time
from typing import Any

from nodes import BUILD, annal_rpc, cluster_module, run_tool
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
    def start(self, payloads: list[bytes]) -> Any:
        """Returns a cluster with these events, and with their backup in the file `old`."""
        cluster = cluster_module.Cluster(1, cluster_module.SMALL_SEGMENTS, tempfile.mkdtemp(dir=self.work))
        self.addCleanup(cluster.stop)
        cluster.start().wait_writable()
        leader = cluster.leader()
        call(leader, "append", {"stream": "Invoice-1", "events": [annal_rpc.event(data=one) for one in payloads]})
        leader.call("backup", {"path": f"{cluster.parent}/old", "timeout_ms": 60000})
        return cluster

    def test_frozen_examples(self) -> None:
        cluster = self.start([before for _, before, _ in EXAMPLES])
        for version in range(1, len(EXAMPLES) + 1):
            cluster[1].call("erase", {"stream": "Invoice-1", "versions": [version]})
        lines = run_tool(BUILD, "erasures", "--export", url=cluster.url()).stdout.decode().splitlines()
        for number, (mask, _, _) in enumerate(EXAMPLES, 1):
            change = {"fields": ["mask"], "replacement_base64": base64.b64encode(mask).decode()}
            lines[number] = json.dumps(json.loads(lines[number]) | change, separators=(",", ":"))
        pathlib.Path(cluster.parent, "list").write_text("\n".join(lines) + "\n", encoding="utf-8")
        node = self.restore(f"{cluster.parent}/old", "--erasures", f"{cluster.parent}/list")
        self.assertEqual(data_of(node), [after for _, _, after in EXAMPLES])
