"""Consistency boundaries through KurrentDB's API: the metadata key annal.tags, `$query-` views, and checks on them."""

import base64
import json
import re
import uuid

import query_model
from annal_rpc import POSITION, STREAM, TAGS, TYPE
from case import OwnCase
from grpc_client import STREAMS, STREAMS_V2, Channel, GrpcError, decode
from kurrent_case import (
    BINARY,
    PATIENT,
    Calls,
    StreamsCase,
    events_of,
    kind,
    next_event,
    proposed,
    revisions,
    until_caught_up,
    write_options,
)
from test_kurrent_append import record
from test_kurrent_persistent import Subscription

NO_STREAM, ANY, EXISTS = -1, -2, -4
PARTS = {"types": "type", "tags": "tag", "categories": "category", "streams": "stream", "stream_prefix": "prefix"}
ODD_TAGS = ("a b", "c,d", "e;f", 'g"h', "i=j", "k\\l", "'m'", "ü*")


def spell(random, name):
    """Writes a value in one of the CLI's notations."""
    escaped = re.sub(r"""[\s,;"'\\=()|*]""", r"\\\g<0>", name)
    return random.choice((escaped, f'"{escaped}"', f"'{escaped}'"))


def view_of(random, query):
    def part(key, names):
        names = [names] if isinstance(names, str) else names
        return PARTS[key] + "=" + ",".join(spell(random, name) for name in names)

    if query == "all":
        return "$query-all"
    return "$query-" + random.choice((";", "; ")).join(" ".join(part(*each) for each in item.items()) for item in query)


def tagged(stream, tags, type="happened", **more):
    properties = [{"key": "annal.tags", "value": {"string_value": tags}}]
    return record(stream, properties=properties, schema={"format": 1, "name": type}, **more)


class QueryCalls(Calls):
    def records(self, records, checks=()):
        states = [{"stream_state": {"stream": name, "expected_state": state}} for name, state in dict(checks).items()]
        request = {"records": records, "checks": states}
        return self.grpc.unary(STREAMS_V2 + "AppendRecords", "AppendRecordsReq", request, "AppendRecordsResp", PATIENT)

    def attempt(self, records, checks=()):
        """Returns the append's position or None, and the index, name, expected and actual state of each violation."""
        try:
            return self.records(records, checks).position, []
        except GrpcError as error:
            self.assertEqual(error.status, "FAILED_PRECONDITION", error.trailers)
            status = decode("Status", base64.b64decode(error.trailers["grpc-status-details-bin"] + "=="))
        found = [
            (each.check_index, each.stream_state)
            for each in decode("ConsistencyViolations", status.details[-1].value).violations
        ]
        return None, [(index, state.stream, state.expected_state, state.actual_state) for index, state in found]


