"""Helpers for tests: a temporary store from node(), decisions without one from given(), and timers that fire early."""

import errno
import importlib.metadata
import os
import shutil
import socket
import subprocess
import tempfile
import time
from collections.abc import Coroutine, Iterator, Mapping
from contextlib import contextmanager
from datetime import datetime
from functools import partial
from pathlib import Path
from typing import Any, overload
from uuid import uuid5

from . import _clock, _test_container
from ._client import AsyncClient
from ._client_blocking import Client
from ._connection._blocking import run
from ._consumers._outputs import metadata_of
from ._errors import AnnalError, NotFound, Unavailable
from ._events import new
from ._given import AsyncGiven as AsyncGiven
from ._given import Given as Given
from ._given import given as given
from ._query import query
from ._timers import DUE, SET, TAG, changed_streams, check_category, exists, second_of, text_of

START_SECONDS = 60.0
POLL_SECONDS = 0.01
NOT_STARTED = "annald did not start"
UNREACHABLE = (
    "annald's container runs, but its port is unreachable from here. The engine must publish ports on this machine; "
    "if the test itself runs in a container, install annald in that image instead of setting ANNAL_IMAGE"
)


def _installed_program(name: str) -> str | None:
    """Return the program that was installed from the same wheel as this package, if any."""
    site = os.path.dirname(os.path.dirname(os.path.abspath(__file__)))
    for distribution in importlib.metadata.distributions(name="annal", path=[site]):
        # `pip install --target` moves the programs after recording them, and `files` omits those.
        for line in (distribution.read_text("RECORD") or "").splitlines():
            file = line.rsplit(",", 2)[0].strip('"')
            if file.split("/")[-2:] == ["bin", name]:
                moved = shutil.which(os.path.join(site, "bin", name))
                return moved or shutil.which(os.path.normpath(os.path.join(site, file)))
    return None


def find_program(name: str = "annald") -> str:
    """Look for a program in ANNAL_BIN_DIR, or else in this repository's build, in the installed wheel, and in PATH."""
    asked = os.environ.get("ANNAL_BIN_DIR")
    built = os.path.join(os.path.dirname(__file__), "..", "..", "..", "build", "release")
    path = os.path.join(asked or built, name)
    if os.access(path, os.X_OK):
        return os.path.abspath(path)
    found = None if asked else _installed_program(name) or shutil.which(name)
    if found is None:
        where = f"in ANNAL_BIN_DIR={asked}" if asked else "in the PATH, and ANNAL_BIN_DIR is not set"
        raise FileNotFoundError(f"cannot find {name} {where}; on Linux, install the wheel that `make wheel` builds")
    return found


def _reserve_port() -> int:
    """Leave a free port in TIME_WAIT. For a minute, the system assigns it to nobody else, but annald can bind it."""
    with socket.create_server(("127.0.0.1", 0)) as server, socket.create_connection(server.getsockname()):
        server.accept()[0].close()  # The side that closes first enters TIME_WAIT.
        return int(server.getsockname()[1])


def _free_addresses(count: int) -> list[str]:
    return [f"127.0.0.1:{_reserve_port()}" for _ in range(count)]


@contextmanager
def _unbound_address() -> Iterator[str]:
    """Yield a free address that is not in TIME_WAIT, for a container engine that binds it without SO_REUSEADDR.
    A UDP socket with the same port keeps parallel tests from choosing it too."""
    with socket.socket(type=socket.SOCK_DGRAM) as reservation:
        while True:
            with socket.socket() as probe:
                probe.bind(("127.0.0.1", 0))
                port = probe.getsockname()[1]
            try:
                reservation.bind(("127.0.0.1", port))
                break
            except OSError as error:
                if error.errno not in (errno.EADDRINUSE, errno.EACCES):  # Windows excludes some ports
                    raise
        yield f"127.0.0.1:{port}"


