"""What only the Python client has: its objects, its threads and loops. One node for all of it."""

import asyncio
import contextlib
import gc
import inspect
import io
import os
import re
import signal
import socket
import socketserver
import subprocess
import sys
import threading
import time
import unittest
import unittest.mock
import warnings
from datetime import date, datetime
from uuid import UUID, uuid4

from support import PATIENCE, NodeCase, assert_claim_is_released, diagnosis, example, skip_time

import annal
import annal.testing
from annal import AsyncClient, new, query

PACKAGE = os.path.dirname(os.path.dirname(os.path.abspath(annal.__file__)))
_node = contextlib.ExitStack()
WAIT = f"?timeout_ms={PATIENCE}000"
RUNS = """
import annal, annal._consumers._claim, sys
annal._consumers._claim.CLAIM_SECONDS = 600
store = annal.connect()
@store.process(sys.argv[1], annal.query())
def handle(event): print("handled", flush=True)
store.run()
"""
RUNS_IN_A_LOOP = """
import annal, annal._consumers._claim, asyncio, sys
annal._consumers._claim.CLAIM_SECONDS = 600
async def main():
    async with annal.AsyncClient() as store:
        @store.process(sys.argv[1], annal.query())
        async def handle(event): print("handled", flush=True)
        await store.run()
asyncio.run(main())
"""


def setUpModule():
    signal.signal(signal.SIGINT, signal.default_int_handler)  # a shell's programs in the background ignore it
    os.environ["ANNAL_URL"] = _node.enter_context(annal.testing.node()) + WAIT


def tearDownModule():
    _node.close()


class Case(unittest.TestCase):
    def setUp(self):
        self.store = annal.connect()
        self.addCleanup(self.store.close)
        self.name = uuid4().hex


