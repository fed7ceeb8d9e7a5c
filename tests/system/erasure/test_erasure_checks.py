"""An erasure is complete, or it is rejected before it changes anything."""

import json
import pathlib
from typing import Any

from annal_rpc import DATA, METADATA, POSITION, TAGS, RpcError, event, new_id
from http_client import Http
from stored import files_with
from tag_case import TagCase, add_batches, ask, by, encode, head, read

EMAIL = "anna@example.org"
EMAIL_RULE = {"types": ["A"], "field": "data.email", "prefix": "email:"}


def masking(*paths: str, **more: Any) -> dict[str, Any]:
    return {"fields": ["mask"], "replacement": encode(dict.fromkeys(paths)), **more}


class CheckCase(TagCase):
    def add(self, data: Any, kind: str = "A", stream: str = "S-1", count: int = 1, **more: Any) -> int:
        events = [event(kind, encode(data), **more) for _ in range(count)]
        return int(ask(self.node, "append", stream=stream, events=events)["position"])

    def erase(self, **params: Any) -> Any:
        return ask(self.node, "erase", timeout_ms=60000, **params)

    def keep(self, *rules: Any) -> None:
        ask(self.node, "tag_keep", rules=json.dumps(rules))

    def assert_needs(self, option: str, **params: Any) -> str:
        """Returns the message of the rejection, which a dry run must foresee."""
        before = head(self.node)
        with self.assertRaises(RpcError) as raised:
            self.erase(**params)
        error = raised.exception.fields
        self.assertEqual((error["code"], error["argument"], head(self.node)), ("INVALID_ARGUMENT", option, before))
        self.assertEqual(self.erase(**params, dry_run=True)["remains"]["rejection"], error["message"])
        self.assertIn(option, error["message"])
        return str(error["message"])


