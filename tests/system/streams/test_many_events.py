"""Few events among many: by the beginning of their streams' names, and by a text in them."""

import time

from annal_rpc import DATA, POSITION, STREAM, event
from case import OwnCase

FLUSH_SECONDS = 2.5  # after which what was appended is in the tables
STREAMS = 300
OTHERS = 70_000  # more than one answer looks at


class ManyEventsTest(OwnCase):
    nodes = 1
    one_for_all = True

    @classmethod
    def prepare(cls):
        with cls.cluster[1].connect() as connection:
            writes = [
                {"stream": f"Many-1{number}", "events": [event("First", b"1"), event("Second", b'{"n": "A Needle"}')]}
                for number in range(STREAMS)
            ]
            connection.call("append", {"writes": writes}, 30)
            for _ in range(0, OTHERS, 10_000):
                events = [event("Other", b'{"n": "hay"}') for _ in range(10_000)]
                connection.call("append", {"stream": "Many-0", "events": events}, 60)
        time.sleep(FLUSH_SECONDS)

    def setUp(self):
        super().setUp()
        self.client = self.connect(self.cluster[1])

    def places(self, **params):
        """Of one page: all that match fit into it."""
        page = self.client.call("read_all", {"limit": 1000, **params}, 30)
        return [(one[POSITION], one[STREAM]) for one in page["events"]]

    def every(self, **params):
        """(events, answers) of all pages."""
        events, answers, end = [], 0, False
        while not end:
            page = self.client.call("read_all", params, 30)
            events, answers, end = events + page["events"], answers + 1, page["end"]
            params["from"] = page["next"]
        return events, answers

    def check_prefix(self, wanted):
        by_name = [{"streams": [f"Many-1{number}" for number in range(STREAMS)]}]
        for direction in ("forward", "backward"):
            found = self.places(direction=direction, query=[{"stream_prefix": "Many-1"}])
            self.assertEqual(found, self.places(direction=direction, query=by_name))
            self.assertEqual(len(found), wanted)

    def test_one_answer_has_all_streams_that_begin_so(self):
        self.check_prefix(2 * STREAMS)
        self.client.call("stream_delete", {"stream": "Many-17"})
        self.client.call("stream_truncate", {"stream": "Many-18", "before": 2})
        self.check_prefix(2 * STREAMS - 3)
        self.client.call("stream_undelete", {"stream": "Many-17"})
        self.check_prefix(2 * STREAMS - 1)
        found = self.places(direction="backward", query=[{"stream_prefix": "Many-12", "types": ["First"]}])
        self.assertEqual(len(found), 111)  # numbers 2, 20 to 29 and 200 to 299
        self.assertEqual(self.places(direction="backward", query=[{"stream_prefix": "Many-1x"}]), [])

    def test_a_text(self):
        found, answers = self.every(direction="backward", text="NEEDLE", query=[{"types": ["Second"]}])
        self.assertEqual((len(found), answers), (STREAMS, 1))
        self.client.call("append", {"stream": "Text-1", "events": [event(data="Łódź".encode(), metadata=b"{}")]})
        self.client.call("append", {"stream": "Text-1", "events": [event(data=b"", metadata="Łódź".encode())]})
        self.client.call("append", {"stream": "Text-1", "events": [event(data="in Łódź".encode())]})
        self.client.call("erase", {"stream": "Text-1", "versions": [3]})
        found, answers = self.every(text="Łódź")
        self.assertEqual([one[DATA] for one in found], ["Łódź".encode(), b""])
        self.assertGreater(answers, 1)  # each tells how far it looked

    def test_what_is_no_text(self):
        for text in ("", "x" * 256, 7, ["a"]):
            with self.subTest(text=text):
                self.assert_error("INVALID_ARGUMENT", self.client, "read_all", {"text": text}, argument="text")
        self.assert_error("INVALID_ARGUMENT", self.client, "read_all", {"text": "a", "raw": True}, argument="raw")
        self.assertEqual(len(self.places(text=None, limit=5)), 5)
