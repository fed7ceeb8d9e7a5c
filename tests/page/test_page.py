"""What people see of the store in a browser."""

import json
import os
import re
import subprocess
import sys
import tempfile
import unittest
from datetime import datetime, timedelta, timezone

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "system"))

from annal_rpc import event
from browser import Browser
from case import STEADY_LEADER, OwnCase, SharedCase
from cluster import LONG_TIMEOUT, ROOT, program, with_long_timeout
from selenium.webdriver.common.keys import Keys

HOSTILE = "<img src=x onerror=\"document.title='caught'\">"
# Lets the first request of a search for "Ulm" through, and holds its continuations until releaseSearch() is called.
HOLD_SEARCH = """
    const [send, released] = [fetch, new Promise((resolve) => { window.releaseSearch = resolve; })];
    window.fetch = async (path, options) => {
        if (options.body?.includes("Ulm") && options.body.includes('"from"')) await released;
        return send(path, options);
    };
"""


def data(value):
    return json.dumps(value).encode()


def run_calls(browser, folder, before=lambda: None, **variables):
    """Runs the three calls that the view "Append" shows for shells and Python."""
    environment = {
        **os.environ,
        "PATH": f"{os.path.dirname(program('annal'))}:{os.environ['PATH']}",
        "PYTHONPATH": os.path.join(ROOT, "client", "python"),
        **variables,
    }
    runs = {"curl": ["sh", "-c"], "annal": ["sh", "-c"], "Python": [sys.executable, "-c"]}
    browser.wait_for("the languages", lambda: browser.all(".tabs button"))
    for button in [one for one in browser.all(".tabs button") if one.text in runs]:
        command = [*runs.pop(button.text)]
        before()
        button.click()
        code = browser.all(".code")[0].get_property("textContent")
        command.append(re.sub(r"annal://[\d.:]+", lambda url: with_long_timeout(url[0]), code))
        tried = subprocess.run(command, cwd=folder, env=environment, capture_output=True, text=True, timeout=120)
        assert tried.returncode == 0 and '"code"' not in tried.stdout, (command, tried)
    assert not runs


