"""The web UI shows current data, finds what is there, and changes none of it. `Common` also runs in Firefox."""

import json
import os
import sys
import time
import unittest
from datetime import datetime
from typing import Any
from urllib.parse import urlencode
from zoneinfo import ZoneInfo

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "system"))

from annal_rpc import event
from browser import Browser
from case import STEADY_LEADER, OwnCase, SharedCase
from selenium.webdriver import ActionChains
from selenium.webdriver.common.keys import Keys

ZONE = "Pacific/Auckland"
HEBREW = "אבגדהוזחטיכלמנסעפצקרשת"
SCOTLAND = "\U0001f3f4\U000e0067\U000e0062\U000e0073\U000e0063\U000e0074\U000e007f"
# Returns the horizontal position of each given character within an element.
PLACES = """
    const [selector, characters] = arguments;
    return [...characters].map((character) => {
        const nodes = document.createTreeWalker(document.querySelector(selector), NodeFilter.SHOW_TEXT);
        while (!nodes.nextNode().data.includes(character));
        const [range, at] = [new Range(), nodes.currentNode.data.indexOf(character)];
        range.setStart(nodes.currentNode, at);
        range.setEnd(nodes.currentNode, at + 1);
        return range.getBoundingClientRect().x;
    });
"""
# Records the requests, and the most that ran at once. Delays each by `delay` milliseconds, as a distant link does.
SPY = """
    const send = fetch;
    let running = 0;
    Object.assign(window, {requests: [], most: 0, delay: 0});
    window.fetch = async (path, init) => {
        requests.push(path + (init.body ?? ""));
        most = Math.max(most, ++running);
        await new Promise((resolve) => setTimeout(resolve, delay));
        return send(path, init).finally(() => running--);
    };
"""
# Makes every response to a search say that there is more to examine.
ENDLESS_SEARCH = """
    const send = fetch;
    window.fetch = async (path, init) => {
        if (path !== "v1/read_all") return send(path, init);
        const page = await (await send(path, init)).json();
        return Response.json({...page, end: false, next: 1});
    };
    delay = 200;
"""


class Steps:
    """Steps that the tests share."""

    in_firefox, scheme = False, "http"

    @classmethod
    def setUpClass(cls) -> None:
        super().setUpClass()
        arguments = ["--ignore-certificate-errors"]
        cls.browser = Browser(arguments=arguments, zone=ZONE, firefox=cls.in_firefox, patient=False)
        cls.addClassCleanup(cls.browser.close)

    def setUp(self) -> None:
        super().setUp()
        self.node = self.cluster.leader()
        self.client = self.connect(self.node)
        self.stream = self.new_stream("Order")

    def write(self, *payloads: str, stream: str | None = None) -> int:
        """Returns the last event's position."""
        events = [event("Noted", payload.encode()) for payload in payloads]
        return self.append(self.client, stream or self.stream, events=events)[0]["position"]

    def look(self, view: str, **search: Any) -> None:
        self.browser.open(self.node, f"#/{view}?{urlencode(search, doseq=True)}", self.scheme)

    def spy(self, view: str, setup: str = "", **search: Any) -> None:
        """Opens a view with SPY and another script installed."""
        self.look("append")
        self.script(SPY)
        self.script(setup)
        self.script("location.hash = arguments[0]", f"#/{view}?{urlencode(search)}")

    def requests(self, text: str) -> int:
        return sum(text in request for request in self.script("return requests"))

    def script(self, source: str, *arguments: Any) -> Any:
        return self.browser.driver.execute_script(source, *arguments)

    def texts(self, selector: str) -> list[str]:
        return self.script("return [...document.querySelectorAll(arguments[0])].map((e) => e.textContent)", selector)

    def see(self, text: str, selector: str = "main") -> None:
        self.browser.wait_for(text, lambda: text in " ".join(self.texts(selector)))

    def see_all(self, selector: str, *texts: str) -> None:
        self.browser.wait_for((selector, texts), lambda: self.texts(selector) == list(texts))

    def find(self, selector: str) -> Any:
        return self.browser.wait_for(selector, lambda: self.browser.all(selector))[0]

    def enter(self, name: str, text: str) -> None:
        field = self.find(f"[name={name}]")
        field.send_keys(Keys.CONTROL, "a")
        field.send_keys(text)

    def double_click(self, selector: str) -> None:
        """Leaves time between the clicks for the first one's request to complete."""
        self.script("arguments[0].scrollIntoView({block: 'center'})", button := self.find(selector))
        ActionChains(self.browser.driver, duration=0).move_to_element(button).click().pause(0.1).click().perform()


