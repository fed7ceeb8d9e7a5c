"""Tag rules that the cluster keeps: `annal tag add --keep`, `tag list` and `tag stop`."""

import concurrent.futures
import contextlib
import json
import os
import pty
import random
import signal
import subprocess
import threading
import uuid

import msgpack
from annal_rpc import DATA, METADATA, POSITION, STREAM, TAGS, TYPE, RpcError, event
from audit import latest_audit_entries
from cluster import program
from grpc_client import Channel, GrpcError
from kurrent_case import Calls, proposed
from limit_case import limit
from tag_case import RULE, SHORT_LOG, TagCase, add_batches, ask, by, encode, head, pad, read, sell
from tag_model import derive_all
from test_backup import annald

OTHER = {"types": ["A"], "field": "data.v[]", "prefix": "v:", "optional": True}
OPTIONAL = {**RULE, "optional": True}


def keep(node, *rules, **more):
    return ask(node, "tag_keep", rules=json.dumps(rules), **more)


def kept(node):
    return ask(node, "tag_list", consistency="linearizable")["rules"]


def append(node, *payloads, kind="A", **more):
    return ask(node, "append", stream="S-1", events=[event(kind, payload) for payload in payloads], **more)


def tags_at(node, position):
    return ask(node, "read_event", position=position, consistency="linearizable")["event"][TAGS]


class KeepCase(TagCase):
    def rejection(self, code, call, *arguments, **more):
        with self.assertRaises(RpcError) as raised:
            call(*arguments, **more)
        self.assertEqual(raised.exception.code, code, raised.exception)
        return raised.exception

    def check_log(self, node):
        """Each event was sent without tags, and has those of the rules before it and the taggings that cover it."""
        log, rules, wanted = read(node, system=True), [], {}
        events = {one[POSITION]: {"type": one[TYPE], "data": one[DATA], "metadata": one[METADATA]} for one in log}
        for record in log:
            if record[STREAM] == "$tag-rules":
                rules = [json.loads(rule[-1]) for rule in msgpack.unpackb(record[DATA])[1]]
            elif record[STREAM] == "$taggings":
                batch = msgpack.unpackb(record[DATA])
                for position in wanted.keys() & range(batch["from"], batch["to"] + 1):
                    added = derive_all(json.loads(batch["rules"]), events[position])
                    wanted[position] += [tag for tag in added if tag not in wanted[position]]
            elif not record[STREAM].startswith("$"):
                wanted[record[POSITION]] = derive_all(rules, events[record[POSITION]])
        self.assertEqual({one[POSITION]: one[TAGS] for one in log if one[POSITION] in wanted}, wanted)
        for tag in {tag for tags in wanted.values() for tag in tags}:
            found = [one[POSITION] for one in read(node, query=by(tag))]
            self.assertEqual(found, [position for position, tags in wanted.items() if tag in tags], tag)

    def add_at_prompt(self, meanwhile, *options):
        """Runs the command at a terminal, and calls `meanwhile` while it asks. Returns the process and the terminal."""
        terminal, other_end = pty.openpty()
        self.addCleanup(os.close, terminal)
        command = [program("annal"), "tag", "add", self.rules_file([RULE]), "--url", self.cluster.url()]
        process = subprocess.Popen([*command, *options], stdin=other_end, stdout=other_end, stderr=other_end)
        os.close(other_end)
        self.addCleanup(process.wait)
        self.addCleanup(process.kill)
        self.read_until(terminal, b"Add these tags")
        meanwhile()
        os.write(terminal, b"yes\n")
        return process, terminal

    def read_until(self, terminal, words):
        said = b""
        while words not in said:
            said += os.read(terminal, 4096)


