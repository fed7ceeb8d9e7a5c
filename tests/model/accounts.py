"""The model's rule for the users and tokens of a restored cluster."""

from annal_rpc import CREATED, POSITION, STREAM
from expect import expect


def tables(state):
    """Returns the accounts of each kind, by the prefix of their streams."""
    return {"$user": state.users, "$token": state.tokens}


def changed_streams(state, later):
    """Returns the streams of the accounts in `state` that were changed or removed before the state `later`."""
    streams = (f"{prefix}-{name}" for prefix, table in tables(state).items() for name in table)
    return sorted(stream for stream in streams if later.account_changes[stream] > state.head)


def restore(state, later, streams, records):
    """Gives these accounts their state in `later`. The restore must have appended one record for each, in any order."""
    expect({"accounts": streams}, {"accounts": sorted(record[STREAM] for record in records)})
    for record in records:
        expect({"position": state.change_account(record[STREAM])}, {"position": record[POSITION]})
        prefix, name = record[STREAM].split("-", 1)
        if name in tables(later)[prefix]:
            tables(state)[prefix][name] = {**tables(later)[prefix][name], "updated": record[CREATED]}
        else:
            del tables(state)[prefix][name]
