"""
Sockets for Client, without a background thread. One of the threads that wait for responses polls the sockets for all of
them, and another takes over when it has its response.

A finalizer or a signal handler can re-enter the client on a thread that is already inside it. Such a call uses a
temporary connection, and closing is deferred until the interrupted code has finished its step.

A signal handler can also raise an exception at any point, after which the program may continue to use the client.

A socket error never reaches the caller directly. It ends the connection, and the machine decides each call's outcome.
"""

import errno
import os
import selectors
import socket
import sys
import threading
import time
from collections import deque
from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine, Iterator, Sequence
from concurrent.futures import Future
from contextlib import suppress
from typing import (
    Any,
)

from .. import _clock
from .._errors import Unavailable
from .._events import Batch
from .._signals import deferred_interrupt, ended_by_signal
from ._descriptors import Socket, new_selector, process_lock
from ._io import Io
from ._link import Link
from ._machine import ABSENT_SECONDS, Machine
from ._node import Call
from ._places import Place, look_up
from ._reasons import reason_of
from ._secure import CLOSED
from ._subscription import Subscription

RECEIVE_BYTES = 256 << 10
# A signal does not end a wait if it arrives just before it or in another thread. Its handler runs when the wait ends.
SIGNAL_SECONDS = 0.1
ON_WINDOWS = sys.platform == "win32"
# Windows has only select(), which raises ValueError for more than 512 sockets.
SELECT_SOCKETS_MAX = 500
FAILED_POLL_SECONDS = 0.01  # keeps a lasting failure from using a whole CPU


def run[T](steps: Awaitable[T]) -> T:
    """The result of a coroutine that never suspends."""
    try:
        next(steps.__await__())
    except StopIteration as end:
        return end.value  # type: ignore[no-any-return]
    raise AssertionError("internal error: a blocking coroutine was suspended")


def _first[T](steps: AsyncIterator[T]) -> T:
    """Return the first item of an asynchronous generator, without registering the generator with an event loop.

    A running loop closes all registered generators when it ends, which would end the iteration early. The generator
    must not iterate over another asynchronous generator, because the loop would still register the inner one."""
    hooks = sys.get_asyncgen_hooks()
    if hooks.firstiter is None:
        return run(steps.__anext__())
    try:
        sys.set_asyncgen_hooks(None, None)
        step = steps.__anext__()  # only the first call uses the hooks, and it does not wait yet
    finally:
        sys.set_asyncgen_hooks(*hooks)
    return run(step)


def iterate[T](steps: AsyncIterator[T]) -> Iterator[T]:
    try:
        yield _first(steps)
        while True:
            yield run(steps.__anext__())
    except StopAsyncIteration:
        return
    finally:
        close: Callable[[], Coroutine[Any, Any, None]] | None = getattr(steps, "aclose", None)
        if close is not None:
            run(close())


def connect(place: Place) -> socket.socket:
    """A socket that is on its way there."""
    family, kind, protocol, _, where = place
    connection = Socket(family, kind, protocol)
    connection.setblocking(False)
    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    try:
        connection.connect(where)
    except BlockingIOError:
        pass
    except OSError:
        connection.close()
        raise
    return connection


def repeat_in_thread(
    machine: Machine, step: Callable[[Io], Awaitable[float | None]], delay: float
) -> Callable[[], None]:
    """Implement Io.repeat() with a thread that has its own connection to the cluster of `machine`."""
    io, stopped = BlockingIo(machine.sibling()), threading.Event()

    def work(delay: float | None) -> None:
        while delay is not None and not stopped.wait(delay):
            delay = run(step(io))

    def stop() -> None:
        stopped.set()
        run(io.close())  # ends a call in progress
        thread.join()

    thread = threading.Thread(target=work, args=(delay,), name="annal renewals", daemon=True)
    thread.start()
    return stop


