"""
The pages of docs that show programs, each run against a cluster of three nodes.

A block of code is a program: what it prints must be what stands in the comments behind the lines that print. A row of
a table with code in it is a line of one program for the whole page; what it gives is in RESULTS, the same in all
languages.
"""

import json
import os
import re
import subprocess
import sys
import tempfile
import unittest

from cluster import ROOT, Cluster, program

PAGES = (
    "exactly-once", "read-models", "conditional-appends", "migrating", "consumer-groups", "timers", "changing",
    "erasure", "../reference/read-models", "../reference/timers", "../reference/upcasting",
)  # fmt: skip
# By client: the column of its code in a table, and how a block of it begins.
LANGUAGES = {"python": (1, "python"), "typescript": (2, "ts")}
PRINTED = re.compile(r"(?:print|console\.log)\(.*?\).*?(?:#|//) (.+)$", re.M)
ROW = re.compile(r"^\| (.+?) \| `(.+)` \| `(.+)` \|$", re.M)
TYPESCRIPT = os.path.join(ROOT, "build", "typescript")

# Of an append the versions, of a read the events as [stream, version, data].
RESULTS = {
    "Create a stream: `NoStream`, Marten's `StartStream`": {"Order-1": 1},
    "Expect a version: `StreamRevision 0`, `Nats-Expected-Last-Subject-Sequence`": {"Order-1": 2},
    "Deduplicate: message-db's `id`, `Nats-Msg-Id`": {"Account-1": 1},
    "Write two streams in a transaction": {"Parcel-1": 1, "Parcel-2": 1},
    "Marten's `FetchForWriting`": {"Parcel-1": 2},
    "Marten's tags (DCB)": {"Cart-2": 1},
    "`get_last_stream_message`": [["Account-1", 1, None]],
    "`$ce-Order`, `$et-OrderPaid`, `get_category_messages`": [["Order-1", 2, None]],
    "Catch-up subscription, ordered consumer": [["Order-1", 1, {"total": 12}], ["Order-1", 2, None]],
    "Persistent subscription, consumer group, durable consumer": None,
    "Commit an offset": None,
    "`offsetsForTimes`": 1,
    "`$maxCount`, `$maxAge`, `retention.ms`": 1,
    "Marten's masked data": 1,
    "Delete": 2,
    "Tombstone": 2,
}

PYTHON_ROWS = """
import json
from uuid import UUID
import annal
from annal import new, query

store = annal.connect()

def plain(value):
    if hasattr(value, "versions"):
        return value.versions
    if hasattr(value, "erasures"):
        return value.events
    if callable(value):  # a decorator
        return value(lambda event: None) and None
    if not hasattr(value, "__next__"):
        return value
    events = []
    for one in value:
        events.extend(one if isinstance(one, list) else [one])
        if isinstance(one, list) and one:
            break
    return [[event.stream, event.version, event.data] for event in events]

def show(value):
    print(json.dumps(plain(value)))

"""
TYPESCRIPT_ROWS = """
import { connect } from "@annal/client";

const store = connect<any>();

async function plain(asked: any): Promise<unknown> {
  const value = await asked;
  if (value?.versions) return value.versions;
  if (value?.erasures) return value.events;
  if (!value?.[Symbol.asyncIterator]) return value ?? null;
  const events: any[] = [];
  for await (const one of value) {
    events.push(...(one.events ?? [one]));
    if (one.events?.length) break;
  }
  return events.map((event) => [event.stream, event.version, event.data]);
}

const show = async (value: unknown) => console.log(JSON.stringify(await plain(value)));

"""


def read(page):
    with open(os.path.join(ROOT, "docs", "guides", page + ".md"), encoding="utf-8") as file:
        return file.read()


def programs(client):
    """(name, program, what it must print) of all pages."""
    column, fence = LANGUAGES[client]
    for page in PAGES:
        text = read(page)
        blocks = []
        for block in re.findall(rf"^```{fence}\n(.*?)^```$", text, re.M | re.S):
            blocks.append(blocks.pop() + block if block.startswith("# Continues") else block)
        for number, block in enumerate(blocks):
            yield f"{page.replace('../reference/', 'reference-')}-{number}", block, PRINTED.findall(block)
        rows = ROW.findall(text)
        if rows:
            await_it = "await " if client == "typescript" else ""
            lines = [f"{await_it}show({row[column]})" for row in rows]
            head = PYTHON_ROWS if client == "python" else TYPESCRIPT_ROWS
            yield f"{page}-rows", head + "\n".join(lines) + "\n", [RESULTS[row[0]] for row in rows]


class PagesTest(unittest.TestCase):
    def __init__(self, client):
        super().__init__("run_pages")
        self.client = client

    def __str__(self):
        return f"{self.client}: the programs of the pages in docs"

    def compile(self, folder, names):
        """Strictly, as its users do."""
        tools = os.path.join(TYPESCRIPT, "package", "node_modules")
        # typescript/client.test.js checks the declarations of the package.
        options = ["--strict", "--target", "es2022", "--module", "nodenext", "--types", "node", "--skipLibCheck"]
        options += ["--lib", "es2022"]  # without the browser's declarations, which are slow to load
        command = [os.path.join(tools, ".bin", "tsc"), *options, "--typeRoots", os.path.join(tools, "@types")]
        done = subprocess.run(
            [*command, *(os.path.join(folder, name + ".mts") for name in names)], capture_output=True, text=True
        )
        self.assertEqual(done.returncode, 0, done.stdout)

    def run_pages(self):
        cluster = Cluster(3).start()
        self.addCleanup(cluster.close)
        # One row expects an event at position 1. The first program's claim could otherwise get there first.
        start = [program("annal"), "append", "Start-1", "--type", "Started", "--data", "{}"]
        url = cluster.url() + "?timeout_ms=50000"
        subprocess.run([*start, "--url", url], check=True, stdout=subprocess.DEVNULL)
        found = list(programs(self.client))
        inside = os.path.join(TYPESCRIPT, "user") if self.client == "typescript" else None
        ending, run = (".py", [sys.executable]) if self.client == "python" else (".mjs", ["node"])
        with tempfile.TemporaryDirectory(dir=inside) as folder:
            for name, text, _ in found:
                source = os.path.join(folder, name + (".py" if self.client == "python" else ".mts"))
                with open(source, "w", encoding="utf-8") as file:
                    file.write(text)
            if self.client == "typescript":
                self.compile(folder, [name for name, _, _ in found])
            for name, _, wanted in found:
                with self.subTest(program=name):
                    self.compare([*run, os.path.join(folder, name + ending)], url, wanted)

    def compare(self, command, url, wanted):
        environment = {**os.environ, "ANNAL_URL": url}
        folder = os.path.dirname(command[-1])  # a program may create files
        done = subprocess.run(command, env=environment, cwd=folder, capture_output=True, text=True, timeout=300)
        self.assertEqual(done.returncode, 0, done.stderr)
        lines = done.stdout.splitlines()
        if command[-1].rsplit(".", 1)[0].endswith("-rows"):
            lines = [json.loads(line) for line in lines]
        self.assertEqual(lines, wanted)
