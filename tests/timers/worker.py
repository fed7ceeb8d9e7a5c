"""worker.py python|asyncio: handles the timers of the category T for check.py, like worker.js."""

import asyncio
import random
import sys
import time
from datetime import datetime, timedelta
from uuid import uuid4

import annal

OPTIONS = {"lease_ms": 2000, "retry_ms": 50, "max_attempts": 0, "concurrency": 4}


def output(due):
    # The ID is random, so that deduplication cannot hide a second output.
    events = [annal.new("Out-1", "Done", {"stream": due.stream, "version": due.version}, id=uuid4())]
    if due.stream.startswith("T-busy") and due.version % 5 == 0:
        events.append(annal.set_timer(due.stream, datetime.fromisoformat(due.data["due"]) + timedelta(seconds=2)))
    return events


def run_blocking():
    store = annal.connect()

    @store.on_timer("T", **OPTIONS)
    def handle(due):
        time.sleep(random.random() / 10)
        if due.stream.startswith("T-overtaken"):
            store.append(annal.cancel_timer(due.stream))
        return output(due)

    store.run()


async def run_async():
    store = annal.AsyncClient()

    @store.on_timer("T", batch=4, **OPTIONS)
    async def handle(due):
        await asyncio.sleep(random.random() / 10)
        if due.stream.startswith("T-overtaken"):
            await store.append(annal.cancel_timer(due.stream))
        return output(due)

    await store.run()


if sys.argv[1] == "asyncio":
    asyncio.run(run_async())
else:
    run_blocking()
