"""Released nodes and new ones in one cluster, under load: what the upgrades of test_upgrade.py and
long_upgrade.py share.

Clients and subscribers are those of the failover runs, and their checker decides whether anything
was lost, doubled or misplaced. Beside them `annal import` of the release and of today store events
without a break; the library in them tries again, so none of their appends may fail.

The cluster is secure. The clients of churn.py erase, delete and change tokens, the workers of group_workers.py share
a consumer group, and the applications of counters.py use the release's Python and TypeScript clients.
"""

from __future__ import annotations

import importlib
import json
import threading
import time
import uuid
from typing import Any, Self

import churn
import counters
import group_workers
from nodes import BUILD, PASSING, annal_rpc, cluster_module, level_of, run_tool, use_build
from release import BASELINE
from release_build import build_of
from secure import url_with, use_token

checker: Any = importlib.import_module("checker")
contenders: Any = importlib.import_module("contenders")
workload: Any = importlib.import_module("workload")

APPENDS_MIN = 100  # a run with fewer acknowledged appends shows nothing
CHUNK = 10  # events of one import
IMPORT_PAUSE_SECONDS = 0.1
LEAD_SECONDS = 0.3  # of load with one leader

# The categories that the failover checker knows. It cannot judge streams that lose events.
CHECKED = [{"categories": ["Shared", "Fresh", "Lock", "Work", "Import"]}]


def max_level_of(node: Any) -> int:
    """Returns the highest feature level that the node supports."""
    return int(node.call("hello")["max_level"])


def is_checked(record: list[Any]) -> bool:
    category = record[annal_rpc.STREAM].partition("-")[0]
    return category == "$checkpoint" or category in CHECKED[0]["categories"]


class SecureNode(cluster_module.Node):  # type: ignore[misc]
    def connect(self, **options: Any) -> Any:
        """Reports a node that cannot authenticate yet like one that is down, so that clients try another."""
        try:
            return super().connect(**options)
        except (annal_rpc.ConnectionLost, annal_rpc.NoAnswer) as error:
            raise ConnectionError(error) from error
        except annal_rpc.RpcError as error:
            if error.code in (*workload.SAFE_TO_RETRY, "TIMEOUT", "NOT_READY"):
                raise ConnectionError(error) from error
            raise


class Importer(threading.Thread):
    """Imports one small file after the other, with one version of the tool."""

    def __init__(self, name: str, build: str, url: str) -> None:
        super().__init__(daemon=True, name=f"importer {name}")
        self.build, self.url = build, url
        self.stopping = threading.Event()
        self.ids: list[str] = []
        self.failures: list[str] = []

    def run(self) -> None:
        while not self.stopping.wait(IMPORT_PAUSE_SECONDS):
            ids = [str(uuid.uuid4()) for _ in range(CHUNK)]
            stream = f"Import-{ids[0]}"
            lines = [json.dumps({"stream": stream, "type": "T", "id": one, "data": 1}) for one in ids]
            done = run_tool(self.build, "import", "-", url=self.url, stdin="\n".join(lines).encode())
            self.ids += ids
            # What was stored at the first attempt and acknowledged at the second is there already.
            told = json.loads(done.stdout or "{}")
            stored = told.get("new", 0) + told.get("already_there", 0)
            if done.returncode != 0 or stored != CHUNK:
                self.failures.append(f"{self.name}: exit {done.returncode}: {done.stdout!r} {done.stderr!r}")


