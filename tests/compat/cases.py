"""Every command and flag of the tool, every setting of the node and every method with all of its
parameters, as they were released. make_release.py notes what the release answers to them; the tests
ask this build the same.

The cases stand in the order in which they are asked, on the data directories of the release.
`{dir}` is an empty folder. A command, flag, setting or method that the release has and this page
lacks stops make_release.py.
"""

from __future__ import annotations

import json
import os
import re
import shlex
import subprocess
from typing import Any

from nodes import BASE_PORT, HOSTS, annal_rpc, run_tool
from shape import Shape, shape, union

BATCH = (
    '{"stream":"Tool-2","type":"A","data":{"n":1},"expected_version":"no_stream","id":"01234567-89ab-7cde-8f01-23456789abcd"}\n'
    '{"stream":"Tool-3","type":"B","data_text":"plain","metadata":{"by":"hand"},"tags":["x"]}\n'
    '{"stream":"Tool-2","type":"C","data_base64":"/w=="}\n'
)
IMPORT = BATCH.replace("Tool-", "Imported-").replace('"expected_version":"no_stream",', "").replace("0123", "1123")
TAG_RULES = '[{"types": ["Tagged"], "field": "data.shop", "prefix": "shop:"}]'
KEPT_RULES = '[{"types": ["Kept"], "field": "data.till", "prefix": "till:"}]'
# (arguments, standard input)
TOOL: list[tuple[str, str]] = [
    (
        ("append Tool-1 --type T --data '{\"n\":1}' --metadata '{}' --tag a --tags b,c --expect no_stream"),
        "",
    ),
    ("append Tool-1 --type T --id 01234567-89ab-7cde-8f01-23456789ab00 --data -", "text"),
    ("append Tool-1 --type T --id 01234567-89ab-7cde-8f01-23456789ab00 --data -", "text"),
    ("append Tool-1 --type T --expect 7", ""),
    ("append Tool-1 --type T --expect stream_exists --missed --if-none 'tag=a,b' --after 0", ""),
    ("append Tool-1 --type T --check Tool-9=no_stream --checkpoint tool=3 --epoch 2 -o json", ""),
    ("append --batch -", BATCH),
    ("append Tool-1", ""),
    ("read Tool-1", ""),
    ("read Tool-1 -o json", ""),
    ("read Tool-1 --backward --from 2 --limit 1 --linearizable", ""),
    ("read Nobody-1", ""),
    ("read --all --system --limit 3", ""),
    ("read --category Tool --prefix Tool-1 --tag a --type T", ""),
    ("read --query 'type=A,B category=Tool; tag=a'", ""),
    ("tail Tool-1 --after 1 --limit 1", ""),
    ("tail --all --limit 2", ""),
    ("tail --query 'stream=Tool-2' --limit 1", ""),
    ("tail --category Tool --prefix Tool-1 --tag a --type T --limit 1", ""),
    ("load Order-1", ""),
    ("load Order-1 -o json", ""),
    ("load Bytes-1 -o json", ""),
    ("event 1500", ""),
    ("event Order-1@1", ""),
    ("event 01234567-89ab-7cde-8f01-23456789ab00 -o json", ""),
    ("event Order-1@99", ""),
    ("stream Order-1", ""),
    ("stream Nobody-1", ""),
    ("streams --category Order --limit 2", ""),
    ("streams --prefix Order --after Order-1 -o json", ""),
    ("categories --prefix O --limit 1", ""),
    ("categories --after A -o json", ""),
    ("types --prefix Order --limit 1", ""),
    ("types --after A -o json", ""),
    ("count", ""),
    ("count --category Order --prefix Order-1 --tag customer:7 --type OrderPlaced", ""),
    ("count --query 'type=OrderPlaced tag=customer:7; category=Refund' -o json", ""),
    ("at 2020-01-01", ""),
    ("at now", ""),
    ("checkpoint put tool-2 4 --epoch 1 --if-position 0", ""),
    ("checkpoint put tool-2 5 --if-position 9", ""),
    ("checkpoint get tool-2", ""),
    ("checkpoint list --prefix tool", ""),
    ("checkpoint list -o json", ""),
    ("checkpoint delete tool-2", ""),
    ("checkpoint get tool-2", ""),
    ("snapshot put Tool-1 1 --type S --data '{}'", ""),
    ("snapshot get Tool-1 --max-version 2", ""),
    ("snapshot get Tool-1 --raw", ""),
    ("snapshot delete Tool-1", ""),
    ("snapshot get Tool-1", ""),
    ("import - --give-up 20 --rate 1000 --skip-bad", IMPORT + "no event\n"),
    ("import -", IMPORT),
    ("export - --category Order --prefix Order-1 --tag customer:7 --type OrderPlaced", ""),
    ("export - --query 'category=Order' --from 2", ""),
    ("export {dir}/events.ndjson.zst --stream Order-1", ""),
    ("backup {dir}/tool.annal", ""),
    ("verify {dir}/tool.annal", ""),
    ("verify {dir}/events.ndjson.zst", ""),
    ("append Moved-1 --type T --created 2020-01-01 --first-version 5 --refuse-duplicate", ""),
    ("append Moved-1 --type T --checkpoint moved=3 --if-position 0", ""),
    ("read --category Order --since 2020-01-01 --until 2200-01-01 --skip-erased", ""),
    ("read Order-1 --to 2", ""),
    ("read Customer-1", ""),
    ("read Deleted-1", ""),
    ("read Tombstoned-1", ""),
    ("tail --category Order --from 2 --life --skip-erased --limit 1", ""),
    ("tail Order-1 --last 1 --limit 1", ""),
    ("tail Order-1 --since 2020-01-01 --limit 1", ""),
    ("stream truncate Moved-1 --before 6 --expect 6", ""),
    ("stream delete Moved-1", ""),
    ("streams --deleted --prefix Moved", ""),
    ("stream undelete Moved-1", ""),
    ("stream tombstone Moved-1", ""),
    ("stream Moved-1", ""),
    ("append Moved-1 --type T", ""),
    ("retention put Tool-3 --max-count 10 --max-age 30d --if-revision 0", ""),
    ("retention put Session --category --max-count 3", ""),
    ("retention get Tool-3", ""),
    ("retention remove Tool-3", ""),
    ("checkpoint put moved 4 --advance", ""),
    ("checkpoint wait moved 4", ""),
    ("checkpoint claim moved first --ttl 600", ""),
    ("checkpoint claim moved second", ""),
    ("checkpoint release moved first", ""),
    ("checkpoint claim late first --at-end", ""),
    ("import - --mark-erased", '{"stream":"Marked-1","type":"T","erased":true}\n'),
    (
        "import - --map name=stream --drop color --keep created --source other",
        '{"name":"Mapped-1","type":"T","color":"red","created":"2020-01-01T00:00:00Z"}\n',
    ),
    ("erase --category Tool --prefix Tool-2 --tag a --type A --dry-run", ""),
    ("erase --query 'stream=Mapped-1' --until 1500 --dry-run", ""),
    ("erase --position 1500 --dry-run", ""),
    ("erase --id 01234567-89ab-7cde-8f01-23456789ab00 --reason request --yes", ""),
    ("erase Tool-2 --versions 1 --fields data --replace '{}' --keep-snapshots --yes", ""),
    ("erasures --before 3 --limit 1", ""),
    ("erasures 1", ""),
    ("erasures --export", ""),
    ("user put tool reader:* --password -", "correct horse"),
    ("user list", ""),
    ("user delete tool", ""),
    ("token make tool writer:Order-* --expires 90d", ""),
    ("token list", ""),
    ("token revoke tool", ""),
    ("audit --limit 2", ""),
    ("backup --to {dir} --keep 2", ""),
    ("backup {dir}/stale.annal --allow-stale", ""),
    ("tail Order-1 --follow --limit 1", ""),
    ("stream tombstone Tool-3 --yes", ""),
    ("retention put Tool-1 --max-count 10 --yes", ""),
    ("group put tool --category Order --prefix Order-1 --tag customer:7 --type OrderPlaced --if-revision 0", ""),
    ("group put tool --lease-ms 10m --max-attempts 3 --max-parked 5 --retry-ms 0", ""),
    ("group put tool --max-attempts 4 --if-revision 9", ""),
    ("group reset tool --query category=Order --key none --after 0 --yes", ""),
    ("group run tool --member first --limit 1 -- true", ""),
    ("group get tool --after 0 --limit 1", ""),
    ("group list --prefix to", ""),
    ("consumers --prefix tool", ""),
    ("group unpark tool --all", ""),
    ("group skip tool 1", ""),
    ("group delete tool --yes", ""),
    ("group get tool", ""),
    ("token make limited reader:*", ""),
    ("limit put token limited --connections 2 --subscriptions 3 --events-per-second 4 --bytes-per-second 5000", ""),
    ("limit list", ""),
    ("limit delete token limited", ""),
    ("limit put user nobody --connections 2", ""),
    ("token make renewed --replaces limited", ""),
    ("token revoke renewed", ""),
    ("token revoke limited", ""),
    ("group put timer --category Order --delay 3650d", ""),
    ("group get timer", ""),
    ("group put timer --query 'category=Order; category=Refund' --widen skip", ""),
    ("checkpoint put late 1 --force", ""),
    ("token make bare reader:* --raw", ""),
    ("token revoke bare", ""),
    ("verify {dir} --current", ""),
    ("preload --data {dir}/preloaded --work-dir {dir} --config /dev/null -- false", ""),
    ("preload --data {dir}/tagged --work-dir {dir} --tags {dir}/absent --allow-missed --dry-run -- true", ""),
    ('append Masked-1 --type T --data \'{"name":1,"total":2}\'', ""),
    ("erase Masked-1 --mask data.name --mask data.total=0 --yes", ""),
    ("erase Masked-1 --mask data.renamed --allow-absent --dry-run", ""),
    ("append Tagged-1 --type Tagged --data '{\"shop\":1}'", ""),
    ("append Tagged-1 --type Tagged --data '{}'", ""),
    ("tag add /dev/stdin --dry-run -o json", TAG_RULES),
    ("tag add /dev/stdin --yes -o json", TAG_RULES),
    ("tag add /dev/stdin --allow-missed --batch 10 --yes -o json", TAG_RULES),
    ("tag add /dev/stdin --include-masked --allow-placeholders --allow-missed --yes -o json", TAG_RULES),
    ("tag add /dev/stdin --keep --dry-run -o json", KEPT_RULES),
    ("tag add /dev/stdin --keep --strict --allow-unseen --yes -o json", KEPT_RULES),
    ("append Kept-1 --type Kept --data '{\"till\":1}'", ""),
    ("append Kept-1 --type Kept --data '{}'", ""),
    ("tag list", ""),
    ("tag stop 1 --yes -o json", ""),
    ("timers list Reminder --late --limit 1", ""),
    ("ready --node 1", ""),
    ("compact --node 1", ""),
    ("compact --cancel", ""),
    ("ready --write", ""),
    ("status", ""),
    ("status -o json", ""),
    ("cluster status -o json", ""),
    ("cluster add 5 127.73.4.5:18505 127.73.4.5:18405 --role standby", ""),
    ("cluster assign 5 spare", ""),
    ("cluster remove 99", ""),
    ("cluster transfer --timeout 20000", ""),
    ("digest", ""),
    ("digest --position 1500 -o json", ""),
    ("stats", ""),
    ("stats --accounts -o json", ""),
    ("ping", ""),
    (
        "bench --yes --rows append-1 --seconds 1 --streams 1000 --tagged 100000 --json {dir}/bench.json",
        "",
    ),
]
# How much this command writes depends on the machine's speed, so it runs after all other cases.
TIMED_COMMAND = "bench"
# Of all commands; the tests give the URL by the environment.
COMMON = {"--help", "--usage", "--version", "--output", "--timeout", "--url"}
# They kill and restart nodes, or need their folders.
UNTRIED = {
    "bench": {"--backup-dir", "--cluster-dir", "--file", "--kill", "--restart", "--times"},
    # It runs until it is stopped; test_services.py and test_timers.py have it.
    "backup": {"--follow", "--every", "--full-every", "--name", "--upload", "--remove", "--upload-timeout"},
    "erasures": {"--erasures"},  # not a flag of this command: its help text mentions it
}


