"""Creates a client, becomes a daemon, opens files that reuse the client's descriptors, and only then appends."""

import asyncio
import gc
import os
import signal
import sys
from contextlib import closing
from pathlib import Path

import daemon
import sales
from box_office import BoxOffice

import annal

before = sys.argv[1]
store = annal.AsyncClient() if before == "async" else annal.connect()
result_of = asyncio.run if before == "async" else lambda result: result
if before in ("connected", "async"):
    result_of(store.head())

with daemon.DaemonContext(working_directory=os.getcwd(), detach_process=before != "attached", stderr=sys.stderr):
    signal.alarm(120)  # the daemon has left the process group that the test ends
    try:
        files = [open(f"file{number}", "w") for number in range(12)]
        result_of(store.append(annal.new("Daemon-1", "Started")))
        gc.collect()
        with closing(BoxOffice("tickets.db")) as office:
            sales.sell(office, "A1", "ada")
        for file in files:
            file.write("a line\n")
            file.close()
    finally:
        Path("ended").touch()