class EventTest(Case):
    def test_data_is_json_bytes_or_nothing(self):
        for data, back in (
            ({"a": [1, "é"]}, {"a": [1, "é"]}),
            ({"id": UUID(int=7), "on": date(2026, 1, 2)}, {"id": str(UUID(int=7)), "on": "2026-01-02"}),
            (0, 0),
            (None, None),
            (b"[1]", [1]),
        ):
            with self.subTest(data=data):
                self.store.append(new(f"Data-{self.name}", "T", data, metadata={"by": "me"}))
                event = next(self.store.read(f"Data-{self.name}", backward=True))
                self.assertEqual((event.data, event.metadata), (back, {"by": "me"}))
        self.store.append(new(f"Data-{self.name}", "T", b"\xff"))
        event = next(self.store.read(f"Data-{self.name}", backward=True))
        self.assertEqual(event.data_bytes, b"\xff")
        self.assertRaisesRegex(ValueError, "not JSON; read its bytes", lambda: event.data)
        for bad in (float("nan"), object()):
            self.assertRaises((TypeError, ValueError), self.store.append, new("Data-1", "T", bad))

    def test_an_event_appended_again_is_the_same(self):
        event = new(f"Same-{self.name}", "T")
        self.assertFalse(self.store.append(event).duplicate)
        self.assertTrue(self.store.append(new(event.stream, event.type, id=event.id)).duplicate)
        self.assertEqual(self.store.event(id=event.id).stream, event.stream)

    def test_events_without_a_stream_go_to_that_of_their_first_tag(self):
        tagged, bare = new(None, "T", tags=[f"course:{self.name}", "a:b"]), new(None, "T")
        self.assertEqual(self.store.append(tagged).versions, {f"course-{self.name}": 1})
        self.assertEqual(self.store.append(bare).versions, {f"event-{bare.id}": 1})

    def test_upcasters_see_old_data_once(self):
        calls = []
        store = annal.connect(upcast={"T": lambda data: calls.append(data) or {"new": data["old"]}})
        self.addCleanup(store.close)
        store.append(new(f"Up-{self.name}", "T", {"old": 1}))
        [event] = store.read(f"Up-{self.name}")
        self.assertEqual((event.data, event.data, len(calls)), ({"new": 1}, {"new": 1}, 1))

    def test_what_is_no_request_is_refused_before_it_is_sent(self):
        store = annal.connect("annal://127.0.0.1:1")  # nobody is there
        for error, call in (
            (ValueError, lambda: store.append()),
            (ValueError, lambda: store.count(query(types="T", tags=None))),
            (ValueError, lambda: store.erase(query(tags="a") | query(types="T", stream_prefix=None), until=1)),
            (ValueError, lambda: store.erase(positions=[1], fields=None)),
            (ValueError, lambda: store.append(new("A-1", "T"), expect=-1)),
            (ValueError, lambda: store.append(new("A-1", "T"), expect="nostream")),
            (ValueError, lambda: store.append(new("A-1", "T"), new("B-1", "T"), expect=1)),
            (TypeError, lambda: store.append("A-1")),
            (TypeError, lambda: store.append(new("A-1", "T"), expected_version=1)),
            (TypeError, lambda: store.append({"stream": "A-1", "type": "T"})),
            (TypeError, lambda: store.append(new("A-1", "T"), condition={"types": "T"})),
            (TypeError, lambda: store.append(new("A-1", "T"), checkpoint=("c", 3))),
            (TypeError, lambda: new("A-1", "T", id="0")),
            (TypeError, lambda: new("A-1", "T", tags=3)),
            (TypeError, lambda: new("A-1", "T", tags={"customer": 7})),
            (TypeError, lambda: new("A-1", "T", {}, {"by": "me"})),  # metadata, where tags are
            (TypeError, lambda: next(store.read("A-1", after="1"))),
            (ValueError, lambda: next(store.read("A-1", after=-1))),
            (TypeError, lambda: next(store.follow(after="end"))),
            (TypeError, lambda: store.head(timeout="5")),
            (ValueError, lambda: store.head(timeout=-1)),
            (ValueError, lambda: store.head(timeout=5000)),  # milliseconds
            (ValueError, lambda: new("A-1", "T", tags="")),
            (TypeError, lambda: store.position_at("2026-01-31")),
            (ValueError, lambda: store.position_at(datetime(2026, 1, 31))),
            (ValueError, lambda: store.run("nobody")),
            (ValueError, lambda: query(tags=[])),
            (ValueError, lambda: query(types="")),
            (TypeError, lambda: query(type="T")),
            (TypeError, lambda: query(tags={"customer": 7})),
            (TypeError, lambda: store.decide("A-1", lambda events: None)),
            (TypeError, lambda: store.process("p", "A-1")),
            (ValueError, lambda: store.process("", query(types="T"))),
            (TypeError, lambda: store.process("p", query(types="T"))(None)),
            (TypeError, lambda: store.append(new("A-1", "T"), condition=annal.Condition("A-1"))),
            (TypeError, lambda: next(store.read({"types": ["T"]}))),
            (ValueError, lambda: store.run()),
            (ValueError, lambda: annal.connect("http://127.0.0.1:7001")),
            (ValueError, lambda: annal.connect("annal://127.0.0.1:7001?timeout=5")),
            (ValueError, lambda: annal.connect("annal://127.0.0.1")),
            (TypeError, lambda: annal.connect(7001)),
        ):
            self.assertRaises(error, call)

    def test_a_port_that_does_not_greet_is_told_from_a_node(self):
        class Other(socketserver.BaseRequestHandler):
            def handle(self):
                self.request.recv(1 << 16)

        with socketserver.ThreadingTCPServer(("127.0.0.1", 0), Other) as server:
            threading.Thread(target=server.serve_forever, daemon=True).start()
            store = annal.connect(f"annal://127.0.0.1:{server.server_address[1]}")
            self.addCleanup(store.close)
            self.assertIn("before the handshake; check that this is a client port", diagnosis(store))
            server.shutdown()

    def test_what_no_message_holds_is_not_sent(self):
        with self.assertRaises(annal.TooLarge) as refused:
            self.store.append([new(f"Large-{self.name}", "T", bytes(4 << 20)) for _ in range(5)])
        self.assertFalse(refused.exception.outcome_unknown)
        self.assertRaises(annal.TooLarge, self.store.append, new(f"Large-{self.name}", "T", bytes(5 << 20)))

    def test_queries_join(self):
        self.store.append(new(f"Q-{self.name}", "A", tags=["x:" + self.name]), new(f"R-{self.name}", "B"))
        both = query(types="A", tags="x:" + self.name) | query(streams=f"R-{self.name}")
        self.assertEqual([event.type for event in self.store.read(both)], ["A", "B"])
        self.assertEqual(self.store.count(both), 2)
        self.assertEqual(query() | both, query())