class Upgrade:
    """A cluster under load whose nodes all run release 1.3 at first, with `hold` as their max-feature-level.

    At the end of its `with` block, it stops the load, and raises AssertionError if anything was lost or has failed.
    """

    def __init__(self, seed: int, hold: int | None = None) -> None:
        self.builds = {"old": build_of(BASELINE), "new": BUILD}
        self.level = BASELINE.read("about.json")["level"]
        libraries = counters.released_libraries()
        self.cluster = cluster_module.Cluster(3, [cluster_module.LONG_TIMEOUT], secure=True)
        use_build(self.cluster, self.builds["old"])
        if hold:  # the configuration files do not exist before the first start
            self.cluster.environment["ANNAL_MAX_FEATURE_LEVEL"] = str(hold)
        try:
            self.cluster.start()
            url = self.create_tokens()
            group_workers.create_group(self.cluster.leader())
        except BaseException:
            self.cluster.close(failed=True)
            raise
        self.versions = dict.fromkeys(self.cluster.nodes, "old")
        self.led: set[tuple[str, str]] = set()  # (versions of all nodes, that of the leader)
        self.world = workload.World(self.cluster, seed)
        self.importers = [Importer(name, build, url) for name, build in self.builds.items()]
        self.counters = [counters.Counter(language, self.url(), libraries) for language in counters.PROGRAMS]
        self.subscribers = [workload.Subscriber(self.world, number, query=CHECKED) for number in self.cluster.nodes]
        self.destroyer, self.administrator = churn.Destroyer(self.world, 0), churn.Administrator(self.world, 0)
        self.workers = [group_workers.Worker(self.world, number) for number in range(3)]
        self.clients = [*self.some_clients(), self.destroyer, self.administrator, *self.workers]
        for thread in [*self.importers, *self.counters, *self.subscribers, *self.clients]:
            thread.start()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, kind: type[BaseException] | None, *_: object) -> None:
        has_failed = True
        try:
            if kind is None:
                if wrong := self.end():
                    raise AssertionError(f"{len(wrong)} faults:\n" + "\n".join(one[:500] for one in wrong[:20]))
                print(f"    {self.report()}", flush=True)
                has_failed = False
        finally:
            self.close(has_failed)

    def create_tokens(self) -> str:
        """Replaces the bootstrap token with a stored one. Returns the URL for importers, with a narrow token."""
        self.cluster.nodes = {number: SecureNode(self.cluster, number) for number in self.cluster.nodes}
        leader = self.cluster.leader()
        importer = leader.call("token_make", {"token": "importer", "grants": ["writer:Import-*"]})["token"]
        use_token(self.cluster, leader.call("token_make", {"token": "admin", "grants": ["admin"]})["token"])
        churn.create_user(self.cluster.leader())
        self.cluster.wait_converged()
        return url_with(self.cluster, importer)

    def url(self) -> str:
        """Returns an administrator's URL."""
        return url_with(self.cluster, self.cluster.token())

    def some_clients(self) -> list[Any]:
        """Several that contend for the same locks: nodes of two versions must decide alike. The
        others are slower than in failover runs, as it matters what happens, not how often."""
        kinds = [contenders.Locker] * 4 + [workload.Client] * 2 + [contenders.Worker] * 2
        clients = [kind(self.world, number) for number, kind in enumerate([*kinds, contenders.Reader])]
        for client in clients[4:]:
            client.pause_seconds = max(client.pause_seconds, 0.03)
        return clients

    # ---- what an operator does ----

    def replace(self, number: int, version: str, kill: bool = False, hold: bool = False) -> None:
        """Stops a node, starts the version on its data, and waits until it has caught up.

        With `hold`, the node holds the cluster at the release's feature level."""
        node = self.cluster[number]
        self.world.touched[number] = float("inf")
        if kill:
            node.kill()
        else:
            node.stop()
        if "old" in self.versions.values():
            self.check_level_is_unchanged()
        use_build(self.cluster, self.builds[version])
        node.configure("node", "max-feature-level", self.level if hold else None)
        node.restart()
        self.versions[number] = version
        self.world.touched[number] = time.monotonic()
        self.wait_caught_up(number)

    def wait_caught_up(self, number: int) -> None:
        """Waits until the node serves reads at the leader's head. It may reject calls until then."""
        deadline = time.monotonic() + 120
        while True:
            try:
                head = self.cluster.leader().call("ping")["head"]
                params = {"limit": 1, "consistency": {"at_least": head}, "timeout_ms": 30000}
                self.cluster[number].call("read_all", params, timeout=40)
                return
            except PASSING:
                if time.monotonic() > deadline:
                    raise
            time.sleep(0.05)

    def lead(self, number: int) -> None:
        """That node leads for a while."""
        deadline = time.monotonic() + 120
        while self.cluster.leader().number != number:
            try:
                self.cluster.leader().call("cluster_transfer", {"id": number, "timeout_ms": 5000})
            except PASSING:
                if time.monotonic() > deadline:
                    raise
        self.led.add((" ".join(sorted(self.versions.values())), self.versions[number]))
        time.sleep(LEAD_SECONDS)
        self.wait_for_progress()

    def lead_by_each_version(self) -> None:
        """Leadership goes from one version to the other, and back."""
        of_version = {version: number for number, version in self.versions.items()}
        for number in [*of_version.values(), next(iter(of_version.values()))]:
            self.lead(number)

    def check_level_is_unchanged(self) -> None:
        """While a member has the released version, even a stopped one, the level must not rise."""
        self.cluster.wait_writable()
        levels = {node.number: level_of(node) for node in self.cluster.running()}
        if max(levels.values()) > self.level:
            self.world.problem("level-raised-early", f"levels {levels} with versions {self.versions}")

    def wait_for_new_level(self) -> None:
        """Waits until every node has reached the new version's level. The load continues meanwhile."""
        deadline = time.monotonic() + 60
        for node in self.cluster.nodes.values():
            while level_of(node) < max_level_of(node):
                if time.monotonic() > deadline:
                    raise AssertionError(f"node {node.number} stays at level {level_of(node)}")
                time.sleep(0.05)

    def wait_for_churn(self) -> None:
        """Waits until each kind of erasure and deletion has been done once more."""
        wanted = len(self.destroyer.done) + len(churn.OUTCOMES)
        while len(self.destroyer.done) < wanted and self.destroyer.is_alive():
            time.sleep(0.05)

    def wait_for_progress(self) -> None:
        """Waits until the group and each counter have handled another event."""
        before, deadline = self.progress(), time.monotonic() + 120
        while stuck := [name for name, count in self.progress().items() if count == before[name]]:
            for counter in self.counters:
                counter.check_is_running()
            if time.monotonic() > deadline:
                raise AssertionError(f"no progress of {stuck} with versions {self.versions}")
            time.sleep(0.05)

    def progress(self) -> dict[str, int]:
        return {"group": self.handled()} | {counter.name: counter.count for counter in self.counters}

    def handled(self) -> int:
        return sum(worker.handled for worker in self.workers)

    def may_go_back(self) -> bool:
        """Returns False if the new version has a level that the release cannot read."""
        return bool(max_level_of(self.cluster.leader()) <= self.level)

    # ---- what came of it ----

    def end(self) -> list[str]:
        """All that went wrong."""
        deadline = time.monotonic() + 60
        while self.world.counts["ok"] <= APPENDS_MIN and time.monotonic() < deadline:
            time.sleep(0.05)
        self.wait_for_progress()
        for counter in self.counters:
            counter.stop()
        for importer in self.importers:
            importer.stopping.set()
        self.world.stop_clients.set()
        for thread in [*self.importers, *self.clients]:
            thread.join(120)
        totals = group_workers.finish(self.world)
        logs, digests = workload.collect(self.world, self.subscribers)
        contenders.read_last_checkpoints(self.world)
        histories = workload.histories(self.world, self.subscribers)
        logs = {number: list(filter(is_checked, log)) for number, log in logs.items()}
        histories["reads"] = [read for read in histories["reads"] if read.stream is not None]
        found = checker.check(self.world.appends, logs, digests, **histories)
        found = [one for one in found if one.kind != "position-gap"]
        wrong = [f"{kind}: {detail}" for kind, detail in self.world.problems]
        wrong += [str(violation) for violation in found] + totals
        for client in (self.destroyer, self.administrator, *self.counters):
            for node in self.cluster.nodes.values():
                wrong += client.verify(node)
        return wrong + self.lost_imports(next(iter(logs.values()), []))

    def lost_imports(self, log: list[Any]) -> list[str]:
        stored = {str(uuid.UUID(bytes=record[workload.ID])) for record in log}
        wrong = [failure for importer in self.importers for failure in importer.failures]
        for importer in self.importers:
            lost = [one for one in importer.ids if one not in stored]
            wrong += [f"{importer.name}: {len(lost)} events are lost, as {lost[0]}"] if lost else []
        return wrong

    def report(self) -> str:
        counts = " ".join(f"{name} {count}" for name, count in self.world.counts.items())
        imported = ", ".join(f"{len(one.ids)} by {one.name}" for one in self.importers)
        handled = ", ".join(f"{count} by the {name}" for name, count in self.progress().items())
        return (
            f"appends: {counts}; longest gap {self.world.longest_gap:.2f} s; imported {imported}; handled {handled}; "
            f"{len(self.destroyer.done)} streams erased or deleted, {len(self.administrator.tokens)} tokens"
        )

    def close(self, failed: bool) -> None:
        self.world.stop_clients.set()
        self.world.stop_all.set()
        for counter in self.counters:
            counter.stop()
        for importer in self.importers:
            importer.stopping.set()
        self.cluster.close(failed=failed)
