"""The rules file, options and consumer groups of `annald restore --tags`. tests/model/tags checks the tags."""

import json
import os
import re
import subprocess
from pathlib import Path

from annal_rpc import POSITION, TAGS, event
from case import OwnCase
from cluster import ROOT, program
from limit_case import limit
from stored import files_with
from test_tool import Result, Tool

GUIDE = Path(ROOT, "docs", "guides", "adding-tags.md").read_text(encoding="utf-8")
(RULE,) = json.loads(re.search(r"```json\n(.*?)```", GUIDE, re.DOTALL)[1])


class RestoreTagsTest(Tool, OwnCase):
    nodes = 1

    def setUp(self):
        super().setUp()
        self.node, self.target = self.cluster[1], os.path.join(self.folder(), "data")
        self.sell(7)
        self.sell(8, "SeatRefunded")
        self.back_up()

    def sell(self, customer, kind="SeatSold", **more):
        data = json.dumps({"customer": {"id": customer, "name": f"name of {customer}"}}).encode()
        return self.node.call("append", {"stream": "Sale-1", "events": [event(kind, data, **more)]})["position"]

    def back_up(self):
        self.backup = self.file(self.good("backup", "-").raw, "backup.annal")

    def restore(self, *options):
        command = [program("annald"), "restore", self.backup, "--data", self.target, "--config", self.node.conf]
        return Result(subprocess.run([*command, *options], capture_output=True, check=False))

    def tag(self, rules, *options):
        content = rules if isinstance(rules, bytes) else json.dumps(rules)
        return self.restore("--tags", self.file(content, "rules.json"), *options)

    def assert_rejected(self, result, *words):
        self.assertEqual((result.code, os.path.exists(self.target)), (1, False), result)
        for word in words:
            self.assertIn(word, result.err)

    def replace_node(self):
        self.node.stop()
        self.node.wipe()
        os.rename(self.target, self.node.data)
        self.node.restart()
        self.cluster.wait_writable()

    def test_the_file_can_be_saved_as_windows_does(self):
        text = json.dumps([RULE], indent=2).replace("\n", "\r\n") + "\r\n"
        for encoding in ("utf-8", "utf-8-sig", "utf-16"):
            result = self.tag(text.encode(encoding), "--dry-run")
            self.assertEqual((result.code, ": 2 tagged" in result.out), (0, True), result)

    def test_a_bad_file_is_named_with_its_line(self):
        rule = json.dumps(RULE).encode()
        for content in (b"", b"[]", rule):
            self.assert_rejected(self.tag(content), "rules.json", "array of rules")
        for content in (b"[%s,\n]" % rule, b"[\n// sales\n%s]" % rule, b"[%s]\n[%s]" % (rule, rule), b"[\n" + rule):
            self.assert_rejected(self.tag(content), "rules.json: line 2")
        self.assert_rejected(self.tag(b'["\xfc"]'), "UTF-8")
        self.assert_rejected(self.tag(b'[{"field": "data.a", "field": "data.b"}]'), "rule 1", "twice")
        self.assert_rejected(self.restore("--tags", self.target), "cannot open rules file")

    def test_a_bad_rule_is_named(self):
        paths = ["customer.id", "$.data.id", "database.id", "data.", "data..id", "data.a[0]", "data[][]", 'data."a']
        wrong = {
            "field": [*paths, "", 7, None],
            "prefix": ["$id:", "a\0", "x" * 255, None],
            "types": ["SeatSold", [], [""], [1]],
            "categories": [["Sale-1"]],
            "optional": ["true", 1],
            "type": [["SeatSold"]],
        }
        for key, values in wrong.items():
            for value in values:
                with self.subTest(key=key, value=value):
                    self.assert_rejected(self.tag([RULE, {**RULE, key: value}]), "rules.json: rule 2: ", key)
        for rule in ("data.id", {}, {"field": "data.id"}, {"field": "annal.tags", "prefix": "a:"}):
            self.assert_rejected(self.tag([RULE, rule]), "rules.json: rule 2: ")

    @limit("Tag rules in a restore")
    def test_the_number_of_rules_and_keys_is_limited(self):
        self.sell(9, metadata=b'{"a":' * 8 + b"1" + b"}" * 8)
        self.back_up()
        deep = {"field": "metadata" + ".a" * 8, "prefix": "a:", "optional": True}
        self.assert_rejected(self.tag([deep] * 65), "at most 64")
        self.assert_rejected(self.tag([{**deep, "field": deep["field"] + ".a"}]), "at most 8")
        self.assertEqual(self.tag([deep] * 64).out.count(": 1 tagged"), 64)

    def test_later_history_and_joining_are_rejected(self):
        for options in (["--join"], ["--until", "1"], ["--erasures", "list"], ["--undo", "deletion:*", "--since=1"]):
            self.assert_rejected(self.tag([RULE], *options), "--tags", options[0])
        for option in ("--allow-missed", "--tags"):
            self.assert_rejected(self.restore(option), "--tags FILE")
        self.backup = os.path.dirname(self.backup)
        self.assert_rejected(self.tag([RULE]), "one file")

    def test_a_group_whose_keys_would_change_must_be_deleted(self):
        self.node.call("group_put", {"group": "mails", "query": "all", "key": {"tag": "customer:"}})
        self.node.call("group_put", {"group": "other", "query": [{"types": ["Other"]}], "key": {"tag": "customer:"}})
        self.back_up()
        self.assert_rejected(self.tag([RULE], "--allow-missed"), "group mails is ordered")
        self.node.call("group_delete", {"group": "mails"})
        self.back_up()
        result = self.tag([RULE])
        self.assertEqual((result.code, result.err), (0, ""))

    def test_a_group_keeps_its_progress_and_is_named_if_it_gains_events(self):
        self.node.call("group_put", {"group": "vip", "query": [{"tags": ["customer:7"]}], "key": "none"})
        lease, done = {"group": "vip", "lease": "first"}, self.sell(7, tags=["customer:7"])
        self.node.call("group_fetch", {**lease, "wait_ms": 10000, "timeout_ms": 30000})
        self.node.call("group_ack", {**lease, "positions": [done]})
        pending = self.sell(7, tags=["customer:7"])
        self.back_up()
        self.assert_rejected(self.tag([RULE]), "--accept-warnings")
        self.assertIn(
            "group vip matches more events with the new tags (1), and will deliver up to 0",
            self.tag([RULE], "--accept-warnings").err,
        )
        self.replace_node()
        fetched = self.node.call(
            "group_fetch", {"group": "vip", "lease": "second", "wait_ms": 10000, "timeout_ms": 30000}
        )
        self.assertEqual([each[POSITION] for each in fetched["events"]], [pending])

    def handle(self, group):
        """Acknowledges the next batch, and returns its positions."""
        lease = {"group": group, "lease": self.unique()}
        fetched = self.node.call("group_fetch", {**lease, "wait_ms": 10000, "timeout_ms": 30000})
        positions = [each[POSITION] for each in fetched["events"]]
        self.node.call("group_ack", {**lease, "positions": positions})
        return positions

    def test_the_warning_counts_the_old_events_that_a_group_will_deliver(self):
        self.node.call("group_put", {"group": "vip", "query": [{"tags": ["customer:9"]}], "key": "none"})
        old = self.sell(9)
        self.back_up()
        self.assertIn("will deliver up to 1 of them", self.tag([RULE], "--accept-warnings").err)
        self.replace_node()
        self.assertEqual(self.handle("vip"), [old])

    def test_a_widened_group_must_finish_the_events_that_its_former_query_would_match(self):
        self.node.call("group_put", {"group": "vip", "query": [{"tags": ["customer:7"]}], "key": "none"})
        self.assertEqual([self.sell(7, tags=["customer:7"])], self.handle("vip"))
        self.node.call("group_put", {"group": "vip", "query": "all", "key": "none", "widen": "deliver"})
        self.back_up()
        self.assert_rejected(self.tag([RULE], "--allow-missed"), "group vip was widened")
        self.assertEqual(len(self.handle("vip")), 2)
        self.back_up()
        self.assertEqual(self.tag([RULE]).code, 0)

    def test_an_optional_rule_must_find_a_value_for_each_of_its_types(self):
        self.sell(None, "SeatMoved")
        self.back_up()
        self.assert_rejected(self.tag([{**RULE, "types": ["SeatSold", "SeatMoved"], "optional": True}]), "'SeatMoved'")

    def test_an_erasure_by_a_new_tag_reaches_the_untagged_backup(self):
        self.assertEqual(self.tag([RULE]).code, 0)
        self.replace_node()
        self.good("erase", "--tag", "customer:7", "--yes")
        self.assertEqual([each[TAGS] for each in self.cluster.read_all(self.node)], [[], ["customer:8"]])
        result = self.restore("--erasures", self.file(self.good("erasures", "--export").raw))
        self.assertEqual(result.code, 0, result)
        self.assertEqual([bool(files_with(self.target, b"name of %d" % each)) for each in (7, 8)], [False, True])
