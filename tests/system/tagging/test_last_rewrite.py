"""read_all's `last_rewrite` tells a client whether the events that it has read are still valid."""

import json

from annal_rpc import event
from case import OwnCase


class LastRewriteTest(OwnCase):
    nodes = 1

    def read(self):
        return self.cluster[1].call("read_all", {"marks": True})

    def test_it_passes_a_pages_head_exactly_when_that_page_is_outdated(self):
        call = self.cluster[1].call
        sale = {"stream": "Sale-1", "events": [event(data=b'{"n": 1}')]}
        rules = json.dumps([{"field": "data.n", "prefix": "n:", "optional": True}])
        for method, params in (
            ("append", sale),
            ("append", sale),
            ("checkpoint_put", {"consumer": "mail", "position": 1}),
            ("tag_add", {"rules": rules}),
            ("stream_delete", {"stream": "Sale-1"}),
            ("stream_undelete", {"stream": "Sale-1"}),
            ("erase", {"query": [{"streams": ["Sale-1"]}], "until": 99}),
            ("stream_truncate", {"stream": "Sale-1", "before": 2}),
            ("append", {**sale, "events": [event(), event()]}),
            ("retention_put", {"stream": "Sale-1", "max_count": 1}),
            ("append", {**sale, "events": [event()]}),
            ("stream_tombstone", {"stream": "Sale-1"}),
        ):
            before = self.read()
            call(method, params)
            after = self.read()
            is_outdated = after["events"][: len(before["events"])] != before["events"] or method == "stream_undelete"
            self.assertEqual(after["last_rewrite"] > before["head"], is_outdated, method)
        self.cluster[1].stop()
        self.cluster[1].restart()
        self.cluster.wait_writable()
        self.assertGreaterEqual(self.read()["last_rewrite"], after["last_rewrite"])
