"""A read of the whole log through libannal, which has several pages in flight, while the cluster and the log change."""

import json
import subprocess

from case import OwnCase
from cluster import program

STREAMS, EVENTS = 100, 250
# The first page has 1,000 events. If the node responds slowly, the second has 2,000, and 8,000 more are prefetched.
PREFETCHED_STREAMS_MAX = 11_000 // EVENTS


class LongReadTest(OwnCase):
    segments = ()
    one_for_all = True

    def fill(self):
        """Returns the streams. Checkpoints leave gaps between their positions, so that predicted pages overlap."""
        connection, streams = self.connect(), [self.new_stream() for _ in range(STREAMS)]
        positions = []
        for stream in streams:
            positions.append(self.append(connection, stream, EVENTS)[0]["position"])
            connection.call("checkpoint_put", {"consumer": stream, "position": positions[-1]})
        self.everywhere(positions[-1])
        self.first = positions[0] - EVENTS + 1
        return streams

    def read_around(self, change):
        """Returns all events. The full pipe keeps the CLI in its second page during the change."""
        nodes = ",".join(node.address for node in self.cluster.nodes.values())
        url = f"annal://{nodes}?read_from=leader&timeout_ms=60000"
        command = [program("annal"), "read", "--all", f"--from={self.first}", "--url", url]
        with subprocess.Popen(command, stdout=subprocess.PIPE, pipesize=4096) as reader:
            lines = [reader.stdout.readline() for _ in range(1001)]
            change()
            lines += reader.stdout
        self.assertEqual(reader.returncode, 0)
        return [json.loads(line) for line in lines]

    def assert_streams(self, events, streams):
        expected = [(stream, version + 1) for stream in streams for version in range(EVENTS)]
        self.assertEqual(len(events), len(expected))
        for event, wanted in zip(events, expected):
            self.assertEqual((event["stream"], event["version"]), wanted)

    def test_a_failover_neither_skips_nor_repeats_events(self):
        streams = self.fill()
        self.assert_streams(self.read_around(self.cluster.leader().kill), streams)

    def test_deletions_and_erasures_show_after_the_prefetched_pages(self):
        streams = self.fill()
        later = streams[PREFETCHED_STREAMS_MAX:]
        deleted, erased = [later[1], *later[6:16]], [later[0], later[4], later[5]]

        def change():
            connection = self.connect()
            for stream in [streams[0], *deleted]:
                connection.call("stream_delete", {"stream": stream, "expected_version": EVENTS})
            for stream in erased:
                connection.call("erase", {"stream": stream, "versions": [1, EVENTS]})
            self.cluster.wait_converged()

        events = self.read_around(change)
        self.assert_streams(events, [stream for stream in streams if stream not in deleted])
        flagged = [(event["stream"], event["version"]) for event in events if event.get("erased")]
        self.assertEqual(flagged, [(stream, version) for stream in erased for version in (1, EVENTS)])
