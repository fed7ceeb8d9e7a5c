"""A worker of a consumer group, in its own process so that it can be killed or frozen at any point.

It appends one output for each input, atomically with the acknowledgment. The outputs have random IDs, so only the
lease keeps another worker from appending them again.

usage: group_worker.py GROUP SEED ADDRESS...
After an error that no fault explains, it prints the error's fields as JSON and exits with code 1.
"""

import json
import os
import random
import sys
import time
from typing import Any

sys.path.insert(0, os.path.join(os.path.dirname(os.path.dirname(os.path.abspath(__file__))), "system"))

from annal_rpc import POSITION, Connection, ConnectionLost, NoAnswer, RpcError, event  # noqa: E402
from checker import GROUP_OUTPUTS  # noqa: E402
from workload import CALL_TIMEOUT_MS, NO_ANSWER_SECONDS, SAFE_TO_RETRY  # noqa: E402

APPEND_TRIES = 5


class Worker:
    def __init__(self, group: str, seed: str, addresses: list[str]) -> None:
        self.group = group
        self.random = random.Random(seed)
        self.addresses = addresses
        self.connection: Connection | None = None

    def call(self, method: str, params: dict[str, Any]) -> Any:
        """Returns the result, or None after a failure that a fault explains."""
        try:
            if self.connection is None:
                self.connection = Connection(self.random.choice(self.addresses), connect_timeout=1)
            return self.connection.call(method, {**params, "timeout_ms": CALL_TIMEOUT_MS}, NO_ANSWER_SECONDS)
        except RpcError as error:
            if error.code not in (*SAFE_TO_RETRY, "TIMEOUT", "NOT_READY"):
                raise
        except (OSError, ConnectionLost, NoAnswer):
            pass
        if self.connection is not None:
            self.connection.close()
            self.connection = None
        time.sleep(0.05)
        return None

    def append_outputs(self, lease: dict[str, str], positions: list[int]) -> bool:
        params = {
            "stream": f"{GROUP_OUTPUTS}-{self.random.randrange(5)}",
            "events": [event("handled", b"%d" % position) for position in positions],
            "ack": {**lease, "positions": positions},
        }
        try:
            return any(self.call("append", params) is not None for _ in range(APPEND_TRIES))
        except RpcError as error:
            if error.code != "LEASE_LOST":
                raise
        return False

    def handle_batch(self) -> None:
        lease = {"group": self.group, "lease": os.urandom(8).hex()}
        result = self.call("group_fetch", {**lease, "limit": self.random.choice((1, 20, 200)), "wait_ms": 200})
        positions = [record[POSITION] for record in result["events"]] if result else []
        failed = []
        while positions:
            time.sleep(self.random.random() * 0.02)
            if self.random.random() < 0.03:
                failed.append({"position": positions[0], "park": self.random.random() < 0.1})
                break
            count = self.random.randint((len(positions) + 1) // 2, len(positions))
            if not self.append_outputs(lease, positions[:count]):
                break
            del positions[:count]
        if positions or result is None:
            self.call("group_ack", {**lease, "failed": failed, "release": True})


def main() -> int:
    worker = Worker(sys.argv[1], sys.argv[2], sys.argv[3:])
    try:
        while True:
            worker.handle_batch()
    except RpcError as error:
        print(json.dumps(error.fields))
        return 1


if __name__ == "__main__":
    sys.exit(main())
