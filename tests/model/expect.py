"""Compares a response with what the model expects. An error response is a map with a `code`."""

import re


class Violation(Exception):
    """The cluster broke a promise of the manual."""


class Between:
    """Matches any number from `low` to `high`."""

    def __init__(self, low, high):
        self.low, self.high = low, high

    def accepts(self, actual):
        return isinstance(actual, int) and self.low <= actual <= self.high

    def __repr__(self):
        return f"<{self.low} to {self.high}>"


class Chosen(Between):
    """A number that the cluster chooses within bounds, such as a timestamp. Once seen, it must never change."""

    def accepts(self, actual):
        if not super().accepts(actual):
            return False
        self.low = self.high = actual
        return True


def brief(value, limit=900):
    text = re.sub(r"(ab){8,}", "abab..", repr(value))  # the padding in event data
    return text if len(text) <= limit else text[:limit] + "..."


def difference(expected, actual, path="response"):
    """Describes the first difference, if any. Only the expected keys of a map count; None means nil or absent."""
    if isinstance(expected, Between):
        if expected.accepts(actual):
            return None
    elif isinstance(expected, dict) and isinstance(actual, dict):
        found = (difference(value, actual.get(key), f"{path}.{key}") for key, value in expected.items())
        return next(filter(None, found), None)
    elif expected == actual:
        return None
    elif isinstance(expected, list) and isinstance(actual, list):
        for index, pair in enumerate(zip(expected, actual)):
            if found := difference(*pair, f"{path}[{index}]"):
                return found
        if len(expected) == len(actual):
            return None
        if len(expected) > len(actual):
            return f"{path} lacks {brief(expected[len(actual) :])}"
        return f"{path} has too much: {brief(actual[len(expected) :])}"
    return f"{path} is {brief(actual)}, expected {brief(expected)}"


def expect(expected, actual):
    """Raises Violation unless the response is as expected. An error is expected only where `expected` has a code."""
    if found := difference({"code": None, **expected}, actual):
        raise Violation(found)


def require(condition, problem):
    if not condition:
        raise Violation(problem)
