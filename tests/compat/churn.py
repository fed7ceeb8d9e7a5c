"""Load for rolling upgrades of secure clusters: erasures, deletions, and tokens that are created and revoked.

Each client remembers what was acknowledged, and `verify` then checks it on a node.
"""

from __future__ import annotations

import importlib
import time
from typing import Any

from nodes import annal_rpc
from secure import PASSWORD, connect_as

workload: Any = importlib.import_module("workload")

CATEGORY = "Churn"
GIVE_UP_SECONDS = 90
PERSONAL = b"personal"
# What is done to a stream of three events and a snapshot, and then (state, data of its events, has a snapshot).
OUTCOMES: dict[str, tuple[str, list[bytes], bool]] = {
    "erase by version": ("live", [b"", PERSONAL, PERSONAL], False),
    "truncate": ("live", [PERSONAL], True),
    "erase by tag": ("live", [b""] * 3, False),
    "delete": ("deleted", [], False),
    "undelete": ("live", [PERSONAL] * 3, True),
    "erase while deleted": ("live", [b""] * 3, False),
    "tombstone": ("tombstoned", [], False),
    "retention": ("live", [PERSONAL] * 2, True),
}


class Persistent(workload.Client):  # type: ignore[misc]
    """Repeats each request, through any node, until its outcome is known."""

    pause_seconds = 0.1

    def __init__(self, world: Any, number: int) -> None:
        super().__init__(world, number)
        self.connections: dict[int, Any] = {}  # by node; a handshake for each request would take too much CPU time

    def connect(self) -> None:
        """Picks a node for the next attempt."""
        self.node = self.random.choice(list(self.world.cluster.nodes))
        if self.node not in self.connections or self.connections[self.node].is_lost():
            self.disconnect()
            self.connections[self.node] = self.world.cluster[self.node].connect(connect_timeout=1)
        self.connection = self.connections[self.node]

    def disconnect(self) -> None:
        if self.node in self.connections:
            self.connections.pop(self.node).close()

    def run(self) -> None:
        try:
            super().run()
        finally:
            self.close()

    def close(self) -> None:
        for connection in self.connections.values():
            connection.close()

    def outcome_of_error(self, error: Any) -> str:
        return "unknown" if error.code in (*workload.SAFE_TO_RETRY, "TIMEOUT", "NOT_READY") else "rejected"

    def request(self, method: str, **params: Any) -> Any:
        deadline = time.monotonic() + GIVE_UP_SECONDS
        while True:
            attempt = self.attempt({**params, "timeout_ms": workload.CALL_TIMEOUT_MS}, method)
            if attempt.outcome not in ("unknown", "refused"):
                return attempt
            if time.monotonic() > deadline:
                raise AssertionError(f"{method} {params}: {attempt}")
            time.sleep(0.05)

    def must(self, method: str, **params: Any) -> Any:
        attempt = self.request(method, **params)
        if attempt.outcome != "ok":
            raise AssertionError(f"{method} {params} on node {self.node}: {attempt.error}")
        return attempt.answer


class Destroyer(Persistent):
    kind = "destroyer"

    def __init__(self, world: Any, number: int) -> None:
        super().__init__(world, number)
        self.done: dict[str, str] = {}

    def change(self, method: str, **params: Any) -> Any:
        return self.must(method, id=annal_rpc.new_id(), **params)

    def erase(self, **params: Any) -> None:
        erased = self.change("erase", **params)
        if erased["events"] == 0 or erased["snapshots"] == 0:
            raise AssertionError(f"erase {params} missed the events or the snapshot: {erased}")

    def one_turn(self) -> None:
        stream = f"{CATEGORY}-{len(self.done)}"
        action = list(OUTCOMES)[len(self.done) % len(OUTCOMES)]
        events = [annal_rpc.event("Registered", PERSONAL, tags=[stream]) for _ in range(3)]
        until = self.must("append", stream=stream, events=events)["position"]
        self.must("snapshot_put", stream=stream, version=3, data=PERSONAL)
        if action in ("delete", "undelete", "erase while deleted"):
            self.change("stream_delete", stream=stream)
        if action == "erase by version":
            self.erase(stream=stream, versions=[1])
        elif action in ("erase by tag", "erase while deleted"):
            self.erase(query=[{"tags": [stream]}], until=until)
        elif action == "truncate":
            self.change("stream_truncate", stream=stream, before=3)
        elif action == "tombstone":
            self.change("stream_tombstone", stream=stream)
        elif action == "retention":
            self.change("retention_put", stream=stream, max_count=2)
        if action in ("undelete", "erase while deleted"):
            self.change("stream_undelete", stream=stream)
        self.done[stream] = action

    def verify(self, node: Any) -> list[str]:
        wrong = [] if len(self.done) >= len(OUTCOMES) else [f"only {len(self.done)} streams were changed"]
        with node.connect() as connection:
            for stream, action in self.done.items():
                page = connection.call("read_stream", {"stream": stream, "consistency": "linearizable"})
                data = [event[annal_rpc.DATA] for event in page["events"]]
                found = (page["state"], data, error_of(connection.call, "snapshot_get", {"stream": stream}) is None)
                if found != OUTCOMES[action]:
                    wrong.append(f"node {node.number}: {stream} after {action}: {found}")
        return wrong


def create_user(node: Any) -> None:
    """Call this before the load starts: a node hashes passwords at low priority, which takes long on a busy machine."""
    user = {"user": "clerk", "password": PASSWORD, "grants": [f"reader:{CATEGORY}-*"]}
    node.call("user_put", {**user, "timeout_ms": 120000}, timeout=130)


class Administrator(Persistent):
    """Creates tokens, and revokes every second one."""

    kind = "administrator"
    pause_seconds = 0.4

    def __init__(self, world: Any, number: int) -> None:
        super().__init__(world, number)
        self.attempts = 0
        self.tokens: dict[str, bool] = {}  # whether each is still valid

    def one_turn(self) -> None:
        self.attempts += 1
        name = f"token-{self.attempts}"
        made = self.request("token_make", token=name, grants=[f"reader:{CATEGORY}-*"])
        if made.outcome != "ok":  # an attempt whose response was lost took the name
            return
        valid = len(self.tokens) % 2 == 0
        if not valid:
            revoked = self.request("token_revoke", token=name)
            if revoked.outcome != "ok" and revoked.error["code"] != "NOT_FOUND":
                raise AssertionError(f"token_revoke {name}: {revoked.error}")
        self.tokens[made.answer["token"]] = valid

    def verify(self, node: Any) -> list[str]:
        wrong = [] if len(self.tokens) >= 2 else [f"only {len(self.tokens)} tokens were created"]
        logins = [({"user": "clerk", "password": PASSWORD}, True)]
        logins += [({"token": token}, valid) for token, valid in self.tokens.items()]
        # Few rejections are tried, because a node slows down after many of them.
        for credentials, valid in [*logins[:5], *logins[5:][-4:]]:
            found = error_of(read_outside_grants, node, credentials)
            if found != ("ACCESS_DENIED" if valid else "UNAUTHENTICATED"):
                wrong.append(f"node {node.number}: {credentials}, valid: {valid}, got {found}")
        return wrong


def read_outside_grants(node: Any, credentials: dict[str, str]) -> None:
    with connect_as(node, **credentials) as connection:
        connection.call("read_stream", {"stream": "Shared-1"})


def error_of(call: Any, *arguments: Any) -> str | None:
    try:
        call(*arguments)
    except annal_rpc.RpcError as error:
        return str(error.code)
    return None
