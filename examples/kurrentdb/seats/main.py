"""Sells each seat exactly once, with KurrentDB's Python client. It reads one seat per line, and prints who has it.

echo A1 | python3 main.py Ada
"""

import json
import sys
import time

from kurrentdbclient import KurrentDBClient, NewRecord, StreamState, StreamStateCheck
from kurrentdbclient.exceptions import ConsistencyChecksFailedError, KurrentDBClientError, NotFoundError


def decide(client, query, decision):
    """Passes the events that match a query to `decision`, and appends the records that it returns.

    If another event matches by then, it starts again."""
    view = f"$query-{query}"
    while True:
        try:
            events = client.get_stream(view, resolve_links=True, timeout=10)
        except NotFoundError:
            events = ()
        if not (records := decision(events)):
            return
        state = events[-1].link.stream_position if events else StreamState.NO_STREAM
        try:
            client.append_records(records, StreamStateCheck(view, state), timeout=10)
            return
        except ConsistencyChecksFailedError as conflict:
            if conflict.failures[0].stream_state_failure.stream_name != view:
                raise


def sell(client, seat, customer):
    """Sells the seat to the customer if it is free, and returns who has it."""
    tags, owner = f"show:hamlet,seat:{seat}", None

    def decision(sales):
        nonlocal owner
        owner = sales[0].stream_name.removeprefix("Sale-") if sales else customer
        data, metadata = json.dumps({"seat": seat}).encode(), json.dumps({"annal.tags": tags}).encode()
        return [] if sales else [NewRecord(f"Sale-{customer}", "SeatSold", data, metadata)]

    decide(client, f"category=Sale type=SeatSold tag={tags}", decision)
    return owner


with KurrentDBClient("kurrentdb://127.0.0.1:7001?tls=false") as client:
    for seat in map(str.strip, sys.stdin):
        # A failed append may have been stored. Repeating sell is safe, because it then finds its own sale.
        for attempt in range(1, 61):
            try:
                print(seat, sell(client, seat, sys.argv[1]), flush=True)
                break
            except KurrentDBClientError as error:
                if attempt == 60:
                    raise
                print("retrying:", repr(error), file=sys.stderr)
                time.sleep(0.5)