class ModelTest(QueryCalls, OwnCase):
    """The model holds what was sent, and never reads from the node."""

    nodes = 1

    def setUp(self):
        super().setUp()
        self.source, self.events = query_model.Source(66), []
        self.random, self.client, self.grpc = self.source.random, self.connect(), Channel.to(self.cluster[1])
        self.addCleanup(self.grpc.close)

    def query(self):
        """Returns a query and its view, whose name is short enough that every violation is listed."""
        while True:
            query = self.source.query()
            if query != "all" and self.random.random() < 0.3:
                query[0]["tags"] = [self.random.choice(ODD_TAGS)]
            if len((view := view_of(self.random, query)).encode()) < 900:
                return query, view

    def matching(self, query):
        return [one[POSITION] for one in self.events if query_model.matches(query, one)]

    def append_and_compare(self):
        stream, type = self.random.choice(query_model.STREAMS), self.random.choice(query_model.TYPES)
        tags = self.random.sample(query_model.TAGS_GIVEN + ODD_TAGS, self.random.choice((0, 1, 2, 4)))
        text = self.random.choice((json.dumps(tags), ",".join(spell(self.random, tag) for tag in tags)))
        checks, violations = {}, []
        for view, query in {
            view: query for query, view in (self.query() for _ in range(self.random.randint(0, 3)))
        }.items():
            last = max(self.matching(query), default=NO_STREAM)
            known = self.random.choice(self.events)[POSITION] if self.events else NO_STREAM
            checks[view] = self.random.choice((last, last, last, max(last - 1, NO_STREAM), known, NO_STREAM, ANY))
            if checks[view] != ANY and last > checks[view]:
                violations.append((len(checks) - 1, view, checks[view], last))
        if self.random.random() < 0.3:
            checks["Absent-1"] = self.random.choice((NO_STREAM, NO_STREAM, 3))
            violations += [(len(checks) - 1, "Absent-1", 3, NO_STREAM)] * (checks["Absent-1"] == 3)
        sent = [tagged(stream, text, type, record_id=str(uuid.uuid4()))]
        position, found = self.attempt(sent, checks)
        self.assertEqual(found, violations, checks)
        if position:
            self.events.append({POSITION: position, STREAM: stream, TYPE: type, TAGS: tags})
            self.assertEqual(self.attempt(sent, checks), (position, []))
        return len(violations)

    def read_and_compare(self):
        query, view = self.query()
        expected = self.matching(query)
        self.assertEqual(revisions(self.fetch(view, "end", backward=True)), expected[::-1], view)
        forward = self.fetch(view, control_option={"compatibility": 1})
        self.assertEqual(revisions(forward), expected, view)
        if not expected:
            self.assertEqual([kind(each) for each in forward], ["stream_not_found"])
            return
        self.assertEqual(forward[-1].last_stream_position, expected[-1])
        start = self.random.choice(expected)
        self.assertEqual(revisions(self.fetch(view, start, count=3)), [at for at in expected if at >= start][:3])
        self.assertEqual(revisions(self.fetch(view, start, True, 3)), [at for at in expected[::-1] if at <= start][:3])
        resolved = events_of(self.fetch(view, resolve_links=True))
        self.assertEqual([each.commit_position for each in resolved], expected)

    def remove_something(self):
        victim = self.random.choice(self.events)
        if self.random.random() < 0.6:
            self.client.call("erase", {"positions": [victim[POSITION]]}, 60)
            victim[TAGS] = []
        else:
            self.client.call("stream_delete", {"stream": victim[STREAM]}, 60)
            self.events = [one for one in self.events if one[STREAM] != victim[STREAM]]

    def test_views_and_checks_agree_with_the_model(self):
        counts = set()
        for step in range(1, 401):
            counts.add(self.append_and_compare())
            if step % 4 == 0:
                self.read_and_compare()
            if step % 40 == 0:
                self.remove_something()
        self.assertLessEqual({0, 1, 2}, counts)

    def test_subscriptions_agree_with_the_model(self):
        for _ in range(40):
            self.append_and_compare()
        queries = [self.query() for _ in range(12)]
        calls = [self.follow(view) for _, view in queries]
        groups = [Subscription(self.grpc, view, f"g{i}").put().join(1000) for i, (_, view) in enumerate(queries)]
        for _ in range(40):
            self.append_and_compare()
        for (query, view), call, member in zip(queries, calls, groups, strict=True):
            expected = self.matching(query)
            self.assertEqual([next_event(call).event.stream_revision for _ in expected], expected, view)
            self.assertEqual(sorted(each.event.stream_revision for each in member.take(len(expected))), expected, view)

    def test_a_check_far_behind_the_end_of_the_log_is_not_too_costly(self):
        view, first = "$query-prefix=Seat-7", self.records([record("Seat-70")]).position
        for _ in range(7):
            self.client.call("append", {"stream": "Seat-8", "events": [{"type": "T", "data": b""}] * 10000}, 60)
        second = self.records([record("Seat-71")], {view: first}).position
        self.assertEqual(self.attempt([record("Seat-72")], {view: first}), (None, [(0, view, first, second)]))


class QueryCase(QueryCalls, StreamsCase):
    def setUp(self):
        super().setUp()
        self.tag = "seat:" + self.stream
        self.view = "$query-tag=" + self.tag

    def stored_tags(self):
        return [one[TAGS] for one in self.native("read_stream", stream=self.stream)["events"]]

    def assert_invalid(self, words, action, *arguments):
        self.assertIn(words, self.assert_status("INVALID_ARGUMENT", action, *arguments).message)


