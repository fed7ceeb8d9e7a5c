"""A client that keeps appending, and remembers what was acknowledged."""

import itertools
import threading
import uuid

import annal


class Writer:
    def __init__(self, url: str) -> None:
        self.stream = f"Order-{uuid.uuid4().hex}"
        self.acknowledged: list[tuple[int, int]] = []  # each event's position and number
        self.failed: dict[int, Exception] = {}  # by number
        self._stopping = threading.Event()
        self._thread = threading.Thread(target=self._append, args=(url,))
        self._thread.start()

    def _append(self, url: str) -> None:
        with annal.connect(url) as store:
            for number in itertools.count():
                try:
                    appended = store.append(annal.new(self.stream, "Placed", {"number": number}))
                    self.acknowledged.append((appended.position, number))
                except Exception as error:
                    self.failed[number] = error
                if self._stopping.wait(0.2):
                    return

    def stop(self) -> None:
        self._stopping.set()
        self._thread.join()

    def read_back(self, url: str) -> list[tuple[int, int]]:
        """Returns the stored events in the form of `acknowledged`. Omits failed appends, whose outcome is unknown."""
        with annal.connect(url) as store:
            events = store.read(self.stream, consistency="linearizable", timeout=60)
            stored = [(event.position, event.data["number"]) for event in events]
        return [(position, number) for position, number in stored if number not in self.failed]
