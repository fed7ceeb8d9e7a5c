"""Connections for AsyncClient. They belong to one event loop, and move to another only when that one has stopped."""

import asyncio
import os
import socket
from collections.abc import Awaitable, Callable, Coroutine, Sequence
from contextlib import suppress
from typing import Any, cast

from .. import _clock
from .. import _errors as errors
from .._events import Batch
from .._signals import deferred_interrupt, ended_by_signal
from ._blocking import repeat_in_thread
from ._descriptors import Socket, process_lock
from ._io import Io
from ._link import Link
from ._machine import Machine
from ._node import Call
from ._places import Place, look_up
from ._reasons import reason_of
from ._secure import CLOSED
from ._subscription import Subscription

OTHER_LOOP = "this AsyncClient is in use in another event loop; create one client per loop, or share a blocking Client"


class Connection(asyncio.Protocol):
    """Between a transport and its link."""

    def __init__(self, io: AsyncioIo, link: Link) -> None:
        self.io = io
        self.link = link
        self.transport: asyncio.Transport | None = None
        self.reading = True
        self.loop = asyncio.get_running_loop()
        self.connecting = self.loop.create_task(self.connect())

    async def connect(self) -> None:
        try:
            try:
                found = look_up(self.link.address, socket.AI_NUMERICHOST)
            except socket.gaierror:
                found = await self.resolve()
            family, kind, protocol, _, where = self.io.machine.places.choose(self.link, found)
            connection = Socket(family, kind, protocol)
            try:
                connection.setblocking(False)
                await self.loop.sock_connect(connection, where)
            except BaseException:
                connection.close()
                raise
            await self.loop.create_connection(lambda: self, sock=connection)
        except OSError as error:
            self.lost(reason_of(error))

    async def resolve(self) -> list[Place]:
        places = self.io.machine.places
        try:
            return await asyncio.wrap_future(places.start_lookup(self.link))
        finally:
            if not self.link.closed:
                places.end_lookup(self.link, self.io.now())

    def tell(self, what: Callable[[Machine], object]) -> None:
        if self.loop is self.io.loop and not self.link.closed:
            self.io.tell(what)
        elif self.transport is not None and not self.loop.is_closed():
            self.transport.abort()

    def lost(self, why: str) -> None:
        self.tell(lambda machine: machine.lost(self.link, why))

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.transport = cast(asyncio.Transport, transport)
        self.tell(lambda machine: machine.opened(self.link))

    def data_received(self, data: bytes) -> None:
        self.tell(lambda machine: machine.received(self.link, data))

    def connection_lost(self, error: Exception | None) -> None:
        self.lost(reason_of(error) if isinstance(error, OSError) else str(error or CLOSED))

    def apply(self) -> None:
        """Do what the link says."""
        link, transport = self.link, self.transport
        if transport is None:
            if link.closed:
                self.connecting.cancel()
            return
        if link.closed:
            transport.abort()
            return
        out = link.take_out()
        if out:
            transport.write(bytes(out))
            out.clear()
        if self.reading == link.paused:
            self.reading = not link.paused
            (transport.resume_reading if self.reading else transport.pause_reading)()

    def abandon(self, is_inherited: bool) -> None:
        """Close the socket after the client has left this connection's loop."""
        transport = self.transport
        if transport is None:
            return
        if self.loop.is_closed():
            # abort() would leave this step to the loop. Without it, the transport's finalizer raises a ResourceWarning.
            if getattr(transport, "_sock", None) is not None:
                with suppress(OSError):  # Windows' transport fails if the connection was reset
                    transport._call_connection_lost(None)  # type: ignore[attr-defined]
        elif not is_inherited:  # an inherited loop shares its selector with the parent
            transport.abort()


