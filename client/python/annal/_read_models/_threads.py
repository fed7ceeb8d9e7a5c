"""Calls blocking functions without blocking the event loop."""

import asyncio
import contextvars
import inspect
from collections.abc import Callable
from contextlib import suppress
from typing import Any


async def in_thread(function: Callable[[], Any], interrupt: Callable[[], None]) -> Any:
    """Return the function's result. A cancellation calls `interrupt`, and takes effect once the function has ended, so
    that the caller's cleanup never overlaps with it."""

    def attempt() -> tuple[Any, BaseException | None]:
        try:
            return function(), None
        except BaseException as error:  # a future cannot hold StopIteration
            return None, error

    loop = asyncio.get_running_loop()
    future = loop.run_in_executor(None, contextvars.copy_context().run, attempt)
    try:
        result, error = await asyncio.shield(future)
    except asyncio.CancelledError:
        pending: list[asyncio.Future[Any]] = [future]
        if not future.done():
            pending.append(loop.run_in_executor(None, interrupt))
        while not all(one.done() for one in pending):
            with suppress(asyncio.CancelledError):
                await asyncio.wait(pending)
        if inspect.iscoroutine(unused := future.result()[0]):
            unused.close()
        raise
    if error is not None:
        raise error
    return result