class ManyTest(Case):
    def test_threads_share_a_client(self):
        course, streams = "course:" + self.name, [f"Seat-{self.name}-{number}" for number in range(12)]

        def take(stream):
            def decision(events):
                return new(stream, "Taken", tags=course) if len(events) < 5 else None

            taken.append(self.store.decide(query(tags=course), decision))

        taken = []
        threads = [threading.Thread(target=take, args=(stream,)) for stream in streams]
        for thread in threads:
            thread.start()
        for thread in threads:
            thread.join()
        self.assertEqual(sum(one is not None for one in taken), 5)
        self.assertEqual(self.store.count(query(tags=course)), 5)

    def test_threads_that_wait_cost_nothing(self):
        for _ in range(3):
            batches = self.store.follow(streams := f"Idle-{self.name}")
            threading.Thread(target=lambda batches=batches: list(batches), daemon=True).start()
        self.store.append(new(streams, "T"))
        time.sleep(0.2)
        begun = time.process_time()
        time.sleep(1)
        self.assertLess(time.process_time() - begun, 0.1)

    def test_a_child_has_connections_of_its_own(self):
        self.store.append(new(f"Fork-{self.name}", "A"))
        child = os.fork()
        if child == 0:
            with contextlib.suppress(BaseException):
                self.store.append(new(f"Fork-{self.name}", "B"), expect=1)
                os._exit(0)
            os._exit(1)
        self.store.append(new(f"Else-{self.name}", "C"))
        self.assertEqual(os.waitpid(child, 0)[1], 0)
        self.assertEqual([event.type for event in self.store.read(f"Fork-{self.name}")], ["A", "B"])

    def test_update_folds_and_begins_at_snapshots(self):
        stream, folded = f"Sum-{self.name}", []

        def fold(state, event):
            folded.append(event.version)
            return state + event.data

        for number in range(1, 7):
            self.store.update(
                stream, fold, lambda state: new(stream, "Added", state + 1), 0, snapshot_every=2, snapshot_type="v1"
            )
            self.assertEqual(next(self.store.read(stream, backward=True)).data, 2 ** (number - 1))
        self.assertEqual(self.store.snapshot_get(stream).version, 4)
        self.assertLess(len(folded), 10)  # 15 without snapshots
        folded.clear()
        self.store.update(stream, fold, lambda _: None, 0, snapshot_every=2, snapshot_type="changed")
        self.assertEqual(folded, [1, 2, 3, 4, 5, 6], "of another type they are not used")

    def test_update_of_a_stream_whose_events_are_gone(self):
        """Its version goes on, though no event tells it."""

        def add(stream, every):
            return self.store.update(
                stream,
                lambda state, event: state + event.data,
                lambda state: new(stream, "Added", state + 1),
                0,
                snapshot_every=every,
                snapshot_type="v1",
                partial=True,
            )

        for every in (0, 2):
            stream = f"Gone{every}-{self.name}"
            self.store.append([new(stream, "Added", 5) for _ in range(3)])
            self.store.stream_truncate(stream, 4)
            self.assertEqual(add(stream, every).version, 4)
            self.store.stream_delete(stream)
            self.assertEqual([add(stream, every).version for _ in range(3)], [5, 6, 7])
            self.assertEqual([event.data for event in self.store.read(stream)], [1, 2, 4])

    def test_update_is_done_when_the_stream_is_deleted_right_behind_it(self):
        """There is nothing to store a snapshot of, and what was appended must not be made again."""
        stream, client = f"Brief-{self.name}", self.store._client
        append = client._append

        async def append_and_delete(*given):
            appended = await append(*given)
            await client.stream_delete(stream, expect=appended.version)
            return appended

        self.store.append([new(stream, "Added", 5) for _ in range(3)])
        with unittest.mock.patch.object(client, "_append", append_and_delete):
            appended = self.store.update(
                stream, lambda *_: 0, lambda _: new(stream, "Added"), 0, snapshot_every=2, snapshot_type="v1"
            )
        self.assertEqual(appended.version, 4)

    def test_update_repeats_when_the_stream_has_changed(self):
        stream = f"Race-{self.name}"

        def decision(state):
            if state == 0:
                annal.connect().append(new(stream, "Added", 5))
            return new(stream, "Added", state + 1)

        self.store.update(stream, lambda state, event: state + event.data, decision, 0)
        self.assertEqual([event.data for event in self.store.read(stream)], [5, 6])

    def test_decide_gives_up_with_what_stood_in_the_way(self):
        tag = "busy:" + self.name

        def decision(events):
            annal.connect().append(new(f"Busy-{self.name}", "T", tags=tag))
            skip_time(self, 250)
            return new(f"Busy-{self.name}", "T", tags=tag)

        with self.assertRaises(annal.ConditionFailed) as failed:
            self.store.decide(query(tags=tag), decision, timeout=600)
        self.assertTrue(failed.exception.events)
        self.assertEqual(self.store.count(query(tags=tag)), 3)