class CommandTest(KeepCase):
    def test_old_and_new_events_have_their_tags_until_the_rule_is_stopped(self):
        last = sell(self.node, "S-1", 150)
        self.assert_exit(self.tag([RULE], "--keep", "--dry-run"), 0, "150 tagged")
        self.assert_exit(self.tag([RULE], "--keep"), 1, "--yes")
        self.assertEqual((head(self.node), kept(self.node)), (last, []))
        self.assert_exit(self.tag([RULE], "--keep", "--yes"), 0, "keeps the rules")
        listed = {"rules": [{"id": 1, "rule": RULE, "since": last + 1, "strict": True, "complete": True}]}
        self.assertEqual(self.good("tag", "list").json(), listed)
        self.assertIn("data.u", self.good("tag", "list", "-o", "table").out)
        self.assertEqual(tags_at(self.node, sell(self.node, "S-1", 1, tags=["own"])), ["own", "u:1"])
        self.rejection("CONDITION_FAILED", append, self.node, b"1", condition={"fail_if": by("u:1"), "after": last})
        last = head(self.node)
        self.assert_exit(self.tag([dict(reversed(RULE.items()))], "--keep", "--yes"), 0, "151 already tagged")
        self.assertEqual((head(self.node), self.good("tag", "list").json()), (last, listed))
        self.bad(1, "--yes", "tag", "stop", "1")
        self.bad(1, "'2'", "tag", "stop", "1", "2", "--yes")
        self.bad(2, "'u:'", "tag", "stop", "u:", "--yes")
        self.good("tag", "stop", "1", "--yes")
        self.assertEqual(tags_at(self.node, sell(self.node, "S-1", 1)), [])
        self.assertEqual(len(read(self.node, query=by("u:1"))), 151)
        self.assertEqual(keep(self.node, RULE)["ids"], [2])

    def test_names_that_no_event_has_must_be_allowed_unless_the_store_is_empty(self):
        self.assert_exit(self.tag([RULE], "--keep", "--yes"), 0, "no events")
        sell(self.node, "S-1", 1)
        later = [{**RULE, "types": ["A", "B"]}]
        self.assert_exit(self.tag(later, "--keep", "--yes"), 1, "'B'", "--allow-unseen")
        self.assert_exit(self.tag(later, "--keep", "--yes", "--allow-unseen"), 0)
        self.assertEqual(tags_at(self.node, append(self.node, b'{"u": 2}', kind="B")["position"]), ["u:2"])
        self.assert_exit(self.tag([{**RULE, "field": "data.U"}], "--keep", "--yes", "--allow-unseen"), 1, "misses")
        self.assert_exit(self.tag([RULE], "--strict", "--yes"), 2, "--keep")

    def test_an_event_that_comes_during_the_prompt_is_tagged(self):
        sell(self.node, "S-1", 1, tags=["u:1"])
        process, _ = self.add_at_prompt(lambda: sell(self.node, "S-1", 1), "--keep")
        self.assertEqual(process.wait(120), 0)
        self.assertEqual(len(read(self.node, query=by("u:1"))), 2)

    def test_a_miss_during_the_prompt_leaves_the_rules_incomplete(self):
        sell(self.node, "S-1", 1)
        process, terminal = self.add_at_prompt(lambda: append(self.node, b"{}"), "--keep")
        self.read_until(terminal, b"are incomplete")
        self.assertEqual((process.wait(120), kept(self.node)[0]["complete"]), (3, False))
        self.assert_exit(self.tag([RULE], "--keep", "--yes", "--allow-missed"), 0)
        self.assertTrue(kept(self.node)[0]["complete"])

    def test_an_interrupted_command_leaves_the_rules_incomplete(self):
        sell(self.node, "S-1", 5000)
        process, terminal = self.add_at_prompt(lambda: None, "--keep", "--batch", "1")
        self.until(lambda: read(self.node, query=by("u:1")))
        process.send_signal(signal.SIGINT)
        self.read_until(terminal, b"are incomplete")
        self.assertEqual((process.wait(120), kept(self.node)[0]["complete"]), (-signal.SIGINT, False))

    def test_a_one_time_run_that_an_erasure_stops_gives_advice_that_succeeds(self):
        last = sell(self.node, "S-1", 150)
        process, terminal = self.add_at_prompt(
            lambda: ask(self.node, "erase", positions=[last], replacement=b'{"u": 2}')
        )
        self.read_until(terminal, b"finish with --allow-missed")
        self.assertEqual(process.wait(120), 3)
        self.assert_exit(self.tag([RULE], "--yes", "--allow-missed"), 0)
        self.assertEqual(len(read(self.node, query=by("u:1"))), 149)

    def test_a_rule_that_was_stopped_meanwhile_cannot_be_marked_complete(self):
        first = keep(self.node, RULE)
        ask(self.node, "tag_stop", ids=first["ids"])
        self.rejection("INVALID_ARGUMENT", keep, self.node, RULE, complete=True)
        keep(self.node, RULE)
        self.rejection("INVALID_ARGUMENT", keep, self.node, RULE, complete=True, until=first["log_position"])
        self.assertEqual(ask(self.node, "tag_stop", ids=first["ids"])["rules"], kept(self.node))
        self.rejection("INVALID_ARGUMENT", ask, self.node, "tag_stop", ids=[3])

    def test_a_group_with_the_prefix_is_an_obstacle_only_to_a_backfill(self):
        sell(self.node, "S-1", 1, user=2, tags=["u:2"])
        ask(self.node, "group_put", group="mails", query=by("u:1"))
        self.assert_exit(self.tag([{**RULE, "prefix": "u"}], "--keep", "--yes"), 2, "'mails'")
        self.assert_exit(self.tag([RULE], "--keep", "--yes"), 0)
        sell(self.node, "S-1", 2)
        self.assertEqual(len(ask(self.node, "group_fetch", group="mails", lease="worker", wait_ms=10000)["events"]), 2)

    def test_a_group_is_no_obstacle_to_the_other_rules_of_a_file(self):
        ask(self.node, "append", stream="S-1", events=[event("A", encode({"u": 2, "v": [1]}), tags=["u:2"])])
        ask(self.node, "group_put", group="mails", query=by("u:2"))
        self.assert_exit(self.tag([RULE, OTHER], "--yes"), 0)
        self.assertEqual(read(self.node)[0][TAGS], ["u:2", "v:1"])
        append(self.node, encode({"u": 2, "v": [1]}))
        self.assert_exit(self.tag([OTHER, RULE], "--yes"), 2, "'mails'")

    def test_misses_and_erased_events_do_not_make_a_group_an_obstacle(self):
        append(self.node, b"{}", b"{}")
        sell(self.node, "S-2", 1, user=2, tags=["u:2"])
        ask(self.node, "erase", stream="S-1", versions=[1])
        ask(self.node, "group_put", group="mails", query=by("u:1"))
        self.assert_exit(self.tag([RULE], "--keep", "--allow-missed", "--yes"), 0)
        self.assertEqual([one["complete"] for one in kept(self.node)], [True])