class RequestTest(CheckCase):
    def test_one_request_over_http_erases_everything(self) -> None:
        until = self.add({"name": "Anna"}, count=9000)
        http = Http(self.node)
        self.addCleanup(http.close)
        done = http.call("erase", {"query": [{"streams": ["S-1"]}], "until": until, "timeout_ms": 60000})
        self.assertEqual((done["events"], done["erasure"], done["erasures"], done["next"]), (9000, 3, [1, 2, 3], None))
        self.assertEqual({one[DATA] for one in read(self.node)}, {b""})

    def test_a_retry_writes_only_the_missing_records(self) -> None:
        until = self.add({}, count=9000, tags=["t"])
        request = {"query": by("t"), "id": new_id()}
        self.erase(**request, until=until - 9000 + 4096)  # what an interrupted attempt leaves
        done = self.erase(**request, until=until)
        self.assertEqual((done["events"], done["erasures"], done.get("duplicate")), (9000, [1, 2, 3], None))
        self.assertEqual(self.erase(**request, until=until), done | {"duplicate": True})
        self.assertEqual(read(self.node, query=by("t")), [])

    def test_a_problem_after_the_first_record_erases_nothing(self) -> None:
        self.add({"name": "Anna"}, count=5000, tags=["t"])
        until = self.add({"buyer": "Anna"}, tags=["t"])
        self.assert_needs("allow_absent", **masking("data.name", query=by("t"), until=until))

    def test_a_path_must_be_in_all_events_of_a_type_or_in_none(self) -> None:
        old, new = self.add({"buyer": "Anna"}), self.add({"customer": "Anna"})
        other = self.add({"customer": "Anna", "to": {"ip": 1}, "items": [{"note": 1}]}, "B")
        empty = self.add({"customer": None, "to": None, "items": []}, "B")
        login = self.add({"device": 1}, "C")
        message = self.assert_needs("allow_absent", **masking("data.customer", positions=[old, new]))
        self.assertIn("'data.customer' is absent from some events of the type 'A'", message)
        self.assert_needs("allow_absent", **masking("data.customer", positions=[old, other]))
        message = self.assert_needs("allow_absent", **masking("data.buyer", "data.nmae", positions=[old]))
        self.assertIn("data.nmae", message)
        self.erase(**masking("data.customer", "data.to.ip", "data.items[].note", positions=[new, other, empty, login]))
        self.erase(**masking("data.customer", "data.buyer", positions=[old, new], allow_absent=True))
        self.assertNotIn("Anna", repr(read(self.node)))

    def test_a_key_that_was_renamed_with_its_type_is_not_missed(self) -> None:
        old = self.add({"name": "Anna", "city": "Bonn"}, "Registered")
        new = self.add({"full_name": "Anna", "city": "Bonn", "shop": "Bonn"}, "RegisteredV2")
        for path, missed in ("data.full_name", old), ("data.name", new):
            message = self.assert_needs("allow_absent", **masking(path, positions=[old, new]))
            self.assertIn(f"position {missed}", message)
            self.assertNotIn("Anna", message)
        self.erase(**masking("data.name", "data.full_name", "data.city", positions=[old, new]))
        self.assertNotIn("Anna", repr(read(self.node)))

    def test_a_copy_in_the_same_event_or_beside_a_null_is_not_missed(self) -> None:
        both = self.add({"name": "Anna Berg", "full_name": "Anna Berg"}, "Both")
        self.assert_needs("allow_absent", **masking("data.name", positions=[both]))
        self.erase(**masking("data.name", "data.full_name", positions=[both]))
        actor = self.add({"email": EMAIL}, "Actor", metadata=encode({"user": EMAIL}))
        for path in "data.email", "metadata.user":
            self.assert_needs("allow_absent", **masking(path, positions=[actor]))
        self.erase(**masking("data.by", positions=[self.add({"by": "creditCard", "creditCard": {}}, "Paid")]))
        old, new = self.add({"name": "Anna", "customer": None}), self.add({"customer": {"name": "Anna"}})
        self.assert_needs("allow_absent", **masking("data.customer.name", positions=[old, new]))

    def test_the_id_of_another_erasure_is_rejected(self) -> None:
        first, second, id = self.add({"name": "Anna"}), self.add({"name": "Anna"}), new_id()
        self.erase(positions=[first], id=id)
        for other in (
            masking("data.name", positions=[first]),
            {"positions": [second]},
            {"query": [{"streams": ["S-2"]}], "until": second},
        ):
            with self.assertRaises(RpcError) as raised:
                self.erase(**other, id=id)
            self.assertEqual(raised.exception.code, "EVENT_ID_CONFLICT")

    def test_an_object_counts_as_renamed_only_if_another_event_has_all_its_strings(self) -> None:
        customer = {"id": "cust-42", "name": "Anna Meier"}
        refers, before = self.add({"customerId": "cust-42"}, "Shipped"), self.add({"buyer": customer}, "Old")
        placed = self.add({"customer": customer}, "Placed")
        refers_later, after = self.add({"for": "cust-42"}, "Paid"), self.add(customer | {"total": 3}, "Flat")
        for missed in before, after:
            request = masking("data.customer", positions=[refers, placed, refers_later, missed])
            self.assertIn(f"position {missed} ", self.assert_needs("allow_absent", **request))
        self.erase(**masking("data.customer", positions=[refers, placed, refers_later]))

    def test_a_rejection_names_every_problem_and_the_clients_that_cannot_solve_it(self) -> None:
        request = masking("data.name", "data.nmae", positions=[self.add({"name": "Anna"}, tags=["to:anna"])])
        message = self.assert_needs("allow_absent", **request)
        self.assertIn("allow_tag_copies", message)
        self.assertIn("allow_tag_copies", message[:500])  # libannal keeps no more
        self.assertIn("release 1.3", message)
        self.assertNotIn("release 1.3", self.assert_needs("allow_absent", **request, allow_absent=False))


