"""Judges timers by the log alone. It shares no code with the product."""

from collections import Counter
from datetime import datetime

SET, DUE, TAG = "annal.TimerSet", "annal.TimerDue", "annal.due:"


class Violation(Exception):
    """The arguments are the broken rule and the evidence."""


def second_of(text):
    return datetime.fromisoformat(text.removeprefix(TAG)).timestamp()


def judge_list(events, listed, from_second):
    """Compares the pending timers from that due second on with the listed ones."""
    last = {event.stream: event for event in events}.values()
    pending = sorted((event.tags[0].removeprefix(TAG), event.position) for event in last if event.type == SET)
    both = pending, [(timer["due"], timer["position"]) for timer in listed]
    expected, found = ([one for one in some if second_of(one[0]) >= from_second] for some in both)
    if found != expected:
        raise Violation("wrong list", set(found) ^ set(expected))


def judge(events, settled_position, settled_second):
    """Returns the number of events by type. Timers up to that position and due second must have their output."""
    last, origins, counts = {}, {}, Counter()
    for event in events:
        counts[event.type] += 1
        if event.type == "Done":
            due = last.pop(event.data["stream"], None)
            if due is None or (due.type, due.version) != (DUE, event.data["version"]):
                raise Violation("stale output", event, event.data, due)
            continue
        if event.type == DUE:
            timer = last.get(event.stream)
            if timer is None or (timer.type, timer.tags) != (SET, [TAG + event.data["due"]]):
                raise Violation("stale firing", event, timer)
            if event.metadata["causation_id"] != str(timer.id):
                raise Violation("stale firing", event, timer)
            if event.created.timestamp() < second_of(event.data["due"]):
                raise Violation("early", event, event.created, event.data)
        elif event.type == SET:
            origins[event.stream] = event
        last[event.stream] = event
    for stream, event in last.items():
        if event.type == SET or (event.type == DUE and not stream.startswith("Unhandled-")):
            timer = origins[stream]
            if timer.position <= settled_position and second_of(timer.tags[0]) <= settled_second:
                raise Violation("lost", event, timer.tags)
    return counts