def _not_started(reason: object, log: str, problem: str = NOT_STARTED) -> AnnalError:
    return AnnalError(f"{problem}: {reason}\n{Path(log).read_text('utf-8', 'replace')[-2000:]}")


def _wait(url: str, process: subprocess.Popen[bytes], log: str, silence: str = NOT_STARTED) -> None:
    """Wait until the node accepts writes. `silence` explains a process that runs but does not respond."""
    deadline = _clock.now() + START_SECONDS
    with Client(url) as client:
        while True:
            try:
                client.head(timeout=0.5)
                return
            except Unavailable as error:
                if process.poll() is None and _clock.now() < deadline:
                    continue
                raise _not_started(error, log, silence if process.poll() is None else NOT_STARTED) from None


# Reads the end of its input when the program that wanted the node is gone, however it ended: then the node goes, too.
GUARD = 'read -r _ && exit; kill -KILL "$1"; sleep 0.1; rm -rf -- "$2"'


@contextmanager
def _running(command: list[str], folder: str, log: str) -> Iterator[subprocess.Popen[bytes]]:
    with open(log, "wb") as file:
        process = subprocess.Popen(
            command, stdin=subprocess.DEVNULL, stdout=file, stderr=subprocess.STDOUT, start_new_session=True
        )
    guard_command = ["sh", "-c", GUARD, "sh", str(process.pid), folder]
    guard = subprocess.Popen(guard_command, stdin=subprocess.PIPE, start_new_session=True)
    try:
        yield process
    finally:
        guard.communicate(b"done\n")
        process.kill()
        process.wait()


@contextmanager
def _local_node(program: str, settings: Mapping[str, str], folder: str) -> Iterator[str]:
    client, peer = _free_addresses(2)
    wanted = {
        "node-id": "1",
        "cluster-name": "testing",
        "data-dir": os.path.join(folder, "data"),
        "client-listen": client,
        "client-advertise": client,
        "peer-listen": peer,
        "peer-advertise": peer,
        "initial-members": f"1={peer}/{client}",
        **settings,
    }
    log = os.path.join(folder, "annald.log")
    command = [program, *(part for name, value in wanted.items() for part in (f"--{name}", value))]
    with _running(command, folder, log) as process:
        url = f"annal://{client}"
        if wanted.get("cluster-key-file"):
            url = subprocess.run(
                [*command, "--print-connection"], check=True, stdout=subprocess.PIPE, text=True
            ).stdout.strip()
        _wait(url, process, log)
        yield url


@contextmanager
def _container_node(image: str, settings: Mapping[str, str], folder: str) -> Iterator[str]:
    output, log = os.path.join(folder, "url"), os.path.join(folder, "annald.log")
    with _unbound_address() as address, _test_container.running(image, address, settings, output, log) as process:
        url = f"annal://{address}"
        if settings.get("cluster-key-file"):
            deadline = _clock.now() + START_SECONDS
            while not (printed := Path(output).read_text("utf-8")).endswith("\n"):
                if process.poll() is not None or _clock.now() > deadline:
                    raise _not_started("it printed no URL", log)
                time.sleep(POLL_SECONDS)
            url = printed.strip()
        _wait(url, process, log, UNREACHABLE)
        yield url


@contextmanager
def node(settings: Mapping[str, str] = frozendict()) -> Iterator[str]:
    """Start a single-node store, yield its URL, and delete it afterward. `settings` are annald settings.

    If annald is not installed, the node runs in a container of the image that ANNAL_IMAGE names."""
    try:
        start = partial(_local_node, find_program())
    except FileNotFoundError as error:
        if os.environ.get("ANNAL_BIN_DIR"):
            raise
        if not os.environ.get("ANNAL_IMAGE"):
            advice = "With Docker or Podman, run `make image` and set ANNAL_IMAGE=localhost/annal instead"
            raise FileNotFoundError(f"{error}. {advice}") from None
        start = partial(_container_node, os.environ["ANNAL_IMAGE"])
    folder = tempfile.mkdtemp(prefix="annal-testing-")
    try:
        with start(settings, folder) as url:
            yield url
    finally:
        shutil.rmtree(folder, ignore_errors=True)


