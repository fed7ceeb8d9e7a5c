"""Rules of KurrentDB's server that applications depend on: metadata, soft deletes, $all and filters."""

import json
import random
import re
import time

from annal_rpc import CREATED, VERSION
from case import OwnCase
from grpc_client import STREAMS, Channel
from kurrent_case import BINARY, PATIENT, Calls, StreamsCase, events_of, kind, pair, proposed, revisions, write_options

NONE, DELETES = 2**64 - 1, 2**63 - 1


class MetadataCalls(Calls):
    def end(self, method, stream=None, expected="any"):
        request = {"options": write_options(stream or self.stream, expected)}
        return self.grpc.unary(STREAMS + method, "DeleteReq", request, "DeleteResp", PATIENT)

    def describe(self, document, expected="any", **more):
        data = document if isinstance(document, bytes) else json.dumps(document).encode()
        return self.write("$$" + self.stream, [proposed(data, "$metadata", **more)], expected)

    def begin_document(self, document):
        call = self.grpc.call(STREAMS + "Append", "AppendReq", "AppendResp", PATIENT)
        call.send({"options": write_options("$$" + self.stream, "no_stream")})
        call.send({"proposed_message": proposed(json.dumps(document).encode(), "$metadata")}, last=True)
        return call

    def metadata(self):
        (last,) = events_of(self.fetch("$$" + self.stream, "end", backward=True, count=1))
        return json.loads(last.data), last.stream_revision


class RulesCase(MetadataCalls, StreamsCase):
    def policy(self):
        policy = self.native("retention_get", stream=self.stream)
        return policy["max_age_s"], policy["max_count"]


class ExpectationTest(RulesCase):
    def test_the_largest_revision_means_no_stream(self):
        self.assertEqual(self.written(self.stream, [proposed()], NONE)[0], 0)
        conflict = self.write(self.stream, [proposed()], NONE).wrong_expected_version
        self.assertEqual((conflict.current_revision, conflict.expected_revision_20_6_0), (0, NONE))
        self.assertEqual(kind(self.describe({}, NONE)), "success")
        for method in ("Delete", "Tombstone"):
            self.assert_status("FAILED_PRECONDITION", self.end, method, expected=NONE)
        self.end("Tombstone", self.new_stream(), NONE)

    def test_a_deletion_without_an_expectation_is_rejected(self):
        self.written(self.stream, [proposed()])
        request = {"options": {"stream_identifier": {"stream_name": self.stream}}}
        for method in ("Delete", "Tombstone"):
            self.assert_status(
                "INVALID_ARGUMENT", self.grpc.unary, STREAMS + method, "DeleteReq", request, "DeleteResp"
            )
        self.assertEqual(revisions(self.fetch(self.stream)), [0])

    def test_tombstoning_an_unwritten_stream_shows_no_event(self):
        subscription = self.client.subscribe(query="all", after="end")
        subscription.until_caught_up()
        position = self.end("Tombstone").position.commit_position
        other = self.new_stream()
        self.assertEqual(self.written(other, [proposed()])[1], position + 1)
        self.assertEqual(subscription.events(1)[0][0], position + 1)
        self.assertEqual(self.native("stream_info", stream=self.stream)["state"], "tombstoned")