class BlockingIo(Io):
    suspends = False

    def __init__(self, machine: Machine) -> None:
        self.machine = machine
        self._process = 0  # that owns the descriptors; there are none before the first call
        self._deferred: deque[Callable[[], None]] = deque()
        self._entering: set[tuple[int, int]] = set()  # the processes and threads that are in _enter_process()

    def _begin(self) -> None:
        self._lookups: dict[Link, Future[list[Place]]] = {}
        self._polled = 0.0  # when the sockets were last polled
        self._inside: set[int] = set()  # the threads that are in _locked()
        self._lock = threading.RLock()  # of everything here, and of the machine
        self._sleepers: dict[threading.Condition, Call | Subscription] = {}  # threads that wait while another polls
        self._selector = new_selector()
        self._polling = False  # a thread waits for the sockets
        self._closing: list[socket.socket] = []  # sockets to close when that wait ends
        self._news = False  # a thread has what it waited for
        self._alarm, self._bell = (Socket(fileno=end.detach()) for end in socket.socketpair())
        for end in (self._alarm, self._bell):
            end.setblocking(False)
        if ON_WINDOWS:  # there, the pair is a TCP connection
            self._bell.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self._selector.register(self._alarm, selectors.EVENT_READ)

    def _enter_process(self) -> None:
        """Open the descriptors, and drop those of a parent process. Several threads can get here at once."""
        with process_lock():
            if self._process == os.getpid():
                return
            if self._process:
                for inherited in (self._selector, self._alarm, self._bell):
                    inherited.close()
                self._deferred.clear()
                for subscription in list(self.machine.subscriptions):
                    subscription.wake = None  # the thread that waited for it is gone
                    if subscription.stays_in_parent:
                        subscription.end(None)
                self.machine.disown()
            try:
                self._begin()
            except OSError as error:
                if error.errno not in (errno.EMFILE, errno.ENFILE):
                    raise
                raise Unavailable(f"cannot open a socket: {reason_of(error)}") from error
            self._process = os.getpid()

    def _is_reentered(self) -> bool:
        if self._process != os.getpid():
            caller = os.getpid(), threading.get_ident()
            if caller in self._entering:
                return True
            try:
                self._entering.add(caller)
                self._enter_process()
            finally:
                self._entering.discard(caller)
        return threading.get_ident() in self._inside

    def _locked[T](self, work: Callable[[], T]) -> T:
        if self._is_reentered():
            raise RuntimeError("follow() cannot run in a signal handler or finalizer that interrupted the same client")
        thread = threading.get_ident()
        try:
            self._inside.add(thread)
            with self._lock:
                self.machine.now = self.now()
                try:
                    return work()
                except BaseException:
                    for sleeper in self._sleepers:  # the exception may have prevented a wake-up
                        sleeper.notify()
                    raise
                finally:
                    self._run_deferred()
        finally:
            self._inside.discard(thread)

    def _end(self, ending: Callable[[], None]) -> None:
        """Run a function that closes connections: now, or as soon as the interrupted code allows it."""
        reentered = self._is_reentered()
        self._deferred.append(ending)
        if reentered:
            self._ring()
        else:
            self._locked(self._run_deferred)

    def _run_deferred(self) -> None:
        while self._deferred:
            self._deferred.popleft()()
            self._guarded(self._apply)
            if self._polling:
                self._ring()

    def now(self) -> float:
        return _clock.now()

    # ---- sockets; under the lock ----

    def _holds_lock(self) -> bool:
        return self._lock._is_owned()  # type: ignore[attr-defined, no-any-return]

    def _guarded(self, step: Callable[[], None]) -> None:
        """Run a step that moves bytes. An exception can make it lose or repeat some, so replace all connections."""
        try:
            step()
        except BaseException:
            if self._holds_lock():  # otherwise the step was only waiting
                for link in (*self._watched(), *self.machine.changed):
                    self.machine.close(link)
                self.machine.reconnect([what for what in self._sleepers.values() if isinstance(what, Call)])
                self._ring()
            raise

    def _watched(self) -> list[Link]:
        return [key.data for key in self._selector.get_map().values() if key.data is not None]

    def _lost(self, link: Link, error: OSError) -> None:
        self.machine.lost(link, reason_of(error))

    def _apply(self) -> None:
        """Do with each link what it says."""
        changed = self.machine.changed
        while changed:
            link, _ = changed.popitem()
            try:
                if link.closed:
                    self._close(link)
                    continue
                if link.handle is None:
                    self._open(link)
                    continue
                waits = link.is_open and self._flush(link)
                events = 0 if link.paused else selectors.EVENT_READ
                if waits or not link.is_open:
                    events |= selectors.EVENT_WRITE
                self._watch(link, events)
            except OSError as error:
                self._lost(link, error)
        if self._closing:
            self._close_sockets()

    def _open(self, link: Link) -> None:
        try:
            found = look_up(link.address, socket.AI_NUMERICHOST)
        except socket.gaierror:
            if link not in self._lookups:
                self._lookups[link] = self.machine.places.start_lookup(link)
                self._lookups[link].add_done_callback(lambda _: self._ring())
            if not self._lookups[link].done():
                return
            self.machine.places.end_lookup(link, self.machine.now)
            found = self._lookups.pop(link).result()
        link.handle = connect(self.machine.places.choose(link, found))
        self._watch(link, selectors.EVENT_WRITE)

    def _watch(self, link: Link, events: int) -> None:
        if link.handle.fileno() < 0:  # a subscription can be finalized after its socket
            return
        known = self._selector.get_map().get(link.handle)
        if known is None:
            if events:
                if ON_WINDOWS and len(self._selector.get_map()) > SELECT_SOCKETS_MAX:
                    raise OSError(f"a Client has at most {SELECT_SOCKETS_MAX} connections here; use a second Client")
                self._selector.register(link.handle, events, link)
        elif not events:
            self._selector.unregister(link.handle)
        elif known.events != events:
            self._selector.modify(link.handle, events, link)

    def _flush(self, link: Link) -> bool:
        """Whether something is left."""
        assert link.handle is not None
        out = link.take_out()
        if not out:
            return False
        try:
            sent = link.handle.send(out)
        except BlockingIOError:
            return True
        del out[:sent]
        return bool(out)

    def _close(self, link: Link) -> None:
        self._lookups.pop(link, None)
        if link.handle is not None:
            self._watch(link, 0)
            if isinstance(self._selector, selectors.SelectSelector):
                self._closing.append(link.handle)
            else:
                link.handle.close()
            link.handle = None

    def _close_sockets(self) -> None:
        """Close the sockets of ended links, unless a thread is in select(), which fails on a closed socket."""
        if self._polling:
            self._ring()
            return
        while self._closing:
            with suppress(OSError):
                self._closing.pop().close()

    def _ready(self, link: Link, events: int) -> None:
        if link.closed or link.handle is None:
            return
        try:
            if events & selectors.EVENT_WRITE:
                if not link.is_open:
                    problem = link.handle.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR)
                    if problem:
                        raise OSError(problem, "cannot connect")
                    self.machine.opened(link)
                self.machine.changed[link] = None
            if events & selectors.EVENT_READ:
                data = link.handle.recv(RECEIVE_BYTES)
                if data:
                    self.machine.received(link, data)
                else:
                    self.machine.lost(link, CLOSED)
        except BlockingIOError:
            pass
        except OSError as error:
            self._lost(link, error)

    # ---- waiting ----

    def _turn(self, until: float) -> None:
        """Send what there is, wait for sockets at most until then, receive."""
        machine = self.machine
        machine.now = self.now()
        self._news = False
        self._run_deferred()
        if machine.now - self._polled > ABSENT_SECONDS:
            # Send nothing on a connection that has closed meanwhile. A last message can precede its end.
            for _ in range(2):
                self._take_ready(self._poll(0), clears_alarm=False)
        until = min(until, machine.work())
        self._apply()
        if self._news:
            until = machine.now
        self._polling = True
        self._lock.release()
        found = self._poll(None if until == float("inf") else max(0.0, until - self.now()))
        self._lock.acquire()
        self._polling = False
        machine.now = self._polled = self.now()
        self._close_sockets()
        self._take_ready(found, clears_alarm=True)

    def _poll(self, seconds: float | None) -> list[tuple[selectors.SelectorKey, int]] | OSError:
        """Return the sockets that are ready, or on Windows the system's error. The caller need not hold the lock."""
        try:
            return self._selector.select(seconds)
        except OSError as error:
            if not ON_WINDOWS or error.errno is None:  # from a signal handler, such as a TimeoutError
                raise
            time.sleep(FAILED_POLL_SECONDS)
            return error

    def _take_ready(self, found: list[tuple[selectors.SelectorKey, int]] | OSError, clears_alarm: bool) -> None:
        """Handle the result of _poll(). Unless `clears_alarm`, an alarm stays set to end the next wait."""
        if isinstance(found, OSError):
            for link in self._watched():
                self._lost(link, found)
            return
        for key, events in found:
            if key.data is not None:
                self._ready(key.data, events)
            elif clears_alarm:
                try:
                    self._alarm.recv(4096)
                except BlockingIOError, ConnectionError:
                    if not ON_WINDOWS:
                        raise
                self.machine.changed.update({link: None for link, lookup in self._lookups.items() if lookup.done()})

    def _wait(self, what: Call | Subscription, ready: Callable[[], bool], until: float = float("inf")) -> None:
        """Wait until ready() is true, or until that time. Only news of `what` wake this thread. Under the lock."""
        sleeper: threading.Condition | None = None

        def wake() -> None:
            self._news = True
            if sleeper is not None:
                sleeper.notify()

        what.wake, polls = wake, False
        try:
            while not ready() and (left := until - self.now()) > 0:
                polls = not self._polling
                if polls:
                    self._guarded(lambda: self._turn(until))
                    continue
                if sleeper is None:
                    sleeper = threading.Condition(self._lock)
                    self._sleepers[sleeper] = what
                    self._ring()  # the polling thread has to send what this one has begun
                sleeper.wait(min(left, 3600.0))
        except BaseException:
            if not self._holds_lock():
                self._lock.acquire()
            if polls:
                self._polling = False
            raise
        finally:
            what.wake = None
            if sleeper is not None:
                self._sleepers.pop(sleeper, None)
            if self._sleepers and not self._polling:
                next(iter(self._sleepers)).notify()  # that thread polls from now on

    def _ring(self) -> None:
        """End the wait for sockets."""
        if self._process != os.getpid():
            return
        try:
            self._bell.send(b"!")
        except OSError:
            pass

    async def call(self, call: Call) -> Any:
        def complete() -> None:
            try:
                self.machine.start(call)
                self._wait(call, lambda: call.done)
            except BaseException:
                self.machine.cancel(call)
                raise

        if self._is_reentered():
            return await self._call_separately(call)
        self._locked(complete)
        if call.error is not None:
            raise call.error
        return call.result

    async def call_all(self, calls: Sequence[Call]) -> None:
        def complete() -> None:
            try:
                for call in calls:
                    self.machine.start(call)
                for call in calls:
                    self._wait(call, lambda: call.done)  # noqa: B023 - it is used only during this wait
            except BaseException:
                for call in calls:
                    if not call.done:
                        self.machine.cancel(call)
                raise

        if self._is_reentered():
            await super().call_all(calls)
        else:
            self._locked(complete)

    async def _call_separately(self, call: Call) -> Any:
        io = BlockingIo(self.machine.sibling())
        try:
            return await io.call(call)
        finally:
            self.machine.observe(io.machine.position)
            await io.close()

    def abort(self, call: Call) -> None:
        self._end(lambda: self.machine.abort(call))

    def follow(self, what: Any, after: int, reader: str = "") -> Subscription:
        return self._locked(lambda: Subscription(self.machine, what, after, reader))

    def unfollow(self, subscription: Subscription) -> None:
        self._end(lambda: subscription.end(None))

    def cancel(self, subscription: Subscription) -> None:
        subscription.cancelled = True
        self._deferred.append(subscription.tell)
        self._ring()

    async def next(self, subscription: Subscription, until: float | None = None) -> Batch | None:
        taken: list[Batch] = []

        def ready() -> bool:
            batch = subscription.take()
            if batch is not None:
                taken.append(batch)
            return batch is not None or subscription.ended or subscription.cancelled

        def wait() -> None:
            self._wait(subscription, ready, float("inf") if until is None else until)
            self._guarded(self._apply)  # allow the node to send more

        self._locked(wait)
        if taken:
            return taken[0]
        if subscription.error is not None:
            raise subscription.error
        return None

    async def sleep(self, seconds: float) -> None:
        time.sleep(seconds)

    async def together(self, tasks: Sequence[Callable[[], Awaitable[None]]], stop: Callable[[], None]) -> None:
        failed: list[BaseException] = []
        left = threading.Semaphore(0)  # join() takes a thread for ended once Ctrl-C has cut it off

        def work(task: Callable[[], Awaitable[None]]) -> None:
            try:
                run(task())
            except Exception as error:
                failed.append(error)
            except BaseException as error:
                failed.insert(0, error)
                stop()
            finally:
                left.release()

        def on_ctrl_c() -> None:
            failed.insert(0, KeyboardInterrupt())
            stop()

        begun = ended = 0
        try:
            with ended_by_signal(stop), deferred_interrupt(on_ctrl_c):
                for task in tasks:
                    threading.Thread(target=work, args=(task,), daemon=True).start()
                    begun += 1
                while ended < begun:
                    ended += left.acquire(timeout=SIGNAL_SECONDS)
        except BaseException:  # from a signal handler: finish the current events, unless this is the second Ctrl-C
            stop()
            while ended < begun and not (failed and isinstance(failed[0], KeyboardInterrupt)):
                ended += left.acquire(timeout=SIGNAL_SECONDS)
            raise
        if failed:
            raise failed[0]

    def repeat(self, step: Callable[[Io], Awaitable[float | None]], delay: float) -> Callable[[], None]:
        return repeat_in_thread(self.machine, step, delay)

    async def close(self) -> None:
        with process_lock():
            if not self._process:  # there is nothing to close, so open nothing either
                return self.machine.shut()
        self._end(self.machine.shut)