@overload
def fire_timers(store: Client, group: str, *, timeout: float = 30.0) -> None: ...
@overload
def fire_timers(store: AsyncClient, group: str, *, timeout: float = 30.0) -> Coroutine[Any, Any, None]: ...
def fire_timers(store: Client | AsyncClient, group: str, *, timeout: float = 30.0) -> Coroutine[Any, Any, None] | None:
    """Make the pending events of a group with a delay due now, and wait until its workers have handled them. Later
    events, such as the handler's own, keep their delay. A worker must be running or starting. Raises AnnalError if an
    event is parked or time runs out. With an AsyncClient, await the result."""
    if isinstance(store, AsyncClient):
        return _fire_timers(store, group, timeout)
    run(_fire_timers(store._client, group, timeout))
    return None


async def _is_replaced_timer(store: AsyncClient, position: int) -> bool:
    """Return whether the leader is about to skip this parked event."""
    event = await store.event(position=position)
    return event.type == DUE and (await store.stream_info(event.stream)).version > event.version


async def _fire_timers(store: AsyncClient, group: str, timeout: float) -> None:
    deadline, head, has_fired = _clock.now() + timeout, await store.head(), False
    while True:
        try:
            status = await store.group_get(group, limit=1)
        except NotFound:
            problem = "it does not exist; start its worker"
        else:
            if status.floor >= head:
                return
            for parked in status.parked_events:
                if not await _is_replaced_timer(store, parked.position):
                    raise AnnalError(f"group {group!r} has parked event {parked.position}: {parked.reason}")
            if status.delay_ms > 0 and not has_fired:
                await store.call("group_put", {"group": group, "fire": True}, write=True)
                has_fired = True
            problem = f"{status.waiting} events are waiting and {status.leased} are leased; check its worker"
        if _clock.now() > deadline:
            raise AnnalError(f"the timers of group {group!r} did not fire within {timeout} s: {problem}")
        await store._io.sleep(POLL_SECONDS)


@overload
def fire_due_timers(store: Client, category: str, until: datetime, *, timeout: float = 30.0) -> None: ...
@overload
def fire_due_timers(
    store: AsyncClient, category: str, until: datetime, *, timeout: float = 30.0
) -> Coroutine[Any, Any, None]: ...
def fire_due_timers(
    store: Client | AsyncClient, category: str, until: datetime, *, timeout: float = 30.0
) -> Coroutine[Any, Any, None] | None:
    """Fire a category's pending timers that are due by `until` now, and wait like fire_timers() for the group
    CATEGORY-handler. Later timers, such as the handler's own, keep their time. With an AsyncClient, await the
    result."""
    category, second = check_category(category), second_of(until)
    if isinstance(store, AsyncClient):
        return _fire_due_timers(store, category, second, timeout)
    run(_fire_due_timers(store._client, category, second, timeout))
    return None


async def _fire_due_timers(store: AsyncClient, category: str, until: int, timeout: float) -> None:
    last = {event.stream: event async for event in store.read(query(categories=category), consistency="linearizable")}
    for timer in last.values():
        due = next((tag.removeprefix(TAG) for tag in timer.tags if tag.startswith(TAG)), None)
        if timer.stored_type != SET or due is None or due > text_of(until):
            continue
        metadata = metadata_of(timer) | (store._tracing.context_of(timer) if store._tracing else {})
        fired = new(timer.stream, DUE, {"due": due}, metadata=metadata, id=uuid5(timer.id, DUE))
        try:
            await store._append([fired], timer.version, None, None, None, "", checks=[exists(timer.stream)])
        except AnnalError as error:
            if not changed_streams(error):
                raise
    await _fire_timers(store, f"{category}-handler", timeout)
