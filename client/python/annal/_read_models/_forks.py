"""Keeps fork() out of the transactions of SQLite models, because the child would inherit locks that nobody releases."""

import asyncio
import os
import sys
import threading
import time
from collections import deque
from contextvars import ContextVar
from weakref import WeakKeyDictionary

from .. import _clock
from ._sql_tables import Tables

WAIT_SECONDS = 5.0  # after which a fork goes ahead; an ordinary transaction takes at most about one
POLL_SECONDS = 0.001

own_turn: ContextVar[object] = ContextVar("annal transaction", default=None)
_models: WeakKeyDictionary[Tables, bool] = WeakKeyDictionary()  # whether each runs on an event loop
_taken: dict[int, list[deque[object]]] = {}  # by forking thread, whose ID is its turn: the queues that it has joined


def guard(tables: Tables, *, is_async: bool) -> None:
    _models[tables] = is_async


def check_host(name: str) -> None:
    """Raise an error in a process that uWSGI is going to fork without running Python's fork hooks."""
    uwsgi = sys.modules.get("uwsgi")
    if not (uwsgi and hasattr(uwsgi, "worker_id")) or uwsgi.worker_id() or uwsgi.opt.get("py-call-uwsgi-fork-hooks"):
        return
    if uwsgi.masterpid() == os.getpid() or (not uwsgi.masterpid() and uwsgi.numproc > 1):
        raise RuntimeError(
            f"read model '{name}' cannot run in uWSGI's master, whose workers would inherit SQLite's locks; start it in"
            " uwsgi.post_fork_hook, or use --lazy-apps"
        )


def _take_turns() -> None:
    turn, deadline = threading.get_ident(), _clock.now() + WAIT_SECONDS
    queues = _taken[turn] = []
    for tables, is_async in list(_models.items()):
        queue = tables.queue()
        # The transaction cannot end while this thread waits.
        if own_turn.get() in tuple(queue) or (is_async and asyncio._get_running_loop()):
            continue
        queues.append(queue)
        queue.append(turn)
        while queue[0] != turn and _clock.now() < deadline:
            time.sleep(POLL_SECONDS)


def _end_turns(*, is_child: bool) -> None:
    turn = threading.get_ident()
    for queue in _taken.pop(turn, ()):
        if is_child and queue[0] == turn:
            queue.clear()  # the threads that were waiting do not exist here
        else:
            queue.remove(turn)


if hasattr(os, "register_at_fork"):
    os.register_at_fork(
        before=_take_turns,
        after_in_parent=lambda: _end_turns(is_child=False),
        after_in_child=lambda: _end_turns(is_child=True),
    )