class EventsTest(OwnCase):
    nodes, segments, settings, one_for_all = 1, (), (LONG_TIMEOUT,), True

    def setUp(self):
        super().setUp()
        self.client = self.connect()
        self.browser = Browser()
        self.addCleanup(self.browser.close)
        self.node = self.cluster.leader()
        self.stream = self.new_stream("Order")

    def look(self, view):
        self.browser.open(self.node, view)

    def rows(self):
        return self.browser.all(".event")

    def test_newest_first_one_page_at_a_time(self):
        self.append(self.client, self.stream, 120)
        self.look(f"#/events?stream={self.stream}")
        self.browser.wait_for("a page of events", lambda: len(self.rows()) == 50)
        first = int(self.browser.text(".event:first-child .number"))
        self.browser.click("nav.places a")
        self.browser.wait_for(
            "older events",
            lambda: int(self.browser.text(".event:first-child .number")) == first - 50,
        )

    def test_text_of_events_stays_text(self):
        sent = [
            event(
                HOSTILE,
                data({HOSTILE: "a\u202eb \u001b[31m", "big": 12345678901234567890123}),
                tags=[HOSTILE],
            )
        ]
        self.append(self.client, self.stream, events=sent)
        self.look(f"#/events?stream={self.stream}")
        self.browser.wait_for("the event", self.rows)
        self.browser.click(".toggle")
        shown = self.browser.wait_for("its data", lambda: self.browser.text(".details"))
        for text in (HOSTILE, "U+202E", "U+001B", "12345678901234567890123"):
            self.assertIn(text, shown)
        self.assertEqual(self.browser.all("main img"), [])
        self.assertEqual(self.browser.driver.title, "Events – annal")
        self.assertEqual(self.browser.complaints(), [])

    def test_bytes_are_shown_as_such(self):
        self.append(self.client, self.stream, events=[event("Blob", bytes(range(256)))])
        self.look(f"#/events?stream={self.stream}")
        self.browser.wait_for("the event", lambda: "256 bytes" in self.browser.text(".event"))
        self.browser.click(".toggle")
        self.browser.wait_for("its bytes", lambda: "000010  10 11 12" in self.browser.text("pre"))

    def test_fits_a_phone(self):
        self.append(self.client, self.stream, 30)
        self.client.call("checkpoint_put", {"consumer": "page", "position": 1})
        self.browser.driver.set_window_size(500, 850)
        for view in ("events", "streams", "live", "consumers", "timers", "erasures", "cluster", "append"):
            self.look(f"#/{view}")
            self.browser.wait_for(view, lambda: self.browser.text("main") and not self.browser.all(".loading"))
            self.assertEqual(self.browser.text("main [role=alert]"), "", view)
            self.assertLessEqual(self.browser.overflow(), 0, view)

    def test_streams_are_found_by_category_and_by_name(self):
        category = f"Cargo{self.stream.rsplit('.', 1)[1]}"
        for number in (1, 2):
            self.append(self.client, f"{category}-{number}", number)
        self.look("#/streams")
        link = f"a[href='#/streams?category={category}']"
        self.browser.wait_for("the category", lambda: self.browser.text(f"tr:has({link})") == f"{category} 3")
        self.browser.click(link)
        self.browser.wait_for("its streams", lambda: f"{category}-2 2" in self.browser.text(".names tbody"))
        self.look(f"#/streams?prefix={category}-2")
        self.browser.wait_for("a stream", lambda: self.browser.text(".names tbody") == f"{category}-2 2")
        self.browser.click(".names td a")
        self.browser.wait_for("its events", lambda: len(self.rows()) == 2)

    def test_an_event_is_appended_once(self):
        self.look(f"#/append?stream={self.stream}")
        self.browser.click("button.main")
        self.browser.wait_for("the answer", lambda: "Stored at" in self.browser.text("[role=status]"))
        events = self.read(self.client, self.stream)["events"]
        self.assertEqual(len(events), 1)
        self.assertEqual(json.loads(events[0][6]), {"total": 12})

    def test_the_calls_that_it_shows_work(self):
        self.look(f"#/append?stream={self.stream}&type=It's%20done&tag=customer:7")
        run_calls(self.browser, ROOT)
        events = self.read(self.client, self.stream)["events"]
        self.assertEqual(
            [(one[5], json.loads(one[6]), one[8]) for one in events], [("It's done", {"total": 12}, ["customer:7"])] * 3
        )
        self.assert_compiles(next(one for one in self.browser.all(".tabs button") if one.text == "C"))

    def test_the_calls_that_it_shows_work_without_data(self):
        self.look(f"#/append?stream={self.stream}")
        (field,) = self.browser.wait_for("the form", lambda: self.browser.all("[name=data]"))
        field.send_keys(Keys.CONTROL, "a", Keys.DELETE)
        run_calls(self.browser, ROOT)
        events = self.read(self.client, self.stream)["events"]
        self.assertEqual([(one[6], one[8]) for one in events], [(b"", [])] * 3)

    def assert_compiles(self, button):
        button.click()
        call = self.browser.all(".code")[0].get_property("textContent")
        source = f"#include <annal.h>\nvoid run(struct annal_client *client)\n{{\n{call}\n}}\n"
        command = ["cc", "-Wall", "-Werror", "-fsyntax-only", "-I", os.path.join(ROOT, "client", "c"), "-x", "c", "-"]
        done = subprocess.run(command, input=source, capture_output=True, text=True, check=False)
        self.assertEqual(done.returncode, 0, done.stderr + source)

    def consumers_behind(self, *wanted):
        """Once these are there. The table is drawn anew every few seconds, perhaps while it is read."""
        names, cells = self.browser.all(".singles .name"), self.browser.all("td[data-name=behind]")
        found = {name.text: cell.text for name, cell in zip(names, cells)}
        return found if set(wanted) <= set(found) else None

    def test_how_far_consumers_are(self):
        answer, _ = self.append(self.client, self.stream, 5)
        for consumer, behind in (("slow", 3), ("quick", 0)):
            self.client.call("checkpoint_put", {"consumer": consumer, "position": answer["position"] - behind})
        self.look("#/consumers")
        behind = self.browser.wait_for("the consumers", lambda: self.consumers_behind("slow", "quick"))
        self.assertEqual(behind["quick"], "0")
        self.assertGreaterEqual(int(behind["slow"]), 3)

    def test_a_text_is_looked_for_in_what_events_hold(self):
        known = [event("Noted", data({"city": name, "number": 7})) for name in ("Łódź", "Ulm", "Ulster")]
        self.append(self.client, self.stream, 1200)
        self.append(self.client, self.stream, events=known)
        self.append(self.client, self.stream, 1200)
        self.look(f"#/events?stream={self.stream}&text=ul")
        self.browser.wait_for("two events", lambda: len(self.rows()) == 2)
        self.browser.wait_for("the end of the search", lambda: "Looking" not in self.browser.text())
        self.browser.wait_for("the count", lambda: "2 403 events" in self.browser.text(".about").replace("\u202f", " "))
        self.look(f"#/events?stream={self.stream}&text=%C5%82%C3%B3d")
        self.browser.wait_for("the one event", lambda: "Łódź" in self.browser.text(".event"))
        self.look(f"#/events?stream={self.stream}&text=event")
        self.browser.wait_for("a page of events", lambda: len(self.rows()) == 50)
        last = int(self.rows()[-1].text.split()[0].strip("▸"))
        self.browser.click("nav.places a")
        self.browser.wait_for("the next", lambda: int(self.browser.text(".event:first-child .number")) == last - 1)

    def test_a_long_search_shows_how_far_it_is_and_can_be_stopped(self):
        self.append(self.client, self.stream, events=[event("Noted", data({"city": "Ulm"}))])
        for _ in range(16):  # more than two answers look at
            self.append(self.client, self.stream, 10_000)
        self.look("#/live")
        self.browser.driver.execute_script(HOLD_SEARCH)
        self.browser.driver.execute_script(f"location.hash = '#/events?stream={self.stream}&text=Ulm'")
        self.browser.wait_for("the progress", lambda: "Nothing yet, at position" in self.browser.text(".searching"))
        self.browser.click(".searching button")
        self.browser.wait_for("how far it came", lambda: "Nothing was found up to" in self.browser.text(".empty"))
        self.browser.driver.execute_script("releaseSearch()")
        self.browser.click(".empty a")
        self.browser.wait_for("the event", lambda: "Ulm" in self.browser.text(".event"))
        self.browser.wait_for("the end", lambda: not self.browser.all(".searching"))

    def test_a_query_as_the_tool_takes_it(self):
        for kind in ("Placed", "Paid", "Sent"):
            self.append(self.client, self.stream, events=[event(f"{kind}'{self.stream}", b"1", tags=[kind])])
        wanted = f'stream={self.stream} tag=Placed; type="Sent\'{self.stream}"'
        self.look("#/events")
        self.browser.wait_for("the filter", lambda: self.browser.all("select"))
        self.browser.click("option[value=query]")
        field = self.browser.all("input[name=value]")[0]
        field.send_keys("type=A (", Keys.ENTER)
        self.browser.wait_for("what is wrong", lambda: "At '('" in self.browser.text("[role=alert]"))
        field.clear()
        field.send_keys(wanted, Keys.ENTER)
        self.browser.wait_for("two events", lambda: len(self.rows()) == 2)
        self.assertEqual([name.text.split("'")[0] for name in self.browser.all(".type")], ["Sent", "Placed"])

    def test_events_are_saved_as_a_file_for_import(self):
        hostile = event(HOSTILE, data({"big": 12345678901234567890123, "text": "a\n  b"}), tags=["a b"])
        self.append(self.client, self.stream, events=[hostile, event("Blob", bytes(range(256)))])
        exact = b'{"2":1.0,"1":"\\u00e9","created":7,"head":{}}'
        self.append(self.client, self.stream, events=[event("Exact", exact)])
        self.look(f"#/events?stream={self.stream}")
        with tempfile.TemporaryDirectory() as folder:
            self.browser.driver.execute_cdp_cmd(
                "Page.setDownloadBehavior", {"behavior": "allow", "downloadPath": folder}
            )
            self.browser.click("button[title*=import]")
            file = os.path.join(folder, "events.ndjson")
            self.browser.wait_for("the file", lambda: os.path.exists(file))
            tool = [program("annal"), "--url", f"annal://{self.node.address}?timeout_ms=60000", "import", file]
            imported = subprocess.run([*tool, "-o", "json"], capture_output=True, text=True, timeout=120)
            self.assertEqual(imported.returncode, 0, imported.stderr)
            answer = json.loads(imported.stdout)
            self.assertEqual((answer["already_there"], answer["new"]), (3, 0), imported.stdout)
            with open(file, "rb") as saved:
                lines = saved.readlines()
            self.assertEqual([json.loads(line)["version"] for line in lines], [1, 2, 3])
            self.assertIn(exact, lines[2])

    def test_what_was_erased_is_told(self):
        answer, _ = self.append(self.client, self.stream, 2)
        self.client.call("erase", {"stream": self.stream, "versions": [1]})
        self.look(f"#/events?stream={self.stream}")
        self.browser.wait_for("both events", lambda: len(self.rows()) == 2)
        self.assertEqual(["erased" in row.text for row in self.rows()], [False, True])
        self.look(f"#/event?position={answer['position'] - 1}")
        self.browser.wait_for("what is left of it", lambda: "This event was erased" in self.browser.text(".details"))

    def test_a_masked_event_shows_its_remaining_data(self):
        self.client.call(
            "append", {"stream": self.stream, "events": [{"type": "T", "data": b'{"a": 1, "total": 120}'}]}
        )
        mask = {"fields": ["mask"], "replacement": b'{"data.a": null}'}
        self.client.call("erase", {"stream": self.stream, "versions": [1], **mask})
        self.look(f"#/events?stream={self.stream}")
        self.browser.wait_for("the event", lambda: len(self.rows()) == 1)
        self.assertRegex(self.rows()[0].text, "erased .*null.*120")

    def see_summary(self, *texts):
        self.browser.wait_for(texts, lambda: all(text in self.browser.text(".about") for text in texts))

    def test_a_stream_is_summarized_throughout_its_lifecycle(self):
        self.append(self.client, self.stream, 4)
        self.client.call("stream_truncate", {"stream": self.stream, "before": 3})
        self.client.call("retention_put", {"stream": self.stream, "max_count": 70, "max_age_s": 129600})
        self.client.call("snapshot_put", {"stream": self.stream, "version": 4, "type": "Order.v1", "data": b'{"n":1}'})
        self.look(f"#/events?stream={self.stream}")
        self.see_summary("3 to 4 (2 events", "70 events", "1 d 12 h", "version 4 (Order.v1)")
        self.browser.click(".about .places button")
        self.browser.wait_for("the question", self.browser.question).accept()
        self.see_summary("undeleted until")
        self.browser.wait_for("no events", lambda: not self.rows())
        self.browser.click(".about .places button")
        self.browser.wait_for("its return", lambda: len(self.rows()) == 2)
        self.client.call("stream_tombstone", {"stream": self.stream})
        self.look(f"#/events?stream={self.stream}")
        self.see_summary("tombstoned")
        self.assertEqual(self.browser.all(".about .places *"), [])

    def test_columns_have_headings_and_dates_have_a_time_zone(self):
        self.append(self.client, self.stream, 1)
        created = self.client.call("stream_info", {"stream": self.stream})["updated"] / 10**9
        local = datetime.fromtimestamp(created, timezone(-timedelta(hours=9, minutes=30)))
        self.browser.driver.execute_cdp_cmd("Emulation.setTimezoneOverride", {"timezoneId": "Pacific/Marquesas"})
        self.look(f"#/events?stream={self.stream}")
        self.browser.wait_for("the event", self.rows)
        shown = datetime.strptime(self.browser.text(".when"), "%Y-%m-%d %H:%M:%S UTC-9:30")
        self.assertLessEqual(abs(shown - local.replace(tzinfo=None)), timedelta(seconds=1))
        headings = self.browser.all(".headings > *")
        cells = self.browser.all(".event .line > :not(.tags)")
        self.assertEqual([one.text for one in headings], ["position", "created", "type", "stream", "version", "data"])
        self.assertEqual([one.rect["x"] for one in headings], [one.rect["x"] for one in cells])
        for one in (*headings, cells[1]):
            self.assertLessEqual(one.get_property("scrollWidth"), one.get_property("clientWidth"), one.text)

    def test_recently_changed_streams_are_listed_once_and_newest_first(self):
        for suffix, events in (("a", 1), ("b", 1), ("deleted", 1), ("a", 60)):
            self.append(self.client, f"{self.stream}.{suffix}", events)
        self.client.call("stream_delete", {"stream": f"{self.stream}.deleted"})
        self.look(f"#/streams?prefix={self.stream}.")
        links = self.browser.wait_for("the streams", lambda: self.browser.all(".recent a"))
        self.assertEqual([one.get_attribute("title") for one in links], [f"{self.stream}.a", f"{self.stream}.b"])
        self.assertEqual(self.browser.text(".recent td.number"), "61 1")

    def test_copy_buttons_work_with_and_without_the_clipboard_api(self):
        position = self.append(self.client, self.stream, events=[event("T", b'{"big":12345678901234567890123}')])[0][
            "position"
        ]
        self.look(f"#/event?position={position}")
        self.browser.wait_for("the event", self.rows)
        for what, wanted in (("stream name", self.stream), ("data", '{"big":12345678901234567890123}')):
            self.browser.click(f"[aria-label='Copy the {what}']")
            self.browser.wait_for(what, lambda wanted=wanted: self.pasted() == wanted)
            # Browsers provide the API on 127.0.0.1, but not on other hosts over plain HTTP.
            self.browser.driver.execute_script("delete Navigator.prototype.clipboard")
        self.assertIsNone(self.browser.driver.execute_script("return navigator.clipboard"))

    def pasted(self):
        field = self.browser.driver.execute_script(
            "return document.body.appendChild(document.createElement('textarea'))"
        )
        field.send_keys(Keys.CONTROL, "v")
        return field.get_property("value")

    def test_an_append_takes_metadata_and_an_exact_version(self):
        self.append(self.client, self.stream, 1)
        self.look(f"#/append?stream={self.stream}")
        self.browser.wait_for("the form", lambda: self.browser.all("[name=metadata]"))[0].send_keys(
            '{"by": "it\'s me"}'
        )
        self.browser.click("option[value=version]")
        (version,) = self.browser.wait_for("the field", lambda: self.browser.all("[name=version]"))

        def expect(text):
            version.send_keys(Keys.CONTROL, "a")
            version.send_keys(text)

        shown = []

        def new_status(outcome):
            status = self.browser.text(f"[role=status] {outcome}")
            return status not in shown and status

        for text, outcome in (("x", ".problem"), ("2", ".problem"), ("1", ".good")):
            expect(text + Keys.ENTER)
            shown.append(self.browser.wait_for(text, lambda outcome=outcome: new_status(outcome)))
        run_calls(self.browser, ROOT, before=lambda: expect(str(self.read(self.client, self.stream)["events"][-1][1])))
        events = self.read(self.client, self.stream)["events"]
        self.assertEqual([json.loads(one[7]) for one in events[1:]], [{"by": "it's me"}] * 4)
        self.assert_compiles(next(one for one in self.browser.all(".tabs button") if one.text == "C"))