class AppendTest(KeepCase):
    def test_a_miss_of_an_optional_rule_is_stored_counted_and_logged(self):
        keep(self.node, OPTIONAL, OTHER)
        for misshapen in b'{"u": []}', b'{"u": 12.0}':
            self.rejection("INVALID_ARGUMENT", append, self.node, misshapen)
        position = append(self.node, b'{"u": 1}', b"not JSON")["position"]
        self.assertEqual((tags_at(self.node, position), ask(self.node, "stats")["tag_misses"]), ([], 1))
        self.until(lambda: f"position={position} rule=1" in self.node.log_text())
        self.assert_exit(self.tag([RULE], "--keep", "--dry-run"), 1, f"position {position}")

    def test_a_strict_rule_rejects_last(self):
        small, large = ([event("A", b"x" * size)] for size in (1, 100_000))
        erased = [event("A", encode({"u": 1}))]
        for events in small, large, erased:
            position = ask(self.node, "append", stream="S-1", events=events)["position"]
        ask(self.node, "erase", positions=[position])
        self.assert_exit(self.tag([RULE], "--keep", "--yes", "--allow-missed", "--allow-unseen"), 0, "warning: erased")
        last = head(self.node)
        for events in small, large, erased:
            self.assertTrue(ask(self.node, "append", stream="S-1", events=events)["duplicate"])
        self.rejection("WRONG_EXPECTED_VERSION", append, self.node, b"{}", expected_version=0)
        error = self.rejection("INVALID_ARGUMENT", append, self.node, b'{"u": 1}', b"{}")
        self.assertEqual(error.fields["argument"], "events")
        self.assertRegex(str(error), r"event 1 .*data\.u")
        self.assertEqual((head(self.node), ask(self.node, "stats")["tag_misses"]), (last, 0))
        self.assert_exit(self.tag([RULE], "--keep", "--yes", "--allow-missed", "--allow-unseen"), 0)
        keep(self.node, RULE, strict=False)
        self.rejection("INVALID_ARGUMENT", append, self.node, b"{}")

    def test_a_rule_without_types_is_strict_except_for_timers_and_links(self):
        rule = {"field": "data.u", "prefix": "u:"}
        append(self.node, b'{"u": 1}', b"{}")
        self.assert_exit(self.tag([rule], "--keep", "--yes", "--allow-missed"), 1, "list the types")
        keep(self.node, rule)
        self.rejection("INVALID_ARGUMENT", append, self.node, b"{}", kind="B")
        for kind in "annal.TimerDue", "$>":
            self.assertEqual(tags_at(self.node, append(self.node, b"{}", kind=kind)["position"]), [])
        keep(self.node, {"types": ["annal.TimerDue"], "field": "metadata.tenant", "prefix": "t:"})
        self.assertEqual(tags_at(self.node, append(self.node, b"{}", kind="annal.TimerDue")["position"]), [])

    def test_events_with_old_timestamps_and_a_checkpoint(self):
        keep(self.node, RULE, {"types": ["A"], "field": "metadata.original_created", "prefix": "t:"})
        checkpoint = {"consumer": "importer", "position": 1}
        append(self.node, *(encode({"u": user}) for user in range(50)), created=1000, checkpoint=checkpoint)
        self.assertEqual([one[TAGS] for one in read(self.node)], [[f"u:{user}", "t:1000"] for user in range(50)])
        self.check_log(self.node)
        self.stop_and_verify(self.node)

    def test_deep_huge_and_invalid_payloads_are_missed_or_tagged(self):
        keep(self.node, OPTIONAL, OTHER, {"types": ["A"], "field": "annal.tags"})
        big = 2 * 2**20 - 20
        rows = [
            (b"[" * big, []),
            (b'{"u":' * (big // 5), []),
            (b'{"a": "%s", "u": 1}' % (b"\\n" * (big // 2)), ["u:1"]),
            (random.Random(1).randbytes(big), []),
        ]
        for payload, tags in rows:
            self.assertEqual(tags_at(self.node, append(self.node, payload)["position"]), tags)
        self.assertEqual(ask(self.node, "stats")["tag_misses"], 3)
        for payload in b'{"u": "%s"}' % (b"x" * big), encode({"u": 1, "v": list(range(100_000))}):
            self.rejection("INVALID_ARGUMENT", append, self.node, payload)

    @limit("Kept tag rules")
    def test_the_number_and_size_of_rules(self):
        def rules(count, kind, prefix="p"):
            return [{**RULE, "types": [kind], "prefix": f"{prefix}{number}:"} for number in range(count)]

        keep(self.node, *rules(8, "T0"))
        self.rejection("INVALID_ARGUMENT", keep, self.node, *rules(9, "T0"))
        self.rejection("INVALID_ARGUMENT", keep, self.node, {"field": "data.u", "prefix": "all:", "optional": True})
        long = [rule for kind in range(1, 8) for rule in rules(8, f"T{kind}", "p" * 250)]
        keep(self.node, *long[:28])
        self.rejection("INVALID_ARGUMENT", keep, self.node, *long[28:])
        ask(self.node, "tag_stop", ids=list(range(9, 37)))
        keep(self.node, *(rule for kind in range(1, 8) for rule in rules(8, f"T{kind}")))
        self.rejection("INVALID_ARGUMENT", keep, self.node, RULE)
        self.good("tag", "stop", *(str(rule["id"]) for rule in kept(self.node)), "--yes")
        self.assertEqual(kept(self.node), [])

    @limit("Append under kept tag rules")
    def test_the_size_and_work_of_an_append(self):
        keep(self.node, {**OTHER, "prefix": "v" * 250})
        payload = encode({"v": list(range(32))})
        append(self.node, *[payload] * 1000)
        self.assertEqual(self.rejection("TOO_LARGE", append, self.node, *[payload] * 1200).fields["limit"], 9 * 2**20)
        append(self.node, b'{"v":[%s1]}' % (b"1," * 600_000))
        error = self.rejection("TOO_LARGE", append, self.node, b'{"v":[%s1]}' % (b"1," * 650_000))
        self.assertEqual(error.fields["limit"], 80 * 2**20)

    def test_an_interrupted_import_resumes(self):
        keep(self.node, RULE, strict=True)
        lines = [{"stream": "S-1", "version": n + 1, "type": "A", "data": {"u": n}, "tags": ["own"]} for n in range(4)]
        lines = [json.dumps({**line, "id": str(uuid.uuid4())}) + "\n" for line in lines]
        self.good("import", self.file("".join(lines[:2]), "part.ndjson"))
        self.good("import", self.file("".join(lines), "all.ndjson"))
        self.assertEqual([one[TAGS] for one in read(self.node)], [["own", f"u:{n}"] for n in range(4)])

    def test_a_repeated_import_accepts_only_additional_tags_of_kept_rules(self):
        line = {"stream": "S-1", "type": "A", "data": {"u": 1}, "id": str(uuid.uuid4())}
        self.good("import", self.file(json.dumps({**line, "tags": ["own"]}) + "\n", "tagged.ndjson"))
        untagged = self.file(json.dumps(line) + "\n", "untagged.ndjson")
        self.bad(1, "different content", "import", untagged)
        keep(self.node, RULE, {"field": "annal.tags"}, {**RULE, "types": ["B"], "prefix": "o"})
        self.bad(1, "different content", "import", untagged)
        listed = {**line, "id": str(uuid.uuid4()), "metadata": {"annal.tags": ["seat:1"]}}
        for _ in range(2):
            self.good("import", self.file(json.dumps(listed) + "\n", "listed.ndjson"))
        self.assertEqual(len(read(self.node, query=by("seat:1"))), 1)


class OtherWritersTest(Calls, KeepCase):
    def test_kurrentdb_clients_get_tags_and_can_reuse_ids_under_a_strict_rule(self):
        self.grpc = self.enterContext(contextlib.closing(Channel(self.node.address)))
        keep(self.node, {**RULE, "types": ["A", "lookup"]}, strict=True)
        sale = proposed(b'{"u": 1}', "A")
        for stream in "S-1", "S-2", "S-2":
            _, position = self.written(stream, [sale], "no_stream")
            self.assertIn("u:1", tags_at(self.node, position))
        self.assertEqual(len(read(self.node, query=by("u:1"))), 2)
        with self.assertRaisesRegex(GrpcError, r"data\.u") as raised:
            self.write("S-3", [proposed(b"{}", "A")])
        self.assertEqual(raised.exception.status, "INVALID_ARGUMENT")

    def test_a_rejected_output_leaves_the_event_with_its_worker(self):
        keep(self.node, RULE, strict=True)
        position = append(self.node, b"{}", kind="Due")["position"]
        ask(self.node, "group_put", group="timers", query=[{"types": ["Due"]}], delay_ms=1)
        lease = {"group": "timers", "lease": "worker"}
        self.assertEqual(len(ask(self.node, "group_fetch", **lease, wait_ms=10000)["events"]), 1)
        ack = {**lease, "positions": [position]}
        self.rejection("INVALID_ARGUMENT", append, self.node, b"{}", ack=ack)
        self.assertEqual(ask(self.node, "group_get", group="timers")["leased"], 1)
        self.assertEqual(tags_at(self.node, append(self.node, b'{"u": 1}', ack=ack)["position"]), ["u:1"])
        self.assertEqual(ask(self.node, "group_get", group="timers")["leased"], 0)

    def test_system_records_get_no_tags_and_are_not_missed(self):
        keep(self.node, {"field": "data.u", "prefix": "u:", "optional": True})
        sell(self.node, "S-1", 1)
        ask(self.node, "snapshot_put", stream="S-1", version=1, data=b'{"u": 1}')
        ask(self.node, "metadata_put", stream="S-1", data=b'{"u": 1}')
        ask(self.node, "checkpoint_put", consumer="reader", position=1)
        ask(self.node, "stream_tombstone", stream="S-2", unwritten=True)
        self.assertEqual([one[STREAM] for one in read(self.node, system=True) if "u:1" in one[TAGS]], ["S-1"])
        self.assertEqual(ask(self.node, "stats")["tag_misses"], 0)


class RestoreTest(KeepCase):
    def test_a_restore_has_the_rules_and_tags_of_its_point(self):
        sell(self.node, "S-1", 2)
        follower = self.follow()
        before = head(self.node)
        self.assert_exit(self.tag([RULE], "--keep", "--yes"), 0)
        during = sell(self.node, "S-1", 1)
        self.wait_backed_up(follower)
        keep(self.node, OTHER)
        ask(self.node, "tag_stop", ids=[1])
        append(self.node, encode({"u": 1, "v": [2]}))
        self.wait_backed_up(follower)
        for position, ids, tags in (before, [], []), (during, [1], ["u:1"]), (head(self.node), [2], ["v:2"]):
            node, _ = self.restored(follower.directory, "--until", str(position))
            self.assertEqual([rule["id"] for rule in kept(node)], ids)
            self.assertEqual(tags_at(node, append(node, encode({"u": 1, "v": [2]}))["position"]), tags)
            self.check_log(node)
        code, said = annald("restore", follower.directory, "--until", str(before), "--data", self.path("early"))
        self.assertEqual((code, os.path.exists(self.path("early"))), (1, False))
        for words in "tags were added", "erased since", "--keep", "--accept-warnings":
            self.assertIn(words, said)

    def test_an_undo_keeps_the_rules_and_asks_for_a_run(self):
        sell(self.node, "S-1", 2)
        follower = self.follow()
        ask(self.node, "stream_truncate", stream="S-1", before=2)
        keep(self.node, RULE)
        self.wait_backed_up(follower)
        code, said = annald(
            "restore", follower.directory, "--undo", "truncation:S-1", "--since", "3", "--data", self.path("undone")
        )
        self.assertEqual((code, "--keep" in said), (1, True), said)
        node, _ = self.restored(follower.directory, "--undo", "truncation:S-1", "--since", "3")
        sell(node, "S-1", 1)
        self.assert_exit(self.tag([RULE], "--keep", "--yes", url=self.other.url()), 0, "2 tagged, 1 already")
        self.assertEqual(len(read(node, query=by("u:1"))), 3)


class AccessTest(KeepCase):
    secure = True

    def test_changes_need_the_grants_of_a_tagging_and_are_audited(self):
        secret = ask(self.node, "token_make", token="narrow", grants=["read:S-*", "erase:*", "operate"])["token"]
        url = self.cluster.url().replace(self.cluster.token(), secret)
        self.assert_exit(self.tag([RULE], "--keep", "--yes", url=url), 1, "read")
        keep(self.node, RULE, strict=True)
        self.assert_exit(self.annal("tag", "list", url=url), 0, "data.u")
        self.assert_exit(self.annal("tag", "stop", "1", "--yes", url=url), 1, "read")
        ask(self.node, "tag_stop", ids=[1])

        def audited(method, key):
            entries = [json.loads(one[DATA]) for one in latest_audit_entries(self.node) if one[TYPE] == method]
            return [entry["about"][key] for entry in entries if key in entry.get("about", {})]

        self.until(lambda: audited("tag_keep", "strict") == [True] and [1] in audited("tag_stop", "ids"))


class ClusterTest(KeepCase):
    nodes = 3
    settings = SHORT_LOG

    def lead(self, node):
        self.until(
            lambda: self.annal("cluster", "transfer", str(node.number)).code == 0 or self.cluster.leader() is node
        )

    def test_a_strict_connection_to_a_follower_does_not_make_a_rule_strict(self):
        with self.cluster.followers()[0].connect() as connection:
            connection.call("hello", {"strict": True})
            for params, is_strict in ({}, False), ({"strict": True}, True), ({"strict": False}, True):
                (rule,) = connection.call("tag_keep", {"rules": json.dumps([OPTIONAL]), **params})["rules"]
                self.assertEqual(rule["strict"], is_strict)
            self.rejection("INVALID_ARGUMENT", connection.call, "tag_keep", {"rules": json.dumps([RULE]), "strict": 1})

    def test_concurrent_changes_are_all_kept(self):
        with self.node.connect() as connection:
            files = {f"T{n}": json.dumps([{**RULE, "types": [f"T{n}"]}]) for n in range(20)}
            calls = {kind: connection.begin("tag_keep", {"rules": file}) for kind, file in files.items()}
            accepted = []
            for kind, call in calls.items():
                try:
                    call.wait()
                    accepted.append(kind)
                except RpcError as error:
                    self.assertEqual(error.code, "OVERLOADED")
        self.assertEqual([rule["rule"]["types"][0] for rule in kept(self.node)], accepted)

    def test_a_replaced_leader_rejects_nothing_because_of_its_outdated_rules(self):
        former, other = self.cluster.leader(), self.cluster.followers()[0]
        with former.connect() as stale:
            stale.call("ping", {})
            former.pause()
            self.addCleanup(former.resume)
            stale.begin("ping", {})  # so that the node reads this connection before it learns of the election
            self.cluster.wait_writable(other)
            ids = keep(other, RULE, OTHER)["ids"]
            calls = [
                stale.begin("tag_keep", {"rules": json.dumps([RULE]), "complete": True}),
                stale.begin("tag_stop", {"ids": ids[1:]}),
            ]
            former.resume()
            for call in calls:
                try:
                    self.assertEqual(len(call.wait(70)["ids"]), 1)
                except RpcError as error:
                    self.assertIn(error.code, ("NO_LEADER", "OVERLOADED", "TIMEOUT"))

    def test_nodes_that_restart_or_catch_up_apply_the_rules_beside_writers(self):
        late, restarted = self.cluster.followers()
        is_done = threading.Event()

        def write():
            draw = random.Random(1)
            while not is_done.wait(0.02):
                payload = encode({"u": draw.randrange(5), "v": [draw.randrange(3)]})
                events = [event("A", payload)]
                ask(lambda: draw.choice(list(self.cluster.nodes.values())), "append", stream="S-1", events=events)

        sell(self.node, "S-1", 20)
        with concurrent.futures.ThreadPoolExecutor(1) as pool:
            writer = pool.submit(write)
            try:
                self.assert_exit(self.tag([RULE], "--keep", "--yes"), 0)
                self.assertTrue(all(one[TAGS] for one in read(self.node)))
                late.stop()
                keep(self.node, OTHER)
                add_batches(self.node, rule=OTHER)
                ask(self.node, "tag_stop", ids=[1])
                pad(self.node, 150)
                late.restart()
                self.assertEqual([rule["id"] for rule in kept(late)], [2])
                restarted.stop()
                restarted.restart()
            finally:
                is_done.set()
            writer.result()
        self.assertIn("catch-up finished", late.log_text())
        for node in late, restarted:
            self.lead(node)
            self.assertEqual(tags_at(node, append(node, encode({"u": 1, "v": [7]}))["position"]), ["v:7"])
        for node in self.cluster.nodes.values():
            self.check_log(node)
