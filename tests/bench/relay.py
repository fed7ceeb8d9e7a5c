"""Forwards TCP connections on 127.0.0.1, and delays each direction by half of a round trip.

usage: relay.py ROUND_TRIP_MS PORT:TARGET_PORT...
"""

import asyncio
import sys


class End(asyncio.Protocol):
    """One side of a forwarded connection. Data that arrives before the other side is connected waits in `early`."""

    def __init__(self, delay, other=None):
        self.delay, self.other, self.transport, self.early = delay, other, None, []
        self.loop, self.last_due = asyncio.get_running_loop(), 0.0

    def connection_made(self, transport):
        self.transport = transport
        for data in self.early:
            self.deliver(data)

    def deliver(self, data):
        """None stands for the end of the connection."""
        if self.transport is None:
            self.early.append(data)
        elif data is None:
            self.transport.close()
        elif not self.transport.is_closing():
            self.transport.write(data)

    def data_received(self, data):
        self.last_due = max(self.loop.time() + self.delay, self.last_due + 1e-6)  # equal times have no order
        self.loop.call_at(self.last_due, self.other.deliver, data)

    def connection_lost(self, _error):
        self.data_received(None)


def accept(delay, target, tasks):
    near = End(delay)
    near.other = End(delay, near)

    async def connect():
        try:
            await near.loop.create_connection(lambda: near.other, "127.0.0.1", target)
        except OSError:
            near.deliver(None)

    task = asyncio.create_task(connect())
    tasks.add(task)
    task.add_done_callback(tasks.discard)
    return near


async def main(round_trip_ms, *routes):
    delay, tasks, servers = float(round_trip_ms) / 2000, set(), []
    for route in routes:
        port, target = map(int, route.split(":"))
        listen = asyncio.get_running_loop().create_server(lambda to=target: accept(delay, to, tasks), "127.0.0.1", port)
        servers.append(await listen)
    await asyncio.Event().wait()


if __name__ == "__main__":
    asyncio.run(main(*sys.argv[1:]))