class EncryptedTest(SharedCase):
    nodes, secure = 1, True

    def log_in(self, token):
        field = self.browser.wait_for("the login", lambda: self.browser.all("input[name=token]"))[0]
        field.send_keys(token, Keys.ENTER)
        self.browser.wait_for("a way out", lambda: self.browser.all(".leave"))

    def test_who_may_see_what(self):
        stream = self.new_stream("Order")
        self.append(self.client, stream, 1)
        self.browser = Browser(arguments=["--ignore-certificate-errors"])
        self.addCleanup(self.browser.close)
        node = self.cluster.leader()
        self.browser.open(node, "#/live", "https")
        self.log_in(self.client.call("token_make", {"token": f"ops{os.getpid()}", "grants": ["operator"]})["token"])
        self.browser.wait_for("the refusal", lambda: "requires the grant 'read'" in self.browser.text("[role=status]"))
        self.browser.click(".leave")
        self.log_in(self.cluster.token())
        self.browser.open(node, f"#/append?stream={stream}", "https")
        with tempfile.TemporaryDirectory() as folder:
            pem = os.path.join(folder, "annal.pem")
            subprocess.run(["openssl", "x509", "-in", self.cluster.key, "-out", pem], check=True)
            run_calls(self.browser, folder, ANNAL_URL=with_long_timeout(self.cluster.url()), TOKEN=self.cluster.token())
        self.assertEqual(len(self.read(self.client, stream)["events"]), 4)

    def test_accounts_are_listed_heaviest_first_and_only_for_operators(self):
        tokens = {
            name: self.client.call("token_make", {"token": name, "grants": [grant]})["token"]
            for name, grant in (("a-light", "reader:*"), ("z-heavy", "reader:*"), ("watcher", "operator"))
        }
        self.browser = Browser(arguments=["--ignore-certificate-errors"])
        self.addCleanup(self.browser.close)
        self.browser.open(self.cluster.leader(), "#/accounts", "https")
        self.log_in(tokens["a-light"])
        self.browser.wait_for("the denial", lambda: "'operate'" in self.browser.text("[role=alert]"))
        self.assertEqual(self.browser.all("tbody tr"), [])
        self.browser.click(".leave")
        self.log_in(tokens["watcher"])
        heavy = self.connect()
        heavy.call("hello", {"client": HOSTILE, "token": tokens["z-heavy"]})

        def is_listed():
            for _ in range(50):
                heavy.call("count")
            first, *others = (one.text for one in self.browser.all("tbody .name"))
            clients = self.browser.text("tbody .instance")
            return "z-heavy" in first and "a-light" in " ".join(others) and "<img" in clients

        self.browser.wait_for("the heavy account at the top, with its client, and the light one", is_listed)
        self.assertEqual(self.browser.all("main img, main button, main input"), [])
        self.browser.wait_for("the heading", lambda: self.browser.text("h1") == "Accounts on node 1")
        self.assertEqual(self.browser.complaints(), [])

    def test_a_person_logs_in_with_a_password(self):
        user = f"ada{os.getpid()}"
        self.client.call("user_put", {"user": user, "password": "correct horse ", "grants": ["reader:*"]})
        self.browser = Browser(arguments=["--ignore-certificate-errors"])
        self.addCleanup(self.browser.close)
        self.browser.open(self.cluster.leader(), "#/streams", "https")
        self.browser.wait_for("the login", lambda: self.browser.all("input[name=user]"))[0].send_keys(user)
        password = self.browser.all("input[name=password]")[0]
        password.send_keys("correct horse", Keys.ENTER)
        self.browser.wait_for("the rejection", lambda: self.browser.all(".login [role=alert]"))
        password.send_keys(" ", Keys.ENTER)
        self.browser.wait_for("a way out", lambda: self.browser.all(".leave"))

    def test_a_narrow_token_sees_only_its_own_streams(self):
        own, other = self.new_stream("Own"), self.new_stream("Other")
        for stream in (own, other):
            self.append(self.client, stream, 1)
        self.browser = Browser(arguments=["--ignore-certificate-errors"])
        self.addCleanup(self.browser.close)
        self.browser.open(self.cluster.leader(), "#/streams", "https")
        self.log_in(self.client.call("token_make", {"token": f"own{os.getpid()}", "grants": ["read:Own-*"]})["token"])
        link = f".recent a[title='{own}']"
        self.browser.wait_for("its stream", lambda: self.browser.all(link))
        self.assertEqual(self.browser.all(f"a[title='{other}']"), [])
        self.browser.click(link)
        self.browser.wait_for("the summary", lambda: "no limit" in self.browser.text(".about"))
        self.browser.driver.execute_script(f"location.hash = '#/events?stream={other}'")
        self.browser.wait_for("the denial", lambda: "'read'" in self.browser.text("main > div > div > [role=alert]"))
        self.assertEqual(self.browser.all(".event"), [])


