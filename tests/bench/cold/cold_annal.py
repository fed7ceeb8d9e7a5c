"""annal's nodes, each on its own simulated disk."""

import subprocess
import tempfile
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import page_cache
from cold_setup import BUILD, DISK, PORT, Call, Load, Options, annal_rpc
from file_systems import run
from slow_disk import SlowDisk, make_image, stop_at_exit, wait_for

FILL, DRIVER = BUILD / "bench/cold_fill", BUILD / "bench/cold_driver"
SMALL_TABLES = ("block", "meta", "time", "type", "category")  # their leaves hold no records


def prepare_image(options: Options) -> Path:
    image = options.dir / f"annal-{options.events}.img"
    if not image.exists():
        print(f"preparing {image}", flush=True)
        with tempfile.TemporaryDirectory(dir=options.dir) as tree:
            data = Path(tree, "data")
            data.mkdir()
            (data / "cluster").write_text("annal\n", encoding="ascii")
            (data / "lock").touch()
            subprocess.run([FILL, data, "events", str(options.events)], check=True)
            make_image(Path(tree), image)
    return image


class Node:
    def __init__(self, stack: ExitStack, options: Options, number: int) -> None:
        self.stack, self.options, self.number = stack, options, str(number)
        self.disk = SlowDisk(stack, DISK, prepare_image(options))
        self.data = self.disk.path / "data"
        self.database = self.data / "store/data.mdb"
        self.address, self.peer = f"127.0.0.1:{PORT + number}", f"127.0.0.1:{PORT + 100 + number}"
        self.log = options.dir / f"node-{number}.log"

    def start(self) -> None:
        command = [str(self.options.bin / "annald"), "--node-id", self.number, "--data-dir", str(self.data)]
        command += ["--client-listen", self.address, "--peer-listen", self.peer, "--uncompressed-bytes", "64M"]
        for setting in self.options.setting:
            command += f"--{setting}".split("=", 1)
        with self.log.open("wb") as log:
            self.process = subprocess.Popen(command, stderr=log)
        stop_at_exit(self.stack, self.process)
        self.stack.callback(self.disk.unlimit)

    def stats(self) -> dict[str, Any]:
        if self.process.poll() is not None:
            raise RuntimeError(f"node {self.number} has stopped: see {self.log}")
        with annal_rpc.Connection(self.address) as connection:
            return dict(connection.call("stats"))

    def cool(self) -> None:
        """Leaves in memory only what a much larger store would keep there."""
        page_cache.evict(self.database, self.process.pid)
        page_cache.load_lmdb(self.database, SMALL_TABLES)


class Annal:
    """A cold cluster that runs until the stack closes."""

    def __init__(self, stack: ExitStack, options: Options, size: int = 1) -> None:
        self.stack, self.options = stack, options
        self.nodes = [Node(stack, options, number + 1) for number in range(size)]
        first, *others = self.nodes
        self.disk = first.disk
        self.url = "annal://" + ",".join(node.address for node in self.nodes)
        run(FILL, first.data, "bootstrap", first.peer, first.address)
        for node in others:
            run(FILL, node.data, "join", node.number, first.data)
        for node in self.nodes:
            node.start()
        wait_for("the nodes' start", lambda: sum(node.stats()["is_leader"] for node in self.nodes))
        patient = f"annal://{first.address}?timeout_ms=120000"
        for node in others:
            run(options.bin / "annal", "--url", patient, "cluster", "add", node.number, node.peer, node.address)
        wait_for("the first append", lambda: not self.drive("append-ids", 0, 1)()[0].error)
        self.flush()
        for node in self.nodes:
            node.cool()
        if not others:
            self.url = patient  # like PostgreSQL's clients; under overload, clients have the default timeout

    def flush(self) -> None:
        wait_for("the flush", lambda: all(node.stats()["tail_records"] == 0 for node in self.nodes))

    def drive(self, workload: str, seconds: float, in_flight: int, rate: float = 0) -> Load:
        output = self.stack.enter_context(tempfile.TemporaryFile("w+"))
        numbers = map(str, (self.options.events, seconds, in_flight, rate))
        process = subprocess.Popen([DRIVER, self.url, workload, *numbers], stdout=output)
        stop_at_exit(self.stack, process)

        def wait() -> list[Call]:
            if process.wait() != 0:
                raise RuntimeError(f"the workload {workload} failed")
            output.seek(0)
            lines = (line.split(" ", 2) for line in output)
            return [Call(int(began) / 1e9, int(ended) / 1e9, error.strip()) for began, ended, error in lines]

        return wait