class TagTest(QueryCase):
    def test_every_form_of_append_sets_tags(self):
        metadata = b'{"annal.tags": "a, b"}'
        self.written(self.stream, [proposed(metadata=metadata)])
        one = proposed(metadata=metadata)
        batch = {
            "correlation_id": one["id"],
            "options": write_options(self.stream),
            "proposed_messages": [one],
            "is_final": True,
        }
        self.grpc.unary(STREAMS + "BatchAppend", "BatchAppendReq", batch, "BatchAppendResp", PATIENT)
        session = {"stream": self.stream, "records": [tagged("", "a, b")]}
        self.grpc.unary(STREAMS_V2 + "AppendSession", "AppendSessionReq", session, "AppendRecordsResp", PATIENT)
        self.records([tagged(self.stream, "a, b")])
        self.assertEqual(self.stored_tags(), [["a", "b"]] * 4)

    def test_the_metadata_gives_the_tags_and_is_stored_unchanged(self):
        many = [f"t{number}" for number in range(32)]
        cases = {
            b' { "x": {"annal.tags": "no"}, "annal.tags" : [ "a,b" , "\\u00e4", "a,b" ] } ': ["a,b", "ä"],
            b'{"annal\\u002etags": "\\"a,b\\",c"}': ["a,b", "c"],
            b'\xef\xbb\xbf{"annal.tags": "a"}': ["a"],
            json.dumps({"annal.tags": many + many[:1]}).encode(): many,
            **{b'{"annal.tags": %s}' % none: [] for none in (b'""', b"[]", b"null")},
            **{other: [] for other in (b'{"note": "annal.tags"}', b'["annal.tags"]', b"\x00annal.tags", b"{\\u00")},
        }
        self.written(self.stream, [proposed(metadata=metadata) for metadata in cases])
        self.assertEqual(self.stored_tags(), list(cases.values()))
        self.assertEqual([each.custom_metadata for each in events_of(self.fetch(self.stream))], list(cases))

    def test_tags_stand_beside_those_for_the_content_type_and_a_repeated_id(self):
        one = proposed(content_type=BINARY, metadata=b'{"annal.tags": "a"}')
        self.written(self.new_stream(), [one])
        self.written(self.stream, [one])
        self.assertEqual(self.stored_tags(), [["a", "$binary", "$id:" + one["id"]["string"]]])

    def test_an_invalid_tag_rejects_the_whole_append_and_is_named(self):
        cases = [
            ("ok," + "long" * 64, "'longlong"),
            ("ok,price=7", "=7"),
            ("ok,,b", ",b"),
            ("x" * 19 + "=" + "ä" * 20, "=ää"),
            (["ok", ""], "''"),
            (["nu\0ll"], "'nu?ll'"),
            ("nu\0ll", "zero byte"),
            ("\ud800", "UTF-8"),
            ("$json", "'$json'"),
            (f"$id:{uuid.uuid4()}", "'$id:"),
            ([f"t{number}" for number in range(33)], "'t32'"),
            *((wrong, "must be a string") for wrong in (7, {}, ["a", 7], True)),
        ]
        documents = [(json.dumps({"annal.tags": value}), words) for value, words in cases]
        documents += [('{"annal.tags": "a",}', "not valid JSON"), ('{"annal.tags": "a", "annal.tags": "b"}', "twice")]
        for metadata, words in documents:
            with self.subTest(metadata):
                self.assert_invalid(words, self.write, self.stream, [proposed(), proposed(metadata=metadata)])
        for almost in ('["a","b",]', str(["a", "b"])):
            self.assert_invalid("JSON array", self.records, [tagged(self.stream, almost)])
        self.assert_invalid("annal.tags", self.write, "$$" + self.stream, [proposed(metadata='{"annal.tags": "a"}')])
        self.assertEqual(kind(self.fetch(self.stream)[0]), "stream_not_found")


