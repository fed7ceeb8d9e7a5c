"""KurrentDB's appends: expectations, content types, event IDs, BatchAppend and the v2 calls."""

import base64
import json
import uuid
from concurrent.futures import ThreadPoolExecutor

from annal_rpc import event
from case import STEADY_LEADER, OwnCase
from grpc_client import STREAMS, STREAMS_V2, Channel, decode, encode, framed
from kurrent_case import BINARY, JSON, PATIENT, StreamsCase, events_of, kind, pair, proposed, write_options


class AppendTest(StreamsCase):
    def test_events_read_the_same_through_both_apis(self):
        cases = [(b' {"a":1}\n', JSON), (b"12", JSON), (b"\xff", BINARY), (b"{}", BINARY), (b"text", JSON), (b"", JSON)]
        sent = [proposed(data, content_type=content_type, metadata=b"\0m") for data, content_type in cases]
        _, position = self.written(self.stream, sent, "no_stream")
        self.append(self.client, self.stream, events=[event(data=b"[1]"), event(data=b"plain")])
        stored, shown = self.read(self.client, self.stream)["events"], events_of(self.fetch(self.stream))
        self.assertEqual([record[8] for record in stored], [[], [], [], ["$binary"], ["$json"], ["$json"], [], []])
        self.assertEqual(
            [(each.data, pair(each, "content-type")) for each in shown], [*cases, (b"[1]", JSON), (b"plain", BINARY)]
        )
        self.assertEqual((shown[5].id.string, shown[5].commit_position), (sent[5]["id"]["string"], position))
        for record, each in zip(stored, shown, strict=True):
            self.assertEqual(
                [record[0], record[1] - 1, record[2] // 100, str(uuid.UUID(bytes=record[3])), record[7]],
                [each.commit_position, each.stream_revision, int(pair(each, "created")), each.id.string]
                + [each.custom_metadata],
            )

    def test_a_wrong_expectation_reports_the_current_revision(self):
        for expected in ("stream_exists", 0, 2**64 - 2):
            conflict = self.write(self.stream, [proposed()], expected).wrong_expected_version
            self.assertTrue(conflict.HasField("current_no_stream"))
        self.written(self.stream, [proposed(), proposed()])
        for expected in ("no_stream", 0, 2):
            self.assertEqual(self.write(self.stream, [proposed()], expected).wrong_expected_version.current_revision, 1)

    def test_an_empty_append_only_checks(self):
        self.assertTrue(self.write(self.stream, [], "no_stream").success.HasField("no_stream"))
        self.written(self.stream, [proposed(), proposed()])
        for expected in ("any", "stream_exists", 1):
            self.assertEqual(self.written(self.stream, [], expected)[0], 1)
        self.assertEqual(kind(self.write(self.stream, [], 0)), "wrong_expected_version")

    def test_deleted_and_tombstoned_streams(self):
        self.written(self.stream, [proposed()])
        self.native("stream_delete", stream=self.stream)
        error = self.assert_status("FAILED_PRECONDITION", self.write, self.stream, [proposed()], "stream_exists")
        self.assertEqual((error.trailers["exception"], error.trailers["stream-name"]), ("stream-deleted", self.stream))
        again = [proposed()]
        first = self.written(self.stream, again, "no_stream")
        self.assertEqual((first[0], self.written(self.stream, again, "no_stream")), (1, first))
        self.native("stream_tombstone", stream=self.stream)
        for events in ([proposed()], []):
            self.assert_status("FAILED_PRECONDITION", self.write, self.stream, events)

    def test_metadata_is_written_and_read_as_a_stream(self):
        name, document = "$$" + self.stream, b'{"$maxCount": 1, "mine": true}'
        self.assertEqual(kind(self.fetch(name)[0]), "stream_not_found")
        following = self.follow(name)
        self.assertEqual(self.written(name, [proposed(document, "$metadata")], "no_stream")[0], 0)
        self.assertEqual(kind(self.write(name, [proposed(document)], "no_stream")), "wrong_expected_version")
        self.assert_status("INVALID_ARGUMENT", self.write, name, [proposed(), proposed()])
        self.written(self.stream, [proposed(b"1"), proposed(b"2")], "stream_exists")
        self.assertEqual([each.data for each in events_of(self.fetch(self.stream))], [b"2"])
        self.assertEqual([each.data for each in events_of(self.fetch(name, "end", backward=True))], [document])
        self.assertEqual(next(each for each in following if each.HasField("event")).event.event.data, document)

    def test_bad_input_writes_nothing(self):
        self.assert_status("PERMISSION_DENIED", self.write, "$audit", [proposed()])
        for name in ("", "a\0b", "x" * 1025):
            self.assert_status("INVALID_ARGUMENT", self.write, name, [proposed()])
        for bad in (proposed(id="no"), proposed(type=""), proposed(bytes(2**22 + 1))):
            error = self.assert_status("INVALID_ARGUMENT", self.write, self.stream, [proposed(), bad])
        self.assertEqual(error.trailers["exception"], "maximum-append-size-exceeded")
        self.assertEqual(kind(self.fetch(self.stream)[0]), "stream_not_found")


class IdTest(StreamsCase):
    def ids(self, stream):
        return [{"string": each.id.string} for each in events_of(self.fetch(stream))]

    def test_a_retry_succeeds_across_several_earlier_appends(self):
        a, b, c = proposed(), proposed(), proposed()
        first = self.written(self.stream, [a], "no_stream")
        self.written(self.new_stream(), [proposed()])
        second = self.written(self.stream, [b], 0)
        for expected in ("no_stream", "any", "stream_exists"):
            self.assertEqual(self.written(self.stream, [a], expected), first)
            self.assertEqual(self.written(self.stream, [a, b], expected), second)
        for events, expected in (([a, c], "any"), ([b, c], 0), ([b], "no_stream"), ([a], 0)):
            self.assertEqual(self.write(self.stream, events, expected).wrong_expected_version.current_revision, 1)
        self.assertEqual(self.ids(self.stream), [a["id"], b["id"]])

    def test_an_id_can_be_reused_and_each_use_can_be_retried(self):
        a, b, other = proposed(), proposed(), self.new_stream()
        appends = [
            (self.stream, [a], "any"),
            (other, [a, b], "any"),
            (other, [a], 1),
            (other, [a, a, a], 2),
            (other, [proposed(), b], "any"),
        ]
        results = [self.written(*append) for append in appends]
        self.assertEqual([revision for revision, _ in results], [0, 1, 2, 5, 7])
        self.assertEqual([self.written(*append) for append in appends], results)
        self.assertEqual(self.ids(other), [each["id"] for _, events, _ in appends[1:] for each in events])

    def test_lookups_that_overload_the_session_still_complete(self):
        events = [proposed() for _ in range(250)]
        self.written(self.stream, events)
        call = self.grpc.call(STREAMS + "BatchAppend", "BatchAppendReq", "BatchAppendResp", PATIENT)
        for _ in range(6):  # with these long names, the lookups exceed the 1 MiB that a session queues
            options = write_options(self.new_stream().ljust(1000, "x"))
            call.send(
                {"correlation_id": proposed()["id"], "options": options, "proposed_messages": events, "is_final": True}
            )
        call.finish()
        self.assertEqual([response.success.current_revision for response in call], [249] * 6)

    def test_no_stream_is_a_retry_only_for_the_events_that_began_the_stream(self):
        a, b, c, d = (proposed() for _ in range(4))
        first = self.written(self.stream, [a, b], "no_stream")
        self.native("stream_truncate", stream=self.stream, before=2)
        self.assertEqual(kind(self.write(self.stream, [b], "no_stream")), "wrong_expected_version")
        self.native("stream_delete", stream=self.stream)
        second = self.written(self.stream, [c, d], "no_stream")
        self.native("stream_truncate", stream=self.stream, before=4)
        for events in ([b], [d], [b, c]):
            self.assertEqual(kind(self.write(self.stream, events, "no_stream")), "wrong_expected_version")
        self.assertEqual([self.written(self.stream, each, "no_stream") for each in ([a, b], [c, d])], [first, second])
        self.native("stream_delete", stream=self.stream)
        self.assertEqual(self.written(self.stream, [c, d], "no_stream"), second)

    def test_no_stream_does_not_adopt_the_result_of_a_concurrent_append(self):
        reused = proposed()
        self.written(self.new_stream(), [reused])
        self.written(self.stream, [proposed()])
        call = self.grpc.call(STREAMS + "BatchAppend", "BatchAppendReq", "BatchAppendResp", PATIENT)
        ids = {expected: {"string": str(uuid.uuid4())} for expected in ("any", "no_stream")}
        requests = [
            {"correlation_id": id, "options": write_options(self.stream, expected), "proposed_messages": [reused]}
            for expected, id in ids.items()
        ]
        call.send_raw(b"".join(framed(encode("BatchAppendReq", {**each, "is_final": True})) for each in requests), True)
        succeeded = [response.correlation_id.string for response in call if response.HasField("success")]
        self.assertEqual(succeeded, [ids["any"]["string"]])

    def test_a_retry_finds_truncated_events(self):
        events = [proposed(), proposed()]
        self.written(self.new_stream(), events[:1])
        result = self.written(self.stream, events)
        self.native("stream_truncate", stream=self.stream, before=3)
        self.assertEqual((self.written(self.stream, events), self.ids(self.stream)), (result, []))


class BatchTest(StreamsCase):
    def test_each_append_gets_one_response_and_errors_do_not_end_the_call(self):
        call = self.grpc.call(STREAMS + "BatchAppend", "BatchAppendReq", "BatchAppendResp", PATIENT)
        ended = self.new_stream()
        self.written(ended, [proposed()])
        self.native("stream_tombstone", stream=ended)
        options = [write_options(self.stream, revision) for revision in ["no_stream", *range(49)]]
        failing = {
            "WrongExpectedVersion": write_options(self.stream, 500),
            "AccessDenied": write_options("$audit"),
            "BadRequest": write_options(""),
            "StreamDeleted": write_options(ended),
            "Timeout": {**write_options(self.stream), "deadline_time": {"seconds": 1}},
        }
        options += [*failing.values(), write_options(self.stream, 49)]
        ids = [str(uuid.uuid4()) for _ in options]
        split = {"correlation_id": {"string": ids[-1]}, "proposed_messages": [proposed()]}
        call.send({**split, "options": options[-1]})
        for correlation, each in zip(ids[:-1], options, strict=False):
            request = {"correlation_id": {"string": correlation}, "options": each, "proposed_messages": [proposed()]}
            call.send({**request, "is_final": True})
        call.send({**split, "proposed_messages": [proposed()], "is_final": True}, last=True)
        responses = sorted(call, key=lambda response: ids.index(response.correlation_id.string))
        self.assertEqual(
            [each.success.current_revision if each.HasField("success") else None for each in responses],
            [*range(50), *[None] * 5, 51],
        )
        self.assertEqual([each.error.details[0].type_url.split(".")[-1] for each in responses[50:55]], list(failing))

    def start_metadata_writes(self, count, **options):
        call = self.grpc.call(STREAMS + "BatchAppend", "BatchAppendReq", "BatchAppendResp", PATIENT)
        common = {"options": write_options("$$" + self.stream) | options, "is_final": True}
        documents = [proposed(b'{"number":%d}' % number) for number in range(count)]
        requests = [{**common, "correlation_id": one["id"], "proposed_messages": [one]} for one in documents]
        call.send_raw(b"".join(framed(encode("BatchAppendReq", request)) for request in requests), last=True)
        return call

    def test_concurrent_metadata_writes_do_not_restart_each_other(self):
        def requests_so_far():
            return sum(node.call("stats")["requests"] for node in self.cluster.nodes.values())

        before = requests_so_far()
        calls = [self.start_metadata_writes(50) for _ in range(2)]
        self.assertEqual([each.success.current_revision for call in calls for each in call], list(range(100)))
        self.assertLess(requests_so_far() - before, 20 * 100)

    def test_canceled_metadata_writes_do_not_block_later_ones(self):
        first, kept, middle, also_kept, last = (self.start_metadata_writes(count) for count in (200, 2, 9, 2, 9))
        first.receive()
        for call in (last, middle, first):
            call.cancel()
        calls = (kept, also_kept, self.start_metadata_writes(2))
        self.assertEqual([each.HasField("success") for call in calls for each in call], [True] * 6)

    def test_a_metadata_write_that_expires_in_the_queue_is_not_stored(self):
        late = self.start_metadata_writes(200, deadline_duration={"nanos": 1_000_000})
        self.assertEqual(list(late)[-1].error.details[0].type_url.split(".")[-1], "Timeout")
        self.assertLess(self.start_metadata_writes(1).receive().success.current_revision, 200)

    def test_a_malformed_pair_fails_only_its_append(self):
        call = self.grpc.call(STREAMS + "BatchAppend", "BatchAppendReq", "BatchAppendResp", PATIENT)
        common = {"options": write_options(self.stream), "is_final": True}
        bad, good = (
            encode("BatchAppendReq", {**common, "correlation_id": one["id"], "proposed_messages": [one]})
            for one in (proposed(), proposed())
        )
        call.send_raw(framed(bad.replace(b"\x04type", b"\x7ftype")) + framed(good), last=True)
        self.assertEqual([each.HasField("success") for each in call], [False, True])

    def test_an_append_without_a_final_request_is_not_written(self):
        call = self.grpc.call(STREAMS + "BatchAppend", "BatchAppendReq", "BatchAppendResp")
        request = {"correlation_id": proposed()["id"], "options": write_options(self.stream)}
        call.send({**request, "proposed_messages": [proposed()]}, last=True)
        self.assert_status("INVALID_ARGUMENT", call.receive)
        self.assertEqual(kind(self.fetch(self.stream)[0]), "stream_not_found")


def record(stream="", **more):
    return {"stream": stream, "schema": {"format": 1, "name": "happened"}, "data": b"{}", **more}


class MetadataQueueTest(OwnCase):
    settings = STEADY_LEADER

    def test_a_write_expires_without_waiting_for_its_turn(self):
        node, other = self.cluster.followers()
        majority = (self.cluster.leader(), other)
        channel = Channel.to(node)
        self.addCleanup(channel.close)

        def start_write(**deadline):
            call = channel.call(STREAMS + "BatchAppend", "BatchAppendReq", "BatchAppendResp", PATIENT)
            one, options = proposed(), write_options("$$queued") | {"deadline_duration": deadline}
            request = {"correlation_id": one["id"], "options": options, "proposed_messages": [one], "is_final": True}
            call.send(request, last=True)
            return call

        for each in majority:
            each.pause()
        first, late, last = start_write(seconds=60), start_write(nanos=200_000_000), start_write(seconds=60)
        self.assertIn("the metadata write timed out", late.receive().error.message)
        for each in majority:
            each.resume()
        responses = [first.receive(), last.receive()]
        self.assertEqual([each.error.message for each in responses], ["", ""])
        self.assertEqual([each.success.current_revision for each in responses], [0, 1])

    def test_a_write_that_expires_on_a_lagging_node_does_not_end_its_call(self):
        node, leader = self.cluster.followers()[0], self.cluster.leader()
        self.cluster.wait_writable(node)
        channel = Channel.to(node)
        self.addCleanup(channel.close)

        def append_large_batches():
            for _ in range(15):
                leader.call("append", {"writes": [{"stream": "large", "events": [event() for _ in range(9000)]}]})

        with ThreadPoolExecutor() as pool:
            load = pool.submit(append_large_batches)
            while not load.done():
                call = channel.call(STREAMS + "BatchAppend", "BatchAppendReq", "BatchAppendResp", PATIENT)
                one, options = proposed(), write_options("$$short") | {"deadline_duration": {"nanos": 2_000_000}}
                request = {"correlation_id": one["id"], "options": options, "proposed_messages": [one]}
                call.send(request | {"is_final": True}, last=True)
                self.assertIn(call.receive().error.code, (0, 4))  # OK or DEADLINE_EXCEEDED
            load.result()


def cpu_ticks(directory):
    """Returns the user and system time of a process or thread in /proc."""
    with open(f"{directory}/stat", encoding="ascii") as file:
        return sum(map(int, file.read().rsplit(")", 1)[1].split()[11:13]))


class V2Test(StreamsCase):
    def records(self, records, checks=None):
        states = [{"stream_state": {"stream": name, "expected_state": state}} for name, state in (checks or {}).items()]
        request = {"records": records, "checks": states}
        return self.grpc.unary(STREAMS_V2 + "AppendRecords", "AppendRecordsReq", request, "AppendRecordsResp", PATIENT)

    def session(self, *writes):
        call = self.grpc.call(STREAMS_V2 + "AppendSession", "AppendSessionReq", "AppendRecordsResp", PATIENT)
        for stream, expected in writes:
            call.send({"stream": stream, "expected_revision": expected, "records": [record()]})
        call.finish()
        return call.result()

    def detail(self, status, name, action, *arguments):
        encoded = self.assert_status(status, action, *arguments).trailers["grpc-status-details-bin"]
        return decode(name, decode("Status", base64.b64decode(encoded + "==")).details[-1].value)

    def test_records_keep_their_order_and_properties_and_can_be_retried(self):
        other, reused = self.new_stream(), str(uuid.uuid4())
        values = {"text": {"string_value": '"é'}, "number": {"number_value": 0.1}, "none": {"null_value": 0}}
        properties = [{"key": key, "value": value} for key, value in values.items()]
        records = [record(name, record_id=reused, properties=properties) for name in (self.stream, other, self.stream)]
        result = self.records(records, {other: -1})
        self.assertEqual([(each.stream, each.revision) for each in result.revisions], [(self.stream, 1), (other, 0)])
        self.assertEqual(self.records(records, {other: -1}), result)
        (middle,) = events_of(self.fetch(other))
        self.assertEqual((middle.commit_position, middle.id.string), (result.position - 1, reused))
        self.assertEqual(
            json.loads(middle.custom_metadata),
            {"text": '"é', "number": 0.1, "none": None, "$schema.format": "Json", "$schema.name": "happened"},
        )

    def test_all_failed_checks_are_listed(self):
        live, deleted, ended, missing = (self.new_stream() for _ in range(4))
        self.records([record(live), record(deleted), record(ended)])
        self.native("stream_delete", stream=deleted)
        self.native("stream_tombstone", stream=ended)
        checks = {live: -5, missing: -1, deleted: -6, ended: -4}
        failed = self.detail(
            "FAILED_PRECONDITION", "ConsistencyViolations", self.records, [record(self.stream)], checks
        )
        self.assertEqual(
            [(each.check_index, each.stream_state.actual_state) for each in failed.violations],
            [(0, 0), (2, -5), (3, -6)],
        )
        result = self.records([record(self.stream)], {live: 0, deleted: -5, ended: -6})
        self.assertEqual(result.revisions[0].revision, 0)

    def test_a_tombstoned_stream_is_a_violation_even_without_a_check(self):
        ended = self.new_stream()
        self.records([record(ended)])
        self.native("stream_tombstone", stream=ended)
        records = [record(self.stream), record(ended)]
        (failed,) = self.detail("FAILED_PRECONDITION", "ConsistencyViolations", self.records, records).violations
        state = failed.stream_state
        self.assertEqual(
            (failed.check_index, state.stream, state.expected_state, state.actual_state), (1, ended, -2, -6)
        )

    def test_bad_requests_have_details_and_for_dotnet_every_error_has(self):
        def details(status, data, **headers):
            call = self.grpc.call(STREAMS_V2 + "AppendRecords", headers=headers)
            call.send_raw(data, last=bool(data))
            error = self.assert_status(status, call.result)
            if encoded := error.trailers.get("grpc-status-details-bin"):
                found = decode("Status", base64.b64decode(encoded + "=="))
                self.assertEqual(found.message, error.message)
                return decode("ErrorInfo", found.details[0].value).reason
            return None

        requests = [[], [record("")], [record(self.stream, record_id="ä")], [record(self.stream, schema={"format": 1})]]
        for data in (b"\xff", *(encode("AppendRecordsReq", {"records": records}) for records in requests)):
            self.assertEqual(details("INVALID_ARGUMENT", framed(data)), "BAD_REQUEST")
        late = {"grpc-timeout": "1m"}
        self.assertIsNone(details("DEADLINE_EXCEEDED", b"", **late))
        self.assertIsNotNone(details("DEADLINE_EXCEEDED", b"", **late, **{"user-agent": "grpc-dotnet/2.71.0 (.NET 9)"}))

    def test_a_session_is_atomic_and_names_the_first_conflict(self):
        other = self.new_stream()
        conflict = self.detail("FAILED_PRECONDITION", "StreamState", self.session, (self.stream, -1), (other, 3))
        self.assertEqual((conflict.stream, conflict.expected_state, conflict.actual_state), (other, 3, -1))
        self.assertEqual(self.detail("ABORTED", "StreamState", self.session, (other, -1), (other, 0)).stream, other)
        self.assertEqual([each.revision for each in self.session((self.stream, -1), (other, -2)).revisions], [0, 0])

    def embedding(self, number):
        """Returns a record of about 11 KB. A few of them exceed what the node decodes on its event loop."""
        values = encode("ListValue", {"values": [{"number_value": number / 7}]}) * 1000
        return record(self.stream, properties=[{"key": "k", "value": {"list_value": values}}])

    def assert_embeddings(self, stream, numbers):
        stored = [json.loads(each.custom_metadata)["k"] for each in events_of(self.fetch(stream))]
        self.assertEqual(stored, [[number / 7] * 1000 for number in numbers])

    def test_many_numeric_properties_are_stored_in_order_or_not_at_all(self):
        records = [self.embedding(number) for number in range(60)]
        error = self.assert_status("INVALID_ARGUMENT", self.records, [*records, self.embedding(float("inf"))])
        self.assertIn("record 60 ", error.message)
        self.records(records, {self.stream: -1})
        self.assert_embeddings(self.stream, range(60))

    def start_records(self, records, expected_state):
        check = {"stream_state": {"stream": self.stream, "expected_state": expected_state}}
        call = self.grpc.call(STREAMS_V2 + "AppendRecords", "AppendRecordsReq", "AppendRecordsResp", PATIENT)
        call.send({"records": records, "checks": [check]}, last=True)
        return call

    def test_pipelined_appends_keep_their_order_while_large_ones_are_decoded(self):
        calls, stored = [], 0
        for count in (40, 1, 10, 1, 1):
            calls.append(self.start_records([self.embedding(stored + each) for each in range(count)], stored - 1))
            stored += count
        self.assertEqual([call.result().revisions[0].revision for call in calls], [39, 40, 50, 51, 52])
        self.assert_embeddings(self.stream, range(stored))

    def test_a_fast_client_is_slowed_down_while_its_request_is_decoded(self):
        """The later requests exceed the connection's 80 MiB of input. Their checks fail, so they store nothing."""
        first = self.start_records([self.embedding(1)] * 400, -1)
        later = [self.start_records([record(self.stream, data=bytes(900_000))], -1) for _ in range(120)]
        self.assertEqual(first.result().revisions[0].revision, 399)
        for call in later:
            self.assert_status("FAILED_PRECONDITION", call.result)

    def test_the_event_loop_does_not_decode_large_requests(self):
        """The last record is invalid, so decoding is all the work that the request causes."""
        records = [self.embedding(1)] * 400 + [self.embedding(float("inf"))]
        pid = self.leader.pid()
        loop_before, all_before = cpu_ticks(f"/proc/{pid}/task/{pid}"), cpu_ticks(f"/proc/{pid}")
        self.assertIn("record 400 ", self.assert_status("INVALID_ARGUMENT", self.records, records).message)
        loop, total = cpu_ticks(f"/proc/{pid}/task/{pid}") - loop_before, cpu_ticks(f"/proc/{pid}") - all_before
        self.assertLess(loop, total / 2)

    def test_calls_can_be_canceled_while_they_are_decoded(self):
        records = [self.embedding(number) for number in range(40)]
        for _ in range(5):
            call = self.grpc.call(STREAMS_V2 + "AppendRecords", "AppendRecordsReq", "AppendRecordsResp", PATIENT)
            call.send({"records": records}, last=True)
            self.client.call("ping")
            call.cancel()
        self.assertEqual(self.records(records).revisions[0].revision % 40, 39)

    def test_a_session_can_mix_large_and_small_messages(self):
        writes = {self.new_stream(): range(count) for count in (40, 1, 1, 1, 1, 30)}
        call = self.grpc.call(STREAMS_V2 + "AppendSession", "AppendSessionReq", "AppendRecordsResp", PATIENT)
        for stream, numbers in writes.items():
            call.send({"stream": stream, "records": [self.embedding(number) for number in numbers]})
        call.finish()
        self.assertEqual([each.stream for each in call.result().revisions], list(writes))
        for stream, numbers in writes.items():
            self.assert_embeddings(stream, numbers)

    def test_nested_properties_are_limited(self):
        value = {"bool_value": True}
        for depth in range(20):
            if depth == 2:
                self.records([record(self.stream, properties=[{"key": "k", "value": value}])])
            value = {"list_value": encode("ListValue", {"values": [value, {"struct_value": b""}]})}
        self.assertEqual(json.loads(events_of(self.fetch(self.stream))[0].custom_metadata)["k"], [[True, {}], {}])
        too_deep = record(self.stream, properties=[{"key": "k", "value": value}])
        self.assert_status("INVALID_ARGUMENT", self.records, [too_deep])


class EventCountTest(StreamsCase):
    def test_every_append_call_rejects_more_than_10000_events(self):
        count = 10001
        self.assert_status("INVALID_ARGUMENT", self.write, self.stream, [proposed() for _ in range(count)])

        batch = self.grpc.call(STREAMS + "BatchAppend", "BatchAppendReq", "BatchAppendResp", PATIENT)
        request = {"correlation_id": {"string": str(uuid.uuid4())}, "options": write_options(self.stream)}
        batch.send({**request, "proposed_messages": [proposed() for _ in range(count)], "is_final": True})
        self.assertTrue(batch.receive().HasField("error"))

        records = [record(self.stream)] * count
        session = self.grpc.call(STREAMS_V2 + "AppendSession", "AppendSessionReq", "AppendRecordsResp", PATIENT)
        session.send({"stream": self.stream, "records": records}, last=True)
        self.assert_status("ABORTED", session.result)
        arguments = (STREAMS_V2 + "AppendRecords", "AppendRecordsReq", {"records": records}, "AppendRecordsResp")
        self.assert_status("ABORTED", self.grpc.unary, *arguments, PATIENT)

        self.assertEqual(self.written(self.stream, [proposed() for _ in range(count - 1)], "no_stream")[0], count - 2)


class ZeroIdTest(StreamsCase):
    def test_every_append_call_rejects_the_zero_uuid(self):
        zero = str(uuid.UUID(int=0))
        for unset in ({"string": zero}, {"structured": {}}):
            events = [proposed(), proposed() | {"id": unset}]
            self.assertIn("EventID", str(self.assert_status("INVALID_ARGUMENT", self.write, self.stream, events)))
            batch = self.grpc.call(STREAMS + "BatchAppend", "BatchAppendReq", "BatchAppendResp", PATIENT)
            request = {"correlation_id": {"string": str(uuid.uuid4())}, "options": write_options(self.stream)}
            batch.send({**request, "proposed_messages": events, "is_final": True})
            self.assertIn("EventID", str(batch.receive().error))

        records = [record(self.stream), record(self.stream, record_id=zero)]
        for name, request in (("AppendSession", {"stream": self.stream}), ("AppendRecords", {})):
            call = self.grpc.call(STREAMS_V2 + name, name + "Req", "AppendRecordsResp", PATIENT)
            call.send({**request, "records": records}, last=True)
            self.assertIn("EventID", str(self.assert_status("INVALID_ARGUMENT", call.result)))


class SizeTest(StreamsCase):
    def test_an_append_can_have_exactly_8_mib_of_data_and_metadata(self):
        def halves():
            return [proposed(bytes(2**22)), proposed(bytes(2**22 - 1), metadata=b"m")]

        self.assertEqual(self.written(self.stream, halves())[0], 1)
        error = self.assert_status("INVALID_ARGUMENT", self.write, self.stream, [*halves(), proposed(b"1")])
        self.assertEqual(error.trailers["maximum-append-size"], str(2**23))
