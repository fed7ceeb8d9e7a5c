"""The spans and stored contexts of the same application in Python and TypeScript, with OpenTelemetry's SDKs."""

import json
import subprocess
import sys
import tempfile
import unittest
from contextlib import contextmanager
from datetime import UTC, datetime
from urllib.parse import urlsplit

from case import Case, OwnCase
from cluster import ROOT
from opentelemetry.semconv._incubating.attributes import messaging_attributes
from opentelemetry.semconv.attributes import db_attributes, error_attributes, server_attributes

import annal
from annal import new, query

PYTHON = [sys.executable, f"{ROOT}/tests/tracing/application.py"]
TYPESCRIPT = ["node", f"{ROOT}/build/typescript/user/tracing/application.mjs"]
CONVENTIONS = [
    name
    for part in (db_attributes, error_attributes, messaging_attributes, server_attributes)
    for name in vars(part).values()
]


def stored_span(event):
    return event.metadata["traceparent"][3:-3]


class Spans:
    def use(self, url):
        self.url, self.spans = url + "?timeout_ms=60000", {}
        self.store = self.enterContext(annal.connect(self.url))

    @contextmanager
    def running(self, program, scenario):
        out, log = (self.enterContext(tempfile.TemporaryFile("w+")) for _ in range(2))
        with subprocess.Popen([*program, scenario, self.url], stdin=subprocess.PIPE, stdout=out, stderr=log) as process:
            yield
        out.seek(0)
        log.seek(0)
        self.assertEqual(process.returncode, 0, log.read()[-3000:])
        for line in out:
            self.assertNotIn("secret", line)
            span = json.loads(line)
            self.spans[span["id"]] = span
            for name in span["attributes"]:
                self.assertTrue(name.startswith("annal.") or name in CONVENTIONS, name)

    def play(self, program, scenario):
        with self.running(program, scenario):
            pass

    def wait_for(self, stream, count):
        self.until(lambda: self.store.count(query(streams=stream)) == count)
        return list(self.store.read(stream))

    def named(self, name):
        return [span for span in self.spans.values() if span["name"] == name]

    def path(self, span):
        """Return the names from a trace's root down to a span."""
        return [*self.path(self.spans[span]["parent"]), self.spans[span]["name"]] if span else []