class SnapshotTest(CheckCase):
    def truncated(self, stream: str) -> int:
        self.add({"name": "Anna"}, stream=stream, count=2, tags=[f"early:{stream}"])
        last = self.add({"name": "Anna"}, stream=stream, tags=[f"late:{stream}"])
        ask(self.node, "snapshot_put", stream=stream, version=3, data=b"300")
        ask(self.node, "stream_truncate", stream=stream, before=3)
        return last

    def snapshot(self, stream: str) -> Any:
        return ask(self.node, "load", stream=stream)["snapshot"]

    def test_a_state_is_lost_only_if_it_is_selected_or_given_up(self) -> None:
        last = self.truncated("S-1")
        whole = {"query": [{"streams": ["S-1"]}], "until": head(self.node)}
        for request in {"positions": [last]}, masking("data.name", **whole), whole | {"until": last - 2}:
            self.assertIn("'S-1'", self.assert_needs("allow_state_loss", **request))
        self.erase(positions=[last], keep_snapshots=True)
        self.assertEqual(self.snapshot("S-1")["data"], b"300")
        self.erase(**whole)
        self.erase(positions=[self.truncated("S-2")], allow_state_loss=True)
        self.erase(query=by("early:S-3"), until=self.truncated("S-3"))
        self.assertEqual([self.snapshot(f"S-{number}") for number in (1, 2, 3)], [None] * 3)

    def test_keeping_snapshots_is_advised_only_after_those_of_other_streams_are_erased(self) -> None:
        person = self.add({"name": "Anna"}, stream="Person-7")
        ask(self.node, "snapshot_put", stream="Person-7", version=1, data=b"Anna")
        request = masking("data.name", positions=[person, self.truncated("Wallet-7")])
        self.assertIn("'Person-7'", self.assert_needs("allow_state_loss", **request))
        self.erase(**request | {"positions": [person]})
        self.assertNotIn("'Person-7'", self.assert_needs("allow_state_loss", **request))
        self.erase(**request, keep_snapshots=True)
        self.assertEqual((self.snapshot("Person-7"), self.snapshot("Wallet-7")["data"]), (None, b"300"))

    def test_a_stream_that_can_be_undeleted_keeps_its_state(self) -> None:
        deleted, tombstoned = self.truncated("S-1"), self.truncated("S-2")
        ask(self.node, "stream_delete", stream="S-1")
        ask(self.node, "stream_tombstone", stream="S-2")
        self.assert_needs("allow_state_loss", **masking("data.name", positions=[deleted]))
        self.erase(**masking("data.name", positions=[tombstoned]))
        self.erase(query=[{"streams": ["S-1"]}], until=head(self.node))

    def test_an_older_snapshot_is_a_state_only_if_it_has_the_type_of_the_latest(self) -> None:
        self.truncated("S-1")
        for version, kind in (4, ""), (5, "v2"):
            request = {"positions": [self.add({})]}
            ask(self.node, "snapshot_put", stream="S-1", version=version, type=kind, data=b"400")
            if kind:
                self.assert_needs("allow_state_loss", **request)
            else:
                self.erase(**request)

    def test_a_snapshot_from_before_an_erasure_is_rejected(self) -> None:
        first, put = self.add({"name": "Anna"}), {"stream": "S-1", "version": 1, "data": b"Anna"}
        ask(self.node, "snapshot_put", **put, head=first)
        erased = self.erase(positions=[first])["position"]
        with self.assertRaises(RpcError) as raised:
            ask(self.node, "snapshot_put", **put, head=erased - 1)
        self.assertEqual((raised.exception.code, self.snapshot("S-1")), ("CONDITION_FAILED", None))
        with self.assertRaises(RpcError) as raised:
            ask(self.node, "snapshot_put", **put | {"version": 2}, head=erased - 1)
        self.assertEqual([one["stream"] for one in raised.exception.fields["violations"]], ["S-1"])
        ask(self.node, "snapshot_put", **put | {"data": b"clean"}, head=erased)
        self.assertEqual(self.snapshot("S-1")["data"], b"clean")

    def test_erasures_in_other_streams_reject_no_snapshot(self) -> None:
        put = {"stream": "Wallet-1", "version": 1, "data": b"300", "head": self.add({}, stream="Wallet-1")}
        last = self.add({}, count=40)
        with self.node.connect() as eraser, self.node.connect() as writer:
            erasing = [eraser.begin("erase", {"positions": [last - number]}) for number in range(40)]
            for one in erasing:
                writer.call("snapshot_put", put)
                one.wait(60)
        ask(self.node, "snapshot_put", **put)

    def test_a_restarted_node_rejects_a_snapshot_from_before_an_erasure(self) -> None:
        first, put = self.add({"name": "Anna"}), {"stream": "S-1", "version": 1, "data": b"Anna"}
        erased = self.erase(positions=[first])["position"]
        self.node.kill()
        self.node.restart()
        self.erase(positions=[self.add({}, stream="S-2")])
        with self.assertRaises(RpcError) as raised:
            ask(self.node, "snapshot_put", **put, head=first)
        self.assertEqual(raised.exception.code, "CONDITION_FAILED")
        ask(self.node, "snapshot_put", **put, head=erased)

    def test_a_snapshot_that_races_with_an_erasure_is_rejected_or_erased(self) -> None:
        with self.node.connect() as eraser, self.node.connect() as writer:
            for number in range(20):
                stream = f"S-{number}"
                until = self.add({"name": "Anna"}, stream=stream, count=600)
                erasing = eraser.begin("erase", {"query": [{"streams": [stream]}], "until": until})
                try:
                    writer.call("snapshot_put", {"stream": stream, "version": 1, "data": b"Anna", "head": until})
                except RpcError as error:
                    self.assertEqual(error.code, "CONDITION_FAILED")
                erasing.wait(60)
                self.assertIsNone(self.snapshot(stream))

    def test_no_snapshot_is_accepted_and_then_taken_by_a_later_record_of_an_erasure(self) -> None:
        for _ in range(10):
            self.add({"name": "Anna"}, stream="W-0", count=8000)
        until = self.add({"name": "Anna"}, stream="W-1")
        with self.node.connect() as eraser, self.node.connect() as writer:
            erasing = eraser.begin("erase", {"query": [{"categories": ["W"]}], "until": until, "timeout_ms": 60000})
            while (seen := writer.call("ping")["head"]) == until:
                pass
            try:
                writer.call("snapshot_put", {"stream": "W-1", "version": 1, "data": b"{}", "head": seen})
            except RpcError as error:
                self.assertEqual(error.code, "CONDITION_FAILED")
            else:
                erasing.wait(60)
                self.assertIsNotNone(self.snapshot("W-1"))


