"""No socket error reaches a caller without its outcome. Windows' select() is simulated; tests/windows uses Wine's."""

import errno
import selectors
import signal
import socket
import threading
import unittest
from unittest import mock

from support import PATIENCE, NodeCase, in_thread

import annal
from annal._connection._reasons import reason_of


class WinsockSelector(selectors.SelectSelector):
    """Fails if one of its sockets is closed during the wait, and with the errors that a test puts into `failures`."""

    def __init__(self):
        super().__init__()
        self.failures, self.closed_in_wait, self.waiting = [], 0, threading.Event()

    def select(self, timeout=None):
        watched = [key.fileobj for key in list(self.get_map().values())]
        if timeout != 0:
            self.waiting.set()
            if self.failures:
                raise self.failures.pop()
        ready = super().select(timeout)
        if any(one.fileno() < 0 for one in watched):
            self.closed_in_wait += 1
            raise OSError(errno.ENOTSOCK, "not a socket")
        return ready


class SelectTest(NodeCase):
    def setUp(self):
        self.selector = WinsockSelector()
        with mock.patch("selectors.DefaultSelector", lambda: self.selector):
            super().setUp()
            self.store.head()
        self.enterContext(mock.patch("annal._connection._blocking.ON_WINDOWS", True))

    def follow(self, stream):
        batches = self.store.follow(stream)
        self.addCleanup(batches.close)
        next(batches)
        return batches

    def test_leaving_a_subscription_does_not_disturb_the_polling_thread(self):
        kept, left = self.follow(self.stream), self.follow(f"Other-{self.name}")
        sockets = [key.fileobj for key in self.selector.get_map().values()]
        self.selector.waiting.clear()
        polling = in_thread(lambda: next(event.data for batch in kept for event in batch))
        self.assertTrue(self.selector.waiting.wait(PATIENCE))
        left.close()
        self.append(1)
        self.assertEqual(polling.result(PATIENCE), 1)
        self.assertEqual(self.selector.closed_in_wait, 0)
        self.assertTrue(any(one.fileno() < 0 for one in sockets))

    def test_an_append_survives_a_failed_wait_and_is_stored_once(self):
        self.append(1)
        self.selector.failures += [OSError(errno.ENOBUFS, "no buffer space")]
        self.append(2)
        self.assertEqual(self.selector.failures, [])
        self.assertEqual([event.data for event in self.store.read(self.stream)], [1, 2])

    def test_a_lasting_failure_gives_an_unknown_outcome_with_its_reason(self):
        self.append(1)
        with mock.patch.object(self.selector, "select", side_effect=OSError(errno.ENOBUFS, "")):
            with mock.patch("annal._connection._blocking.ABSENT_SECONDS", PATIENCE):
                with self.assertRaises(annal.AnnalError) as caught:
                    self.store.append(annal.new(self.stream, "T"), timeout=1)
        self.assertTrue(caught.exception.outcome_unknown)
        self.append(3)

    def test_a_signal_handlers_timeout_still_ends_the_wait(self):
        def expire(*_):
            raise TimeoutError("the program's own limit")

        batches = self.follow(self.stream)
        self.addCleanup(signal.signal, signal.SIGALRM, signal.signal(signal.SIGALRM, expire))
        with mock.patch.object(selectors.SelectSelector, "select", lambda *_: signal.raise_signal(signal.SIGALRM)):
            with self.assertRaisesRegex(TimeoutError, "own limit"):
                list(batches)

    def test_a_connection_beyond_the_limit_of_select_fails_alone(self):
        self.append(1)
        with mock.patch("annal._connection._blocking.SELECT_SOCKETS_MAX", 1):
            batches = self.store.follow(self.stream)
            first = in_thread(lambda: next(batches))
            self.append(2)
            self.until_logged("second Client")
            self.append(3)
        self.assertEqual(next(iter(first.result(PATIENCE))).data, 1)

    def until_logged(self, text):
        for _ in range(PATIENCE * 20):
            if any(text in line for line in self.logged):
                return
            threading.Event().wait(0.05)
        self.fail(self.logged)


class OtherSystemsTest(NodeCase):
    """The workarounds for Windows change nothing elsewhere."""

    def test_a_signal_handlers_error_with_an_errno_ends_the_wait(self):
        def expire(*_):
            raise TimeoutError(errno.ETIMEDOUT, "the program's own limit")

        batches = self.store.follow(self.stream)
        next(batches)
        self.addCleanup(signal.signal, signal.SIGALRM, signal.signal(signal.SIGALRM, expire))
        with mock.patch.object(selectors.DefaultSelector, "select", lambda *_: signal.raise_signal(signal.SIGALRM)):
            with self.assertRaisesRegex(TimeoutError, "own limit"):
                list(batches)
        self.append(1)

    def test_a_socket_pair_that_claims_to_be_tcp_gets_no_tcp_option(self):
        with mock.patch("socket.socket.family", socket.AF_INET):  # as under eventlet
            self.assertEqual(self.connect().count(self.query), 0)

    def test_select_has_no_limit_of_connections(self):
        self.enterContext(mock.patch("selectors.DefaultSelector", selectors.SelectSelector))
        self.enterContext(mock.patch("annal._connection._blocking.SELECT_SOCKETS_MAX", 0))
        self.assertEqual(self.connect().count(self.query), 0)


class ReasonTest(unittest.TestCase):
    def test_a_resolvers_code_is_not_taken_for_an_errno(self):
        self.assertEqual(reason_of(socket.gaierror(8, "nodename not known")), "nodename not known")  # as on macOS

    def test_an_error_without_a_text_has_a_reason(self):
        self.assertEqual(reason_of(ConnectionResetError()), "ConnectionResetError")
        self.assertEqual(reason_of(OSError(errno.ECONNREFUSED, "Connect call failed")), "Connection refused")