class AsyncioIo(Io):
    def __init__(self, machine: Machine) -> None:
        self.machine = machine
        self.loop: asyncio.AbstractEventLoop | None = None
        self._timer: _clock.Timer | None = None
        self._planned = False
        self._process = os.getpid()

    def now(self) -> float:
        return _clock.now()

    # ---- the loop ----

    def tell(self, what: Callable[[Machine], object]) -> None:
        """Something has happened: what follows from it is done once for all that this turn of the loop brings."""
        self.machine.now = self.now()
        what(self.machine)
        self._plan()

    def _plan(self) -> None:
        if not self._planned and self.loop is not None:
            self._planned = True
            self.loop.call_soon(self._work, self.loop)

    def _enter(self) -> asyncio.AbstractEventLoop:
        """Return the running loop, moving the client to it. Raises RuntimeError if another running loop has it."""
        running = asyncio.get_running_loop()
        if self.loop is not running or self._process != os.getpid():
            with process_lock():
                self._move(running)
        return running

    def _move(self, running: asyncio.AbstractEventLoop) -> None:
        old, is_inherited = self.loop, self._process != os.getpid()
        if old is not None and not is_inherited and not old.is_closed():
            if old.is_running():
                raise RuntimeError(OTHER_LOOP)
            for call in self.machine.calls():  # their tasks must not hang if the old loop runs again
                call.maybe_happened |= call.node is not None and call.to_leader
                call.finish(error=errors.Closed("the client moved to another event loop before the response arrived"))
            for subscription in self.machine.subscriptions:
                subscription.tell()
        self.machine.disown()
        while self.machine.changed:
            link, _ = self.machine.changed.popitem()
            if link.handle is not None:
                link.handle.abandon(is_inherited)
        if self._timer is not None:
            self._timer.cancel()
        self.loop, self._process, self._planned, self._timer = running, os.getpid(), False, None
        self._plan()

    def _work(self, loop: asyncio.AbstractEventLoop) -> None:
        if loop is not self.loop:
            return
        self._planned = False
        machine = self.machine
        machine.now = self.now()
        due = machine.work()
        while machine.changed:
            self._apply(machine.changed.popitem()[0])
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
        if due != float("inf"):
            self._timer = _clock.Timer(loop, max(0.0, due - self.now()), lambda: self._work(loop))

    def _apply(self, link: Link) -> None:
        if link.handle is not None:
            link.handle.apply()
        elif not link.closed:
            link.handle = Connection(self, link)

    # ---- waiting ----

    async def call(self, call: Call) -> Any:
        done = self._enter().create_future()
        call.wake = lambda: None if done.done() else done.set_result(None)
        self.tell(lambda machine: machine.start(call))
        try:
            await done
        except asyncio.CancelledError:
            if not call.done and self.loop is done.get_loop():
                self.machine.cancel(call)
            raise
        if call.error is not None:
            raise call.error
        return call.result

    async def call_all(self, calls: Sequence[Call]) -> None:
        await asyncio.gather(*(Io.call_all(self, [call]) for call in calls))

    def abort(self, call: Call) -> None:
        if self.loop is not None and not self.loop.is_closed():
            self.loop.call_soon_threadsafe(self.machine.abort, call)

    def follow(self, what: Any, after: int, reader: str = "") -> Subscription:
        self._enter()
        self.machine.now = self.now()
        subscription = Subscription(self.machine, what, after, reader)
        self._plan()
        return subscription

    def unfollow(self, subscription: Subscription) -> None:
        """A generator can be finalized outside the client's loop."""
        subscription.wake = None
        if self.loop is None or not self.loop.is_running():
            subscription.end(None)
        elif self.loop is asyncio._get_running_loop():
            self.tell(lambda _: subscription.end(None))
        else:
            self.loop.call_soon_threadsafe(self.unfollow, subscription)

    def cancel(self, subscription: Subscription) -> None:
        subscription.cancelled = True
        if self.loop is not None and not self.loop.is_closed():
            self.loop.call_soon_threadsafe(subscription.tell)

    async def next(self, subscription: Subscription, until: float | None = None) -> Batch | None:
        while True:
            loop = self._enter()
            batch = subscription.take()
            if self.machine.changed:
                self._plan()
            if batch is not None:
                return batch
            if subscription.ended or subscription.cancelled:
                if subscription.error is not None:
                    raise subscription.error
                return None
            if until is not None and self.now() >= until:
                return None
            news = asyncio.Event()
            subscription.wake = news.set
            timer = None if until is None else _clock.Timer(loop, until - self.now(), news.set)
            try:
                await news.wait()
            finally:
                subscription.wake = None
                if timer is not None:
                    timer.cancel()

    async def sleep(self, seconds: float) -> None:
        await _clock.sleep(seconds)

    async def finish(self, steps: Coroutine[Any, Any, None]) -> None:
        task = asyncio.ensure_future(steps)
        cancelled: asyncio.CancelledError | None = None
        while not task.done():
            try:
                await asyncio.shield(task)
            except asyncio.CancelledError as error:
                cancelled = error
        if cancelled is not None:
            raise cancelled

    async def together(self, tasks: Sequence[Callable[[], Awaitable[None]]], stop: Callable[[], None]) -> None:
        failed: list[BaseException] = []

        async def work(task: Callable[[], Awaitable[None]]) -> None:
            try:
                await task()
            except Exception as error:
                failed.append(error)
            except BaseException:
                stop()
                raise

        def interrupt() -> None:
            raise KeyboardInterrupt

        def on_ctrl_c() -> None:
            if not loop.is_running():
                interrupt()
            loop.call_soon_threadsafe(interrupt)

        loop = asyncio.get_running_loop()
        try:
            with ended_by_signal(stop), deferred_interrupt(on_ctrl_c):
                async with asyncio.TaskGroup() as group:
                    running = [group.create_task(work(task)) for task in tasks]
            for one in running:
                one.result()  # a group ignores a task that was canceled by itself
        except BaseExceptionGroup as wrapped:  # callers expect the error itself
            failed[:0] = wrapped.exceptions
        if failed:
            raise failed[0]

    def repeat(self, step: Callable[[Io], Awaitable[float | None]], delay: float) -> Callable[[], None]:
        return repeat_in_thread(self.machine, step, delay)

    async def close(self) -> None:
        loop = self._enter()
        self.machine.shut()
        self._work(loop)
        await asyncio.sleep(0)  # transports close in the loop's next iteration