class PythonTest(Spans, Case):
    program, other = PYTHON, TYPESCRIPT

    def setUp(self):
        self.use(self.enterContext(annal.testing.node({"max-event": "4096"})))

    def test_calls_have_spans_and_keep_their_results(self):
        self.play(self.program, "calls")
        first, retry = self.named("append Retry")
        self.assertNotEqual(first["id"][:32], retry["id"][:32])
        self.assertTrue(retry["attributes"]["annal.duplicate"])
        self.assertEqual([stored_span(event) for event in self.store.read("Retry-1")], [first["id"]])
        *kept, extended = (event.metadata_bytes for event in self.store.read("Metadata-1"))
        self.assertEqual(kept, [b"\xff", b"[1]", b'{"traceparent":"own"}'])
        self.assertRegex(extended, rb'^\{ "n": 1\.0 ,"traceparent":"[-0-9a-f]{55}"\} $')
        for stream in ("Large-1", "Broken-1"):
            self.assertEqual([event.metadata_bytes for event in self.store.read(stream)], [b""])
        nested = [self.path(span["id"]) for span in self.spans.values() if span["parent"]]
        update = [["update Cart", "read_stream Cart"], ["update Cart", "append Cart"]]
        self.assertEqual(nested, [*update, ["decide", "read_all"], ["decide", "append Seat"]])
        failed = [(span["name"], span["attributes"]["error.type"]) for span in self.spans.values() if span["failed"]]
        self.assertEqual(failed, [("append Taken", "CONDITION_FAILED")])
        [read] = self.named("read_stream Retry")
        attributes = {"db.system.name": "annal", "db.operation.name": "read_stream", "db.collection.name": "Retry"}
        node = urlsplit(self.url)
        attributes |= {"server.address": node.hostname, "server.port": node.port, "db.response.status_code": "OK"}
        self.assertEqual((read["kind"], read["attributes"]), ("CLIENT", attributes))

    def test_expected_conflicts_are_no_errors_and_waits_have_spans(self):
        self.play(self.program, "conflicts")

        def values(name, attribute):
            return [span["attributes"].get(attribute) for span in self.named(name)]

        self.assertEqual([span["name"] for span in self.spans.values() if span["failed"]], [])
        self.assertEqual(values("append Race", "db.response.status_code"), ["WRONG_EXPECTED_VERSION", "OK"])
        self.assertEqual(set(values("append Echo", "db.response.status_code")), {"OK", "EVENT_ID_CONFLICT"})
        self.assertEqual(values("checkpoint_wait", "db.response.status_code"), ["OK", "OK"])
        for name in ("append Echo", "process Race", "checkpoint_wait"):
            self.assertEqual(set(values(name, "messaging.consumer.group.name")), {"echo"})
            self.assertEqual(set(values(name, "server.port")), {urlsplit(self.url).port})

    def test_a_timer_that_is_set_again_while_it_is_handled_causes_no_error(self):
        past = datetime(2020, 1, 1, tzinfo=UTC)
        self.store.append(annal.set_timer("Reminder-again", past))
        with self.running(self.program, "consume"):
            self.wait_for("Mail-1", 1)
        self.assertIn(
            "WRONG_EXPECTED_VERSION",
            [one["attributes"]["db.response.status_code"] for one in self.named("append Mail")],
        )
        self.assertEqual([span["name"] for span in self.spans.values() if span["failed"]], [])

    def test_handlers_continue_the_traces_of_the_other_language(self):
        self.play(self.other, "request")
        self.play(self.other, "calls")
        self.store.append(new("Order-2", "Bad"))
        unsampled = {"traceparent": f"00-{'a' * 32}-{'b' * 16}-00", "tracestate": "vendor=1"}
        malformed = [None, b"\xff", *({"traceparent": one} for one in (7, "00-1", f"00-{'0' * 32}-{'b' * 16}-01"))]
        last = self.store.append(new("Order-secret", "Placed", metadata=one) for one in (unsampled, *malformed))
        with self.running(self.program, "consume"):
            parcels, bills, [mail] = (
                self.wait_for("Parcel-1", 7),
                self.wait_for("Bill-1", 7),
                self.wait_for("Mail-1", 1),
            )
            self.store.checkpoint_wait("orders", last.position)
            self.until(lambda: self.store.group_get("ship").parked)
        handler = ["request", "append Order", "process Order"]
        for continued, silent, *fresh in (parcels, bills):
            self.assertEqual(self.path(stored_span(continued))[:3], handler)
            self.assertRegex(silent.metadata["traceparent"], "^00-a{32}-.{16}-00$")
            self.assertEqual(silent.metadata["tracestate"], "vendor=1")
            self.assertEqual({self.path(stored_span(event))[0] for event in fresh}, {"process Order"})
            self.assertEqual(len({stored_span(event)[:32] for event in fresh}), len(malformed))
        reached = {one for span in self.named("append Bill") for one in (span["id"], *span["links"])}
        self.assertLessEqual({stored_span(event) for event in bills[2:]}, reached)
        for inner in ("insert", "count"):
            self.assertIn([*handler, inner], map(self.path, self.spans))
        self.assertEqual(self.path(stored_span(mail)), ["process Reminder", "append Mail"])
        [timer] = self.named("process Reminder")
        self.assertEqual(
            (timer["kind"], timer["links"]), ("CONSUMER", [stored_span(next(self.store.read("Reminder-1")))])
        )
        [failed] = (span["attributes"] for span in self.named("process Order") if span["failed"])
        self.assertEqual((failed["error.type"], failed["messaging.consumer.group.name"]), ("Park", "ship"))


class TypeScriptTest(PythonTest):
    program, other = TYPESCRIPT, PYTHON


class FailoverTest(Spans, OwnCase):
    def test_a_request_is_one_trace_from_python_through_a_typescript_group(self):
        self.use(self.cluster.url())
        self.store.group_put("ship", query(categories="Order"), lease_ms=3000)
        with self.running(TYPESCRIPT, "consume"):
            self.play(PYTHON, "request")
            self.wait_for("Parcel-1", 1)
            self.store.group_put("ship", query(categories="Order"), delay_ms=3_600_000)
            self.play(PYTHON, "request")  # stored by this leader, and delivered by the next
            self.cluster.leader().kill()
            self.play(PYTHON, "request")
            self.store.group_put("ship", query(categories="Order"), delay_ms=0)
            parcels = self.wait_for("Parcel-1", 3)
        ports = [span["attributes"]["server.port"] for span in self.named("append Order")]
        self.assertNotEqual(ports[1], ports[2])
        for request, parcel in zip(self.named("request"), parcels, strict=True):
            self.assertEqual(stored_span(parcel)[:32], request["id"][:32])
            self.assertEqual(
                self.path(stored_span(parcel)), ["request", "append Order", "process Order", "append Parcel"]
            )


class OffTest(unittest.TestCase):
    def test_nothing_is_imported_without_the_option_and_nothing_is_stored_without_an_sdk(self):
        program = """if True:
            import sys, annal
            for tracing in (False, True):
                with annal.connect(sys.argv[1], tracing=tracing) as store:
                    event = store.event(position=store.append(annal.new("A-1", "T")).position)
                    print("opentelemetry" in sys.modules, event.metadata)"""
        with annal.testing.node() as url:
            printed = subprocess.check_output([sys.executable, "-c", program, url + "?timeout_ms=60000"], text=True)
        self.assertEqual(printed, "False None\nTrue None\n")


if __name__ == "__main__":
    unittest.main()
