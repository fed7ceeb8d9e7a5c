"""PostgreSQL on a simulated disk, with one table that has the events of orders.h and annal's indexes."""

import json
import math
import shutil
import subprocess
import tempfile
import time
from contextlib import ExitStack
from pathlib import Path

import page_cache
from cold_setup import DISK, PORT, ROOT, Call, Load, Options
from file_systems import run
from slow_disk import SlowDisk, make_image, stop_at_exit

PAGE, LEAF_FLAG_OFFSET = 8192, 8188
UNPRIVILEGED = ("env", "-C", "/", "setpriv", "--reuid=nobody", "--regid=nogroup", "--clear-groups")
CONNECTION = ("-h", "127.0.0.1", "-p", str(PORT + 1), "-U", "postgres")
SETTINGS = "autovacuum=off jit=off random_page_cost=1.1 effective_io_concurrency=16 max_parallel_workers=0"
FILL_SETTINGS = "fsync=off wal_level=minimal max_wal_senders=0 maintenance_work_mem=600MB"
DATA = """'{"orderId": "' || name || '","sku": "SKU-12345","quantity": 1,"price": 1234,'
    '"currency": "EUR","warehouse": "north","channel": "web"}'"""
ORDERED_ID = """(lpad(to_hex((extract(epoch from clock_timestamp()) * 1e6)::bigint), 16, '0')
    || left(md5(random()::text), 16))::uuid"""
# Random inserts leave a B-tree's pages about 70% full.
FILL = """
create table events(position bigserial, created timestamptz default now(), id uuid, version int,
    stream text, type text, order_tag text, customer_tag text, data text);
insert into events
    select n + 1, now(), md5('id' || n)::uuid, n / 20000 % 5 + 1, 'order-' || name,
        case when share = 0 then 'Refunded' when share <= 10 then 'Paid' else 'ItemAdded' end,
        'order/' || name, 'customer/' || customer, {data}
    from (select n, abs(hashint4(n) % 100) as share, md5(o::text)::uuid::text as name,
            md5(abs(hashint4(o) % ({events} / 20))::text)::uuid as customer
        from (select n, n / 100000 * 20000 + n % 20000 as o from generate_series(0, {events} - 1) n) numbers
        offset 0) named;
select setval('events_position_seq', {events});
create unique index on events(position);
create index on events(type, position);
create unique index on events(id) with (fillfactor = 70);
create unique index on events(stream, version) with (fillfactor = 70);
create index on events(order_tag) with (fillfactor = 70);
create index on events(customer_tag) with (fillfactor = 70);
"""
APPEND = """with new as materialized (select gen_random_uuid()::text as name)
insert into events(id, stream, version, type, order_tag, customer_tag, data)
    select {id}, 'order-' || name, 1 + coalesce((select max(version) from events where stream = 'order-' || name), 0),
        'ItemAdded', {tags}, {data} from new"""
TAGS = "'order/' || name, 'customer/' || md5((:number / 4)::text)::uuid"
STREAM = "select * from events where stream = 'order-' || md5(({})::text)::uuid order by version"
WORKLOADS = {
    # Without the padding, the shorter rows would go into the gaps of old pages, which costs a read.
    "append": APPEND.format(id=ORDERED_ID, tags="null, null", data=DATA + " || repeat(' ', 92)"),
    "append-tags": APPEND.format(id=ORDERED_ID, tags=TAGS, data=DATA),
    "append-ids": APPEND.format(id="gen_random_uuid()", tags=TAGS, data=DATA),
    "stream": STREAM.format(":number"),
    "cached": STREAM.format(0),
    "replay": "select * from events where type = 'Refunded' and position > :number * 4 order by position limit 1000",
}


def find_programs(stack: ExitStack) -> Path:
    if installed := list(Path("/usr/lib/postgresql").glob("*/bin/pgbench")):
        return max(installed).parent
    # The user `nobody` may have no access to the repository.
    copy = Path(stack.enter_context(tempfile.TemporaryDirectory()))
    unused = shutil.ignore_patterns("bitcode", "doc", "locale", "man", "prom*")
    shutil.copytree(ROOT / "build/servers", copy, symlinks=True, ignore=unused, dirs_exist_ok=True)
    return max(copy.glob("usr/lib/postgresql/*/bin"))


