"""KurrentDB's API on an upgraded node while the other nodes still run a release."""

from __future__ import annotations

import importlib
import time
from typing import Any

from nodes import BUILD, make_cluster, use_build
from release import Release
from release_build import build_of
from released_case import ReleasedCase

grpc: Any = importlib.import_module("grpc_client")
kurrent: Any = importlib.import_module("kurrent_case")


class RollingUpgradeTest(ReleasedCase):
    def eventually(self, action: Any, *arguments: Any) -> Any:
        """Repeats a call while it fails with a retryable status."""
        deadline = time.monotonic() + 120
        while True:
            try:
                return action(*arguments)
            except grpc.GrpcError as error:
                if error.status not in ("UNAVAILABLE", "DEADLINE_EXCEEDED") or time.monotonic() > deadline:
                    raise
            time.sleep(0.1)

    def test_calls_that_need_a_newer_feature_level_are_retryable_until_the_upgrade_ends(self) -> None:
        cluster = make_cluster(self.work)
        self.addCleanup(cluster.stop)
        use_build(cluster, build_of(Release("cc85f2b")))
        cluster.start()
        use_build(cluster, BUILD)
        cluster[1].restart()
        client = kurrent.Calls()
        client.grpc = grpc.Channel.to(cluster[1], timeout=120)
        self.addCleanup(client.grpc.close)

        self.assertTrue(self.eventually(client.write, "Order-1", [kurrent.proposed()], "no_stream").HasField("success"))
        self.assertEqual(kurrent.revisions(self.eventually(client.fetch, "Order-1")), [0])
        self.assertEqual(kurrent.kind(self.eventually(client.fetch, "$$Order-1")[0]), "stream_not_found")
        settings = {"history_buffer_size": 500, "read_batch_size": 20}
        group = {"options": {"group_name": "g", "all": {"start": {}}, "settings": settings}}
        newer = [
            (client.write, "$$Order-1", [kurrent.proposed()]),
            (client.grpc.unary, grpc.STREAMS + "Delete", "DeleteReq", {"options": kurrent.write_options("Order-1")}),
            (client.grpc.unary, grpc.PERSISTENT + "Create", "GroupPutReq", group),
        ]
        for action, *arguments in newer:
            with self.assertRaises(grpc.GrpcError) as caught:
                action(*arguments)
            self.assertEqual(caught.exception.status, "UNAVAILABLE", caught.exception.message)
            self.assertIn("feature level", caught.exception.message)

        cluster[2].restart()
        cluster[3].restart()
        self.assertTrue(self.eventually(*newer[0]).HasField("success"))
