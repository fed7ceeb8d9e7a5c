"""Tests for pytest-asyncio that share one AsyncClient, although each has its own event loop."""

import asyncio
import gc
from contextlib import closing

import pytest
import sales
from box_office import BoxOffice

import annal


@pytest.fixture(scope="session")
def office():
    with closing(BoxOffice("tickets.db")) as office:
        yield office


@pytest.fixture(scope="session")
def store():
    store = annal.AsyncClient()
    yield store
    asyncio.run(store.close())
    gc.collect()


@pytest.mark.asyncio
@pytest.mark.parametrize("seat", ["A0", "A1", "A2"])
async def test_a_sale_is_visible(office, store, seat):
    assert await asyncio.to_thread(sales.sell, office, seat, f"ada{seat}")
    assert [event.type async for event in store.read(f"Ticket-{seat}")] == ["SeatSold"]
    gc.collect()  # an unclosed socket warns when it is collected