def inner_pages(index: Path) -> list[int]:
    flags = index.read_bytes()[LEAF_FLAG_OFFSET::PAGE]
    return [number for number, flag in enumerate(flags) if not flag & 1]


class Postgres:
    """A cold server that runs until the stack closes. Its catalog and its indexes' inner pages are in memory."""

    def __init__(self, stack: ExitStack, options: Options) -> None:
        self.stack, self.options, self.programs = stack, options, find_programs(stack)
        image = options.dir / f"postgres-{self.programs.parent.name}-{options.events}.img"
        if not image.exists():
            self.prepare_image(image)
        self.disk = SlowDisk(stack, DISK, image)
        data = self.disk.path / "data"
        for name, pages in json.loads((self.disk.path / "cached.json").read_bytes()).items():
            page_cache.load(data / name, pages, PAGE)
        self.start(stack, data, SETTINGS)
        stack.callback(self.disk.unlimit)
        self.sql(WORKLOADS["append-ids"].replace(":number", "0"))
        self.flush()

    def start(self, stack: ExitStack, data: Path, settings: str) -> None:
        control = (*UNPRIVILEGED, f"{self.programs}/pg_ctl", "-D", str(data), "-t", "600")
        flags = f"-h 127.0.0.1 -p {PORT + 1} -k '' " + " ".join(f"-c {setting}" for setting in settings.split())
        run(*control, "-l", data / "log", "-o", flags, "start")
        stack.callback(run, *control, "stop")

    def sql(self, text: str) -> str:
        return subprocess.check_output([self.programs / "psql", *CONNECTION, "-XAtc", text], text=True)

    def prepare_image(self, image: Path) -> None:
        print(f"preparing {image}", flush=True)
        with tempfile.TemporaryDirectory(prefix="annal-postgres-", dir="/var/tmp") as tree:
            data = Path(tree, "data")
            shutil.chown(tree, "nobody")
            run(*UNPRIVILEGED, self.programs / "initdb", "-U", "postgres", "-A", "trust", "--locale=C", "-N", data)
            with ExitStack() as running:
                self.start(running, data, f"{SETTINGS} {FILL_SETTINGS}")
                self.sql(FILL.format(events=self.options.events, data=DATA))
                self.sql("vacuum analyze events")
                query = "select pg_relation_filepath(indexrelid) from pg_index where indrelid = 'events'::regclass"
                indexes = [file for name in self.sql(query).split() for file in data.glob(f"{name}*")]
            cached = {str(file.relative_to(data)): inner_pages(file) for file in indexes}
            Path(tree, "cached.json").write_text(json.dumps(cached), encoding="ascii")
            make_image(Path(tree), image)

    def flush(self) -> None:
        self.sql("checkpoint")

    def drive(self, workload: str, seconds: float, in_flight: int, rate: float = 0) -> Load:
        home = Path(self.stack.enter_context(tempfile.TemporaryDirectory()))
        script = f"\\set number random(0, {self.options.events // 5 - 1})\n{WORKLOADS[workload]};\n"
        (home / "script").write_text(script, encoding="ascii")
        command = [f"{self.programs}/pgbench", *CONNECTION, "-nl", "-Mprepared", "-fscript", f"-c{in_flight}"]
        command += [f"-T{math.ceil(seconds)}" if seconds else "-t1", *([f"-R{rate}"] if rate else [])]
        process = subprocess.Popen([*command, "postgres"], cwd=home, stdout=subprocess.DEVNULL)
        stop_at_exit(self.stack, process)

        def wait() -> list[Call]:
            if process.wait() != 0:
                raise RuntimeError(f"pgbench failed in the workload {workload}")
            calls, offset = [], time.monotonic() - time.time()
            for line in next(home.glob("pgbench_log*")).read_bytes().splitlines():
                _, _, latency_us, _, second, microsecond, *_ = map(int, line.split())
                ended = second + microsecond / 1e6 + offset
                calls.append(Call(ended - latency_us / 1e6, ended))
            return calls

        return wait
