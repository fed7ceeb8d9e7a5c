"""`annal tag add --include-masked`: masked events gain tags, and nothing that was erased comes back as one."""

import json
import threading

from annal_rpc import DATA, POSITION, STREAM, TAGS, event, new_id
from stored import contents
from tag_case import RULE, SHORT_LOG, TagCase, add_batches, ask, by, encode, head, pad, read
from test_tag_crossings import is_flushed

NAME_RULE = {"types": ["A"], "field": "data.name", "prefix": "name:"}
SECRET, LATER = "Zq7secret", "Zq9later"


def store(node, count=1, tags=(), **data):
    events = [event("A", encode(data or {"u": 1, "name": SECRET}), tags=list(tags)) for _ in range(count)]
    last = ask(node, "append", stream="S-1", events=events)["position"]
    return list(range(last - count + 1, last + 1))


def mask(node, positions, path="data.name", placeholder="gone", also=()):
    replacement = encode({path: placeholder})
    accepted = {"allow_absent": True, "allow_tag_copies": True}
    ask(node, "erase", positions=positions, fields=["mask", *also], replacement=replacement, id=new_id(), **accepted)


def tags_of(node):
    return [one[TAGS] for one in read(node, query=[{"types": ["A"]}])]


class CommandTest(TagCase):
    def report(self, rules, *options):
        return self.tag(rules, "--dry-run", "-o", "json", *options).json()["rules"]

    def test_masked_events_are_tagged_only_with_the_flag(self):
        mask(self.node, store(self.node, 3)[:2])
        self.assert_exit(self.tag([RULE], "--yes"), 1, "2 missed", "--include-masked")
        self.assert_exit(self.tag([RULE], "--yes", "--allow-missed"), 0)
        self.assertEqual(tags_of(self.node), [[], [], ["u:1"]])
        done = self.tag([RULE], "--yes", "--keep", "--include-masked")
        self.assert_exit(done, 0, "2 tagged, 1 already tagged")
        self.assertNotIn("placeholder", done.err)
        self.assertEqual(len(read(self.node, query=by("u:1"))), 3)
        self.assertEqual(json.loads(read(self.node)[0][DATA]), {"u": 1, "name": "gone"})
        self.assert_exit(self.tag([RULE], "--yes"), 0, "3 already tagged")
        self.stop_and_verify(self.node)

    def test_events_that_lost_their_tags_or_data_gain_none(self):
        at = store(self.node, 6)
        mask(self.node, at[:1], also=["tags"])
        ask(self.node, "erase", positions=at[1:2], fields=["tags"])
        ask(self.node, "erase", positions=at[2:3], fields=["data"], replacement=b'{"u": 9, "name": ""}')
        ask(self.node, "erase", positions=at[3:4], fields=["metadata"])
        mask(self.node, [*at[1:3], at[4]])
        mask(self.node, at[5:], also=["metadata"])
        self.node.stop()
        self.node.restart()
        self.assert_exit(self.tag([RULE], "--yes", "--include-masked", "--allow-missed"), 0, "2 tagged", "4 missed")
        self.assertEqual(tags_of(self.node), [[], [], [], [], ["u:1"], ["u:1"]])
        self.assertNotIn("--include-masked", self.tag([RULE], "--dry-run").err)

    def test_a_scrub_keeps_the_first_tag_of_an_event_that_an_earlier_scrub_found_deleted(self):
        at = store(self.node)
        other = ask(self.node, "append", stream="Other-1", events=[event("B", tags=["other"])])["position"]
        ask(self.node, "stream_delete", stream="S-1")
        mask(self.node, at)
        self.wait_scrubbed(1)
        ask(self.node, "stream_undelete", stream="S-1")
        self.assert_exit(self.tag([RULE], "--yes", "--include-masked"), 0, "1 tagged")
        ask(self.node, "erase", positions=[other])
        self.wait_scrubbed(2)
        self.assertEqual([one[POSITION] for one in read(self.node, query=by("u:1"))], at)
        self.stop_and_verify(self.node)

    def test_the_dry_run_tells_placeholders_from_values_and_from_misses(self):
        mask(self.node, store(self.node, 2))
        mask(self.node, store(self.node), placeholder=None)
        mask(self.node, store(self.node, name="gone", u=1) + store(self.node, u=1), "data.u")
        (report,) = self.report([NAME_RULE], "--include-masked")
        self.assertEqual([report[key] for key in ("tagged", "placeholders", "erased", "missed")], [3, 2, 1, 1])
        options, before = ("--yes", "--include-masked", "--allow-missed"), head(self.node)
        self.assert_exit(self.tag([NAME_RULE], *options), 1, "--allow-placeholders")
        self.assertEqual(head(self.node), before)
        self.assert_exit(self.tag([NAME_RULE], *options, "--allow-placeholders"), 0, "3 tagged")

    def test_each_reason_has_a_count_and_an_example_across_batches(self):
        mask(self.node, store(self.node, 12))
        pad(self.node, 150)
        absent, fraction = store(self.node, 2, v=1), store(self.node, u=1.5)
        mask(self.node, store(self.node))
        (report,) = self.report([RULE])
        found = [(one["position"], one["type"], one["count"]) for one in report["reasons"]]
        self.assertEqual(found, [(1, "A", 13), (absent[0], "A", 2), (fraction[0], "A", 1)])
        self.assertEqual((report["masked"], report["missed"], len(report["misses"])), (13, 16, 10))
        self.assert_exit(self.tag([RULE], "--dry-run"), 1, f"2 like position {absent[0]} (A): the field is absent")

    def test_an_import_tags_no_event_that_is_marked_as_erased(self):
        mask(self.node, store(self.node), also=["tags"])
        export = self.file(self.good("export").out, "events.ndjson")
        other = self.other_cluster(self.segments).start()
        self.good("import", export, "--mark-erased", url=other.url())
        self.assert_exit(self.tag([RULE], "--yes", "--include-masked", "--allow-missed", url=other.url()), 0)
        self.assertEqual(tags_of(other.leader()), [[]])

    def test_a_batch_that_an_erasure_overtakes_is_repeated(self):
        follower, wanted = self.follow(), []
        for number in range(60):
            at = store(self.node)
            mask(self.node, at)
            options = {"until": at[0], "include_masked": True, "allow_missed": True}
            batch = threading.Timer([0, 0, 0, 0.0005, 0.001, 0.003][number % 6], add_batches, [self.node, *at], options)
            batch.start()
            erasure = ask(self.node, "erase", positions=at, fields=["data"], replacement=b'{"u": 9}', id=new_id())
            batch.join()
            log = read(self.node, system=True, **{"from": at[0]})
            is_tagged = any(one[STREAM] == "$taggings" and one[POSITION] < erasure["position"] for one in log)
            wanted.append(["u:1"] * is_tagged)
        self.wait_backed_up(follower)
        self.assertEqual(tags_of(self.node), wanted)
        self.assertEqual(tags_of(self.restored(follower.directory)[0]), wanted)


