"""AsyncClient.run() ends its other consumers after a fatal error, and raises that error instead of a group."""

import asyncio
from collections.abc import Awaitable, Callable

from support import PATIENCE, NodeCase, assert_claim_is_released

import annal


class Fatal(BaseException):
    """Like the exception of pytest.fail(), this is not an Exception."""


class TogetherTest(NodeCase):
    def assert_raises(self, kind: type[BaseException], fail: Callable[[asyncio.Task[None]], Awaitable[None]]) -> None:
        """Run an idle process beside one whose handler awaits `fail`, which gets the task of run()."""
        self.short_claims(600)
        self.append(1)

        async def work() -> None:
            async def handler(_event: annal.Event) -> None:
                await started.wait()
                await fail(running)

            async with annal.AsyncClient(self.url) as store:
                started = asyncio.Event()
                store.process(f"{self.name}.idle", self.query)(lambda _event: started.set())
                store.process(self.name, self.query)(handler)
                running = asyncio.create_task(store.run())
                await asyncio.wait([running], timeout=PATIENCE)
                self.assertEqual([one.running for one in store.consumer_status().values()], [False, False])
                running.result()

        self.assertRaises(kind, asyncio.run, work())
        for name in self.name, f"{self.name}.idle":
            assert_claim_is_released(self.store, name)

    def test_a_base_exception_is_not_wrapped(self) -> None:
        async def fail(_running: asyncio.Task[None]) -> None:
            raise Fatal

        self.assert_raises(Fatal, fail)

    def test_canceling_run_cancels_the_handlers(self) -> None:
        async def fail(running: asyncio.Task[None]) -> None:
            running.cancel()
            await asyncio.Event().wait()

        self.assert_raises(asyncio.CancelledError, fail)

    def test_a_handler_that_cancels_its_own_task_cancels_run(self) -> None:
        async def fail(_running: asyncio.Task[None]) -> None:
            asyncio.current_task().cancel()
            await asyncio.Event().wait()

        self.assert_raises(asyncio.CancelledError, fail)