class CheckTest(QueryCase):
    def test_an_invalid_query_says_why_wherever_it_is_used(self):
        for query, words in {
            "": "expected an item",
            "colour=red": "expected type=",
            'tag="a': "closing quote",
            "category=Order-1": "must not contain '-'",
            "tag=" + "x" * 256: "255",
            ";".join(["tag=a"] * 65): "64 items",
        }.items():
            with self.subTest(query):
                view = "$query-" + query
                self.assert_invalid(words, self.fetch, view)
                self.assert_invalid(words, self.follow, view)
                self.assert_invalid(words, Subscription(self.grpc, view).put)
                self.assert_invalid(words, self.records, [record(self.stream)], {view: ANY})
        self.assert_invalid("zero byte", self.fetch, "$query-tag=a\0 type=B")

    def test_a_check_that_is_no_condition_is_rejected(self):
        for state in (EXISTS, -3, -5, -6):
            self.assert_invalid("a revision or no stream", self.records, [record(self.stream)], {self.view: state})
        self.assert_invalid("the log ends", self.records, [record(self.stream)], {self.view: 2**62})
        views = {f"{self.view}{number}": NO_STREAM for number in range(65)}
        self.assert_invalid("at most 64", self.records, [record(self.stream)], views)
        views.popitem()
        self.records([record(self.stream)], views)

    def test_a_link_without_its_target_is_read_as_itself_because_a_check_counts_it(self):
        metadata = json.dumps({"annal.tags": self.tag})
        position = self.written(self.stream, [proposed("0@Missing-1", "$>", metadata=metadata)])[1]
        (read,) = (each.event for each in self.fetch(self.view, resolve_links=True))
        self.assertEqual((read.event.data, read.link.stream_revision), (b"0@Missing-1", position))
        self.assertEqual(self.attempt([record(self.stream)], {self.view: position})[1], [])

    def test_a_view_cannot_be_written(self):
        for checks in ({}, {self.view: NO_STREAM}):
            self.assert_status("PERMISSION_DENIED", self.records, [record(self.view)], checks)

    def test_a_retry_succeeds_after_later_matches_and_with_a_reused_id(self):
        reused = str(uuid.uuid4())
        self.records([record(self.new_stream(), record_id=reused)])
        sent, checks = [tagged(self.stream, self.tag, record_id=reused)], {self.view: NO_STREAM, self.stream: NO_STREAM}
        result = self.records(sent, checks)
        self.records([tagged(self.stream, self.tag)])
        self.assertEqual(self.records(sent, checks), result)
        self.assertEqual(self.attempt([record(self.new_stream(), record_id=reused)], {self.view: NO_STREAM})[0], None)

    def test_the_last_revision_of_a_read_is_one_that_it_has_delivered(self):
        self.records([tagged(self.stream, self.tag)])
        for _ in range(20):
            appends = [
                self.grpc.call(STREAMS_V2 + "AppendRecords", "AppendRecordsReq", "AppendRecordsResp") for _ in range(5)
            ]
            for call in appends:
                call.send({"records": [tagged(self.stream, self.tag)]}, last=True)
            responses = self.fetch(self.view, control_option={"compatibility": 1})
            self.assertEqual(responses[-1].last_stream_position, revisions(responses)[-1])


class FollowerTest(QueryCase):
    nodes = 3

    def test_a_follower_reports_the_current_revision(self):
        self.grpc = self.channel(self.cluster.followers()[0])
        first = self.records([tagged(self.stream, self.tag)], {self.view: NO_STREAM}).position
        last = self.append(self.client, self.stream, events=[{"type": "T", "data": b"", "tags": [self.tag]}] * 2)[0]
        self.assertEqual(
            self.attempt([record(self.stream)], {self.view: first})[1], [(0, self.view, first, last["position"])]
        )


class GrantTest(QueryCase):
    secure = True

    def use_token(self, category):
        token = self.native(
            "token_make", token=category.replace(".", "_"), grants=[f"writer:{category}-*", "checkpoint:kurrent/*"]
        )
        self.grpc = self.channel(authorization="Bearer " + token["token"])

    def test_a_token_that_could_miss_a_match_can_neither_read_nor_check(self):
        category = self.new_category()
        self.records([tagged(self.stream, self.tag)])
        self.use_token(category)
        seen = self.records([tagged(category + "-1", self.tag)]).position
        for action, *arguments in (
            (self.fetch, self.view),
            (self.fetch, self.view, "end", True),
            (self.follow, self.view),
            (self.follow, self.view, "end"),
            (Subscription(self.grpc, self.view).put,),
            (self.records, [record(category + "-1")], {self.view: seen}),
        ):
            self.assert_status("PERMISSION_DENIED", action, *arguments)
        own = f"{self.view} category={category}"
        self.assertEqual(revisions(self.fetch(own)), [seen])
        self.assertEqual(revisions(until_caught_up(self.follow(own))), [seen])
        self.assertEqual(self.attempt([record(category + "-1")], {own: NO_STREAM})[1], [(0, own, NO_STREAM, seen)])
        self.records([record(category + "-1")], {own: seen})

    def test_a_pager_that_can_read_nothing_yet_loses_no_event(self):
        category = self.new_category()
        self.written(self.stream, [proposed()])
        self.use_token(category)
        (placeholder,) = events_of(self.fetch(None, "end", backward=True, count=1))
        _, position = self.written(category + "-1", [proposed()])
        page = events_of(self.fetch(None, placeholder.commit_position))
        self.assertEqual([each.commit_position for each in page], [placeholder.commit_position, position])
