"""Counts the instructions with which a node applies one small append, with and without a kept tag rule."""

from __future__ import annotations

import json
import re
import subprocess
import sys
import tempfile
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parent.parent / "system"))

from annal_rpc import event
from cluster import Cluster, program

APPENDS = 1000
RULE = {"types": ["SeatSold"], "field": "data.customer", "prefix": "customer:"}
# The title, the kept rule, and whether the writer sets the tag.
ROWS = (
    ("No rule, no tag", None, False),
    ("No rule; the writer sets the tag", None, True),
    ("One rule, for another type", {**RULE, "types": ["Other"]}, False),
    ("One rule, which adds the tag", RULE, False),
)


def sale(number: int, has_tag: bool) -> dict[str, object]:
    """Returns an event with about 160 bytes of data, of which the rule's field is the last."""
    data = {"seat": f"S{number:05}", "show": "hamlet", "price": 25, "note": "x" * 80, "customer": f"c{number % 100:03}"}
    return dict(event("SeatSold", json.dumps(data).encode(), tags=[f"customer:{data['customer']}"] * has_tag))


def count(rule: dict[str, object] | None, has_tag: bool, profile: Path) -> int:
    """Returns the instructions per append in store_apply and store_try_apply."""
    cluster = Cluster(1, ["timeout-ms=120000"])
    try:
        node = cluster.start().leader()
        if rule:
            node.call("tag_keep", {"rules": json.dumps([rule])})
        node.stop()
        callgrind = ["valgrind", "--tool=callgrind", "--quiet", f"--callgrind-out-file={profile}"]
        callgrind += ["--toggle-collect=store_apply", "--toggle-collect=store_try_apply"]
        with subprocess.Popen([*callgrind, program("annald"), "--config", node.conf], stderr=subprocess.DEVNULL) as run:
            try:
                ready = [program("annal"), "ready", "--write", "--timeout", "300s", "--url", cluster.url()]
                subprocess.run(ready, check=True, stdout=subprocess.DEVNULL)
                with node.connect() as connection:
                    for number in range(APPENDS):
                        connection.append({"stream": f"Sale-{number % 10}", "events": [sale(number, has_tag)]})
            finally:
                run.terminate()
    finally:
        cluster.close()
    return int(re.findall(r"^totals: (\d+)", profile.read_text(encoding="utf-8"), re.M)[0]) // APPENDS


def main() -> None:
    print("| Append of one event | Instructions to apply it |\n|---|--:|", flush=True)
    with tempfile.TemporaryDirectory() as directory:
        for title, rule, has_tag in ROWS:
            print(f"| {title} | {count(rule, has_tag, Path(directory, 'profile')):,} |", flush=True)


if __name__ == "__main__":
    main()
