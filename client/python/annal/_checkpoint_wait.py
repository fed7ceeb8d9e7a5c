"""The wait for a consumer's checkpoint, and for the database of a read model that this client has registered."""

from . import _errors as errors
from ._read_models._read_model import Projection
lazy from ._client import AsyncClient
lazy from ._connection._calls import Observer


async def wait_for_consumer(
    store: AsyncClient, consumer: str, position: int, timeout: float | None, observe: Observer | None = None
) -> int:
    _, deadline = store._left(timeout)
    model = store._consumers.get(consumer)
    if isinstance(model, Projection) and model.is_unclaimed:  # the checkpoint describes another database
        await model.wait_for_bookmark(position, deadline)
        return position
    request = {"consumer": consumer, "position": position}
    try:
        reached = int((await store._call("checkpoint_wait", request, timeout, observe=observe))["position"])
    except errors.Timeout:
        if model is None or model.error is None:
            raise
        problem = f"{model} did not reach position {position} in time, and has stopped in this client"
        raise errors.Timeout(f"{problem}: {model.error!r}") from model.error
    if isinstance(model, Projection):
        await model.wait_for_bookmark(min(position, reached), deadline)
    return reached
