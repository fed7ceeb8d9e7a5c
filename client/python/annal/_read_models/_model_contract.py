"""The methods that a read model provides, and the errors that stop it whatever its failure policy."""

from typing import Any, Protocol

from .._events import Event, Life

METHODS = ("transaction", "load", "save", "apply", "forget", "reset")


class NeedsRebuild(ValueError):
    """No failure policy applies, because this instance cannot continue from the bookmark."""


class OtherRelease(RuntimeError):
    """No failure policy applies, because this instance must leave the claim to another one."""


class Unfinished(RuntimeError):
    """No failure policy applies, because the data no longer matches any position."""

    def __init__(self, name: str) -> None:
        super().__init__(
            f"a transaction of read model '{name}' was committed in part; make transaction() roll back after an error"
            f" (without autocommit), do not commit in the other methods, and then call rebuild({name!r})"
        )


class ReadModel(Protocol):
    """What read_model() needs from the application. With AsyncClient, each method can be asynchronous. Calls never
    overlap, but they can come from different threads."""

    def transaction(self) -> Any:
        """Return a context manager that commits, or rolls back on an error. Its value is passed on as `tx`."""

    def load(self, tx: Any, /) -> Any:
        """Return the stored bookmark, which is an empty string at first."""

    def save(self, tx: Any, old: str, new: str, /) -> Any:
        """Replace the bookmark if it equals `old`, and return whether it did."""

    def apply(self, tx: Any, event: Event, /) -> Any:
        """Update the data for an event."""

    def forget(self, tx: Any, life: Life, /) -> Any:
        """Remove the data of deleted or erased events. Treat "undeleted" as "deleted": the events are applied again."""

    def reset(self, tx: Any, /) -> Any:
        """Remove all data, for a rebuild."""
