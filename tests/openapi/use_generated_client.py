"""Appends, reads and changes a group with the client that openapi-python-client has generated.

Usage: use_generated_client.py URL
"""

import sys
import uuid

from annal_client import Client
from annal_client.api.consumer_groups import group_get, group_put
from annal_client.api.reads import read_stream
from annal_client.api.writes import append
from annal_client.models import AppendRequest, ErrorCode, GroupGetRequest, GroupPutRequest, NewEvent, ReadStreamRequest

client = Client(base_url=sys.argv[1])
event = NewEvent(type_="OrderPlaced", id=uuid.uuid4(), data={"total": 12}, tags=["customer:7"])
appended = append.sync(client=client, body=AppendRequest(stream="Order-1", expected_version=0, events=[event]))
assert (appended.version, appended.duplicate) == (1, False), appended

(stored,) = read_stream.sync(client=client, body=ReadStreamRequest(stream="Order-1")).events
assert (stored.id, stored.type_, stored.data, stored.tags) == (event.id, event.type_, event.data, event.tags), stored

stale = AppendRequest(stream="Order-1", expected_version=0, events=[NewEvent(type_="OrderPaid")])
error = append.sync(client=client, body=stale)
assert (error.code, error.violations[0].actual) == (ErrorCode.WRONG_EXPECTED_VERSION, 1), error

for options in ({"query": "all", "delay_ms": 3_600_000, "max_attempts": 3}, {"lease_ms": 5000}):
    group_put.sync(client=client, body=GroupPutRequest.from_dict({"group": "reminders", **options}))
group_put.sync(client=client, body=GroupPutRequest(group="reminders", retry_ms=7))
group = group_get.sync(client=client, body=GroupGetRequest(group="reminders"))
assert (group.delay_ms, group.max_attempts, group.lease_ms, group.retry_ms) == (3_600_000, 3, 5000, 7), group