class TagCopyTest(CheckCase):
    settings = ("disk-free-bytes=1M",)

    def assert_indexed(self, node: Any, wanted: dict[int, list[str]], *gone: str) -> None:
        exists = [{"stream": "S-1", "expected_version": "stream_exists"}]
        self.assertEqual({one[POSITION]: one[TAGS] for one in read(node)}, wanted)
        for tag in {*gone, *(tag for tags in wanted.values() for tag in tags)}:
            positions = [position for position, tags in wanted.items() if tag in tags]
            self.assertEqual([one[POSITION] for one in read(node, query=by(tag))], positions, tag)
            self.assertEqual(ask(node, "count", query=by(tag))["count"], len(positions), tag)
            try:
                ask(node, "append", checks=exists, condition={"fail_if": by(tag)})
                self.assertEqual(positions, [], tag)
            except RpcError as error:
                self.assertEqual((error.code, error.fields.get("position")), ("CONDITION_FAILED", positions[0]), tag)

    def last_tags(self) -> list[str]:
        last = read(self.node)[-1]
        return [*last[TAGS], *json.loads(last[METADATA] or b"{}").get("annal.tags", [])]

    def test_derived_tags_go_with_their_value_from_every_copy(self) -> None:
        city = {**EMAIL_RULE, "field": "data.city", "prefix": "city:"}
        people = [{**EMAIL_RULE, "field": f"data.{role}", "prefix": "person:"} for role in ("from", "to")]
        self.keep(EMAIL_RULE, city, *people)
        listed = encode({"annal.tags": f"seat:K12,email:{EMAIL}", "n": 1})
        anna = self.add({"email": EMAIL, "city": "Ulm", "from": 7, "to": 8}, metadata=listed, tags=["seat:K12"])
        ben = self.add({"email": "ben@example.org", "city": "Ulm", "from": 8, "to": 7})
        self.backup(self.node, "old")
        follower = self.follow()
        done = self.erase(**masking("data.email", "data.city", "data.from", positions=[anna]))
        wanted = {anna: ["seat:K12", "person:8"], ben: ["email:ben@example.org", "city:Ulm", "person:8", "person:7"]}

        def check(node: Any, *gone: str) -> None:
            self.assert_indexed(node, wanted, *gone)
            self.assertEqual(json.loads(read(node)[0][METADATA]), {"annal.tags": '["seat:K12"]', "n": 1})

        # A condition on this tag would write the address to the Raft log again, so it follows the search of the files.
        gone = f"email:{EMAIL}"
        self.assertEqual(read(self.node, query=by(gone)), [])
        check(self.node)
        (status,) = ask(self.node, "erasure_status", erasure=done["erasure"])["erasures"]
        self.assertEqual((status["fields"], len(json.loads(status["replacement"]))), (["mask"], 3))
        self.node.kill()
        self.node.restart()
        check(self.node)
        self.wait_backed_up(follower)
        follower.stop()
        self.backup(self.node, "new")
        pathlib.Path(self.path("list")).write_text(self.good("erasures", "--export").out, encoding="utf-8")
        joined = self.join(2)
        self.wait_scrubbed(done["erasure"])
        self.assertEqual(files_with(self.node.data, EMAIL.encode()), [])
        check(joined, gone)
        check(self.node, gone)
        self.stop_and_verify(self.node)
        for source in [self.path("old"), "--erasures", self.path("list")], [self.path("new")], [follower.directory]:
            node, _ = self.restored(*source)
            self.assertEqual(files_with(node.data, EMAIL.encode()), [])
            check(node, gone)
            self.stop_and_verify(node)

    def test_a_masked_event_can_still_gain_tags_but_then_loses_no_single_one(self) -> None:
        self.keep(EMAIL_RULE, {**EMAIL_RULE, "field": "data.phone", "prefix": "phone:"})
        position = self.add({"email": EMAIL, "phone": "555-0100", "u": 1})
        self.erase(**masking("data.email", positions=[position]))
        add_batches(self.node, include_masked=True)
        for node in self.node, self.join(2):
            self.assert_indexed(node, {position: ["phone:555-0100", "u:1"]}, f"email:{EMAIL}")
        other = self.add({"email": "ben@example.org", "phone": "555-0100"})
        request = masking("data.phone", positions=[position, other])
        self.assert_needs("allow_tag_copies", **request)
        self.backup(self.node, "old")
        self.assertEqual(self.erase(**request, allow_tag_copies=True)["remains"]["tag_copies"], 1)
        pathlib.Path(self.path("list")).write_text(self.good("erasures", "--export").out, encoding="utf-8")
        for node in self.node, self.restored(self.path("old"), "--erasures", self.path("list"))[0]:
            self.assert_indexed(node, {position: ["phone:555-0100", "u:1"], other: ["email:ben@example.org"]})

    def test_a_pending_mask_removes_no_tag_that_later_records_add_or_keep(self) -> None:
        buyer = {"types": ["A"], "field": "data.buyer", "prefix": "person:"}
        self.keep(buyer, {**buyer, "field": "metadata.clerk", "optional": True})
        keeps = self.add({"buyer": 6}, metadata=encode({"clerk": 8}))
        regains = self.add({"buyer": 7, "payer": 7})
        self.erase(**masking("data.buyer", positions=[keeps, regains]))
        self.erase(positions=[keeps], fields=["metadata"], allow_tag_copies=True)
        add_batches(self.node, rule={**buyer, "field": "data.payer", "optional": True}, include_masked=True)
        for node in self.node, self.join(2):
            self.assert_indexed(node, {keeps: ["person:8"], regains: ["person:7"]}, "person:6")

    def test_a_series_of_erasures_leaves_the_same_tags_whether_or_not_it_is_pending(self) -> None:
        buyer = {"types": ["A"], "field": "data.buyer", "prefix": "person:", "optional": True}
        self.keep(buyer, {**buyer, "field": "metadata.clerk"})
        emptied, corrected = self.add({"note": "n"}, metadata=encode({"clerk": 8})), self.add({"buyer": 7})
        self.erase(**masking("data.note", positions=[emptied], allow_absent=True))
        self.erase(**masking("metadata.clerk", positions=[emptied]))
        self.erase(positions=[emptied], fields=["metadata"])
        for placeholder in "erased", "erased-7":
            mask = encode({"data.buyer": placeholder})
            self.erase(positions=[corrected], fields=["mask"], replacement=mask, allow_absent=True)
        report = add_batches(self.node, rule=buyer, include_masked=True, allow_missed=True)["rules"][0]
        self.assertEqual((report["tagged"], report["missed"]), (0, 1))
        for node in self.node, self.join(2):
            self.assert_indexed(node, {emptied: [], corrected: []}, "person:7", "person:8")

    def test_a_worker_prepares_a_condition_on_a_tag_that_many_events_have_lost(self) -> None:
        self.keep({**EMAIL_RULE, "field": "data.city", "prefix": "city:"})
        self.erase(positions=[self.add({}, "B")])
        self.wait_scrubbed(1)  # the rest after this scrub keeps the masked events in the list of their tag
        regains = self.add({"city": "Ulm", "born": "Ulm"})
        self.add({"city": "Ulm"}, count=4200)
        self.erase(**masking("data.city", query=by("city:Ulm"), until=head(self.node)))
        keeps = self.add({"city": "Ulm"})
        self.add({}, "C")
        request = {"stream": "S-2", "events": [event()], "condition": {"fail_if": by("city:Ulm")}}

        def first_match() -> int:
            with self.assertRaises(RpcError) as raised:
                ask(self.node, "append", **request)
            self.assertEqual(raised.exception.code, "CONDITION_FAILED")
            self.assertEqual(read(self.node, query=by("city:Ulm"))[0][POSITION], raised.exception.fields["position"])
            return int(raised.exception.fields["position"])

        self.assertEqual([first_match(), first_match()], [keeps, keeps])
        self.assertEqual(ask(self.node, "count", query=[*by("city:Ulm"), {"types": ["C"]}])["count"], 2)

        def is_prepared_or_scrubbed() -> bool:
            (status,) = ask(self.node, "erasure_status", erasure=3)["erasures"]
            return "prepared a condition" in self.node.log_text() or status["nodes"][0]["scrubbed"]

        self.until(is_prepared_or_scrubbed, "the condition was not prepared", 120)
        born = {"types": ["A"], "field": "data.born", "prefix": "city:", "optional": True}
        add_batches(self.node, rule=born, include_masked=True)
        self.assertEqual(first_match(), regains)

    def test_a_writers_own_tag_must_be_erased_or_accepted(self) -> None:
        data = {"email": EMAIL, "who": {"name": "Bo"}, "customer": {"id": 7}, "age": 7, "kind": "seat"}
        data |= {"name": "Özlem Łukasz Иван", "account": {"kind": "account"}}
        rows = [
            ("data.email", f"{EMAIL}:newsletter", True),
            ("data.account", "account:7", False),
            ("data.name", "name:özlem łukasz иван", True),
            ("data.name", "name:üzlem łukasz иван", False),
            ("data.email", "mail:Anna@Example.org", True),
            ("data.email", f"{EMAIL}/inbox", True),
            ("data.who", "user:bo", True),
            ("data.who", "city:Bonn", False),
            ("data.customer.id", "customer:7", True),
            ("data.customer.id", "customer:77", False),
            ("data.age", "customer:7", False),
            ("data.kind", "seat:K12", False),
        ]
        for path, tag, holds in rows:
            for where in {"tags": [tag]}, {"metadata": f'{{"annal.tags": ["{tag}"]}}'.encode()}:
                request = masking(path, positions=[self.add(data, **where)])
                if holds:
                    self.assertNotIn(EMAIL, self.assert_needs("allow_tag_copies", **request))
                self.erase(**request, allow_tag_copies=holds)
                self.assertIn(tag, self.last_tags())
                self.erase(**masking(path, positions=[self.add(data, **where)]) | {"fields": ["mask", "tags"]})
                self.assertNotIn(tag, self.last_tags())

    def test_a_second_mask_finds_the_tag_that_the_first_has_left(self) -> None:
        left = self.add({"email": EMAIL}, tags=[f"email:{EMAIL}"])
        self.erase(**masking("data.email", positions=[left]), allow_tag_copies=True)
        self.keep(EMAIL_RULE)
        for placeholder in None, "x":
            request = masking(positions=[left]) | {"replacement": encode({"data.email": placeholder})}
            self.assert_needs("allow_tag_copies", **request)
        ordinary = self.add({"email": EMAIL, "note": 1}, tags=["seat:K12"])
        for path in "data.note", "data.email", "data.email":
            self.erase(**masking(path, positions=[ordinary]))

    def test_a_derived_tag_that_outlasts_its_payload_must_be_accepted(self) -> None:
        self.keep(EMAIL_RULE)
        position = self.add({"email": EMAIL, "note": 1}, metadata=b"{}")
        self.assert_needs("allow_tag_copies", positions=[position], fields=["data"])
        self.erase(positions=[position], fields=["metadata"])
        self.erase(positions=[position], fields=["data"], replacement=encode({"email": EMAIL}))
        self.erase(positions=[self.add({"email": EMAIL}, "B", tags=["seat:K12"])], fields=["data"])
        self.erase(positions=[position], fields=["data"], allow_tag_copies=True)

    def test_a_mask_removes_a_tag_of_a_rule_without_a_prefix_from_the_index(self) -> None:
        self.keep({"types": ["A"], "field": "annal.tags"})
        position = self.add({}, metadata=encode({"annal.tags": ["anna"]}), tags=["seat:K12"])
        self.erase(**masking('metadata."annal.tags"', positions=[position]))
        self.assert_indexed(self.node, {position: ["seat:K12"]}, "anna")

    def test_erased_tags_leave_the_metadata_too(self) -> None:
        for listed, left in ("a,b", ""), (["a"], []):
            position = self.add({}, metadata=encode({"annal.tags": listed, "n": 1}), tags=["a"])
            self.erase(positions=[position], fields=["tags"])
            self.assertEqual(read(self.node)[-1][METADATA:], [encode({"annal.tags": left, "n": 1}), []])


class HeldLevelTest(CheckCase):
    settings = ("max-feature-level=21",)

    def test_a_copy_that_the_level_cannot_remove_is_rejected(self) -> None:
        self.keep(EMAIL_RULE)
        request = masking("data.email", positions=[self.add({"email": EMAIL})])
        self.assertIn("level 22", self.assert_needs("allow_tag_copies", **request))
        self.erase(**request | {"fields": ["mask", "tags"]})
        self.assertNotIn(EMAIL, repr(read(self.node)))
