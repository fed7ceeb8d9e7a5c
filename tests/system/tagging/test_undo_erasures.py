"""An undo must leave each event as its twin, which has met the same erasures in a stream that was never deleted."""

import itertools

from annal_rpc import DATA, METADATA, STREAM, TAGS, event, new_id
from tag_case import TagCase, ask, by, encode, head, read

FIELDS = (
    ["tags"],
    ["data"],
    ["data", "replace"],
    ["data", "tags", "replace"],
    ["data", "metadata", "tags"],
    ["data", "metadata", "tags", "replace"],
    ["mask"],
    ["mask", "tags"],
)
ERASURES = list(itertools.product(FIELDS, ("by tag", "by stream")))
# Two erasures, and how many of them precede the deletion. The others follow the garbage collection.
CASES = list(itertools.product(itertools.product(ERASURES, repeat=2), (0, 1)))


class CollectingCase(TagCase):
    def is_collected(self):
        ask(self.node, "append", stream="P-1", events=[event("P")])
        self.skip(1, 600)
        return ask(self.node, "erase", query=by("canary"), dry_run=True)["events"] == 0


class TwinTest(CollectingCase):
    def erase(self, number, step):
        fields, selection = CASES[number][0][step]
        query = by(f"c:{number}") if selection == "by tag" else [{"streams": [f"S-{number}", f"T-{number}"]}]
        more = {"until": head(self.node), "allow_absent": True}  # the first erasure may have taken the path
        if "mask" in fields or "replace" in fields:
            more["replacement"] = encode({"data.name" if "mask" in fields else "name": f"step {step}"})
        ask(self.node, "erase", query=query, fields=[one for one in fields if one != "replace"], id=new_id(), **more)

    def erase_all(self, before_deletion):
        for number, (_, early) in enumerate(CASES):
            for step in range(early) if before_deletion else range(early, 2):
                self.erase(number, step)

    def test_two_erasures_in_each_order(self):
        for number, category in itertools.product(range(len(CASES)), "ST"):
            # Garbage collection keeps a remnant of the last event, which an erasure by stream still finds.
            events = [event("A", encode({"name": "Ada"}), metadata=b"{}", tags=[f"c:{number}"]) for _ in range(2)]
            ask(self.node, "append", stream=f"{category}-{number}", events=events)
        ask(self.node, "append", stream=f"S-{len(CASES)}", events=[event("B", tags=["canary"]), event("B")])
        follower = self.follow()
        point = ask(self.node, "append", stream="P-1", events=[event("P")])["position"]
        self.erase_all(before_deletion=True)
        for number in range(len(CASES) + 1):
            ask(self.node, "stream_tombstone", stream=f"S-{number}")
        self.wait_backed_up(follower)
        self.skip(0, 7200)
        self.until(self.is_collected)
        self.erase_all(before_deletion=False)
        self.wait_backed_up(follower)

        node, _ = self.restored(follower.directory, "--undo", "deletion:S", "--since", str(point))
        self.other.wait_writable()
        self.assert_twins_are_equal(node)
        joined = self.join_restored()
        self.other.wait_converged()
        self.assert_twins_are_equal(joined)
        self.stop_and_verify(node)

    def assert_twins_are_equal(self, node):
        self.assertEqual(read(node, query=[{"types": ["A"]}], erased="skip"), [])
        streams = {}
        for one in read(node, query=[{"types": ["A"]}]):
            streams.setdefault(one[STREAM], []).append((one[DATA], one[METADATA], one[TAGS]))
        pairs = [(case, streams[f"S-{number}"], streams[f"T-{number}"]) for number, case in enumerate(CASES)]
        wrong = [pair for pair in pairs if pair[1] != pair[2]]
        self.assertFalse(wrong, f"{len(wrong)} of {len(CASES)} cases differ:\n" + "\n".join(map(str, wrong)))

    def test_a_recurring_erasure_is_not_repeated_for_each_run(self):
        def erase_visits():
            ask(self.node, "erase", query=[{"categories": ["V"]}], fields=["data"], until=head(self.node), id=new_id())

        def last_erasure(node):
            return max(one["erasure"] for one in ask(node, "erasure_status")["erasures"])

        def add_visits(stream):
            ask(self.node, "append", stream=stream, events=[event("A", b"{}", tags=["canary"]), event("A", b"{}")])

        add_visits("V-1")
        follower = self.follow()
        point = ask(self.node, "append", stream="P-1", events=[event("P")])["position"]
        erase_visits()
        add_visits("V-3")
        ask(self.node, "stream_tombstone", stream="V-3")
        last_deletion = ask(self.node, "stream_tombstone", stream="V-1")["position"]
        self.wait_backed_up(follower)
        self.skip(0, 7200)
        self.until(self.is_collected)
        for _ in range(10):
            ask(self.node, "append", stream="V-4", events=[event("A", b"{}")])
            erase_visits()
        self.wait_backed_up(follower)

        node, _ = self.restored(follower.directory, "--undo", "deletion:V", "--since", str(point))
        self.assertEqual([one[DATA] for one in read(node, query=[{"types": ["A"]}])], [b""] * 14)
        self.assertEqual(last_erasure(node), last_erasure(self.node) + 1)
        for name, since in ("V-1", point), ("V", last_deletion):  # V-3 does not return
            node, _ = self.restored(follower.directory, "--undo", f"deletion:{name}", "--since", str(since))
            self.assertEqual(last_erasure(node), last_erasure(self.node))
        self.stop_and_verify(node)

    def test_an_erasure_is_repeated_for_a_deleted_stream_only_while_it_can_be_undeleted(self):
        for stream in "V-1", "V-2":
            ask(self.node, "append", stream=stream, events=[event("A", b"{}", tags=["canary"]), event("B")])
        follower = self.follow()
        ask(self.node, "stream_delete", stream="V-1")
        point = ask(self.node, "stream_truncate", stream="V-2", before=2)["position"]
        self.wait_backed_up(follower)
        self.skip(0, 8 * 86400)
        self.until(self.is_collected)
        for stream in "V-1", "V-2":
            ask(self.node, "erase", query=[{"streams": [stream]}], until=head(self.node), id=new_id())
        ask(self.node, "stream_delete", stream="V-2")
        self.wait_backed_up(follower)

        node, _ = self.restored(follower.directory, "--undo", "truncation:V", "--since", str(point))
        self.assertEqual(max(one["erasure"] for one in ask(node, "erasure_status")["erasures"]), 3)
        ask(node, "stream_undelete", stream="V-2")
        self.assertEqual([one[DATA] for one in read(node, query=[{"types": ["A"]}])], [b""])
        self.assertEqual(read(node, query=[{"types": ["A"]}], erased="skip"), [])
