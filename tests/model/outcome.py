"""Values that the rules for writes share."""

from dataclasses import dataclass

from expect import Chosen


class Rejected(Exception):
    """The model expects an error response."""

    def __init__(self, code, **fields):
        super().__init__(code)
        self.response = {"code": code, **fields}


@dataclass
class Outcome:
    """What a client observed of a write."""

    response: dict
    sent: int  # the cluster's wall clock before the request and after the response
    received: int
    is_resent: bool = False  # by the client or by a follower, after an unknown outcome
    is_lost: bool = False  # no response came, but the log shows that the request wrote a record
    record: list = None  # of an erasure, or of an event whose id the cluster chose

    def time(self):
        return Chosen(self.sent, self.received)

    def has_written(self, state):
        return self.is_lost or (self.response.get("log_position") or self.response.get("position") or 0) > state.head


@dataclass
class Notice:
    """A `life` notification."""

    position: int
    body: dict
    is_optional: bool = False