class MetadataTest(RulesCase):
    def test_a_document_that_kurrentdb_ignores_has_no_effect(self):
        self.append(self.client, self.stream, 3)
        for member in (
            '"$maxAge":null',
            '"$maxAge":86400.0',
            '"$maxAge":922337203686',
            '"$tb":9223372036854776000',
            '"$cacheControl":"1"',
            '"$tmp":1',
            '"$acl":null',
            '"$acl":{"$r":[1]}',
            '"$acl":{"x":"y"}',
            '"deep":' + "[" * 64 + "]" * 64,
        ):
            with self.subTest(member):
                self.assertEqual(kind(self.describe(b'{"$maxCount":1,"$tb":1,%s}' % member.encode())), "success")
                self.assertEqual((revisions(self.fetch(self.stream)), self.policy()), ([0, 1, 2], (None, None)))
        self.assert_status("INVALID_ARGUMENT", self.describe, {"$tb": 1}, content_type=BINARY)
        self.describe({"$maxCount": 1, "$maxAge": -1, "$tmp": False, "$acl": {"$r": ["a", "b"], "$w": "c"}})
        self.assertEqual(revisions(self.fetch(self.stream)), [2])

    def test_a_document_changes_only_its_own_limits(self):
        self.native("retention_put", stream=self.stream, max_age_s=3600)
        self.describe({"$maxCount": 5})
        self.assertEqual(self.policy(), (3600, 5))
        self.describe({})
        self.assertEqual(self.policy(), (3600, None))
        self.describe({"$maxCount": 5})
        self.native("retention_put", stream=self.stream, max_count=9)
        self.describe({"$maxCount": 5, "owner": "shop"})
        self.append(self.client, self.stream)
        self.end("Delete")
        self.assertEqual(self.policy(), (None, 9))

    def test_a_document_keeps_a_limit_that_is_set_at_the_same_time(self):
        streams, calls, puts = [self.new_stream() for _ in range(100)], [], []
        for index, stream in enumerate(streams):
            self.stream = stream
            calls.append(self.begin_document({"$maxCount": 5}))
            time.sleep(index % 10 / 20_000)  # varies the step of the write that the policy arrives at
            puts.append(self.client.begin("retention_put", {"stream": self.stream, "max_age_s": 3600}))
        for stream, call, put in zip(streams, calls, puts, strict=True):
            self.stream = stream
            put.wait()
            self.assertEqual(kind(call.result()), "success")
            self.assertIn(self.policy(), ((3600, 5), (3600, None)))
        request = {"stream": self.stream, "if_revision": 0}
        self.assert_error("WRONG_EXPECTED_VERSION", self.client, "metadata_put", request)

    def test_a_canceled_call_stores_its_document_and_truncates_or_does_neither(self):
        stored = {}
        for round_trips in range(24):
            self.stream = self.new_stream()
            self.append(self.client, self.stream, 3)
            call = self.begin_document({"$tb": 2})
            for _ in range(round_trips // 3):
                self.native("stream_info", stream=self.stream)
            call.cancel()
            self.grpc.flush()
            # This write either precedes the canceled one and makes it fail, or follows it.
            stored[self.stream] = self.describe({}).success.current_revision == 1
        for stream, is_stored in stored.items():
            self.assertEqual(revisions(self.fetch(stream)), [2] if is_stored else [0, 1, 2])

    def test_an_erased_document_gives_up_its_limits_but_not_native_ones(self):
        for version, native, left in ((1, {}, None), (3, {"max_count": 9}, 9)):
            self.describe({"$maxCount": 5})
            if native:
                self.native("retention_put", stream=self.stream, **native)
            self.native("erase", stream="$$" + self.stream, versions=[version])
            self.describe({})
            self.assertEqual(self.policy(), (None, left))

    def test_a_removal_is_one_command_with_its_document(self):
        for remove, left in (
            (lambda: self.describe({"$tb": 3, "$maxCount": 2}), [4]),
            (lambda: self.end("Delete"), []),
        ):
            self.stream = self.new_stream()
            head = self.append(self.client, self.stream, 4)[0]["position"]
            remove()
            records = self.native("read_all", system=True, **{"from": head + 1})["events"]
            self.assertGreater(len(records), 1)
            self.assertEqual(len({record[CREATED] for record in records}), 1, "one command has one time")
            self.assertEqual([each[VERSION] for each in self.read(self.client, self.stream)["events"]], left)

    def test_a_rejected_removal_stores_no_document(self):
        self.append(self.client, self.stream, 2)
        request = {"stream": self.stream, "delete": True, "expected_stream_version": 1}
        self.assert_error("WRONG_EXPECTED_VERSION", self.client, "metadata_put", request)
        self.assertEqual(kind(self.fetch("$$" + self.stream)[0]), "stream_not_found")

    def test_a_recreation_is_a_revision_of_the_metadata(self):
        self.written(self.stream, [proposed()])
        self.end("Delete")
        stale, revision = self.metadata()
        self.assertEqual((stale, revision), ({"$tb": DELETES}, 0))
        self.written(self.stream, [proposed(), proposed()], "no_stream")
        for _ in range(2):
            self.assertEqual(self.metadata(), ({"$tb": 1}, 1))
            self.assertEqual(revisions(self.fetch("$$" + self.stream)), [0, 1])
            self.assertEqual(self.describe(stale, revision).wrong_expected_version.current_revision, 1)
        self.assertEqual(self.describe({"$tb": 1, "owner": "shop"}, 1).success.current_revision, 2)
        self.assertEqual(revisions(self.fetch(self.stream)), [1, 2])

    def test_a_metadata_write_revives_a_deleted_stream_as_an_empty_one(self):
        self.written(self.stream, [proposed(), proposed()])
        self.end("Delete")
        self.assertEqual(kind(self.fetch(self.stream)[0]), "stream_not_found")
        self.assertEqual(self.describe({"$maxCount": 5}, 0).success.current_revision, 1)
        self.assertEqual((self.fetch(self.stream), self.metadata()), ([], ({"$maxCount": 5, "$tb": 2}, 2)))
        self.assertEqual(self.written(self.stream, [proposed()], "stream_exists")[0], 2)
        self.assertEqual(revisions(self.fetch(self.stream)), [2])

    def test_a_tombstoned_stream_accepts_metadata_but_never_shows_it(self):
        self.written(self.stream, [proposed()])
        self.describe({"owner": "a"})
        self.end("Tombstone")
        for revision, document in enumerate(({"$tb": 1, "$maxCount": 2}, {"$tb": DELETES})):
            self.assertEqual(self.describe(document, revision).success.current_revision, revision + 1)
        self.assertEqual(kind(self.describe({}, 0)), "wrong_expected_version")
        self.assertEqual(
            (self.native("stream_info", stream=self.stream)["state"], self.policy()), ("tombstoned", (None, None))
        )
        error = self.assert_status("FAILED_PRECONDITION", self.fetch, "$$" + self.stream)
        self.assertEqual(error.trailers["stream-name"], "$$" + self.stream)


class PresentationTest(RulesCase):
    def test_an_erased_event_is_valid_json(self):
        _, position = self.written(self.stream, [proposed(b'{"name":"Anna"}'), proposed(b"", content_type=BINARY)])
        self.native("erase", positions=[position - 1])
        shown = [(each.data, pair(each, "content-type")) for each in events_of(self.fetch(self.stream))]
        self.assertEqual(shown, [(b"{}", "application/json"), (b"", BINARY)])

    def test_a_category_link_names_its_stream(self):
        category = self.new_category()
        self.written(category + '-"1"', [proposed()])
        (link,) = events_of(self.fetch("$ce-" + category))
        self.assertEqual(json.loads(link.custom_metadata), {"$o": category + '-"1"'})

    def test_all_has_an_event_at_every_position_that_it_has_reported(self):
        def page(start, **more):
            return [(pair(each, "type"), each.commit_position) for each in events_of(self.fetch(None, start, **more))]

        _, position = self.written(self.stream, [proposed()])
        self.assertEqual(page(position), [("happened", position)])
        self.end("Delete")
        self.assertEqual(page(position), [("$placeholder", position)])
        _, later = self.written(self.new_stream(), [proposed()])
        self.assertEqual(page(position), [("$placeholder", position), ("happened", later)])
        self.assertEqual((page(position, count=1), page(later + 1)), ([("$placeholder", position)], []))


class FilterTest(RulesCase):
    TYPES = ("Placed", "Geändert", "order.paid-v2", "x²", "𝐀", "a{,2}", "Ünter Über")

    def select(self, expression):
        key = "stream_identifier" if "prefix" in expression else "event_type"
        found = events_of(self.fetch(None, self.first, filter={key: expression, "count": {}}))
        return [pair(each, "type") for each in found]

    def setUp(self):
        super().setUp()
        self.first = self.written(self.stream, [proposed(type=name) for name in self.TYPES])[1] - len(self.TYPES) + 1

    def test_a_pattern_means_what_it_means_in_dotnet(self):
        for pattern, indexes in (
            (r"^\w+$", [0, 1]),
            (r"^[\w-.]+$", [0, 1, 2]),
            (r"^[^\W]+$", [0, 1]),
            (r"^Ge\u00e4", [1]),
            (r"\bÜber\b", [6]),
            (r"\bndert", []),
            (r"(?i)^GEÄ", [1]),
            (r"^..$", [3, 4]),
            (r"^\uD835\uDC00$|^𝐀{2}", [4]),
            (r"^a{,2}$", [5]),
            (r"^(?<n>P)laced|^(?<n>x)", [0, 3]),
            (r"^\120l|\0562|\56p", [0, 2]),
            (r"^[\106-\107]e\344|^\570", [1, 3]),
            (r"^(?<first>Ü).* \k<first>", [6]),
            (r"^(?!\$|[P-Z]|Ge)(?<first>\p{Ll})[^\s\d]*$", [3]),
        ):
            with self.subTest(pattern):
                self.assertEqual(self.select({"regex": pattern}), [self.TYPES[i] for i in indexes])

    def test_a_pattern_that_would_mean_something_else_is_rejected(self):
        for pattern in (
            r"[a-z-[aeiou]]",
            r"[[:alpha:]]",
            r"\p{IsGreek}",
            r"\Qa\E",
            r"a++",
            r"(?<n>a)(b)\1",
            r"(*F)",
            r"(?<n>a)(?<n>b)\k<n>",
            "(a)" * 12 + r"\12",
            r"\81",
            "*a",
            "[",
        ):
            with self.subTest(pattern):
                self.assert_status("INVALID_ARGUMENT", self.select, {"regex": pattern})

    def test_an_unanchored_pattern_handles_the_longest_names(self):
        for name in ("x" * 1024, "-" * 1018 + "-Done!", "ä" * 509 + "-Done"):
            self.written(name, [proposed()])
        for pattern in (r"[^$].*-Done$", r"[^$].*?-(Done|Failed)$", r"[^$].+(-Done|-Failed)$", r"[\w-]+e$"):
            found = events_of(self.fetch(None, self.first, filter={"stream_identifier": {"regex": pattern}}))
            self.assertEqual([each.stream_identifier.stream_name.decode() for each in found], [name], pattern)

    def test_wildcards_match_as_in_an_independent_engine(self):
        draw = random.Random(14)
        names = sorted({"".join(draw.choices("aab\n", k=draw.randint(1, 7))) for _ in range(150)})
        start = self.written(self.stream, [proposed(type=name) for name in names])[1] - len(names) + 1
        items = (".*", ".+", ".*?", ".+?", "a", "b", "a?", "(a|ab)", "(.*b)+", "(?=.*b)", "(?!a.+)", "$", "^", "|")
        for _ in range(300):
            pattern = "".join(draw.choices(items, k=draw.randint(1, 5)))
            pattern = draw.choice((pattern, pattern, f"(a|b){pattern}\\1"))
            found = events_of(self.fetch(None, start, filter={"event_type": {"regex": pattern}}))
            expected = [name for name in names if re.search(pattern, name)]
            self.assertEqual([pair(each, "type") for each in found], expected, pattern)

    def test_an_index_is_known_and_alone(self):
        self.assertEqual(self.select({"prefix": ["$idx-all"]}), list(self.TYPES))
        self.assert_status("NOT_FOUND", self.select, {"prefix": ["$idx-user-orders"]})
        self.assert_status("INVALID_ARGUMENT", self.select, {"prefix": ["Test", "$idx-ce-Test"]})


class OwnNodeCase(MetadataCalls, OwnCase):
    nodes = 1

    def setUp(self):
        super().setUp()
        self.stream = self.new_stream()
        self.reconnect()

    def reconnect(self):
        self.client, self.grpc = self.connect(), Channel.to(self.cluster[1])
        self.addCleanup(self.grpc.close)


class NewStoreTest(OwnNodeCase):
    def test_all_is_never_empty(self):
        for start, backward in (("start", False), (0, False), ("end", True)):
            (placeholder,) = events_of(self.fetch(None, start, backward))
            self.assertEqual(pair(placeholder, "type"), "$placeholder")

    def test_a_pager_that_starts_on_a_new_store_loses_no_event(self):
        first_pages = [self.fetch(None), self.fetch(None, "end", backward=True, count=1)]
        _, position = self.written(self.stream, [proposed()])
        for (seen,) in map(events_of, first_pages):
            again, new = events_of(self.fetch(None, seen.commit_position))
            self.assertEqual((again.id, new.commit_position), (seen.id, position))

    def test_the_retry_of_a_copy_is_recognized_after_the_original_is_forgotten(self):
        first, second, inbox = proposed(), proposed(), self.new_stream()
        self.written(inbox, [first, second])
        self.cluster[1].kill()
        self.cluster.shift_clocks(7200)
        self.cluster[1].restart()
        self.cluster.wait_writable()
        self.reconnect()
        begun = self.new_stream()
        self.written(begun, [proposed()])
        copies = [
            (begun, [first], 0),
            (self.new_stream(), [first], "any"),
            (self.new_stream(), [first], "no_stream"),
            (self.new_stream(), [proposed(), second], "any"),
        ]
        results = [self.written(*copy) for copy in copies]
        self.client.call("stream_truncate", {"stream": inbox, "before": 3})
        self.assertEqual([self.written(*copy) for copy in copies], results)
