"""Follows docs/guides/changing.md word for word, while old and new instances of its service run under load.

The guide's first program is the first release. Each diff gives the next release, which replaces the two instances one
after the other, and each console block is run where it stands, on the hosts that its step names. Only addresses, paths
and systemctl are replaced."""

import collections
import contextlib
import itertools
import os
import random
import re
import subprocess
import sys
import tempfile
import threading
import types
import unittest
from pathlib import Path
from unittest import mock

from case import STEADY_LEADER
from cluster import SMALL_SEGMENTS, Cluster, with_long_timeout
from support import PATIENCE, ROOT, NodeCase, in_thread

import annal
import annal.testing

GUIDE = Path(ROOT, "docs", "guides", "changing.md").read_text(encoding="utf-8").split("\n## In TypeScript")[0]
RESTORE_PAGE = Path(ROOT, "docs", "operations", "tagging-by-restore.md").read_text(encoding="utf-8")
HOLDS_PER_PHASE = 10  # by each instance
_numbers = itertools.count()
Step = collections.namedtuple("Step", "text kind block")


def steps_from(heading, until=None, page=GUIDE):
    part = page[page.index(heading) : page.index(until) if until else None]
    return [Step(*found) for found in re.findall(r"\n(.*?)^```(\w+)\n(.*?)^```$", part, re.M | re.S)]


(_, _, FIRST_RELEASE), *EARLIER_STEPS = steps_from("## The example service", "## Enforce a rule")
TAG_STEPS = steps_from("## Enforce a rule", "## Replace a read model")
RESTORE_STEPS = steps_from("## Procedure", "## During a migration", RESTORE_PAGE)
# The third step is the ordinary restore, with another command in the middle.
RUNBOOK = Path(ROOT, "docs", "operations", "backup-restore.md").read_text("utf-8").split("## Restore a cluster")[1]
SHARED_STEPS = [
    Step(text.split(" On ")[-1], "console", "".join(f"$ {line}\n…\n" for line in re.findall(r"\S.*", block)))
    for text, block in re.findall(r"(.*?)```\n(.*?)```", RUNBOOK.split("\n## ")[0], re.S)
]
RESTORE_STEPS[2:3] = [*SHARED_STEPS[:2], RESTORE_STEPS[2], *SHARED_STEPS[3:]]
STEPS = EARLIER_STEPS + TAG_STEPS + steps_from("## Replace a read model")


def patched(source, diff):
    for hunk in diff.split("@@\n"):
        lines = hunk.splitlines(keepends=True)
        old, new = ("".join(line[1:] for line in lines if line[0] != other) for other in "+-")
        if source.count(old) != 1:
            raise AssertionError(f"the service has these lines {source.count(old)} times:\n{old}")
        source = source.replace(old, new)
    return source


def load(case, source):
    module = types.ModuleType(f"seats{next(_numbers)}")
    sys.modules[module.__name__] = module
    case.addCleanup(sys.modules.pop, module.__name__)
    exec(compile(source, module.__name__, "exec"), vars(module))
    case.addCleanup(module.store.close)
    return module


class Instance:
    """One instance of the service, with its consumers and two customers who compete for the same few seats."""

    def __init__(self, case, source):
        self.case, self.service, self.holds = case, load(case, source), 0
        self.is_ending = threading.Event()
        self.consumers = in_thread(self.service.store.run)
        self.customers = [in_thread(self.shop) for _ in range(2)]
        case.addCleanup(self.is_ending.set)

    def shop(self):
        draw = random.Random(next(_numbers))
        while not self.is_ending.is_set():
            number = self.case.seats_taken // 2 + draw.randrange(3)
            seat, customer = f"S{number}", f"c{draw.randrange(8 + number // 8)}"
            if stream := self.service.hold(seat, customer, by_staff=draw.random() < 0.3):
                self.holds += 1
                if draw.random() < 0.5:
                    self.service.buy(stream, seat, customer)
            self.case.seats_taken += 1

    def stop(self):
        self.is_ending.set()
        for customer in self.customers:
            customer.result(PATIENCE)
        self.service.store.close()
        # The guide says that a worker with the narrower query stops.
        error = self.consumers.exception(PATIENCE)
        if error and not (isinstance(error, annal.InvalidArgument) and error.argument == "query"):
            raise error


