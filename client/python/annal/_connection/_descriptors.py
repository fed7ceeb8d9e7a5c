"""Sockets and selectors that survive fork().

A child may close every descriptor that it has inherited, as daemons do, and reuse the numbers for its own files. The
client must not close those files later. Servers that fork from C run no fork hooks, so most checks use the process ID.
"""

import errno
import os
import selectors
import socket
import threading
from contextlib import suppress
from typing import Any
from weakref import WeakSet

_CAN_FORK = hasattr(os, "fork")
_locks: dict[int, threading.RLock] = {}
_kernel_selectors: WeakSet[selectors.BaseSelector] = WeakSet()


def process_lock() -> threading.RLock:
    """Return a lock that belongs to this process. An inherited lock may be held by a thread that is gone."""
    return _locks.setdefault(os.getpid(), threading.RLock())


def _identity(descriptor: int) -> tuple[int, int] | None:
    try:
        status = os.fstat(descriptor)
    except OSError as error:
        if error.errno != errno.EBADF:
            raise
        return None
    return status.st_dev, status.st_ino


class Socket(socket.socket):
    """A socket that a forked child closes only if the descriptor still refers to it."""

    _origin: tuple[int, tuple[int, int] | None] | None = None  # the process ID, and the descriptor's identity

    def __init__(self, *arguments: Any, **options: Any) -> None:
        super().__init__(*arguments, **options)
        if _CAN_FORK:
            self._origin = os.getpid(), _identity(self.fileno())

    def close(self) -> None:
        if self._origin is not None and self._origin[0] != os.getpid() and self.fileno() >= 0:
            if _identity(self.fileno()) != self._origin[1]:
                self.detach()
        super().close()

    def __del__(self) -> None:
        """Close without a ResourceWarning. An abandoned client and its sockets are finalized in any order."""
        try:  # noqa: SIM105
            self.close()
        except AttributeError, TypeError:
            pass  # the interpreter is exiting, and has cleared the modules that close() uses


def new_selector() -> selectors.BaseSelector:
    """Return a selector whose descriptor, if it has one, is closed in a child as soon as Python forks. Later, it could
    not be told from another selector's descriptor."""
    selector = selectors.DefaultSelector()
    if hasattr(selector, "fileno"):
        _kernel_selectors.add(selector)
    return selector


def _close_selectors() -> None:
    for selector in list(_kernel_selectors):
        with suppress(OSError):  # a child does not inherit a kqueue
            selector.close()
    _kernel_selectors.clear()


if _CAN_FORK:
    os.register_at_fork(after_in_child=_close_selectors)
