"""The client among finalizers, signal handlers, forks, event loops and host names with several addresses."""

import asyncio
import gc
import os
import signal
import socket
import threading
import warnings
from unittest import mock

from support import PATIENCE, NodeCase, in_thread

import annal
from annal import new


class RuntimeTest(NodeCase):
    def while_receiving(self, interruption):
        """Call interruption() once, while the client holds its lock, as the garbage collector can."""
        machine, pending = self.store._client._machine, [interruption]
        received = machine.received

        def interrupted(link, data):
            while pending:
                pending.pop()()
            received(link, data)

        return mock.patch.object(machine, "received", interrupted)

    def test_a_finalizer_can_end_a_subscription_and_make_calls(self):
        batches = self.store.follow(self.stream)
        next(batches)
        with self.while_receiving(lambda: (batches.close(), self.append(1))):
            in_thread(self.store.head).result(PATIENCE)
        self.assertEqual(self.store.count(self.query), 1)
        self.assertEqual(self.store._client._machine.subscriptions, {})

    def test_a_signal_handler_can_append_and_close(self):
        def handler(*_):
            self.append(1)
            self.store.close()

        self.addCleanup(signal.signal, signal.SIGALRM, signal.signal(signal.SIGALRM, handler))
        batches = self.store.follow(f"Nothing-{self.name}")
        next(batches)
        signal.setitimer(signal.ITIMER_REAL, 0.1)
        self.assertEqual([batch for batch in batches if batch], [])
        self.assertEqual(self.connect().count(self.query), 1)

    def test_the_threads_of_a_forked_child_share_the_client(self):
        self.store.head()

        def child():
            signal.alarm(PATIENCE)
            together = threading.Barrier(8)
            calls = [in_thread(lambda: (together.wait(), self.store.head())) for _ in range(8)]
            os._exit(sum(call.exception() is not None for call in calls))

        for _ in range(25):
            self.assertEqual(os.waitpid(os.fork() or child(), 0)[1], 0)

    def test_a_signal_handler_can_use_the_client_while_its_first_call_opens_sockets(self):
        store, socketpair, heads = self.connect(), socket.socketpair, []

        def interrupted():
            with mock.patch("socket.socketpair", socketpair):
                heads.append(store.head())
            return socketpair()

        with mock.patch("socket.socketpair", interrupted):
            heads.append(store.head())
        self.assertEqual(heads, [store.head()] * 2)

    def test_a_blocking_iterator_outlives_the_loop_in_which_it_started(self):
        async def first_of(iterator):
            return next(iterator)

        self.store.append([new(self.stream, "T") for _ in range(2500)])
        events, batches = self.store.read(self.stream), self.store.follow(self.stream)
        self.addCleanup(batches.close)
        for iterator in events, batches:
            asyncio.run(first_of(iterator))
        self.assertEqual(len(list(events)), 2499)
        self.store.append(new(self.stream, "T"))
        self.assertIsNotNone(next(batches, None))

    def test_a_blocking_list_outlives_the_loop_in_which_it_started(self):
        async def first_of(iterator):
            return next(iterator)

        self.store.append([new(f"{self.stream}.{number}", "T") for number in range(2500)])
        streams = self.store.streams(f"{self.stream}.")
        asyncio.run(first_of(streams))
        self.assertEqual(len(list(streams)), 2499)

    def test_a_second_running_loop_is_rejected_and_the_first_continues(self):
        async def work():
            async with annal.AsyncClient(self.url) as store:
                await store.head()
                with self.assertRaises(RuntimeError):
                    await asyncio.to_thread(asyncio.run, store.head())
                await store.head()

        asyncio.run(work())

    def test_a_call_left_in_a_stopped_loop_ends_when_the_client_moves(self):
        store, first = annal.AsyncClient(self.url), asyncio.new_event_loop()
        self.addCleanup(first.close)
        waiting = first.create_task(store.checkpoint_wait(self.name, 1))
        first.run_until_complete(store.head())

        async def elsewhere(store):
            async with store:
                await store.head()

        with warnings.catch_warnings():
            warnings.simplefilter("ignore", ResourceWarning)  # about the first loop's connection
            asyncio.run(elsewhere(store))
            self.assertRaises(annal.Closed, first.run_until_complete, waiting)
            first.close()
            del store, waiting
            gc.collect()

    def test_an_argument_that_cannot_be_encoded_fails_only_its_own_call(self):
        async def work():
            async with annal.AsyncClient(self.url) as store:
                calls = (store.append(new(object(), "T")), store.follow("\ud800").__anext__(), store.head())
                return await asyncio.gather(*calls, return_exceptions=True)

        self.assertEqual([type(result) for result in asyncio.run(work())], [TypeError, ValueError, int])
        self.assertRaises(ValueError, self.store.observe, 1 << 64)

    def test_each_address_of_a_name_is_tried(self):
        silent = self.enterContext(socket.create_server(("127.0.0.1", 0)))
        refusing = self.enterContext(socket.socket())
        refusing.bind(("127.0.0.1", 0))
        node = annal._connection._address.split_node(annal._connection._address.parse(self.url).nodes[0])
        places = [silent.getsockname(), refusing.getsockname(), node]

        def look_up(_host, _port, type, flags):
            if flags:
                raise socket.gaierror
            return [(socket.AF_INET, type, socket.IPPROTO_TCP, "", place) for place in places]

        async def with_asyncio():
            async with annal.AsyncClient(url) as store:
                return await store.head()

        self.enterContext(mock.patch("annal._connection._node.GREETING_SECONDS", 0.5))
        self.enterContext(mock.patch("annal._connection._subscription.ASKING_SECONDS", 0.5))
        url = f"annal://store.test:1?follow=off&timeout_ms={PATIENCE}000"
        with mock.patch("socket.getaddrinfo", look_up):
            store, follower = self.connect(url), self.connect(url)
            works = (store.head, lambda: asyncio.run(with_asyncio()), lambda: next(follower.follow()).position)
            for result in [in_thread(work) for work in works]:
                self.assertGreaterEqual(result.result(PATIENCE), 0)

    def test_a_malformed_host_name_is_reported(self):
        self.assertRaises(annal.Unavailable, self.connect("annal://a..b:1").head, timeout=0.2)