class ProcessTest(Case):
    def process(self, store, handler):
        store.process(f"process-{self.name}", query(streams=f"In-{self.name}"))(handler)
        running = threading.Thread(target=store.run, daemon=True)
        running.start()
        self.addCleanup(running.join)
        self.addCleanup(store.stop)

    def until(self, condition):
        deadline = time.monotonic() + PATIENCE
        while not condition():
            self.assertLess(time.monotonic(), deadline)
            time.sleep(0.02)

    def answer(self, event):
        return new(f"Out-{self.name}", "Answered", event.version) if event.data else None

    def test_outputs_tell_their_cause_and_inputs_without_one_count(self):
        inputs = [new(f"In-{self.name}", "Asked", number % 2) for number in range(4)]
        last = self.store.append(inputs).position
        self.process(self.store, self.answer)
        self.assertGreaterEqual(self.store.checkpoint_wait(f"process-{self.name}", last), last)
        outputs = list(self.store.read(f"Out-{self.name}"))
        self.assertEqual([event.data for event in outputs], [2, 4])
        self.assertEqual(outputs[0].metadata["causation_id"], str(inputs[1].id))

    def test_set_back_while_it_runs_it_repeats_nothing(self):
        self.store.append([new(f"In-{self.name}", "Asked", 1) for _ in range(3)])
        self.process(self.store, self.answer)
        self.until(lambda: len(list(self.store.read(f"Out-{self.name}"))) == 3)
        with self.assertLogs("annal", "WARNING"):
            claimed = self.store.checkpoint_get(f"process-{self.name}")
            self.store.checkpoint_put(f"process-{self.name}", 0, epoch=claimed.epoch)
            self.store.append(new(f"In-{self.name}", "Asked", 1))
            self.until(lambda: len(list(self.store.read(f"Out-{self.name}"))) >= 4)
        self.assertEqual([event.data for event in self.store.read(f"Out-{self.name}")], [1, 2, 3, 4])

    def test_ctrl_c_and_sigterm_end_a_program_without_its_claim(self):
        for number, (program, how, status) in enumerate(
            (
                (RUNS, signal.SIGINT, None),
                (RUNS, signal.SIGTERM, -signal.SIGTERM),
                (RUNS_IN_A_LOOP, signal.SIGINT, None),
                (RUNS_IN_A_LOOP, signal.SIGTERM, -signal.SIGTERM),
            )
        ):
            name = f"c-{self.name}-{number}"
            command = [sys.executable, "-c", program, name]
            pipes = {"stdout": subprocess.PIPE, "stderr": subprocess.PIPE}
            with self.subTest(name=name), subprocess.Popen(command, text=True, **pipes) as process:
                self.store.append(new(f"In-{self.name}", "Asked"))
                self.assertEqual(process.stdout.readline(), "handled\n")
                process.send_signal(how)
                _, errors = process.communicate(timeout=PATIENCE)
                if status is None:
                    self.assertTrue(errors.endswith("KeyboardInterrupt\n"), errors)
                else:
                    self.assertEqual((process.returncode, errors), (status, ""))
                assert_claim_is_released(self.store, name)

    def test_that_is_stopped_or_fails_gives_its_claim_up(self):
        self.enterContext(unittest.mock.patch("annal._consumers._claim.CLAIM_SECONDS", 600))
        for error in (None, ValueError("mine")):
            name = f"{self.name}-{error}"

            @self.store.process(name, query(streams=f"In-{self.name}"))
            def handle(_event, error=error):
                self.store.stop()
                if error:
                    raise error

            self.store.append(new(f"In-{self.name}", "Asked"))
            with self.assertRaises(ValueError) if error else contextlib.nullcontext():
                self.store.run(name)
            assert_claim_is_released(self.store, name)