def addresses(number: int) -> dict[str, str]:
    """Those of that node, if there is one."""
    host = f"{HOSTS}.{number}"
    return {
        "peer_address": f"{host}:{BASE_PORT + 100 + number}",
        "client_address": f"{host}:{BASE_PORT + number}",
    }


QUERY = [
    {
        "types": ["OrderPlaced"],
        "tags": ["customer:7"],
        "categories": ["Order"],
        "streams": ["Order-1"],
    }
]
LEASE = {"group": "method", "lease": "first"}
GROUP_OPTIONS = {"after": 0, "lease_ms": 600000, "max_attempts": 3, "retry_ms": 0, "max_parked": 5, "metadata": b"m"}
METHODS: list[tuple[str, dict[str, Any]]] = [
    ("hello", {"client": "cases", "user": "u", "password": "p", "token": "t"}),
    ("ping", {}),
    ("ping", {"echo": b"e"}),
    (
        "append",
        {
            "stream": "Method-1",
            "expected_version": "no_stream",
            "events": [{"type": "T", "data": b"1", "id": b"m" * 16, "metadata": b"{}", "tags": ["a"]}],
            "forward": True,
        },
    ),
    ("append", {"stream": "Method-1", "events": [{"type": "T", "data": b"1", "id": b"m" * 16}]}),
    (
        "append",
        {"stream": "Method-1", "events": [{"type": "T", "data": b"1"}, {"type": "", "data": b""}]},
    ),
    (
        "append",
        {
            "stream": "Method-1",
            "expected_version": 0,
            "events": [{"type": "T", "data": b""}],
            "on_conflict": "events",
        },
    ),
    (
        "append",
        {
            "writes": [
                {
                    "stream": "Method-1",
                    "expected_version": 1,
                    "events": [{"type": "T", "data": b""}],
                },
                {"stream": "Method-2", "events": [{"type": "T", "data": "text"}]},
            ],
            "checks": [{"stream": "Method-3", "expected_version": "no_stream"}],
            "condition": [{"fail_if": [{"stream_prefix": "None-"}], "after": 3}],
            "checkpoint": {"consumer": "method", "position": 3, "epoch": 2, "if_position": 0},
        },
    ),
    (
        "append",
        {
            "stream": "Method-1",
            "events": [{"type": "T", "data": b""}],
            "condition": {"fail_if": [{"tags": ["a"]}]},
        },
    ),
    (
        "append",
        {
            "stream": "Method-2",
            "events": [{"type": "T", "data": b"", "id": b"m" * 16}, {"type": "T", "data": b""}],
        },
    ),
    ("append", {"stream": "Method-1", "events": [{"type": "T", "data": bytes(4194305)}]}),
    # Keys that nobody knows are ignored, and nil is as if there were no key.
    (
        "append",
        {
            "stream": "Method-4",
            "events": [{"type": "T", "data": b"", "metadata": None, "colour": "red"}],
            "expected_version": None,
            "colour": "red",
        },
    ),
    ("checkpoint_put", {"consumer": "method", "position": 4, "epoch": 2, "if_position": 3}),
    ("checkpoint_put", {"consumer": "method", "position": 4, "epoch": 1}),
    ("checkpoint_get", {"consumer": "method", "consistency": "linearizable"}),
    ("checkpoint_list", {"prefix": "m", "after": "a", "limit": 1}),
    ("checkpoint_delete", {"consumer": "method"}),
    ("checkpoint_delete", {"consumer": "method"}),
    ("snapshot_put", {"stream": "Method-1", "version": 1, "type": "S", "data": b"{}"}),
    ("snapshot_put", {"stream": "Method-1", "version": 99, "data": b"{}"}),
    ("snapshot_get", {"stream": "Method-1", "max_version": 5}),
    ("load", {"stream": "Method-1", "limit": 1, "max_bytes": 1000}),
    ("snapshot_delete", {"stream": "Method-1"}),
    ("snapshot_get", {"stream": "Method-1"}),
    ("load", {"stream": "Method-1"}),
    (
        "read_stream",
        {"stream": "Order-1", "from": 1, "direction": "forward", "limit": 2, "max_bytes": 1000},
    ),
    ("read_stream", {"stream": "Order-1", "direction": "backward", "consistency": {"at_least": 1}}),
    ("read_stream", {"stream": "Nobody-1"}),
    (
        "read_all",
        {"query": QUERY, "from": 1, "direction": "forward", "limit": 1, "max_bytes": 1000},
    ),
    ("read_all", {"query": "all", "system": True, "limit": 3}),
    ("read_all", {"query": "all", "limit": 3, "joined": True}),
    ("read_all", {"query": [{"type": "OrderPlaced"}]}),
    ("read_event", {"position": 1500}),
    ("read_event", {"position": 1}),
    ("read_event", {"id": b"m" * 16}),
    ("read_event", {"stream": "Order-1", "version": 99}),
    ("stream_info", {"stream": "Order-1"}),
    ("stream_list", {"prefix": "Order", "category": "Order", "after": "Order-1", "limit": 1}),
    ("stream_list", {"limit": 1}),
    ("category_list", {"prefix": "O", "after": "A", "limit": 10}),
    ("timer_list", {"category": "Reminder", "after": "0:0", "limit": 1}),
    ("type_list", {"prefix": "O", "after": "A", "limit": 1}),
    ("count", {"query": QUERY}),
    ("position_at", {"time": 0}),
    ("subscribe", {"query": QUERY, "after": 0, "batch": 1, "window": 100}),
    ("subscribe", {"stream": "Order-1", "after": 1}),
    ("subscribe", {"query": "all", "after": "end", "system": True, "partial": False}),
    ("unsubscribe", {"subscription": 1}),
    ("unsubscribe", {"subscription": 99}),
    ("claim", {"consumer": "claimed", "holder": "first", "ttl_ms": 600000}),
    ("claim", {"consumer": "claimed", "holder": "second", "ttl_ms": 600000}),
    ("claim_fail", {"consumer": "claimed", "holder": "first", "position": 4, "reason": "KeyError"}),
    ("claim_get", {"consumer": "claimed"}),
    ("release", {"consumer": "claimed", "holder": "first"}),
    ("checkpoint_put", {"consumer": "queried", "position": 2, "hidden": [1, 2]}),
    ("claim", {"consumer": "queried", "holder": "first", "ttl_ms": 600000, "query": QUERY, "narrow": True}),
    ("claim", {"consumer": "queried", "holder": "second", "ttl_ms": 600000, "query": "all", "widen": "deliver"}),
    ("append", {"stream": "Grouped-1", "events": [{"type": "T", "data": b""}]}),
    ("group_put", {"group": "method", "query": [{"streams": ["Grouped-1"]}], "key": {"tag": "a"}, **GROUP_OPTIONS}),
    ("group_put", {"group": "method", "key": "none"}),
    ("group_put", {"group": "method", "key": "stream", "reset": True, "if_revision": 1}),
    ("group_fetch", {**LEASE, "member": "m", "limit": 1, "max_bytes": 1000, "wait_ms": 10000}),
    ("group_get", {"group": "method", "after": 0, "limit": 1, "details": True}),
    ("group_ack", {**LEASE, "positions": [1], "failed": [{"position": 2, "reason": "r", "park": True}], "renew": True}),
    ("group_ack", {**LEASE, "release": True}),
    ("append", {"stream": "Grouped-2", "events": [{"type": "T", "data": b""}], "ack": {**LEASE, "positions": [1]}}),
    ("group_unpark", {"group": "method", "positions": [1], "skip": True}),
    ("group_list", {"prefix": "m", "after": "a", "limit": 10}),
    ("group_delete", {"group": "method"}),
    ("group_delete", {"group": "method"}),
    ("metadata_put", {"stream": "Grouped-1", "data": b"{}", "max_age_s": 9999, "max_count": 5, "id": b"e" * 16}),
    ("metadata_put", {"stream": "Grouped-1", "data": b"{}", "expected_version": 0}),
    ("metadata_put", {"stream": "Grouped-1", "data": b"{}", "truncate_before": 1, "expected_stream_version": "any"}),
    ("group_put", {"group": "delayed", "query": QUERY, "delay_ms": 900000}),
    ("group_put", {"group": "delayed", "query": [*QUERY, {"categories": ["Refund"]}], "widen": "deliver"}),
    ("read_stream", {"stream": "$$Grouped-1"}),
    ("checkpoint_wait", {"consumer": "billing", "position": 1}),
    ("stream_truncate", {"stream": "Method-1", "before": 2, "expected_version": 2, "id": b"t" * 16}),
    ("stream_delete", {"stream": "Method-1", "expected_version": 2, "id": b"d" * 16}),
    ("stream_truncate", {"stream": "Method-1", "before": 3}),
    ("stream_undelete", {"stream": "Method-1", "id": b"u" * 16}),
    ("stream_undelete", {"stream": "Order-1"}),
    ("stream_tombstone", {"stream": "Method-1", "expected_version": 2, "id": b"x" * 16}),
    ("append", {"stream": "Method-1", "events": [{"type": "T", "data": b""}]}),
    ("retention_put", {"stream": "Method-2", "max_age_s": 9999, "max_count": 5, "if_revision": 0}),
    ("retention_put", {"category": "Method", "max_age_s": None, "max_count": 9, "id": b"r" * 16}),
    ("retention_get", {"stream": "Method-2"}),
    ("retention_get", {"category": "Method"}),
    ("erase", {"stream": "Method-2", "versions": [1], "dry_run": True}),
    ("erase", {"stream": "Method-2", "versions": [1], "fields": ["data"], "reason": "request"}),
    ("erase", {"query": [{"streams": ["Method-4"]}], "until": 1500}),
    ("append", {"stream": "Masked-2", "events": [{"type": "T", "data": b'{"name":1}'}]}),
    ("erase", {"stream": "Masked-2", "versions": [1], "fields": ["mask"], "replacement": b'{"data.name":null}'}),
    ("append", {"stream": "Tagged-2", "events": [{"type": "Tagged", "data": b'{"shop":2}'}]}),
    ("tag_add", {"rules": TAG_RULES, "dry_run": True}),
    ("tag_add", {"rules": TAG_RULES}),
    ("tag_add", {"rules": TAG_RULES, "from": 1, "limit": 10, "allow_missed": True}),
    ("tag_add", {"rules": TAG_RULES, "allow_missed": True, "include_masked": True}),
    ("tag_digest", {"from": 1, "until": 1500}),
    ("tag_keep", {"rules": KEPT_RULES, "dry_run": True}),
    ("tag_keep", {"rules": KEPT_RULES, "strict": True}),
    ("append", {"stream": "Kept-2", "events": [{"type": "Kept", "data": b"{}"}]}),
    ("tag_list", {}),
    ("tag_stop", {"ids": [2]}),
    ("tag_stop", {"ids": [99]}),
    ("erasure_status", {"erasure": 1}),
    ("erasure_status", {"limit": 1, "before": 3}),
    ("erasure_status", {"erasure": 99}),
    ("erasure_list", {"from": 1}),
    ("user_put", {"user": "method", "password": "correct horse", "grants": ["reader:*"]}),
    ("user_list", {"after": "a", "limit": 10}),
    ("user_delete", {"user": "method"}),
    ("user_delete", {"user": "method"}),
    ("token_make", {"token": "method", "grants": ["reader:*"], "expires": 7 * 10**18}),
    ("limit_put", {"token": "method", "connections": 1, "subscriptions": 2, "events_per_second": 3}),
    ("limit_put", {"user": "nobody", "bytes_per_second": 4000}),
    ("token_list", {"after": "a", "limit": 10}),
    ("token_revoke", {"token": "method"}),
    ("token_revoke", {"token": "method"}),
    ("cluster_move", {"id": 97, **addresses(97)}),
    ("cluster_status", {}),
    ("cluster_add", {"id": 1, **addresses(1), "role": "spare"}),
    ("cluster_add", {"id": 98, **addresses(98), "timeout_ms": 10000}),
    ("cluster_assign", {"id": 5, "role": "standby", "timeout_ms": 20000}),
    ("cluster_remove", {"id": 5, "timeout_ms": 20000}),
    ("cluster_remove", {"id": 99}),
    ("stats", {}),
    ("account_stats", {}),
    ("digest", {"position": 1500}),
    ("backup", {"path": "{dir}/method.annal", "timeout_ms": 20000}),
    ("backup", {"path": "{dir}/method.annal"}),
    ("backup_read", {"offset": 0, "limit": 100}),
    ("compact_status", {}),
    ("compact", {"cancel": True}),
    ("no_such_method", {}),
    ("cluster_transfer", {"id": 99}),
    ("cluster_transfer", {"timeout_ms": 20000}),
]