class GuideCase(NodeCase):
    def setUp(self):
        super().setUp()
        self.enterContext(contextlib.chdir(self.enterContext(tempfile.TemporaryDirectory())))
        self.enterContext(mock.patch.dict(os.environ, ANNAL_URL=self.url))
        self.short_claims(3.0)
        open_model = annal.SqliteModel.__init__

        def open_until_the_end(model, path):  # the guide's programs rely on their exit to close it
            open_model(model, path)
            self.addClassCleanup(model.close)

        self.enterContext(mock.patch.object(annal.SqliteModel, "__init__", open_until_the_end))


class ServiceCase(GuideCase):
    seats_taken = 0

    def start_service(self, source):
        self.instances = [Instance(self, source), Instance(self, source)]
        self.until(lambda: any(group.name == "expiry" for group in self.store.groups()))

    def stop_service(self):
        while self.instances:
            self.instances.pop().stop()

    def sell_to_ada(self, *seats):
        """Returns whether each seat was sold."""
        service = self.instances[0].service
        return [bool(service.buy(service.hold(seat, "ada"), seat, "ada")) for seat in seats]

    def work(self):
        """Lets each instance take some holds, and makes the timers due while they do."""
        wanted = [(one, one.holds + HOLDS_PER_PHASE) for one in self.instances]

        def has_worked():
            self.store.call("group_put", {"group": "expiry", "fire": True}, write=True)
            for customer in (customer for one in self.instances for customer in one.customers if customer.done()):
                customer.result()
            return all(one.holds >= holds for one, holds in wanted)

        self.until(has_worked)

    def deploy(self, source):
        Path("seats.py").write_text(source, encoding="utf-8")
        for _ in range(2):
            self.instances.append(Instance(self, source))
            self.work()
            self.instances.pop(0).stop()
        self.work()
        self.assertGreater(self.instances[0].service.sold(), 0)

    def run_commands(self, block, substitutes=()):
        programs = os.path.dirname(annal.testing.find_program("annal"))
        path = os.pathsep.join([programs, os.path.dirname(sys.executable), os.environ["PATH"]])
        environment = {**os.environ, "PATH": path, "PYTHONPATH": os.path.dirname(os.path.dirname(annal.__file__))}
        for command, shown in re.findall(r"^\$ (.*)\n((?:[^$].*\n)*)", block, re.M):
            if command in substitutes:
                substitutes[command]()
                continue
            done = subprocess.run(["sh", "-c", command], env=environment, capture_output=True, text=True, timeout=120)
            pattern = ".*".join(map(re.escape, shown.strip().split("…")))
            self.assertRegex((done.stdout + done.stderr).strip(), rf"(?s)\A{pattern}\Z", command)
            self.assertEqual(done.returncode != 0, shown.startswith("annal:"), command)

    def check_limit(self, sales, limit_from):
        bought = collections.Counter()
        for sale in sales:
            bought[sale.data["customer"]] += 1
            self.assertTrue(sale.position <= limit_from or bought[sale.data["customer"]] <= 4, sale)
        for customer, count in bought.items():
            self.assertEqual(self.store.count(annal.query(tags=f"customer:{customer}")), count)
        self.assertGreaterEqual(max(bought.values()), 4)


class ClusterCase(ServiceCase):
    @classmethod
    def setUpClass(cls):
        cls.cluster = Cluster(3, (*STEADY_LEADER, *SMALL_SEGMENTS), secure=True)
        cls.addClassCleanup(cls.cluster.close)
        cls.url = with_long_timeout(cls.cluster.start().url())

    def check_tagged(self, head):
        self.assertEqual(self.sell_to_ada("A4", "A5"), [True, False])
        for node in self.cluster.nodes.values():
            url = re.sub(r"@[^/?]+", f"@{node.address}", self.url) + "&follow=off"
            sales = self.connect(url).read(annal.query(tags="customer:ada"), consistency="linearizable")
            self.assertEqual([sale.data["seat"] for sale in sales], ["A1", "A2", "A3", "A4"])
        old = sum(sale.position <= head for sale in self.store.read(annal.query(types="SeatSold")))
        self.until(lambda: self.instances[0].service.sold() > old)


