"""Masks: mistakes erase nothing, and masks work with snapshots, retries, pages, HTTP and restores."""

import itertools
import json
import pathlib
import sys

from annal_rpc import DATA, event, new_id
from cluster import ROOT
from follower import Follower
from http_client import Http
from stored import files_with
from test_backup import BackupCase
from test_tool import REFUSED, USAGE, ToolCase

sys.path.insert(0, str(pathlib.Path(ROOT, "client", "python")))

import annal

INVOICE = b'{"name": "Anna Schmidt", "total": 1.10}'
MASKED = b'{"name": null, "total": 1.10}'
NAME = {"data.name": None}


def masking(mask, *fields, **selection):
    text = mask if isinstance(mask, bytes) else json.dumps(mask).encode()
    return {"fields": ["mask", *fields], "replacement": text, **selection}


class MaskTest(ToolCase):
    def setUp(self):
        super().setUp()
        self.stream = self.new_stream("Invoice")
        self.first = self.add(INVOICE)

    def add(self, data, count=1):
        events = [event(data=data, metadata=b'{"ip": 1}', tags=["t"]) for _ in range(count)]
        return self.append(self.client, self.stream, events=events)[0]["position"]

    def stored(self, position):
        return self.client.call("read_event", {"position": position})["event"][DATA:]

    def assert_nothing_erased(self):
        page = self.read(self.client, self.stream, marks=True)
        self.assertEqual((page["events"][0][DATA], page.get("erased", [])), (INVOICE, []))

    def test_invalid_masks(self):
        paths = ["", "name", "data", "metadata", "data.", "data..a", "data.a[0]", "data.a[].b[]", 'data."a', "datax"]
        masks = [{path: 0} for path in (*paths, "data" + ".a" * 9, "data.\ud800", "data.a\0")]
        masks += [b"", b"[]", b"{}", b"{", b'{"data.a":"\xff"}', b'{"data.a":1,"data.a":2}', {"data.a": "x" * 4096}]
        masks += [dict.fromkeys(["data.a.b", other]) for other in ("data.a", 'data."a".b', "data.a.b[]")]
        masks += [{f"data.k{number}": 0 for number in range(65)}]
        others = [masking(NAME, "data"), masking({"metadata.ip": 0}, "metadata"), {"fields": ["mask"]}]
        for request in (*map(masking, masks), *others, {"fields": ["mask"], "replacement": NAME}):
            params = request | {"positions": [self.first]}
            self.assert_error("INVALID_ARGUMENT", self.client, "erase", params, argument="replacement")
        self.assert_nothing_erased()
        most = {f"data.k{number}": 0 for number in range(63)} | NAME
        done = self.client.call("erase", masking(most, positions=[self.first], allow_absent=True))
        self.assertEqual(done["masked"]["data.name"], 1)
        self.assertEqual(self.stored(self.first)[0], MASKED)

    def test_events_that_do_not_fit(self):
        misfits = [self.add(data) for data in (b"Anna", b'{"l": "Anna"}', b"[]", b'{"l": [%s1]}' % (b"1," * 1100))]
        misfits.append(self.client.call("metadata_put", {"stream": self.stream, "data": INVOICE})["position"])
        for position in misfits:
            request = masking(NAME | {"data.l[]": "x" * 4000}, positions=[self.first, position])
            error = self.assert_error("INVALID_ARGUMENT", self.client, "erase", request, position=position)
            self.assertNotIn("Anna", error["message"])
        self.assert_nothing_erased()

    def test_snapshots_go_and_metadata_documents_stay(self):
        self.client.call("metadata_put", {"stream": self.stream, "data": INVOICE})
        self.client.call("snapshot_put", {"stream": self.stream, "version": 1, "data": INVOICE})
        done = self.good("erase", self.stream, "--mask", "data.name", "--yes").json()
        self.assertEqual((done["events"], done["snapshots"]), (1, 1))
        for connection in self.everywhere(done["position"]):
            self.assertIsNone(connection.call("load", {"stream": self.stream})["snapshot"])
            self.assertEqual(connection.subscribe(stream=self.stream, after=0).events(1)[0][DATA], MASKED)
        self.assertEqual(self.read(self.client, "$$" + self.stream)["events"][0][DATA], INVOICE)

    def test_a_retry_is_not_checked_again(self):
        request = masking(NAME, positions=[self.first], id=new_id())
        done = self.client.call("erase", request)
        self.assertEqual(self.client.call("erase", request), done | {"duplicate": True})
        self.client.call("erase", {"positions": [self.first], "replacement": b"text"})
        self.assertEqual(self.client.call("erase", request)["erasure"], done["erasure"])
        self.assertEqual(self.stored(self.first), [b"text", b"", []])

    def test_http(self):
        http = Http(self.leader)
        self.addCleanup(http.close)
        body = b'{"positions": [%d], "fields": ["mask"], "replacement": {"data.name": null}}' % self.first
        done = http.call("erase", body=body)
        (status,) = http.call("erasure_status", {"erasure": done["erasure"]})["erasures"]
        self.assertEqual((done["masked"], status["fields"], status["replacement"]), ({"data.name": 1}, ["mask"], NAME))
        self.assertEqual(http.call("read_event", {"position": self.first})["event"]["data"], json.loads(MASKED))

    def test_the_cli(self):
        erase = ("erase", self.stream, "--yes", "--mask")
        for words in (["data.name=erased"], ["data.name="], [""], ["name"], ["data.name.first"]):
            self.bad(USAGE, "mask", *erase, *words)
        for words in (["--fields", "data"], ["--replace", "{}"], ["--mask", "data.name"]):
            self.bad(USAGE, "mask", *erase, "data.name", *words)
        self.bad(REFUSED, "data.nmae", *erase, "data.nmae", "--fields", "tags")
        self.assertIn("data.nmae", self.good(*erase, "data.nmae", "--dry-run").err)
        self.assert_nothing_erased()
        more = ("--mask", 'data."x=y"=1', "--mask", "metadata.ip", "--fields=tags")
        self.bad(REFUSED, "x=y", *erase, 'data.name="a=b"', *more)
        done = self.good(*erase, 'data.name="a=b"', *more, "--allow-absent")
        self.assertEqual(done.json()["masked"], {"data.name": 1, 'data."x=y"': 0, "metadata.ip": 1})
        self.assertEqual(self.stored(self.first), [b'{"name": "a=b", "total": 1.10}', b'{"ip": null}', []])
        self.assertEqual(self.good("erasures", *done.json()["erasures"]).json()["fields"], ["tags", "mask"])

    def test_the_cli_rejects_absent_paths_unless_they_are_allowed(self):
        self.add(b'{"caller": "Anna"}')
        erase = ("erase", self.stream, "--mask", "data.name")
        preview = self.good(*erase, "--dry-run")
        self.assertEqual((preview.json()["unmatched"], "would be rejected" in preview.err), (1, True))
        self.bad(REFUSED, "--allow-absent", *erase, "--mask", "metadata.ip", "--yes")
        self.assert_nothing_erased()
        self.assertNotIn("warning", self.good(*erase, "--versions", 2, "--allow-absent", "--yes").err)
        self.bad(USAGE, "--mask", "erase", self.stream, "--allow-absent", "--yes")

    def test_exactly_the_streams_that_lose_their_state_are_named(self):
        def has_state(stream):
            return self.client.call("load", {"stream": stream})["snapshot"] is not None

        tag, truncated = self.stream, []
        for snapshots, before, erased in itertools.product(([], [1], [3], [2, 4]), range(1, 6), range(1, 5)):
            stream = self.new_stream("Account")
            self.append(self.client, stream, events=[event(tags=[tag] * (n == erased)) for n in range(1, 5)])
            for version in snapshots:
                self.client.call("snapshot_put", {"stream": stream, "version": version, "data": b"1"})
            if before > 1:
                self.client.call("stream_truncate", {"stream": stream, "before": before})
                is_selected = (before, erased) == (2, 1)  # the snapshots stand in for that event alone
                truncated += [stream] * (has_state(stream) and not is_selected)
        self.client.call("stream_delete", {"stream": self.stream})
        self.append(self.client, self.stream, events=[event(tags=[tag])])
        self.client.call("snapshot_put", {"stream": self.stream, "version": 2, "data": b"1"})
        erase = ("erase", "--tag", tag)
        self.assertNotIn("streams_losing_state", self.good(*erase, "--keep-snapshots", "--dry-run").json())
        refusal = self.bad(REFUSED, "--allow-state-loss", *erase, "--yes")
        runs = [self.good(*erase, "--dry-run"), self.good(*erase, "--allow-state-loss", "--yes")]
        lost = [stream for stream in truncated if not has_state(stream)]
        self.assertTrue(0 < len(lost) < len(truncated))
        for run in runs:
            self.assertEqual(run.json()["streams_losing_state"], lost)
        self.assertIn(lost[0], refusal.err)

    def test_a_mistake_on_a_later_page_erases_nothing(self):
        self.add(INVOICE, 4096)
        last, selected = self.add(b"text"), annal.query(streams=self.stream)
        self.bad(USAGE, f"position {last}", "erase", self.stream, "--mask", "data.name", "--yes")
        preview = self.good("erase", self.stream, "--mask", "data.name", "--until", last - 1, "--dry-run").json()
        self.assertEqual(preview["masked"], {"data.name": 4097})
        with annal.connect(self.cluster.url()) as store:
            self.assertRaises(annal.InvalidArgument, store.erase, selected, until=last, mask=NAME)
            for wrong in ({"mask": None}, {"mask": {}}, {"mask": ["data.name"]}, {"mask": NAME, "replacement": {}}):
                self.assertRaises((TypeError, ValueError), store.erase, positions=[self.first], **wrong)
            self.assert_nothing_erased()
            done = store.erase(selected, until=last - 1, mask=NAME | {"data.nmae": 0}, allow_absent=True)
        self.assertEqual((done.masked, len(done), len(done.erasures)), ({"data.name": 4097, "data.nmae": 0}, 10, 2))
        self.assertEqual(self.stored(last - 1), [MASKED, b'{"ip": 1}', ["t"]])


