"""Decisions with eventsourcing's consistency boundaries, one after the other, on annal and on the stores that the
framework has beside it: the work by which its makers compare stores. Ten courses and ten students are registered, and
each student joins each course: his and the course's events are read, and one is stored if nothing else was meanwhile.

Usage: bench_boundaries.py [SECONDS [FILE]]    measures each store for SECONDS (default 5), prints a Markdown table,
                                               and writes the results to FILE as JSON
"""

import contextlib
import json
import os
import shutil
import signal
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from uuid import uuid4

from eventsourcing.dcb.api import DCBAppendCondition, DCBEvent, DCBQuery, DCBQueryItem, DCBRecorder
from eventsourcing.dcb.persistence import DCBInfrastructureFactory
from eventsourcing.utils import Environment
from server import Server

ROOT = os.path.dirname(os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
sys.path.insert(0, os.path.join(ROOT, "client", "python"))

from annal.testing import _free_addresses  # noqa: E402

MEMBERS = 10
JOINED = "StudentJoinedCourse"


def register(recorder: DCBRecorder, kind: str) -> str:
    tag = f"{kind}-{uuid4()}"
    nobody = DCBAppendCondition(DCBQuery([DCBQueryItem(tags=[tag])]))
    recorder.append([DCBEvent(f"{kind.title()}Registered", b'{"places":10}', [tag])], nobody)
    return tag


def join(recorder: DCBRecorder, student: str, course: str) -> None:
    boundary = DCBQuery(
        [
            DCBQueryItem(types=["StudentRegistered", JOINED], tags=[student]),
            DCBQueryItem(types=["CourseRegistered", JOINED], tags=[course]),
        ]
    )
    known = recorder.read(boundary)
    events = [one.event for one in known]
    for tag in (student, course):
        about = [event.type for event in events if tag in event.tags]
        if len(about) - about.count(JOINED) != 1 or about.count(JOINED) >= MEMBERS:
            raise ValueError(f"{tag} is not registered once, or has no place left")
    recorder.append([DCBEvent(JOINED, b"", [student, course])], DCBAppendCondition(boundary, known.head))


def measure(name: str, settings: dict[str, str], seconds: float) -> dict[str, float]:
    factory = DCBInfrastructureFactory.construct(Environment("School", settings))
    recorder = factory.dcb_recorder()
    begun = time.monotonic()
    done = 0
    joins = []
    while time.monotonic() < begun + seconds:
        courses = [register(recorder, "course") for _ in range(MEMBERS)]
        students = [register(recorder, "student") for _ in range(MEMBERS)]
        for course in courses:
            for student in students:
                before = time.monotonic()
                join(recorder, student, course)
                joins.append(time.monotonic() - before)
        done += 2 * MEMBERS + MEMBERS * MEMBERS
    rate = done / (time.monotonic() - begun)
    print(f"| {name} | {rate:,.0f} | {1e3 * statistics.median(joins):.2f} ms |", flush=True)
    factory.close()
    return {"operations_per_s": rate, "p50_ms": 1e3 * statistics.median(joins)}


@contextlib.contextmanager
def annal(nodes: int) -> Iterator[dict[str, str]]:
    folder = tempfile.mkdtemp(prefix="annal-boundaries-")
    command = [os.path.join(ROOT, "cluster", "local.sh")]
    options = ["--nodes", str(nodes), "--base-port", "17800", "--dir", os.path.join(folder, "cluster")]
    try:
        url = subprocess.run([*command, "start", *options], check=True, stdout=subprocess.PIPE, text=True).stdout
        yield {"PERSISTENCE_MODULE": "annal.eventsourcing", "ANNAL_URL": url.strip()}
    finally:
        subprocess.run([*command, "stop", *options[-2:]], check=False)
        shutil.rmtree(folder, ignore_errors=True)


@contextlib.contextmanager
def umadb() -> Iterator[dict[str, str]]:
    folder = tempfile.mkdtemp(prefix="annal-boundaries-")
    (address,) = _free_addresses(1)
    program = os.path.join(os.path.dirname(sys.executable), "umadb")
    command = [program, "--listen", address, "--db-path", folder]
    # In a session of its own like the others, since the scheduler may share processors between sessions.
    server = subprocess.Popen(command, stdout=subprocess.DEVNULL, start_new_session=True)
    try:
        time.sleep(1)
        yield {"PERSISTENCE_MODULE": "eventsourcing_umadb", "UMADB_URI": f"http://{address}"}
    finally:
        server.terminate()
        server.wait()
        shutil.rmtree(folder, ignore_errors=True)


@contextlib.contextmanager
def postgres() -> Iterator[dict[str, str]]:
    server = Server(synced=True)
    try:
        server.create("school")
        place = {"POSTGRES_HOST": server.folder, "POSTGRES_PORT": "5432", "POSTGRES_DBNAME": "school"}
        user = {"POSTGRES_USER": "annal", "POSTGRES_PASSWORD": "none"}
        yield {"PERSISTENCE_MODULE": "eventsourcing.dcb.postgres_tt", **place, **user}
    finally:
        server.close()


def main() -> None:
    seconds = float(sys.argv[1]) if len(sys.argv) > 1 else 5.0
    print("| Store | Operations/s | p50 latency of an enrollment |\n|---|--:|--:|", flush=True)
    results = {}
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(130))  # so that the servers are stopped
    for name, store in (
        ("annal, three nodes", annal(3)),
        ("annal, one node", annal(1)),
        ("UmaDB, one node", umadb()),
        ("PostgreSQL, one node", postgres()),
    ):
        with store as settings:
            results[name] = measure(name, settings, seconds)
    if len(sys.argv) > 2:
        with open(sys.argv[2], "w", encoding="utf-8") as file:
            json.dump(results, file)


if __name__ == "__main__":
    main()