class AsyncTest(unittest.TestCase):
    def test_the_same_names_do_the_same(self):
        async def work():
            async with AsyncClient() as store:
                stream = f"Async-{uuid4()}"
                await asyncio.gather(*(store.append(new(stream, "T", number)) for number in range(50)))
                self.assertEqual(len([event async for event in store.read(stream)]), 50)

                async def decision(events):
                    await asyncio.sleep(0)
                    return new(stream, "Last", len(events))

                await store.decide(query(streams=stream), decision)
                async for batch in store.follow(stream, after=50):
                    self.assertEqual([event.data for event in batch], [50])
                    break

        asyncio.run(work())

    def test_a_process_is_a_task_and_ends_with_it(self):
        async def work():
            async with AsyncClient() as store:
                name, handled = uuid4().hex, asyncio.Event()

                @store.process(name, query(streams=f"In-{name}"))
                async def handle(event):
                    handled.set()

                running = asyncio.create_task(store.run())
                await store.append(new(f"In-{name}", "T"))
                await asyncio.wait_for(handled.wait(), PATIENCE)
                store.stop()
                await asyncio.wait_for(running, PATIENCE)
                running = asyncio.create_task(store.run())
                await asyncio.sleep(0.05)
                running.cancel()
                with self.assertRaises(asyncio.CancelledError):
                    await running

        asyncio.run(work())

    def test_a_client_moves_to_another_loop(self):
        store = AsyncClient()

        async def work(store):
            return await store.head()

        with warnings.catch_warnings():
            warnings.simplefilter("ignore", ResourceWarning)  # of the first loop, in which nobody closed it
            self.assertLessEqual(asyncio.run(work(store)), asyncio.run(work(store)))
            del store
            gc.collect()

    def test_parameters_that_nest_too_deeply_fail_at_once(self):
        nested = []
        for _ in range(12):
            nested = [nested]
        with annal.connect() as store:
            self.assertRaises(annal.InvalidArgument, store.call, "count", {"query": nested})
            self.assertRaisesRegex(ValueError, "nest more than", store.call, "count", {"query": [nested]})

    def test_a_cancelled_call_leaves_the_others(self):
        async def work():
            async with AsyncClient() as store:
                with self.assertRaises(asyncio.TimeoutError):
                    await asyncio.wait_for(store.checkpoint_wait("nobody", 1, timeout=60), 0.05)
                await store.append(new(f"After-{uuid4()}", "T"))

        asyncio.run(work())


class AddressTest(Case):
    def test_names_of_hosts_are_looked_up(self):
        with annal.connect(os.environ["ANNAL_URL"].replace("127.0.0.1", "localhost")) as store:
            self.assertGreaterEqual(store.head(), 0)

    def test_a_silent_name_server_holds_no_call(self):
        over, ended = threading.Event(), threading.Event()
        self.addCleanup(over.set)

        def look_up(_host, _port, type, flags):
            if not flags:
                over.wait(PATIENCE)
                ended.set()
            raise socket.gaierror("no response")

        with unittest.mock.patch("socket.getaddrinfo", look_up):
            with annal.connect("annal://nobody.example:7001") as store:
                self.assertRaises(annal.Unavailable, store.head, timeout=0.2)
        self.assertFalse(ended.is_set())


class NodeTest(unittest.TestCase):
    def test_a_node_ends_with_the_program_that_wanted_it(self):
        program = """
import annal.testing, time
with annal.testing.node() as url:
    print(url, flush=True)
    time.sleep(60)
"""
        with subprocess.Popen([sys.executable, "-c", program], stdout=subprocess.PIPE, text=True) as process:
            url = process.stdout.readline().strip()
            process.kill()
        with annal.connect(url) as store:
            deadline = time.monotonic() + PATIENCE
            with self.assertRaises(annal.Unavailable):
                while time.monotonic() < deadline:
                    store.head(timeout=0.3)

    def test_it_is_there_without_an_import_of_its_own(self):
        program = "import annal, sys; assert 'annal.testing' not in sys.modules; annal.testing.node; annal.tesing"
        done = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, check=False)
        self.assertRegex(done.stderr, "AttributeError: module 'annal' has no attribute 'tesing'")

    def test_a_node_does_not_get_a_port_that_another_is_about_to_bind(self):
        addresses = {address for _ in range(200) for address in annal.testing._free_addresses(2)}
        self.assertEqual(len(addresses), 400)

    def test_a_node_that_does_not_start_says_why(self):
        with self.assertRaisesRegex(annal.AnnalError, "no-such-setting"):
            with annal.testing.node({"no-such-setting": "1"}):
                pass


