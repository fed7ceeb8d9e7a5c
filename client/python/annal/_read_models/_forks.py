"""Lets os.fork() wait for the transactions of SQLite models, because a child would inherit SQLite's locks for good.

Servers that preload an application fork just when its models start. The forking thread takes a turn like any other
user of a model.
"""

from __future__ import annotations

import os
import threading
import time
from contextvars import ContextVar
from weakref import WeakKeyDictionary

from .. import _clock
from ._sql_tables import Tables

WAIT_SECONDS = 1.0  # a longer transaction does not hold up the fork
POLL_SECONDS = 0.001

own_turn: ContextVar[object] = ContextVar("annal transaction", default=None)
_owners: WeakKeyDictionary[Tables, int] = WeakKeyDictionary()  # the ID of the process that has registered each model
_forking = threading.local()


def delay_forks_for(tables: Tables) -> None:
    _owners[tables] = os.getpid()


def _take_turns() -> None:
    turn, deadline = object(), _clock.now() + WAIT_SECONDS
    _forking.turn, _forking.queues = turn, []
    for reference in _owners.keyrefs():
        tables = reference()
        if tables is None or _owners[tables] != os.getpid() or own_turn.get() in tuple(tables.queue()):
            continue
        queue = tables.queue()
        queue.append(turn)
        _forking.queues.append((tables, queue))
        while queue[0] is not turn and _clock.now() < deadline:
            time.sleep(POLL_SECONDS)


def _end_turns() -> None:
    for _, queue in vars(_forking).pop("queues", ()):
        queue.remove(_forking.turn)


def _end_turns_in_child() -> None:
    for tables, queue in getattr(_forking, "queues", ()):
        tables.was_idle_at_fork = queue[0] is _forking.turn
    _end_turns()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(before=_take_turns, after_in_parent=_end_turns, after_in_child=_end_turns_in_child)