# A value that is none of the defaults, and one that is refused. No value is wrong for a name or a
# folder.
SETTINGS: dict[str, tuple[str, str]] = {
    "node-id": ("7", "none"),
    "cluster-name": ("kept", ""),
    "data-dir": ("{dir}/data", ""),
    "log-level": ("warn", "loud"),
    "client-listen": ("127.73.4.7:18407", "nowhere"),
    "client-advertise": ("127.73.4.7:18407", "nowhere"),
    "max-connections": ("100", "none"),
    "peer-listen": ("127.73.4.7:18507", "nowhere"),
    "peer-advertise": ("127.73.4.7:18507", "nowhere"),
    "initial-members": ("7=127.73.4.7:18507/127.73.4.7:18407", "nobody"),
    "election-timeout-ms": ("700", "soon"),
    "heartbeat-ms": ("70", "soon"),
    "pack-log": ("no", "perhaps"),
    "max-message": ("8M", "much"),
    "max-append": ("3M", "much"),
    "max-event": ("1024K", "much"),
    "out-queue-bytes": ("1M", "much"),
    "timeout-ms": ("4000", "soon"),
    "memory-bytes": ("1G", "much"),
    "tail-bytes": ("32M", "much"),
    "log-retained-bytes": ("24M", "much"),
    "log-trailing-bytes": ("8M", "much"),
    "segment-bytes": ("8M", "much"),
    "disk-free-bytes": ("1M", "much"),
    "read-threads": ("2", "none"),
    "log-format": ("text", "verse"),
    "http-listen": ("127.73.4.7:18607", "nowhere"),
    "http-hosts": ("annal.example", ""),
    "http-origins": ("https://shop.example", ""),
    "cluster-key-file": ("{key}", ""),
    "tls-cert-file": ("{key}", ""),
    "tls-key-file": ("{key}", ""),
    "allow-plain": ("yes", "perhaps"),
    "reset-login": ("yes", "perhaps"),
    "undelete-seconds": ("3600", "soon"),
    "audit-days": ("30", "none"),
    "max-feature-level": ("21", "none"),
    "auto-join": ("no", "perhaps"),  # the node of the tests is the only member
    "allow-tls12": ("yes", "perhaps"),
    "same-user-only": ("yes", "perhaps"),
    "kurrent-acl": ("ignore", "perhaps"),
    "trusted-proxies": ("127.73.4.0/24", "nobody"),
    "uncompressed-bytes": ("1G", "much"),
    "providers-file": ("{dir}/providers.json", ""),
}


