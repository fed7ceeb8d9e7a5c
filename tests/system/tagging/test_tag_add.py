"""What `annal tag add` reports and rejects."""

import json
import os
import subprocess

from annal_rpc import DATA, POSITION, TAGS, TYPE, RpcError, event
from audit import latest_audit_entries
from cluster import program
from tag_case import RULE, TagCase, add_batches, ask, by, head, read, sell
from test_backup import annald


class CommandTest(TagCase):
    def test_only_tags_change_and_a_second_run_changes_nothing(self):
        last = sell(self.node, "S-1", 250, tags=["own"])
        before, digest = read(self.node), ask(self.node, "digest")["hash"]
        self.assert_exit(self.tag([RULE], "--dry-run"), 0, "rule 1 (data.u): 250 tagged")
        self.assert_exit(self.tag([RULE]), 1, "no undo", "--yes")
        self.assertEqual(head(self.node), last)
        self.assert_exit(self.tag([RULE], "--yes"), 0, "no undo", "u:*", "Read models", "mirrors")
        self.assertEqual(read(self.node, query=by("u:1")), [[*old[:TAGS], ["own", "u:1"]] for old in before])
        self.assertEqual(ask(self.node, "digest", position=last)["hash"], digest)
        last, again = head(self.node), self.tag([RULE], "-o", "json").json()
        self.assertEqual((again["complete"], again["rules"][0]["already_tagged"], head(self.node)), (True, 250, last))

    def test_the_report_is_that_of_a_restore(self):
        sell(self.node, "S-1", 3)
        for _ in range(12):  # several requests' worth
            sell(self.node, "S-1", 1, user=["x" * 900_000])
        rules = [RULE, {**RULE, "types": ["A", "Misspelled"]}]
        self.backup(self.node)
        _, offline = annald("restore", self.path(), "--tags", self.rules_file(rules), "--dry-run")
        online = self.tag(rules, "--yes")
        self.assert_exit(online, 1, "3 tagged", "12 missed", "--allow-missed", "'Misspelled'")
        self.assertIn(online.out, offline)
        self.assertRaises(RpcError, add_batches, self.node)
        self.assertEqual(read(self.node, query=by("u:1")), [])
        self.assert_exit(self.tag([RULE], "--yes", "--allow-missed"), 0)
        self.assertEqual(len(read(self.node, query=by("u:1"))), 3)

    def test_bad_rules_change_nothing(self):
        self.assert_exit(self.tag([RULE], "--yes"), 1, "no event")
        last = sell(self.node, "S-1", 3)
        for rules, word in [
            (RULE, "array"),
            ([{**RULE, "prefix": "$u:"}], "prefix"),
            ([{**RULE, "prefix": "annal.u:"}], "annal."),
            ([{**RULE, "typs": ["A"]}], "typs"),
            ([{**RULE, "types": [f"Type{number}" for number in range(2000)]}], "16 KiB"),
        ]:
            self.assert_exit(self.tag(rules, "--yes"), 2, word)
        self.assert_exit(self.tag([{**RULE, "field": "data.U"}], "--yes", "--allow-missed"), 1, "no event")
        self.bad(2, "rules file", "tag", "add", self.path("absent"))
        self.assertEqual(head(self.node), last)

    def test_a_group_that_uses_the_prefix_is_named(self):
        sell(self.node, "S-1", 3)
        ask(self.node, "group_put", group="unrelated", query=by("other:1"))
        for definition in {"query": by("u:7")}, {"query": "all", "key": {"tag": "u:"}}:
            ask(self.node, "group_put", group="mails", **definition)
            self.assert_exit(self.tag([RULE], "--dry-run"), 2, "'mails'")
            self.assertRaises(RpcError, add_batches, self.node)
            ask(self.node, "group_delete", group="mails")
        self.assert_exit(self.tag([RULE], "--yes"), 0)

    def test_derived_tags_are_frozen_with_the_feature_level(self):
        """Nodes of different releases must agree on these. Add rows, but change none."""
        rows = [
            (b'{"u": "a\\u00e9\\"\\ud83d\\ude00 "}', ['u:aé"😀 ']),
            (b'\xef\xbb\xbf {"\\u0075": -0, "u": 2}', ["u:-0"]),
            (b'{"u": 123456789012345678901234567890}', ["u:123456789012345678901234567890"]),
            (b'{"u": false}', ["u:false"]),
            (b'{"u": "%s"}' % (b"x" * 253), ["u:" + "x" * 253]),
            (b'{"u": "%s"}' % (b"x" * 254), []),
            *((b'{"u": %s}' % bad, []) for bad in (b"1.0", b"1e2", b"01", b'""', b"null", b"[1]", b"1,", b"1} {")),
            *((b'{"u": "%s"}' % bad, []) for bad in (b"\\ud83d", b"\\u0000", b"\xff")),
        ]
        ask(self.node, "append", stream="S-1", events=[event("A", data) for data, _ in rows])
        add_batches(self.node, allow_missed=True)
        self.assertEqual([(found[DATA], found[TAGS]) for found in read(self.node)], rows)


class AccessTest(TagCase):
    secure = True

    def test_it_needs_all_three_grants_and_is_audited(self):
        sell(self.node, "S-1", 1)
        enough = ["read:*", "erase:*", "operate"]
        for number, grants in enumerate(
            [["read:S-*", *enough[1:]], ["read:*", "erase:S-*", "operate"], enough[:2], enough]
        ):
            self.assertEqual(read(self.node, query=by("u:1")), [])
            secret = ask(self.node, "token_make", token=f"t{number}", grants=grants)["token"]
            url = self.cluster.url().replace(self.cluster.token(), secret)
            self.assert_exit(self.tag([RULE], "--yes", url=url), 0 if grants is enough else 1)
        entries = self.until(lambda: [one for one in latest_audit_entries(self.node) if one[TYPE] == "tag_add"])
        self.assertEqual(json.loads(json.loads(entries[0][DATA])["about"]["rules"]), [RULE])


class MembersTest(TagCase):
    nodes = 3

    def test_an_absent_member_and_one_with_other_tags_are_named(self):
        node = self.cluster.followers()[0]
        node.stop()
        sell(self.node, "S-1", 5)
        position = sell(self.node, "MutantTags-1", 1)
        add_batches(self.node)
        absent = self.until(lambda: "confirmed" in (result := self.tag([RULE], "--timeout", "2s")).err and result)
        self.assert_exit(absent, 3, f"node {node.number}")
        mutant = os.path.join(os.path.dirname(program("annald")), "mutant", "annald")
        with open(node.log, "a", encoding="utf-8") as log:
            process = subprocess.Popen([mutant, "--config", node.conf], stdin=subprocess.DEVNULL, stderr=log)
        self.addCleanup(process.wait)
        self.addCleanup(process.kill)
        self.assertNotIn(position, [found[POSITION] for found in read(node, query=by("u:1"))])
        ask(self.node, "stream_delete", stream="MutantTags-1")
        self.assert_exit(self.tag([RULE], "--yes"), 1, f"node {node.number}", f"different tags at position {position}")