class RestoreTest(BackupCase):
    nodes = 1
    settings = ("disk-free-bytes=1M",)

    def call(self, method, **params):
        return self.cluster[1].call(method, params)

    def add_invoice(self, data=INVOICE):
        return self.call("append", stream="Invoice-1", events=[event(data=data, tags=["anna"])])["position"]

    def start(self):
        self.cluster[1].restart()
        self.cluster.wait_writable()

    def data(self):
        return [one[DATA] for one in self.call("read_stream", stream="Invoice-1", max_bytes=8 << 20)["events"]]

    def wait_removed(self, done):
        self.until(lambda: self.call("erasure_status", erasure=done["erasure"])["erasures"][0]["nodes"][0]["removed"])

    def restored(self, *arguments):
        self.cluster[1].stop()
        self.replace_data(self.cluster[1], *arguments)
        self.assertEqual(files_with(self.cluster[1].data, b"Anna Schmidt"), [])
        self.start()
        return self.data()

    def test_events_that_only_the_backup_has(self):
        for data in (INVOICE, b"Anna Schmidt", INVOICE):
            last = self.add_invoice(data)
        self.backup(self.cluster[1], "old")
        self.call("stream_truncate", stream="Invoice-1", before=3)
        self.cluster[1].stop()
        self.cluster.shift_clocks(7200)
        self.start()
        self.wait_removed(self.call("erase", positions=[self.add_invoice()]))  # requires a full collection
        self.assertEqual(self.call("erase", **masking(NAME, query=[{"tags": ["anna"]}], until=last))["events"], 1)
        self.backup(self.cluster[1], "new")
        self.assertEqual(self.restored(self.path("old"), "--erasures", self.path("new")), [MASKED, b"", MASKED])

    def test_a_continuous_backup_with_an_event_that_masks_enlarge(self):
        """The first mask no longer fits when it meets the result of all three."""
        invoice = {"name": "Anna Schmidt", "a": [1] * 600, "b": [1] * 600, "total": 120}
        position, long = self.add_invoice(json.dumps(invoice).encode()), "x" * 4000
        follower = Follower(self.path("directory"), self.cluster.url(), "--every", "100ms")
        self.addCleanup(follower.kill)
        self.until(lambda: follower.position() >= position)
        for mask in (NAME | {"data.a[]": long}, {"data.a[]": 2}, {"data.b[]": long}):
            done = self.call("erase", **masking(mask, positions=[position]))
        self.wait_removed(done)
        self.until(lambda: follower.position() >= done["position"])
        follower.stop()
        expected = json.dumps(invoice | {"name": None, "a": [2] * 600, "b": [long] * 600}).encode()
        self.assertTrue(self.data() == self.restored(self.path("directory")) == [expected])