# ---- asking ----


def documents(text: str) -> list[Any]:
    """The JSON that a command has printed: one document, or one a line."""
    if not text.startswith(("{", "[")):
        return []
    try:
        return [json.loads(text)]
    except ValueError:
        return [json.loads(line) for line in text.splitlines()]


def ask_tool(build: str, url: str, arguments: str, stdin: str, folder: str) -> dict[str, Any]:
    done = run_tool(build, *shlex.split(arguments.replace("{dir}", folder)), url=url, stdin=stdin.encode())
    printed = documents(done.stdout.decode(errors="replace"))
    return {"code": done.returncode, "prints": union([shape(one) for one in printed])}


def until_caught_up(subscription: Any) -> dict[str, Shape]:
    """The shapes of what is notified in history, by method."""
    found: dict[str, list[Shape]] = {}
    while True:
        method, params = subscription.next()
        found.setdefault(method, []).append(shape({"params": params}))
        if method in ("caught_up", "dropped"):
            return {name: union(shapes) for name, shapes in found.items()}


def ask_method(connection: Any, method: str, params: dict[str, Any], folder: str) -> dict[str, Shape]:
    """The shapes of the result or the error, and of the notifications of a subscription."""
    filled = {name: part.replace("{dir}", folder) if name == "path" else part for name, part in params.items()}
    # A node numbers the subscriptions of all connections; the cases speak of the first one of theirs.
    if filled.get("subscription") == 1:
        filled["subscription"] = connection.first_subscription
    try:
        result = connection.call(method, filled, 30)
    except annal_rpc.RpcError as error:
        return {"error": shape(error.fields)}
    found = {"result": shape(result)}
    if method == "subscribe":
        if not hasattr(connection, "first_subscription"):
            connection.first_subscription = result["subscription"]
        found.update(until_caught_up(annal_rpc.Subscription(connection, result["subscription"], 0)))
    return found


