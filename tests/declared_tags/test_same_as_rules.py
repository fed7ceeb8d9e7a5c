"""Both clients derive the same tags as `annald restore --tags`, and reject the events that it misses."""

import json
import os
import re
import subprocess
import tempfile
import unittest
from pathlib import Path

from case import OwnCase
from cluster import program

import annal

VALUES = (
    r"""7 -7 0 -0 1.0 1.5 1e3 1e+21 9007199254740993 123456789012345678901234567890 true false null NaN 07 "" "A\u0020"
    "é😀" "\u00e9\ud83d\ude00" "\ud83d" "\u0000" "\n" "$a" "1.0" "a\":1\\" [] {} [1,"1",true] [null] [""]
    [[1]] [{"b":1},{"b":2}]
    [{}] {"b":"x"} {"b":1,"b":2} {"\u0062":3}""".split()
    + [f'"{"é" * 126}{end}"' for end in ("x", "xx")]
)
PAYLOADS = [f'{{"a":{value}}}'.encode() for value in VALUES]
PAYLOADS += [
    b"",
    b" ",
    b"\xff",
    b"8",
    b'\xef\xbb\xbf { "a" : 1 } ',
    b'{"a.b[]":1,"constructor":2}',
    '{"a":1}'.encode("utf-16"),
]
FIELDS = ["data", "data.a", "metadata.a", "data.a.b", "data.a[]", "data.a[].b", 'data."a.b[]"', "data.constructor"]
TAGS = [annal.Tag(field, "" if optional else "t:", optional) for field in FIELDS for optional in (False, True)]
DECLARED = {f"T{index}": tag for index, tag in enumerate(TAGS)}
CASES = [(name, payload) for name in DECLARED for payload in PAYLOADS]


def event(stream, name, payload):
    source = "data" if DECLARED[name].field.startswith("data") else "metadata"
    return annal.new(stream, name, tags="t:7", **{source: payload})


class SameAsRulesTest(OwnCase):
    nodes = 1

    def restore(self):
        """Tag the stored events. Returns each rule's number of misses."""
        node, directory = self.cluster[1], Path(self.enterContext(tempfile.TemporaryDirectory()))
        backup, rules = directory / "backup", directory / "rules"
        rules.write_text(json.dumps([{"types": [name], **tag._asdict()} for name, tag in DECLARED.items()]))
        subprocess.run([program("annal"), "backup", backup, "--url", self.url], check=True, capture_output=True)
        node.stop()
        node.wipe()
        command = [program("annald"), "restore", backup, "--data", node.data, "--config", node.conf]
        done = subprocess.run([*command, "--tags", rules, "--allow-missed"], capture_output=True, text=True)
        self.assertEqual(done.returncode, 0, done.stderr)
        node.restart()
        self.cluster.wait_writable()
        return [int(count) for count in re.findall(r"^rule .* (\d+) missed$", done.stdout, re.M)]

    def test_every_kind_of_value_with_every_kind_of_path(self):
        self.url = self.cluster.url() + "?timeout_ms=60000"
        with annal.connect(self.url) as store:
            store.append(event("Rules-1", *case) for case in CASES)
        missed = self.restore()
        store = self.enterContext(annal.connect(self.url, tags=DECLARED))
        found = []
        for case, stored in zip(CASES, list(store.read("Rules-1")), strict=True):
            try:
                found.append(store.event(position=store.append(event("Python-1", *case)).position).tags)
            except ValueError:
                found.append(None)
            self.assertEqual(found[-1] or ["t:7"], stored.tags, case)
        rejected = [name for (name, _), tags in zip(CASES, found, strict=True) if tags is None]
        self.assertEqual([rejected.count(name) for name in DECLARED], missed)

        given = [{name: tag._asdict() for name, tag in DECLARED.items()}, [(name, data.hex()) for name, data in CASES]]
        command = ["node", os.path.join(os.path.dirname(__file__), "append.js"), self.url]
        self.assertEqual(json.loads(subprocess.check_output(command, input=json.dumps(given).encode())), found)


if __name__ == "__main__":
    unittest.main()
