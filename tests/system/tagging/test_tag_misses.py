"""What happens if an event's tags do not all fit, how misses are logged, and the warnings that concern kept rules."""

import itertools
import json
import re

from annal_rpc import TAGS, event
from tag_case import RULE, ask, encode, read, sell
from test_tag_keep import KeepCase, append, keep, kept, tags_at

ARRAY = {"types": ["A"], "field": "data.v[]", "prefix": "v:"}
STRICT_ARRAY = {"types": ["A"], "field": "data.w[]", "prefix": "w:"}
NOT_FOUND = "which no condition will find"


def order(articles, **more):
    return encode({"u": 1, "v": list(range(articles)), **more})


def optional(rule):
    return {**rule, "optional": True}


def numbered(prefix, count):
    return [f"{prefix}{number}" for number in range(count)]


class PriorityTest(KeepCase):
    def test_an_event_whose_tags_do_not_fit_is_rejected_under_any_rule(self):
        keep(self.node, {**ARRAY, "optional": True}, {**RULE, "optional": True})
        self.assertEqual(tags_at(self.node, append(self.node, order(31))["position"]), [*numbered("v:", 31), "u:1"])
        for articles in 32, 40:
            error = self.rejection("INVALID_ARGUMENT", append, self.node, order(1), order(articles))
            self.assertEqual(error.fields["index"], 1)
        self.assertEqual(len(read(self.node)), 1)

    def test_stored_events_get_single_values_first(self):
        append(self.node, order(40))
        follower = self.follow()
        self.assert_exit(self.tag([ARRAY, RULE], "--yes", "--allow-missed"), 0, "(data.u): 1 tagged")
        self.wait_backed_up(follower)
        for node in self.node, self.restored(follower.directory)[0]:
            self.assertEqual(read(node)[0][TAGS], ["u:1", *numbered("v:", 31)])


class HeldLevelTest(KeepCase):
    settings = ("max-feature-level=21",)

    def test_a_strict_rule_needs_types(self):
        self.rejection("INVALID_ARGUMENT", keep, self.node, {"field": "data.u", "prefix": "u:"})

    def test_strict_rules_come_first_and_arrays_last_in_any_order(self):
        def tags_for(articles, seats):
            return tags_at(self.node, append(self.node, order(articles, w=list(range(seats))))["position"])

        fitting = {"u:": ["u:1"], "v:": numbered("v:", 29), "w:": numbered("w:", 2)}
        for rules in itertools.permutations([optional(RULE), optional(ARRAY), STRICT_ARRAY]):
            ids = keep(self.node, *rules)["ids"]
            self.assertEqual(tags_for(29, 2), [tag for rule in rules for tag in fitting[rule["prefix"]]])
            self.assertEqual(tags_for(40, 2), [*fitting["w:"], "u:1", *fitting["v:"]])
            self.assertEqual(tags_for(40, 32), numbered("w:", 32))
            self.rejection("INVALID_ARGUMENT", tags_for, 1, 33)
            ask(self.node, "tag_stop", ids=ids)


class LogTest(KeepCase):
    secure = True

    def logged(self, words):
        return {int(rule) for rule in re.findall(rf"{words}.* rule=(\d+)", self.node.log_text())}

    def test_every_rule_that_missed_is_named_however_often_another_misses(self):
        keep(self.node, *(optional({**RULE, "field": f"data.{key}.id", "prefix": f"{key}:"}) for key in "uvw"))
        for _ in range(30):
            append(self.node, b'{"u": 1}')
        append(self.node, b'{"u": 1}', b'{"v": 1, "w": 1}')
        self.until(lambda: self.logged(NOT_FOUND) == {1, 2, 3})

    def test_an_event_with_a_tag_of_the_prefix_can_be_found(self):
        keep(self.node, *(optional({**RULE, "field": field}) for field in ("data.u.id", "data.user")))
        ask(self.node, "append", stream="S-1", events=[event("A", b'{"u": 1}', tags=["u:1"])])
        append(self.node, b'{"u": 1, "user": 1}')
        self.until(lambda: self.node.log_text().count("another tag with its prefix") == 2)
        self.assertEqual(self.logged(NOT_FOUND), set())

    def test_a_rejection_names_the_rule_and_the_account(self):
        keep(self.node, {**ARRAY, "optional": True})
        keep(self.node, RULE, strict=True)
        secret = ask(self.node, "token_make", token="billing", grants=["append:*"])["token"]
        url = self.cluster.url().replace(self.cluster.token(), secret)
        self.assert_exit(self.annal("append", "S-1", "--type", "A", "--data", "{}", url=url), 2, "strict tag rule 2")
        self.until(lambda: re.search(r'an append" rule=2 who="token billing" from="?127', self.node.log_text()))
        self.assertEqual(self.rejection("INVALID_ARGUMENT", append, self.node, order(1), b"{}").fields["index"], 1)


class RenameTest(KeepCase):
    def test_the_recipe_for_renaming_a_field_misses_no_event(self):
        old, new = ({**RULE, "field": field, "optional": True} for field in ("data.u", "data.user"))
        sell(self.node, "S-1", 1)
        self.assert_exit(self.tag([RULE], "--keep", "--yes"), 0)
        self.assert_exit(self.tag([old, new], "--keep", "--allow-unseen", "--yes"), 0)
        self.good("tag", "stop", "1", "--yes")
        append(self.node, b'{"u": 1}', b'{"user": 1}')
        self.assertEqual([one[TAGS] for one in read(self.node)], [["u:1"]] * 3)
        self.assertEqual([rule["complete"] for rule in kept(self.node)], [True, True])
        self.assert_exit(self.tag([{**RULE, "field": "data.user"}], "--keep", "--allow-missed", "--yes"), 0)
        self.good("tag", "stop", "2", "3", "--yes")
        self.assertEqual(tags_at(self.node, append(self.node, b'{"user": 1}')["position"]), ["u:1"])
        self.rejection("INVALID_ARGUMENT", append, self.node, b'{"u": 1}')
        self.assertNotIn("missed an event", self.node.log_text())


class WarningsTest(KeepCase):
    def test_an_import_after_a_kept_rule_must_accept_later_timestamps(self):
        line = {"stream": "S-1", "type": "A", "data": {"u": 1}, "created": "2020-01-01T00:00:00Z"}
        self.assert_exit(self.tag([RULE], "--keep", "--yes"), 0, "Import any history first")
        old = self.file(json.dumps(line), "old")
        self.bad(1, "--shift-times", "import", old)
        self.good("import", old, "--shift-times")
        self.assertEqual(read(self.node)[0][TAGS], ["u:1"])
