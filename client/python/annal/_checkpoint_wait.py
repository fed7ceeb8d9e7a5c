"""The wait for a consumer's checkpoint, and for the database of a read model that this client has registered."""

from __future__ import annotations

from typing import TYPE_CHECKING

from . import _errors as errors
from ._read_models._read_model import Projection

if TYPE_CHECKING:
    from ._client import AsyncClient
    from ._connection._calls import Observer


async def wait_for_consumer(
    store: AsyncClient, consumer: str, position: int, timeout: float | None, observe: Observer | None = None
) -> int:
    _, deadline = store._left(timeout)
    model = store._consumers.get(consumer)
    try:
        reached = await _wait_for_checkpoint(store, consumer, position, timeout, observe)
    except errors.Timeout:
        if model is None or model.error is None:
            raise
        problem = f"{model} did not reach position {position} in time, and has stopped in this client"
        raise errors.Timeout(f"{problem}: {model.error!r}") from model.error
    if isinstance(model, Projection):
        await model.wait_for_bookmark(min(position, reached), deadline)
    return reached


async def _wait_for_checkpoint(
    store: AsyncClient, consumer: str, position: int, timeout: float | None, observe: Observer | None
) -> int:
    """Nodes without the `checkpoint_wait` feature are polled."""
    seconds, deadline = store._left(timeout)
    request = {"consumer": consumer, "position": position}
    try:
        answer = await store._call("checkpoint_wait", request, timeout, needs="checkpoint_wait", observe=observe)
        return int(answer["position"])
    except errors.Unsupported:
        pass
    while True:
        stored = await store.checkpoint_get(consumer, timeout=max(deadline - store._io.now(), 0.001))
        if stored is not None and stored.position >= position:
            return stored.position
        if store._io.now() >= deadline:
            at = stored.position if stored else 0
            raise errors.Timeout(
                f"consumer '{consumer}' did not reach position {position} within {seconds:g} s (current position: {at})"
            )
        await store._io.sleep(0.02)