class CollectedTest(TagCase):
    """An erasure that finds only collected events records its scope, which a restore matches against gained tags."""

    def collect_and_erase(self, follower, rule, tag, *options):
        """Returns the position before the stream's tombstone."""
        self.assert_exit(self.tag([rule], "--yes", "--include-masked", "--allow-placeholders"), 0)
        self.wait_backed_up(follower)
        point = head(self.node)
        ask(self.node, "stream_tombstone", stream="S-1")
        self.wait_backed_up(follower)
        self.skip(0, 7200)

        def is_collected():
            ask(self.node, "append", stream="P-1", events=[event("P")])
            self.skip(1, 600)
            return ask(self.node, "erase", query=by(tag), dry_run=True)["events"] == 0

        self.until(is_collected)
        self.good("erase", "--tag", tag, "--yes", *options)
        self.wait_backed_up(follower)
        return point

    def check_restore_erases(self, follower, rule, tag):
        point = self.collect_and_erase(follower, rule, tag)
        node, _ = self.restored(follower.directory, "--until", str(point))
        events = read(node, query=[{"types": ["A"]}])
        self.assertEqual([LATER.encode() in one[DATA] for one in events], [False, True])

    def store_two(self):
        at = store(self.node, u=1, name=SECRET, iban=LATER) + store(self.node, u=2, name="other", iban=LATER)
        ask(self.node, "append", stream="S-1", events=[event("B")])
        return at

    def test_a_tag_of_an_event_that_was_masked_before_the_backup(self):
        mask(self.node, self.store_two())
        self.check_restore_erases(self.follow(), RULE, "u:1")

    def test_a_placeholder_of_a_mask_that_followed_the_backup(self):
        at = self.store_two()
        follower = self.follow()
        mask(self.node, at[:1])
        self.check_restore_erases(follower, NAME_RULE, "name:gone")

    def test_an_erased_tag_stays_erased_after_an_undo(self):
        at = self.store_two()
        follower = self.follow()
        mask(self.node, at[:1])
        self.check_undo_keeps_the_tag_erased(follower)

    def test_an_erased_tag_stays_erased_after_an_undo_if_the_mask_preceded_the_backup(self):
        mask(self.node, self.store_two()[:1])
        self.check_undo_keeps_the_tag_erased(self.follow())

    def check_undo_keeps_the_tag_erased(self, follower):
        point = self.collect_and_erase(follower, RULE, "u:1", "--fields", "tags")
        node, _ = self.restored(follower.directory, "--undo", "deletion:S-1", "--since", str(point))
        joined = self.join_restored()
        self.assert_exit(self.tag([RULE], "--yes", "--include-masked", "--allow-missed", url=self.other.url()), 0)
        self.other.wait_converged()
        self.assertEqual([tags_of(node), tags_of(joined)], [[[], ["u:2"]]] * 2)

    def test_an_erased_tag_stays_erased_after_an_undo_and_a_later_mask(self):
        at = self.store_two()
        follower = self.follow()
        point = self.collect_and_erase(follower, RULE, "u:1", "--fields", "tags")
        node, _ = self.restored(follower.directory, "--undo", "deletion:S-1", "--since", str(point))
        self.other.wait_writable()
        mask(node, at[:1])
        self.assert_exit(self.tag([RULE], "--yes", "--include-masked", "--allow-missed", url=self.other.url()), 0)
        self.assertEqual(tags_of(node), [[], ["u:2"]])

    def test_an_event_that_was_masked_while_collected_gains_tags_after_an_undo(self):
        self.store_two()
        follower = self.follow()
        point = self.collect_and_erase(follower, RULE, "u:1", "--mask", "data.iban")
        node, _ = self.restored(follower.directory, "--undo", "deletion:S-1", "--since", str(point))
        self.other.wait_writable()
        self.assert_exit(self.tag([NAME_RULE], "--yes", "--include-masked", url=self.other.url()), 0)
        self.assertEqual(tags_of(node), [["u:1", f"name:{SECRET}"], ["u:2", "name:other"]])

    def test_a_replacement_stays_erased_after_an_undo(self):
        at = self.store_two()
        follower = self.follow()
        ask(self.node, "erase", positions=at[1:], fields=["data"], replacement=b'{"name": "listed"}')
        point = self.collect_and_erase(follower, RULE, "u:1", "--fields", "data,tags", "--replace", '{"name": "scope"}')
        self.good("erase", "S-1", "--yes")
        self.wait_backed_up(follower)
        node, _ = self.restored(follower.directory, "--undo", "deletion:S-1", "--since", str(point))
        self.assertEqual([one[DATA] for one in read(node, query=[{"types": ["A"]}])], [b"", b""])
        self.stop_and_verify(node)


