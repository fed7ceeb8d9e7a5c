"""A cluster with encryption, users and tokens, as a release stores it."""

from __future__ import annotations

import json
import os
from typing import Any

from contents import Filler
from kept import to_json
from nodes import annal_rpc, make_cluster, run_tool
from release import Release

PASSWORD = "correct horse ü"
YEAR_2191_NS = 7 * 10**18
LISTINGS = ("user_list", "token_list")


def connect_as(node: Any, **credentials: str) -> Any:
    connection = annal_rpc.Connection(node.address, certificate=node.cluster.key)
    try:
        connection.call("hello", {**credentials, "timeout_ms": 50000}, 60)
    except BaseException:
        connection.close()
        raise
    return connection


def use_token(cluster: Any, token: str) -> None:
    """Makes the cluster's helpers authenticate with this token instead of the bootstrap token."""
    cluster._token = token


def url_with(cluster: Any, token: str) -> str:
    return f"annals://{token}@{cluster.url().rpartition('@')[2]}"


def store_accounts(filler: Filler) -> dict[str, str]:
    """Returns the tokens by name. The administrator comes first, and ends the bootstrap token."""
    tokens = {"admin": filler.call("token_make", token="admin", grants=["admin"])["token"]}
    use_token(filler.cluster, tokens["admin"])
    for name, expires in (("shop", None), ("expiring", YEAR_2191_NS), ("revoked", None)):
        tokens[name] = filler.call("token_make", token=name, grants=["writer:Order-*"], expires=expires)["token"]
    filler.call("token_revoke", token="revoked")
    filler.call("user_put", user="clerk", password="previous password", grants=["reader:*"])
    filler.call("user_put", user="clerk", password=PASSWORD, grants=["writer:Order-*"])
    filler.call("user_put", user="deleted", password=PASSWORD, grants=["reader:*"])
    filler.call("user_delete", user="deleted")
    tokens["limited"] = filler.call("token_make", token="limited", grants=["reader:*"])["token"]
    filler.call("limit_put", token="limited", connections=1, subscriptions=1)
    filler.call("limit_put", user="clerk", events_per_second=500, bytes_per_second=1 << 20)
    return tokens


def write_secure(release: Release, build: str, work: str) -> None:
    cluster = make_cluster(work, settings=("audit-days=0", "segment-bytes=10M"))
    cluster.secure = True
    try:
        cluster.start()
        filler = Filler(cluster)
        tokens = store_accounts(filler)
        filler.append("Order-1", filler.event("OrderPlaced"))
        filler.append("Salary-1", filler.event("Paid"))
        listings = {method: to_json(filler.call(method)) for method in LISTINGS}
        audit = audit_of(build, cluster, tokens["admin"])
        digest = filler.call("digest")
    finally:
        cluster.stop()
    about = {"tokens": tokens, "listings": listings, "audit": audit}
    release.write("secure.json", {**about, "position": digest["position"], "hash": digest["hash"]})
    # No private key is committed, and its certificate would expire. The tests make a new one.
    os.remove(cluster.key)
    release.pack_cluster(cluster.folder, "secure.tar.zst")


def audit_of(build: str, cluster: Any, token: str) -> list[Any]:
    done = run_tool(build, "audit", "--limit", "1000", url=url_with(cluster, token))
    if done.returncode != 0:
        raise AssertionError(done.stderr.decode())
    return [json.loads(line) for line in done.stdout.splitlines()]
