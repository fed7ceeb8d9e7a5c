"""UmaDB: one node, as there are no more."""

from __future__ import annotations

import socket

from store import Store, wait_until

EMPTY_PAGE = bytes(4096)


class UmaDb(Store):
    name = program = "umadb"
    promise = "Synced on **a single node**, with a condition on the stream's tag and indexes for tags and types"
    nodes = (0,)
    lacks = ("batch-100-packed", "failover")

    def server(self) -> str:
        return self.programs.built("umadb", "bin/umadb")

    def version(self) -> str:
        return "UmaDB " + self.programs.version(self.server(), "--version")

    def start(self) -> None:
        options = ["--listen", self.address(0), "--db-path", self.node_folder(0), "--page-cache-max-mb", "512"]
        self.launch(0, [self.server(), *options])
        wait_until(self.answers, "umadb: does not answer")

    def answers(self) -> bool:
        self.check_alive()
        with socket.create_connection(("127.0.0.1", self.port(0)), timeout=5):
            return True

    def data_bytes(self, node: int) -> int:
        """Counts the pages that were written, because the file is preallocated in steps of 256 MiB."""
        with open(self.node_folder(node), "rb") as file:
            return sum(len(page) for page in iter(lambda: file.read(len(EMPTY_PAGE)), b"") if page != EMPTY_PAGE)

    def leader(self) -> int | None:
        return 0

    def servers(self, survivors_of: int | None = None) -> list[str]:
        """It is its own follower."""
        del survivors_of
        return [self.address(0)] * 2
