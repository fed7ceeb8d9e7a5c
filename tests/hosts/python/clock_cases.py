"""Tests for pytest that share one service, and fake the date."""

import asyncio
import os
import subprocess
import sys
import time
from contextlib import closing
from functools import partial

import pytest
import sales
import time_machine
from box_office import BoxOffice
from freezegun import freeze_time

import annal
import annal.testing

CLOCKS = {
    "frozen": partial(freeze_time, "2040-01-01"),
    "ticking": partial(freeze_time, "2040-01-01", tick=True),
    "past": partial(freeze_time, "1970-01-01"),
    "machine": partial(time_machine.travel, 2_000_000_000, tick=False),
}
with_each_clock = pytest.mark.parametrize("clock", CLOCKS)


@pytest.fixture(scope="session")
def office():
    with closing(BoxOffice("tickets.db")) as office:
        yield office


@with_each_clock
def test_consumers_work_during_and_after(office, clock):
    with CLOCKS[clock]():
        assert sales.sell(office, f"{clock}During", clock)
        time.sleep(0.6)  # the consumers begin their next wait
    assert sales.sell(office, f"{clock}After", clock)
    assert sales.is_healthy(office)


@with_each_clock
def test_a_call_times_out(clock):
    with CLOCKS[clock](), annal.connect(os.environ["SILENT_URL"]) as store, pytest.raises(annal.Unavailable):
        store.head(timeout=0.1)


@pytest.mark.parametrize("clock", ["frozen", "ticking", "machine"])
def test_an_async_call_times_out_although_the_clock_changes_meanwhile(clock):
    async def call():
        async with annal.AsyncClient(os.environ["SILENT_URL"]) as store:
            with CLOCKS[clock]():
                with pytest.raises(annal.Unavailable):
                    await store.head(timeout=0.1)
                begun_during = asyncio.ensure_future(store.head(timeout=0.1))
                for _ in range(5):
                    await asyncio.sleep(0)
            with pytest.raises(annal.Unavailable):
                await begun_during
            begun_before = asyncio.ensure_future(store.head(timeout=0.1))
            await asyncio.sleep(0.01)
            with CLOCKS[clock](), pytest.raises(annal.Unavailable):
                await begun_before

    asyncio.run(call())


@with_each_clock
def test_an_async_consumer_retries(clock):
    attempts = []

    def fail_once(event):
        attempts.append(event)
        if len(attempts) == 1:
            raise ConnectionError

    async def consume():
        async with annal.AsyncClient() as store:
            store.process(clock, annal.query(streams=clock), on_error="retry")(fail_once)
            running = asyncio.ensure_future(store.run())
            await store.checkpoint_wait(clock, (await store.append(annal.new(clock, "T"))).position)
        await running

    with CLOCKS[clock]():
        asyncio.run(consume())
    assert len(attempts) >= 2


def test_a_node_starts():
    with CLOCKS["frozen"](), annal.testing.node() as url, annal.connect(f"{url}?timeout_ms=60000") as store:
        assert store.count(annal.query(categories="Ticket")) == 0


def test_the_client_can_be_imported_under_a_frozen_date():
    program = """if True:
        import os, freezegun, pytest
        with freezegun.freeze_time("2040-01-01"):
            import annal
            pytest.raises(annal.Unavailable, annal.connect(os.environ["SILENT_URL"]).head, timeout=0.1)
        annal.connect().head()"""
    subprocess.run([sys.executable, "-c", program], check=True)