class RecipesTest(ClusterCase):
    def test_no_seat_is_sold_twice_and_every_hold_ends_once(self):
        source, limit_from = FIRST_RELEASE, None
        self.start_service(source)
        self.assertEqual(self.sell_to_ada("A1", "A2", "A3"), [True] * 3)
        self.work()
        for text, kind, block in STEPS:
            if kind == "console":
                self.run_commands(block)
            else:
                self.deploy(source := patched(source, block))
            if "enforces the limit" in text:
                self.check_tagged(limit_from := self.store.head())
        for instance in self.instances:
            instance.is_ending.set()
        for customer in (customer for one in self.instances for customer in one.customers):
            customer.result(PATIENCE)
        annal.testing.fire_timers(self.store, "expiry", timeout=PATIENCE)
        events = list(self.store.read(annal.query(categories=["Hold", "StaffHold"]), consistency="linearizable"))
        self.check_holds(events)
        self.check_limit([event for event in events if event.type == "SeatSold"], limit_from)
        for instance in self.instances:
            self.until(lambda one=instance: one.service.sold() == sum(event.type == "SeatSold" for event in events))
            status = instance.service.store.consumer_status()
            self.assertEqual(status, {"expiry": (True, None), "revenue": (True, None)})
            instance.stop()

    def check_holds(self, events):
        by_seat = collections.defaultdict(list)
        for event in events:
            by_seat[event.data["seat"]].append(event)
        letters = {"SeatHeld": "h", "SeatReserved": "h", "HoldExpired": "e", "SeatSold": "s"}
        for history in by_seat.values():
            self.assertRegex("".join(letters[event.type] for event in history), r"\A(he)*(hs)?\Z", history)
            self.assertEqual([event.stream for event in history[::2]], [event.stream for event in history[1::2]])
        self.assertEqual(len({(event.category, event.type) for event in events}), 2 * len(letters))


class RestoreTest(ClusterCase):
    def run_on(self, node, block):
        places = {"/var/lib/annal": node.data, "/etc/annal/annald.conf": node.conf}
        for number, member in self.cluster.nodes.items():
            places |= {f"db{number}:7101": member.peer_address, f"db{number}:7001": member.address}
        for place, ours in places.items():
            block = block.replace(place, ours)
        self.run_commands(block, {"systemctl stop annald": node.stop, "systemctl start annald": node.restart})

    def test_the_limit_counts_old_sales_after_a_restore(self):
        source = FIRST_RELEASE
        for step in EARLIER_STEPS:
            source = patched(source, step.block) if step.kind == "diff" else source
        self.start_service(source)
        self.assertEqual(self.sell_to_ada("A1", "A2", "A3"), [True] * 3)
        self.until(self.instances[0].service.sold)
        self.deploy(source)
        for text, _, block in RESTORE_STEPS:
            if "Stop the service" in text:
                self.stop_service()
                self.store.close()
            for host in re.findall(r"`db(\d)`", text) or [1]:
                self.run_on(self.cluster[int(host)], block)
        self.store = self.connect()
        limit_from = self.store.head()
        self.start_service(patched(source, TAG_STEPS[-1].block))
        self.check_tagged(limit_from)
        self.work()
        self.stop_service()
        self.check_limit(self.store.read(annal.query(types="SeatSold"), consistency="linearizable"), limit_from)


class ErasureTest(GuideCase):
    def test_an_erased_hold_expires(self):
        service = load(self, FIRST_RELEASE)
        streams = [service.hold(seat, "c1") for seat in ("A1", "A2")]
        self.store.erase(stream=streams[0], versions=[1])
        self.store.erase(stream=streams[1], versions=[1], fields=["data"])
        in_thread(service.store.run)
        self.until(lambda: any(group.name == "expiry" for group in self.store.groups()))
        annal.testing.fire_timers(self.store, "expiry", timeout=PATIENCE)
        self.assertEqual(self.store.count(annal.query(types="HoldExpired")), 2)
        self.assertTrue(service.hold("A2", "c2"))


class NoRuleTest(GuideCase):
    def test_the_limit_holds_on_a_cluster_without_the_tag_rule(self):
        source = FIRST_RELEASE
        for _, kind, diff in STEPS:
            source = patched(source, diff) if kind == "diff" else source
        service = load(self, source)
        sales = [bool(service.buy(service.hold(seat, "ada"), seat, "ada")) for seat in ("B1", "B2", "B3", "B4", "B5")]
        self.assertEqual(sales, [True] * 4 + [False])


class SkippedStepTest(GuideCase):
    def test_an_old_instance_refuses_to_decide_if_the_new_name_is_written_too_early(self):
        source = FIRST_RELEASE
        for _, _, diff in STEPS[:3]:
            source = patched(source, diff)
        self.assertTrue(load(self, source).hold("A1", "c1"))
        with self.assertRaises(annal.UnknownEventType) as failed:
            load(self, FIRST_RELEASE).hold("A1", "c2")
        self.assertEqual((failed.exception.type, self.store.count()), ("SeatReserved", 1))


if __name__ == "__main__":
    unittest.main()
