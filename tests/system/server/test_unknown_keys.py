"""Arguments that a node does not know: one that looks like a known one is refused, since it was to guard something.
Others are passed over, unless the connection is strict."""

from typing import Any

import msgpack
from annal_rpc import RpcError, event
from case import SharedCase

ONE = {"type": "T", "data": b""}
ALL = {"fail_if": "all"}


class UnknownKeysTest(SharedCase):
    def test_a_misspelt_argument_is_refused_with_its_path(self) -> None:
        cases: list[tuple[str, str, dict[str, Any], str]] = [
            ("conditions", "condition", {"conditions": ALL}, "append"),
            ("expectedVersion", "expected_version", {"expectedVersion": 0}, "append"),
            ("condition.failIf", "fail_if", {"condition": {"fail_if": "all", "failIf": "all"}}, "append"),
            ("condition.afer", "after", {"condition": {"fail_if": "all", "afer": 1}}, "append"),
            (
                "condition[1].After",
                "after",
                {"condition": [{"fail_if": [{"types": ["U"]}]}, {"fail_if": "all", "After": 1}]},
                "append",
            ),
            (
                "condition.fail_if[0].tag",
                "tags",
                {"condition": {"fail_if": [{"types": ["U"], "tag": ["a"]}]}},
                "append",
            ),
            ("events[0].tag", "tags", {"events": [{**ONE, "tag": ["a"]}]}, "append"),
            (
                "checkpoint.ifPosition",
                "if_position",
                {"checkpoint": {"consumer": "c", "position": 1, "ifPosition": 1}},
                "append",
            ),
            ("expectedRevision", "expected_version", {"expectedRevision": 0}, "append"),
            ("events[0].eventId", "id", {"events": [{**ONE, "eventId": b"1" * 16}]}, "append"),
            (
                "condition.fail_if[0].eventTypes",
                "types",
                {"condition": {"fail_if": [{"tags": ["a"], "eventTypes": ["U"]}]}},
                "append",
            ),
            ("after_position", "after", {"query": "all", "after_position": 1}, "subscribe"),
            ("querry", "query", {"querry": "all"}, "count"),
            ("timeout", "timeout_ms", {"timeout": 5}, "ping"),
            ("tokn", "token", {"tokn": "x"}, "hello"),
            ("accessToken", "token", {"accessToken": "x"}, "hello"),
            ("username", "user", {"username": "anna"}, "hello"),
            ("passwd", "password", {"passwd": "x"}, "hello"),
            ("Strict", "strict", {"Strict": True}, "hello"),
            ("node_id", "id", {"node_id": 2}, "cluster_transfer"),
            ("to", "id", {"to": 2}, "cluster_transfer"),
            ("targetId", "id", {"targetId": 2}, "cluster_transfer"),
            ("Limit", "limit", {"Limit": 5}, "read_all"),
            ("if_positon", "if_position", {"consumer": "c", "position": 1, "if_positon": 1}, "checkpoint_put"),
        ]
        connection = self.connect()
        for argument, meant, params, method in cases:
            with self.subTest(argument=argument):
                if method == "append":
                    params = {"stream": self.new_stream(), "events": [ONE], **params}
                answer = self.assert_error("INVALID_ARGUMENT", connection, method, params, argument=argument)
                self.assertIn(f"`{meant}`", answer["message"])

    def test_what_would_guard_or_select_in_another_map_is_refused(self) -> None:
        connection = self.connect()
        write = {"stream": self.new_stream(), "events": [ONE]}
        only_a = [{"tags": ["a"]}]
        cases: list[tuple[str, str, dict[str, Any]]] = [
            ("append", "fail_if", {**write, "fail_if": only_a}),
            ("append", "if_none", {**write, "if_none": only_a}),
            ("append", "writes[0].condition", {"writes": [{**write, "condition": ALL}]}),
            ("append", "events[0].expected_version", {**write, "events": [{**ONE, "expected_version": 0}]}),
            ("read_all", "tags", {"tags": ["a"]}),
            ("read_all", "fromPosition", {"fromPosition": 7}),
            ("read_stream", "after", {"stream": write["stream"], "after": 1}),
            ("count", "type", {"type": "A"}),
            ("subscribe", "category", {"query": "all", "category": "Order"}),
        ]
        for method, argument, params in cases:
            with self.subTest(method=method, argument=argument):
                self.assert_error("INVALID_ARGUMENT", connection, method, params, argument=argument)
        self.assert_error("STREAM_NOT_FOUND", connection, "stream_info", {"stream": write["stream"]})

    def test_consistency_has_no_unknown_keys(self) -> None:
        for method in ("count", "read_all", "subscribe"):
            for key in ("atLeast", "linearizable", "color"):
                with self.subTest(method=method, key=key):
                    params = {"query": "all", "consistency": {"at_least": 0, key: 1}}
                    self.assert_error("INVALID_ARGUMENT", self.client, method, params, argument=f"consistency.{key}")

    def test_a_guard_that_another_one_of_its_name_would_drop_is_refused(self) -> None:
        """Ruby, for one, has `condition:` and "condition" in one map."""
        connection = self.connect()
        pairs: list[tuple[str | bytes, Any]] = [("stream", self.new_stream()), ("events", [ONE])]
        for first, last, argument in (
            (("condition", ALL), (b"condition", None), "condition"),
            (("expected_version", 0), ("expected_version", "any"), "expected_version"),
            (("expected_version", 0), ("expected_version", 0), ""),
        ):
            with self.subTest(argument=argument):
                params = b"".join(msgpack.packb(part) for pair in [*pairs, first, last] for part in pair)
                pending = connection.expect(1000)
                connection.send_raw(b"\x94\x00" + msgpack.packb(1000) + msgpack.packb("append") + b"\x91\x84" + params)
                if argument:
                    with self.assertRaisesRegex(RpcError, f"{argument} is given twice"):
                        pending.wait()
                else:
                    pending.wait()

    def test_others_are_passed_over_unless_the_connection_is_strict(self) -> None:
        connection = self.connect()
        request = {"stream": self.new_stream(), "events": [{**ONE, "colour": 1}], "trace": "x"}
        connection.call("append", request)
        connection.call("hello", {"strict": True, "colour": "x", "client_version": "1", "user_agent": "x"})
        self.assert_error("INVALID_ARGUMENT", connection, "append", request, argument="trace")
        del request["trace"]
        self.assert_error("INVALID_ARGUMENT", connection, "append", request, argument="events[0].colour")
        self.assert_error("INVALID_ARGUMENT", connection, "ping", {"colour": 1}, argument="colour")

    def test_a_category_that_no_stream_can_have_guards_nothing(self) -> None:
        connection = self.connect()
        query = [{"categories": ["Nobody", "Nobody-1"]}]  # other tests write to the same cluster
        request = {"stream": self.new_stream(), "events": [ONE], "condition": {"fail_if": query}}
        connection.call("append", request)  # as the first release took it
        connection.call("hello", {"strict": True})
        where = "fail_if[0].categories[1]"
        answer = self.assert_error("INVALID_ARGUMENT", connection, "append", request, argument=f"condition.{where}")
        self.assertIn("before the first '-'", answer["message"])
        self.assert_error("INVALID_ARGUMENT", connection, "stream_list", {"category": "Nobody-1"}, argument="category")
        self.assert_error("INVALID_ARGUMENT", connection, "count", {"query": query}, argument="query[0].categories[1]")

    def test_a_follower_sends_on_that_the_connection_is_strict(self) -> None:
        connection = self.connect(self.cluster.followers()[0])
        connection.call("hello", {"strict": True})
        request = {"stream": self.new_stream(), "events": [event()]}
        connection.call("append", request)
        request["events"][0]["colour"] = 1
        self.assert_error("INVALID_ARGUMENT", connection, "append", request, argument="events[0].colour")

    def test_keys_that_are_sent_as_bin_are_read_as_text(self) -> None:
        connection = self.connect()
        stream = self.new_stream()
        self.append(connection, stream)
        request = {
            b"stream": stream,
            b"events": [{b"type": "T", b"data": b"x"}],
            b"condition": {b"fail_if": [{b"streams": [stream]}]},
        }
        raw = msgpack.unpackb(msgpack.packb(request), raw=False, strict_map_key=False)
        self.assertIn(b"stream", raw)
        self.assert_error("CONDITION_FAILED", connection, "append", raw)