# ---- what a build says that it takes ----


def help_of(build: str, program: str, *arguments: str) -> str:
    command = [os.path.join(build, program), *arguments, "--help"]
    return subprocess.run(command, capture_output=True, text=True, check=True).stdout


def commands_of(build: str) -> list[str]:
    return re.findall(r"^ {2,3}([a-z]+) +[A-Z]", help_of(build, "annal"), re.MULTILINE)


def flags_of(build: str, command: str) -> list[str]:
    """`-d, --data=DATA` as "-d --data=", in the order of their names."""
    found = re.findall(r"^ +(?:(-\S), )?(--[a-z-]+)(\[?=)?", help_of(build, "annal", command), re.MULTILINE)
    return sorted(f"{short or '  '} {name}{value}" for short, name, value in found)


def options_of(build: str) -> dict[str, list[str]]:
    return {command: flags_of(build, command) for command in commands_of(build)}


def settings_of(build: str) -> dict[str, str]:
    """Of each setting the section that it stands in."""
    found, section = {}, ""
    for line in help_of(build, "annald").splitlines():
        heading, setting = re.match(r"\[([a-z]+)\]$", line), re.match(r"  --([a-z0-9-]+) ", line)
        if heading:
            section = heading[1]
        elif setting and section:
            found[setting[1]] = section
    return found
