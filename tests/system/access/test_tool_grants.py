"""The CLI's commands work with no more than the grants that the manual names, and with any valid password."""

import json

from test_login import LoginCase
from test_tool import REFUSED, USAGE, Tool


class ToolGrantsTest(Tool, LoginCase):
    nodes = 1

    def url_with(self, credentials):
        return f"annals://{credentials}@{self.cluster.url().split('@')[1]}"

    def url_for(self, *grants):
        return self.url_with(self.good("token", "make", "narrow", *grants).json()["token"])

    def test_an_import_keeps_versions_and_original_timestamps(self):
        line = {"stream": "Order-1", "type": "T", "version": 7, "created": "2020-01-01T00:00:00Z"}
        path, url = self.file(json.dumps(line)), self.url_for("writer:Order-*")
        self.bad(REFUSED, "annal preload", "import", path, url=url)
        imported = self.good("import", path, "--shift-times", url=url)
        stored = self.good("read", "Order-1").json()
        self.assertEqual((stored["version"], stored.get("metadata")), (7, {"original_created": 1577836800 * 10**9}))
        self.assertIn("later records", imported.err)

    def test_a_repeated_import_counts_deleted_events_but_not_unreadable_ones(self):
        url = self.url_for("writer:Order-*", "append:Hidden-*")
        streams = ("Order-1", "Hidden-1", "Order-2", "Order-1")
        path = self.file("".join(json.dumps({"stream": stream, "type": "T"}) + "\n" for stream in streams))
        self.good("import", path, url=url)
        self.cluster[1].call("stream_delete", {"stream": "Order-1", "expected_version": 2})
        summary = self.good("import", path, url=url).json()
        self.assertEqual((summary["new"], summary["already_there"], summary["deleted"]), (0, 4, 2))

    def test_erasures_are_exported_with_the_erase_grant(self):
        url = self.url_for("erase:*")
        self.good("append", "Order-1", "--type", "T", "--data", "1")
        self.good("erase", "Order-1", "--yes")
        header, erasure = self.good("erasures", "--export", url=url).lines()
        self.assertEqual(header["cluster_id"], self.cluster[1].call("cluster_status")["cluster_id"])
        self.assertEqual((header["erasures"], erasure["erasure"]), (1, 1))

    def test_a_worker_is_told_that_the_grant_to_read_its_groups_streams_suffices(self):
        self.good("append", "Order-1", "--type", "T")
        self.good("group", "put", "billing", "--category", "Order", "--lease-ms", "2s")
        run = ("group", "run", "billing", "--limit", "1", "--", "true")
        self.bad(REFUSED, ["ACCESS_DENIED", "group's query"], *run, url=self.url_for("checkpoint:billing"))
        token = self.good("token", "make", "worker", "checkpoint:billing", "read:Order-*").json()["token"]
        self.good(*run, url=self.url_with(token))

    def test_an_append_says_when_missed_events_are_withheld(self):
        url = self.url_for("append:*", "read:Order-*")
        for stream in ("Order-1", "Hidden-1"):
            self.good("append", stream, "--type", "T")
        for stream, expected in {"Order-1": (1, False), "Hidden-1": (0, True), "Order-2": (0, False)}.items():
            version = 5 if stream == "Order-2" else 0
            arguments = ("append", stream, "--type", "T", "--expect", version, "--missed")
            result = self.bad(REFUSED, "WRONG_EXPECTED_VERSION", *arguments, url=url)
            self.assertEqual((len(result.lines()), "grant 'read'" in result.err), expected, result)

    def test_the_audit_table_names_a_denied_method(self):
        self.bad(REFUSED, "ACCESS_DENIED", "stream", "delete", "Order-1", url=self.url_for("reader:*"))
        self.wait_audit("refused", b"Order-1")
        self.assertRegex(self.good("audit", "-o", "table").out, "ACCESS_DENIED +stream_delete .*Order-1")

    def test_only_another_password_ends_a_session(self):
        def put(password, grant):
            self.good("user", "put", "app", grant, "--password", "-", stdin=password)

        put(b"first password", "reader:Order-*")
        session = self.log_in(self.cluster[1].address, user="app", password="first password")
        put(b"first password", "writer:Order-*")
        self.append(session, "Order-1")
        put(b"other password", "writer:Order-*")
        self.wait_refused(session)
        self.good("read", "Order-1", url=self.url_with("app:other%20password"))

    def test_the_longest_password_authenticates(self):
        self.good("user", "put", "reader", "reader:*", "--password", "-", stdin=b"/" * 1024)
        self.good("count", url=self.url_with("reader:" + "%2F" * 1024))
        self.bad(USAGE, "longer than 1024 bytes", "count", url=self.url_with("reader:" + "%2F" * 1025))