class LeaderKilledTest(OwnCase):
    settings = (*STEADY_LEADER, LONG_TIMEOUT)

    def test_another_node_leads_when_asked_to(self):
        browser = Browser()
        self.addCleanup(browser.close)
        leader = self.cluster.leader()
        other = next(node for node in self.cluster.nodes.values() if node is not leader)
        browser.open(leader, "#/cluster")
        browser.click(f"[aria-label='Make node {other.number} the leader']")
        browser.wait_for("the new leader", lambda: other.address in browser.all("tr:has(.leader)")[0].text)
        self.assertIs(self.cluster.leader(), other)

    def test_a_follower_charts_the_work_of_the_leader(self):
        browser = Browser()
        self.addCleanup(browser.close)
        follower, client = self.cluster.followers()[0], self.connect(self.cluster.leader())
        self.append(client, "Rate-1", 100)
        browser.open(follower, "#/cluster")

        def has_rates():
            self.append(client, "Rate-2", 20)
            self.read(client, "Rate-1")
            appended, read, sent = (one.text for one in browser.all(".whole-cluster strong"))
            return "0 /s" not in (appended, read) and sent == "0 /s"

        browser.wait_for("the cluster's rates", has_rates)
        browser.wait_for("the label", lambda: browser.text(".one-node h2") == f"Node {follower.number} only")
        idle = "Events read from this node 0 /s"
        browser.wait_for(idle, lambda: idle in browser.text(".one-node figcaption").replace("\n", " "))
        self.assertEqual(browser.complaints(), [])

    def test_a_stalled_node_is_shown(self):
        browser = Browser()
        self.addCleanup(browser.close)
        full = self.cluster.followers()[0]
        self.addCleanup(full.reload)
        self.addCleanup(full.configure, "limits", "disk-free-bytes", None)
        full.configure("limits", "disk-free-bytes", "1000T")
        full.reload()
        self.until(lambda: "disk_full" in full.call("ping"))
        self.append(self.connect(), "Missed-1")
        self.until(lambda: "stalled" in full.call("ping"))
        browser.open(self.cluster.leader(), "#/cluster")
        texts = ("stalled (behind)", "Can lose one more node: no")
        browser.wait_for(texts, lambda: all(text in browser.text() for text in texts))

    def test_the_page_goes_on(self):
        browser = Browser()
        self.addCleanup(browser.close)
        leader = self.cluster.leader()
        other = next(node for node in self.cluster.nodes.values() if node is not leader)
        browser.open(other, "#/live")
        browser.wait_for("the live view", lambda: "since this view" in browser.text())
        self.append(self.connect(other), "Order-1", events=[event("Before", b"1")])
        browser.wait_for("an event", lambda: "Before" in browser.text())
        leader.kill()
        connection = self.connect(self.cluster.leader())
        self.append(connection, "Order-1", events=[event("After", b"2")])
        browser.wait_for("an event of the next leader", lambda: "After" in browser.text())
        self.assertEqual(browser.text(".type").split(), ["After", "Before"])
        for node in self.cluster.running():  # a follower knows it from the leader
            browser.open(node, "#/cluster")
            browser.wait_for("what is left", lambda: "Can lose one more node: no" in browser.text())
            browser.wait_for("who is away", lambda: "unreachable" in browser.text(".away"))
            browser.wait_for("what it does not say", lambda: "not responding" in browser.text(".away"))
            for text in (node.call("hello")["version"], " %"):
                browser.wait_for(text, lambda text=text: sum(text in row.text for row in browser.all("tbody tr")) == 2)


if __name__ == "__main__":
    unittest.main(verbosity=2)
