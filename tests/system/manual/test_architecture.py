"""Each function that the architecture page names is defined in the file that the page gives for it."""

import re
import unittest
from pathlib import Path

ROOT = Path(__file__).resolve().parents[3]
PAGE = (ROOT / "docs/internals/architecture.md").read_text("utf-8")
# Two cells of a table row: the functions, and their file.
ROW = re.compile(r"\| (`\w+`(?:, `\w+`)*) \| `([\w/]+\.c)` \|")
SNAKE_CASE = re.compile(r"(?<![\w/$])[a-z]+(?:_[a-z]+)+(?![\w/]|\.[a-z])")
SOURCE_PATH = re.compile(r"`((?:base|storage|raft|node)/[\w/.]+)`")
# Names of the protocol, and a type of libraft.
NOT_FUNCTIONS = {"at_least", "caught_up", "fell_behind", "max_level", "tag_digest", "raft_io"}


def functions_of(page):
    return [(name, path) for names, path in ROW.findall(page) for name in re.findall(r"\w+", names)]


def defines(path, function):
    """Returns whether the file has the function's body. A call, a declaration or a comment does not count."""
    file = ROOT / path
    definition = rf"^(?:[a-z][\w *]*[ *])?{function}\([^;{{]*\)\n\{{"
    return file.is_file() and re.search(definition, file.read_text("utf-8"), re.M) is not None


def problems(page):
    functions = functions_of(page)
    unplaced = set(SNAKE_CASE.findall(page)) - {name for name, _ in functions} - NOT_FUNCTIONS
    return [
        *(f"{path} does not define {name}" for name, path in functions if not defines(path, name)),
        *(f"no table gives the file of {name}" for name in sorted(unplaced)),
        *(f"{path} does not exist" for path in SOURCE_PATH.findall(page) if not (ROOT / path).exists()),
    ]


class ArchitectureTest(unittest.TestCase):
    maxDiff = None

    def test_each_function_is_in_its_file(self):
        self.assertGreater(len(functions_of(PAGE)), 40)
        self.assertEqual(problems(PAGE), [])

    def test_every_misspelled_function_is_found(self):
        for name, path in functions_of(PAGE):
            with self.subTest(name):
                self.assertIn(f"{path} does not define {name}s", problems(f"| `{name}s` | `{path}` |"))

    def test_other_mistakes_are_found(self):
        for text, problem in {
            "| `tail_add` | `storage/store/store_apply.c` |": "storage/store/store_apply.c does not define tail_add",
            "| `propose` | `node/write/pending_write.c` |": "node/write/pending_write.c does not define propose",
            "Then `tail_append` runs.": "no table gives the file of tail_append",
            "```\nclient ─► tail_append\n```": "no table gives the file of tail_append",
            "See `node/write/absent.h`.": "node/write/absent.h does not exist",
        }.items():
            with self.subTest(text):
                self.assertEqual(problems(f"{PAGE}\n{text}\n"), [problem])


if __name__ == "__main__":
    unittest.main()