class CopiesTest(TagCase):
    """Copies are taken at each point of one history, so that they show its erasures early or late."""

    nodes = 3
    settings = SHORT_LOG
    TAGGED = ("u:1", "name:gone")

    def tag_and_erase_again(self, at, follower=None):
        for rule in RULE, NAME_RULE:
            add_batches(self.node, rule=rule, include_masked=True, allow_missed=True)
        tagged = head(self.node)
        if follower:
            self.wait_backed_up(follower)
        mask(self.node, at[1:2], "data.u", 7)
        ask(self.node, "erase", positions=at[2:3], fields=["data"], replacement=b'{"u": 8}')
        mask(self.node, at[3:4], "data.u", LATER, also=["tags"])
        return tagged

    def check(self, node):
        self.assertEqual(tags_of(node), [[*self.TAGGED]] * 3 + [[], []])
        tags = "u:1", "u:7", "u:8", f"u:{LATER}", f"name:{SECRET}"
        self.assertEqual([ask(node, "count", query=by(tag))["count"] for tag in tags], [3, 0, 0, 0, 0])

    def mask_all(self, at):
        mask(self.node, at[:4])
        mask(self.node, at[4:], also=["tags"])

    def test_nodes_that_catch_up_have_the_same_tags(self):
        late = self.cluster.followers()[0]
        at = store(self.node, 5)
        head(late)
        late.stop()
        self.mask_all(at)
        self.tag_and_erase_again(at)
        for _ in range(3):
            pad(self.node, 30)
            self.until(lambda: is_flushed(self.node))
        late.restart()
        empty = self.join(4)
        self.cluster.wait_converged()
        for node in self.cluster.nodes.values():
            self.check(node)
        self.assertIn("catch-up finished", late.log_text())
        self.assertIn("catch-up finished", empty.log_text())
        self.wait_scrubbed(5)
        from_scrubbed = self.join(5)
        self.cluster.wait_converged()
        self.check(from_scrubbed)
        self.wait_scrubbed(5)
        self.cluster.stop()
        for node in self.cluster.nodes.values():
            self.stop_and_verify(node)
            for gone in SECRET, f"u:{LATER}":
                self.assertFalse([name for name, part in contents(node.data) if gone.encode() in part], gone)

    def check_restores(self, follower, *points):
        self.wait_backed_up(follower)
        for more in [], *(["--until", str(point)] for point in points):
            node, _ = self.restored(follower.directory, *more)
            self.check(node)
            self.stop_and_verify(node)
            self.assertFalse([name for name, part in contents(node.data) if SECRET.encode() in part])

    def test_a_restore_from_before_the_mask(self):
        at = store(self.node, 5)
        follower = self.follow()
        self.mask_all(at)
        self.check_restores(follower, self.tag_and_erase_again(at, follower))

    def test_a_restore_from_between_the_mask_and_the_tagging(self):
        at = store(self.node, 5)
        self.mask_all(at)
        follower = self.follow()
        self.check_restores(follower, self.tag_and_erase_again(at, follower))

    def test_a_restore_from_an_increment_that_shows_the_later_erasures(self):
        self.follow().stop()
        at = store(self.node, 5)
        self.mask_all(at)
        self.tag_and_erase_again(at)
        follower = self.follow()
        self.check_restores(follower)
        self.check(self.join(4, follower.directory))