class LifeTest(Case):
    def test_an_exception_in_a_call_leaves_the_client_whole(self):
        def interrupt(*_):
            raise KeyboardInterrupt

        self.addCleanup(signal.signal, signal.SIGALRM, signal.signal(signal.SIGALRM, interrupt))
        batches = self.store.follow("Nothing-1")
        next(batches)
        signal.setitimer(signal.ITIMER_REAL, 0.1)
        self.assertRaises(KeyboardInterrupt, next, batches)
        self.assertGreaterEqual(self.store.head(), 0)

    def test_close_ends_what_waits(self):
        batches = self.store.follow(after=self.store.head())
        next(batches)
        threading.Timer(0.1, self.store.close).start()
        self.assertEqual([batch for batch in batches if batch], [])
        self.assertRaises(annal.Closed, self.store.head)

    def test_a_function_that_waits_is_for_the_other_client(self):
        async def decision(events):
            await asyncio.sleep(1)

        with self.assertRaisesRegex(TypeError, "use AsyncClient instead"):
            self.store.decide(query(streams="None-1"), decision)


class SameNamesTest(unittest.TestCase):
    def test_both_clients_have_the_same_methods(self):
        """Otherwise run client/python/generate.py."""

        def shape(method):
            parameters = inspect.signature(method).parameters.values()
            return [(one.name, one.kind, one.default) for one in parameters], method.__doc__

        def methods(client):
            named = inspect.getmembers(client, inspect.isfunction)
            return {name: shape(one) for name, one in named if not name.startswith("_")}

        self.assertEqual(methods(annal.Client), methods(AsyncClient))


class HeartbeatTest(NodeCase):
    def test_a_silence_yields_empty_batches_and_loses_no_event(self):
        self.append(1)
        batches = self.store.follow(self.stream, heartbeat=0.01)
        self.assertEqual(next(event.data for batch in batches for event in batch), 1)
        next(batch for batch in batches if batch.live)
        self.assertEqual([(list(batch), batch.position) for _, batch in zip(range(3), batches)], [([], 1)] * 3)
        self.append(2)
        self.assertEqual(next(event.data for batch in batches for event in batch), 2)
        self.store.close()
        self.assertEqual([event for batch in batches for event in batch], [])

    def test_an_outage_yields_batches_that_are_not_live(self):
        with annal.testing.node() as url:
            batches = self.connect(url).follow(self.stream, after=0, heartbeat=0.01)
            next(batch for batch in batches if batch.live)
        self.assertEqual(next(batch.position for batch in batches if not batch.live), 0)

    def test_the_async_client_has_it_too(self):
        async def count():
            async with AsyncClient(self.url) as store:
                batches = store.follow(self.stream, heartbeat=0.01)
                sizes = [len(await batches.__anext__()) for _ in range(5)]
                await batches.aclose()
                return sizes

        self.assertEqual(asyncio.run(count()), [0] * 5)

    def test_a_bad_value_is_rejected(self):
        for value in (0, -1, float("nan"), float("inf"), True, "1"):
            with self.subTest(value), self.assertRaisesRegex((TypeError, ValueError), "heartbeat"):
                next(self.store.follow(self.stream, heartbeat=value))


class PageTest(unittest.TestCase):
    def test_the_readme_runs(self):
        with open(os.path.join(PACKAGE, "README.md"), encoding="utf-8") as file:
            blocks = re.findall(r"^```python\n(.*?)^```$", file.read(), re.M | re.S)
        # tests/frameworks and tests/hosts run the web services.
        blocks = [block for block in blocks if not re.search("fastapi|start_consumers", block)]
        with annal.testing.node() as url, contextlib.redirect_stdout(io.StringIO()) as printed:
            os.environ["ANNAL_URL"], before = url + WAIT, os.environ["ANNAL_URL"]
            self.addCleanup(os.environ.__setitem__, "ANNAL_URL", before)
            exec("\n".join(blocks), {})
        followed = ["Order-1 OrderPlaced", "Order-2 OrderPlaced"]
        commented = re.findall(r"^print\(.*  # (.*)$", "".join(blocks), re.M)
        self.assertEqual(printed.getvalue().splitlines(), ["1 OrderPlaced {'total': 12}", *followed, *commented])

    def test_tickets(self):
        with contextlib.redirect_stdout(io.StringIO()) as printed:
            example("tickets").main()
        self.assertEqual(
            printed.getvalue().splitlines(),
            [
                "registered before: True",
                "two seats: True",
                "one of them again: False",
                "two more, one is left: False",
                "to pay: [40]",
            ],
        )


if __name__ == "__main__":
    unittest.main()