class Common(Steps):
    nodes, segments, one_for_all = 1, (), True

    def test_a_hung_node_makes_the_view_stale_and_a_new_filter_shows_no_old_rows(self) -> None:
        self.write("1")
        self.look("events", stream=self.stream)
        self.see_all(".brief", "1")
        self.see("Single node", ".headline")
        self.addCleanup(self.node.resume)
        self.node.pause()
        self.enter("value", "Other" + Keys.ENTER)
        self.see("Other", ".chip")
        self.assertEqual(self.texts(".event"), [])
        self.assertEqual(self.texts(".loading"), ["Loading…"])
        self.see("stale", "header [role=alert]")
        self.see("not responding", "main > div > div > [role=alert]")
        self.see("Unknown", ".headline")
        self.node.resume()
        self.see("No event matches")
        self.see_all("[role=alert]")

    def test_live_keeps_the_events_of_a_pause_but_not_erased_data(self) -> None:
        self.look("live", stream=self.stream)
        self.see("0 events since")
        shown = self.write('"Ada"')
        self.see_all(".brief", '"Ada"')
        self.find(".jump button").click()
        held = self.write("1", "2", '"Bob"')
        self.see("3 since the pause")
        self.client.call("erase", {"positions": [shown, held]})
        self.see_all(".brief", "erased ")
        self.find(".jump button").click()
        self.see_all(".brief", "erased ", "2", "1", "erased ")
        self.client.call("stream_delete", {"stream": self.stream})
        self.see_all(".event")

    def test_a_date_is_local_and_other_text_is_no_date(self) -> None:
        position = self.write("1")
        created = self.client.call("read_event", {"position": position})["event"][2]
        day = datetime.fromtimestamp(created // 10**9, ZoneInfo(ZONE)).replace(hour=0, minute=0, second=0)
        self.look("events", stream=self.stream)
        self.script(
            "const send = fetch; window.times = [];"
            "window.fetch = (path, init) => (path.endsWith('_at') && times.push(init.body), send(path, init));"
        )
        for text in ("Order-42", "2026-02-30"):
            self.enter("place", text + Keys.ENTER)
            self.see("Enter a position", ".jump")
        for text in (f"{day:%Y-%m-%d}", "2026-01-31 14:05:00 UTC-9:30"):
            self.enter("place", text + Keys.ENTER)
            self.see("Newest first", ".places")
            self.see_all(".brief", "1")
        times = [json.loads(body)["time"] for body in self.script("return times")]
        expected = (day, datetime.fromisoformat("2026-01-31T14:05-09:30"))
        self.assertEqual(times, [int(one.timestamp()) * 10**9 for one in expected])
        self.enter("place", "1 234 567" + Keys.ENTER)
        self.see("No event matches at or after position 1\u202f234\u202f567")

    def test_json_is_stored_once_and_shown_as_it_was_written(self) -> None:
        data = '{"sku":"A", "2027":5,"2026":4.0,"a":"null","a":null,"data":{"metadata":[],"q":"]}\\"\\\\"}}'
        self.look("append", stream=self.stream)
        self.enter("data", data)
        self.enter("metadata", "null")
        self.double_click("button.main")
        self.see("at position", "[role=status]")
        self.find("[name=type]").send_keys(Keys.ENTER)
        self.see("Already stored", "[role=status]")
        stored = self.read(self.client, self.stream)["events"]
        self.assertEqual([one[6:8] for one in stored], [[data.encode(), b"null"]])
        self.find("[role=status] a").click()
        leaves = ('sku: "A"', "2027: 5", "2026: 4.0", 'a: "null"', "a: null", "metadata: []", 'q: "]}"\\"')
        self.see_all(".content li > div", *leaves)
        self.find(".content .small").click()
        self.see_all("pre", data, "null")

    def test_every_script_keeps_its_reading_order(self) -> None:
        name = f"{HEBREW[:11]}{'-' * 12}{HEBREW[11:]}"
        texts = {"א": "ב", "k\u202ey": "abc", "fa": "می\u200cخواهم", "flag": SCOTLAND, "fake": "a\u200cb"}
        position = self.write(json.dumps(texts), stream=name)
        self.look("events", stream=name)
        self.see("ב", ".brief")
        first, last = self.script(PLACES, ".event .stream", name[0] + name[-1])
        self.assertGreater(first, last)
        key, value = self.script(PLACES, ".brief", "אב")
        self.assertLess(key, value)
        self.look("event", position=position)
        self.see_all(".unseen", "U+202E", "U+200C")
        for text in (texts["fa"], SCOTLAND, 'kU+202Ey: "abc"'):
            self.see(text, ".content")

    def test_a_megabyte_opens_without_building_what_is_folded(self) -> None:
        items = [{"sku": f"item-{n:05}", "size": [n % 7, 2], "gift": False, "tax": None} for n in range(17_000)]
        position = self.write(json.dumps({"items": items}, separators=(",", ":")))
        self.look("events", stream=self.stream, open=position)
        self.see_all(".content summary", "{1}", "items: [17000]")
        self.browser.all(".content summary")[1].click()
        self.see("16\u202f900 items left")
        self.find(".content details .small").click()
        self.see("16\u202f600 items left")
        self.assertLess(self.script("return document.querySelectorAll('*').length"), 5000)
        self.script("scrollTo(0, 0)")
        self.find(".content h3 .small").click()
        self.see("characters left", "pre")

    def test_the_keyboard_alone_filters_and_opens_an_event(self) -> None:
        self.write('{"deep":{"n":1}}')
        self.write("2", stream=self.new_stream())
        self.look("events")
        self.find(".event")

        def press(*keys: str) -> None:
            ActionChains(self.browser.driver).send_keys(*keys).perform()

        def tab_to(selector: str) -> None:
            for _ in range(40):
                press(Keys.TAB)
                if self.script("return document.activeElement.matches(arguments[0])", selector):
                    return
            self.fail(f"the keyboard does not reach {selector}")

        tab_to("select")
        press("s", Keys.TAB, self.stream, Keys.ENTER)
        self.see_all(".brief", '{"deep":{"n":1}}')
        tab_to(".toggle")
        press(Keys.ENTER)
        self.see("n: 1", ".details")
        tab_to(".content summary")
        press(Keys.ENTER)
        self.see_all(".content li")


class FirefoxTest(Common, OwnCase):
    in_firefox = True


class ChromiumTest(Common, OwnCase):
    def test_an_open_stream_follows_an_erasure_and_a_deletion(self) -> None:
        position = self.write('{"name":"Ada"}')
        self.look("events", stream=self.stream, open=position)
        self.see("Ada", ".details")
        self.client.call("erase", {"positions": [position]})
        self.see("This event was erased", ".details")
        self.assertNotIn("Ada", self.browser.text())
        self.client.call("stream_delete", {"stream": self.stream})
        self.see_all(".about .places *", "Undelete")
        self.see_all(".events")

    def test_a_search_finds_the_text_as_it_was_written(self) -> None:
        payloads = ['{"n":12345678901234567890}', '{"f":1.0}', '{"f":1,"total":12345678}', '{"t":"\\u00e9"}']
        self.write(*payloads, json.dumps({"path": "C:\\temp\\x", "q": 'say "hi" now'}))
        for text, version in (
            ('"n":12345678901234567890', "1"),
            ('"f":1.0', "2"),
            ('"total": 12345678', "3"),
            ("É", "4"),
            ("\\u00e9", "4"),
            ("C:\\temp", "5"),
            ('"q": "say "hi"', "5"),
        ):
            self.look("events", stream=self.stream, text=text)
            self.see_all(".version", version)

    def test_search_results_and_a_single_event_follow_changes(self) -> None:
        other = self.new_stream("Order")
        self.write('"Grace"', stream=other)
        position = self.write('"Grace 1"', '"Grace 2"')
        self.look("events", text="Grace")
        self.see_all(".brief", '"Grace 2"', '"Grace 1"', '"Grace"')
        self.client.call("erase", {"positions": [position]})
        self.client.call("stream_delete", {"stream": other})
        self.see_all(".brief", '"Grace 1"')
        self.look("event", position=position - 1)
        self.see("Grace 1", ".details")
        self.client.call("stream_delete", {"stream": self.stream})
        self.see("This event was deleted")

    def test_a_search_finds_text_in_binary_data(self) -> None:
        self.append(self.client, self.stream, events=[event(data=b"\x0a\x04Anna\x10\xff")])
        self.look("events", stream=self.stream, text="Anna")
        self.see_all(".version", "1")

    def test_the_oldest_first_order_offers_new_events(self) -> None:
        self.write("1")
        self.look("events", stream=self.stream, order="oldest")
        self.see_all(".brief", "1")
        self.write("2")
        self.find(".news").click()
        self.see_all(".brief", "1", "2")

    def test_new_events_do_not_move_the_rows(self) -> None:
        self.write("1")
        self.look("events", stream=self.stream)
        self.see_all(".brief", "1")
        self.write("2")
        button = self.find(".news")
        self.assertEqual(self.texts(".brief"), ["1"])
        button.click()
        self.see_all(".brief", "2", "1")

    def test_live_says_how_many_events_it_does_not_show(self) -> None:
        self.look("live", stream=self.stream)
        self.see("0 events since")
        self.find(".jump button").click()
        self.write(*["1"] * 230)
        self.see("230 since the pause")
        self.find(".jump button").click()
        self.see("Not shown: 30 events", ".gap")

    def test_prefixes_and_streams_add_up_and_a_name_can_end_in_a_star(self) -> None:
        for name in ("Customer-1", "Product-1", "Odd-starfish", "Odd-star*"):
            self.write("1", stream=name)
        self.look("events", stream=["Cus*", "Pr*", "Odd-starfish"])
        self.see_all(".stream", "Odd-starfish", "Product-1", "Customer-1")
        self.look("streams", prefix="Odd-")
        self.find(".names a").click()
        self.see("Stream Odd-star*", ".about")
        self.see_all(".stream", "Odd-star*")

    def test_deleted_streams_are_found_and_marked(self) -> None:
        for name in ("Gone-1", "Gone-2", "Gone-3"):
            self.write("1", stream=name)
        self.client.call("stream_delete", {"stream": "Gone-2"})
        self.client.call("stream_tombstone", {"stream": "Gone-3"})
        self.look("streams", prefix="Gone-")
        self.see_all(".names td:first-child", "Gone-1", "Gone-2 deleted")
        self.look("streams", prefix="Gone-3")
        self.see_all(".names td:first-child", "Gone-3 tombstoned")

    def test_a_double_click_on_more_adds_one_page(self) -> None:
        names = [f"Many-{number:03}" for number in range(350)]
        self.client.append({"writes": [{"stream": name, "events": [event()]} for name in names]})
        self.look("streams", prefix="Many-")
        self.double_click(".names + button")
        self.see_all(".names a", *names[:200])
        self.client.call("stream_delete", {"stream": names[0]})
        self.see("deleted", ".names")  # after a reload, which would show a further page
        self.assertEqual(self.texts(".names a"), names[:200])

    def test_the_details_have_the_whole_type_and_all_tags(self) -> None:
        kind, tags = "T" * 64, [f"customer-segment-{number}:{'x' * 30}" for number in range(6)]
        position = self.append(self.client, self.stream, events=[event(kind, b"1", tags=tags)])[0]["position"]
        self.addCleanup(self.browser.driver.execute_cdp_cmd, "Emulation.clearDeviceMetricsOverride", {})
        for width in (1280, 390):
            metrics = {"width": width, "height": 800, "deviceScaleFactor": 1, "mobile": False}
            self.browser.driver.execute_cdp_cmd("Emulation.setDeviceMetricsOverride", metrics)
            self.look("event", position=position)
            self.see(kind, ".details dd")
            self.see_all(".details .tag", *tags)
            details = self.find(".details")
            self.assertEqual(details.get_property("scrollWidth"), details.get_property("clientWidth"))
            self.assertLessEqual(self.browser.overflow(), 0)

    def test_accented_text_is_previewed_wherever_it_is_cut(self) -> None:
        self.write("é" * 1000, "a" + "é" * 1000)
        self.look("events", stream=self.stream)
        self.see_all(".brief", f"a{'é' * 159}…", f"{'é' * 160}…")

    def test_a_link_keeps_the_opened_event_after_newer_ones_have_displaced_it(self) -> None:
        self.write('"opened"')
        self.look("events", stream=self.stream)
        self.find(".toggle").click()
        self.see("opened", ".details")
        link = self.script("return location.hash")
        self.write(*["1"] * 60)
        self.browser.open(self.node, link)
        self.see("opened", ".details")

    def test_an_erased_event_links_to_its_erasure(self) -> None:
        position = self.write("1", "2")
        self.client.call("erase", {"query": [{"streams": [self.stream]}], "until": position - 1, "reason": "first"})
        self.client.call("erase", {"positions": [position], "reason": "second"})
        self.look("event", position=position - 1)
        self.find(".details p a").click()
        self.see_all("[data-name=reason]", "first")
        self.see_all(".erasures section a", str(position - 1))
        self.find("nav a[href='#/erasures']").click()
        self.browser.wait_for("both", lambda: self.texts("[data-name=reason]")[:2] == ["second", "first"])
        self.assertRegex(self.texts("[data-name=stage]")[0], "^node 1: (hidden|removed|scrubbed)$")
        self.assertEqual(self.browser.complaints(), [])

    def test_timers_are_listed_by_due_time_until_they_fire(self) -> None:
        self.client.call("checkpoint_put", {"consumer": "Held-annal.import", "position": 0})
        for stream, year in ("Later-1", 2999), ("Held-1", 2020):
            timer = {"type": "annal.TimerSet", "data": b"{}", "tags": [f"annal.due:{year}-03-01T09:00:00Z"]}
            self.append(self.client, stream, events=[timer])
        self.look("timers")
        self.see_all("[data-name=timer]", "Held-1", "Later-1")
        self.see("late by", "[data-name=state].bad")
        self.see("fires in", "[data-name=state]:not(.bad)")
        self.find("[name=category]").send_keys("Held", Keys.ENTER)
        self.see_all("[data-name=timer]", "Held-1")
        self.client.call("checkpoint_delete", {"consumer": "Held-annal.import"})
        self.see("No timer is pending")
        self.assertEqual(self.browser.complaints(), [])

    def test_messages_name_commands_and_no_parameters(self) -> None:
        self.look("group", name="absent")
        self.see("annal group put", "[role=alert]")
        self.look("append", type="")
        self.find("button.main").click()
        self.see_all("[role=status]", "The type is empty")
        sent = {"type": "T", "data": b"1", "metadata": b'{"causation_id":"order-7"}'}
        position = self.append(self.client, self.stream, events=[sent])[0]["position"]
        self.look("events", stream=self.stream, open=position)
        self.see("order-7", ".details dd")
        self.assertNotIn("order-7", self.texts(".details a"))
        self.enter("place", "2999-01-01" + Keys.ENTER)
        self.see("No event matches at or after")
        self.enter("place", "1960-01-01" + Keys.ENTER)
        self.see_all(".brief", "1")

    def test_a_burst_of_requests_leaves_a_connection_for_the_ping(self) -> None:
        for number in range(30):
            self.client.call("claim", {"consumer": f"distant-{number}", "holder": "anna", "ttl_ms": 3_600_000})
        self.spy("consumers", "delay = 300", prefix="distant-")
        self.see_all(".singles .instance", *["anna"] * 30)
        self.assertIn(self.script("return most"), (4, 5))

    def test_deleted_streams_are_listed_without_a_request_for_each(self) -> None:
        names = [f"Removed-{number}" for number in range(5)]
        for name in names:
            self.write("1", stream=name)
            self.client.call("stream_delete", {"stream": name})
        self.spy("streams", category="Removed")
        self.see_all(".names td:first-child", *(f"{name} deleted" for name in names))
        self.assertEqual(self.requests("stream_info"), 0)

    def test_events_are_downloaded_again_only_if_they_have_changed(self) -> None:
        other = self.new_stream("Order")
        for view, search, reads in (("events", {}, 0), ("events", {"text": "Ada"}, 0), ("event", {}, 1)):
            stream = self.new_stream("Order")
            position = self.write('"Ada 1"', '"Ada 2"', stream=stream)
            self.spy(view, stream=stream, position=position, **search)
            self.see("Ada 2")
            for checks in (1, 2):
                self.client.call("erase", {"positions": [self.write("1", stream=other)]})
                self.browser.wait_for("a check", lambda checks=checks: self.requests("v1/subscribe") >= checks)
            self.assertEqual((self.requests("read_all"), self.requests("read_event")), (1 - reads, reads))
            self.client.call("erase", {"positions": [position]})
            self.browser.wait_for("the erasure", lambda: "Ada 2" not in self.browser.text())
            self.assertEqual(self.requests(f'"position":{position - 1}'), 0)

    def test_a_view_follows_truncation_and_retention(self) -> None:
        self.write("1", "2", "3")
        self.look("events", stream=self.stream)
        self.see_all(".brief", "3", "2", "1")
        self.client.call("stream_truncate", {"stream": self.stream, "before": 2})
        self.see_all(".brief", "3", "2")
        self.client.call("retention_put", {"stream": self.stream, "max_count": 1})
        self.see_all(".brief", "3")
        self.client.call("retention_put", {"stream": self.stream, "max_age_s": 1})
        self.see("No event matches")

    def test_cut_off_json_with_many_escaped_quotes_is_shown_as_one_string(self) -> None:
        """Splitting it at each escaped quote took quadratic time."""
        payload = json.dumps({"payload": json.dumps([{"א": "x"}] * 30_000, ensure_ascii=False)}, ensure_ascii=False)
        self.look("event", position=self.write(payload))
        self.find(".content h3 .small").click()
        for shown in (10_000, 40_000, 160_000):
            self.see(f"({len(payload) - shown:,} characters left)".replace(",", "\u202f"), "pre")
            self.assertEqual([text[:4] for text in self.texts("pre bdi bdi")], ['"[{\\'])
            self.script("document.querySelector('pre .small').click()")

    def test_a_running_search_follows_an_erasure(self) -> None:
        position = self.write('"Ada 1"', '"Ada 2"')
        self.spy("events", ENDLESS_SEARCH, stream=self.stream, text="Ada")
        self.see_all(".brief", '"Ada 2"', '"Ada 1"')
        self.client.call("erase", {"positions": [position]})
        self.see_all(".brief", '"Ada 1"')
        self.see("Looking for more", ".searching")

    def test_a_search_follows_an_undelete(self) -> None:
        self.write('"Zelda"')
        self.client.call("stream_delete", {"stream": self.stream})
        self.look("events", stream=self.stream, text="Zelda")
        self.see("No event matches")
        self.browser.click(".about .places button")
        self.see_all(".brief", '"Zelda"')

    def test_an_append_without_a_response_says_so_and_keeps_its_id_in_a_new_form(self) -> None:
        self.look("append", stream=self.stream)
        self.addCleanup(self.node.resume)
        self.node.pause()
        self.find("button.main").click()
        self.see_all("[role=status]", "Appending…")
        self.find("nav a[href='#/events']").click()
        self.find(".filter")
        self.node.resume()
        self.until(lambda: self.client.call("read_all", {"query": [{"streams": [self.stream]}]})["events"])
        self.script("location.reload()")
        self.find(".filter")
        for status in ("Already stored", "Stored"):
            self.script("location.hash = arguments[0]", f"#/append?stream={self.stream}")
            self.find("button.main").click()
            self.see(status, "[role=status] .good")
            self.find("nav a[href='#/events']").click()
            self.find(".filter")
        self.assertEqual(len(self.read(self.client, self.stream)["events"]), 2)

    def hang(self, hidden: str) -> None:
        """Pauses the node until the view has noticed, and waits for the view to recover."""
        self.addCleanup(self.node.resume)
        self.node.pause()
        self.see("not responding", "main > div > [role=alert], main > div > div > [role=alert]")
        self.assertFalse(self.find(hidden).is_displayed())
        self.node.resume()
        self.browser.wait_for(hidden, self.find(hidden).is_displayed)

    def test_a_search_and_a_form_survive_a_hung_node(self) -> None:
        position = self.write('{"name":"Ada"}')
        self.spy("events", stream=self.stream, text="Ada", open=position)
        self.browser.click(".content h3 .small")
        self.hang(".event")
        self.assertEqual((self.texts("pre"), self.requests("read_all")), (['{"name":"Ada"}'], 1))
        self.client.call("checkpoint_put", {"consumer": "typed", "position": 0})
        self.look("consumer", name="typed")
        self.find("option[value=position]").click()
        self.enter("where", "12")
        self.hang(".rewind")
        self.assertEqual(self.find("[name=where]").get_property("value"), "12")

    def test_an_import_that_holds_timers_is_no_stuck_consumer(self) -> None:
        self.client.call("checkpoint_put", {"consumer": "Moved-annal.import", "position": 0})
        self.write("1")
        self.look("consumer", name="Moved-annal.import")
        self.see_all(".status .good", "Import.")
        self.see_all("main button:not(.copy)", "Delete the checkpoint…")
        self.find("section button").click()
        question = self.browser.wait_for("the question", self.browser.question)
        text = question.text
        question.dismiss()
        self.assertIn("timers then fire", text)


class SessionTest(Steps, SharedCase):
    nodes, secure, scheme = 1, True, "https"

    def test_a_narrow_token_follows_its_events_without_downloading_them_again(self) -> None:
        position = self.write('"own"', stream=self.new_stream("Followed"))
        token = self.client.call("token_make", {"token": "followed", "grants": ["read:Followed-*"]})["token"]
        self.look("events")
        self.addCleanup(self.browser.driver.delete_all_cookies)
        self.find("[name=token]").send_keys(token, Keys.ENTER)
        self.see_all(".brief", '"own"')
        self.script(SPY)
        for checks in (1, 2):
            self.write("1")
            self.browser.wait_for("a check", lambda checks=checks: self.requests("v1/subscribe") >= checks)
        self.assertEqual(self.requests("read_all"), 0)
        self.client.call("erase", {"positions": [position]})
        self.see_all(".brief", "erased ")

    def test_an_ended_session_replaces_the_data_with_the_login(self) -> None:
        self.write('"secret"')
        self.look("events", stream=self.stream)
        name = f"session{os.getpid()}"
        token = self.client.call("token_make", {"token": name, "grants": ["reader:*"]})["token"]
        for end in (self.browser.driver.delete_all_cookies, lambda: self.client.call("token_revoke", {"token": name})):
            self.find("[name=token]").send_keys(token, Keys.ENTER)
            self.see("secret", ".brief")
            self.see_all(".headline, [role=alert]")  # a reader may not see the cluster's health
            end()
            self.find(".login")
            self.assertNotIn("secret", self.browser.text())


class HungNodeTest(Steps, OwnCase):
    settings = STEADY_LEADER

    def pause(self, node: Any) -> None:
        self.addCleanup(node.resume)
        node.pause()

    def test_every_view_of_a_hung_leader_says_that_it_is_stale(self) -> None:
        self.look("cluster")
        self.see("Can lose one more node: yes", ".good")
        self.pause(self.node)
        began = time.monotonic()
        self.see("stale", "header [role=alert]")
        self.assertLess(time.monotonic() - began, 15)
        self.see_all(".standing")
        for link in self.browser.all("header nav a"):
            link.click()
            self.assertTrue(self.find("header .stale").is_displayed())

    def test_a_follower_names_a_silent_member_and_works_without_a_quorum(self) -> None:
        position = self.write("1", "2")
        self.client.call("erase", {"positions": [position]})
        leader, (self.node, other) = self.node, self.cluster.followers()
        self.look("events")
        self.see("Can lose one more node: yes", ".headline .good")
        self.see_all(".brief", "erased ", "1")
        self.pause(other)
        self.see(f"Node {other.number} is not responding", ".headline .bad")
        self.pause(leader)
        self.see(f"Node {leader.number} is not responding", ".headline .bad")
        self.see("no leader", "header [role=alert]")
        self.look("events", stream=self.stream)
        self.see_all(".brief", "erased ", "1")
        self.see("no limit", ".about")
        self.look("streams")
        self.see(self.stream, ".names")
        self.look("erasures")
        self.see(f"node {other.number}: not responding")
        self.look("live")
        self.see("0 events since")
        self.see("stale", "header [role=alert]")


class AuthenticatedWithoutQuorumTest(Steps, OwnCase):
    settings, secure, scheme = STEADY_LEADER, True, "https"

    def test_an_operator_can_log_in_and_see_the_cluster(self) -> None:
        token = self.cluster.token()
        for node in self.cluster.followers():
            node.kill()
        self.until(lambda: self.client.call("ping")["leader"] is None)
        self.look("cluster")
        self.find("[name=token]").send_keys(token, Keys.ENTER)
        self.see("No leader", ".standing")
        self.see("stale", "header [role=alert]")


if __name__ == "__main__":
    unittest.main(verbosity=2)
