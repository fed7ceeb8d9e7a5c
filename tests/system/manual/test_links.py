"""Relative links, anchors and references to manual pages lead to something that exists."""

import functools
import os
import re
import subprocess
import unittest
from pathlib import Path

ROOT = Path(__file__).resolve().parents[3]
FROZEN = "tests/compat/releases/"  # copies of released files, which never change
CODE_BLOCK = re.compile(r"^ *```.*?^ *```$", re.M | re.S)
CODE_SPAN = re.compile(r"`[^`\n]+`")
LINK = re.compile(r"\]\(([^)\s]+)\)")
PAGE_PATH = re.compile(r"(?<![\w/.])docs/[\w/-]+\.(?:md|svg|png)\b")


@functools.cache
def source_files():
    listed = subprocess.run(
        ["git", "-C", ROOT, "ls-files", "-co", "--exclude-standard"], capture_output=True, text=True
    )
    names = listed.stdout.splitlines() or [str(path.relative_to(ROOT)) for path in ROOT.rglob("*")]
    return [ROOT / name for name in names if not name.startswith((FROZEN, "build/")) and (ROOT / name).is_file()]


def prose(page):
    return CODE_BLOCK.sub("", page.read_text(encoding="utf-8"))


@functools.cache
def anchors(page):
    """Returns the anchors that GitHub generates for the headings of a page."""
    found = set()
    for heading in re.findall(r"^#+ (.+)$", prose(page), re.M):
        anchor = base = re.sub(r"[^\w\- ]", "", heading.lower()).replace(" ", "-")
        repeats = 0
        while anchor in found:
            repeats += 1
            anchor = f"{base}-{repeats}"
        found.add(anchor)
    return found


def links(page):
    """Yields (link, target file, anchor) for each relative link of a page."""
    for link in LINK.findall(CODE_SPAN.sub("", prose(page))):
        if not re.match(r"[a-z]+:", link):
            path, _, anchor = link.partition("#")
            yield link, Path(os.path.normpath(page.parent / path)) if path else page, anchor


class LinksTest(unittest.TestCase):
    maxDiff = None

    def test_relative_links_and_anchors_resolve(self):
        found = [(page, *link) for page in source_files() if page.suffix == ".md" for link in links(page)]
        self.assertGreater(len(found), 100)
        broken = [
            f"{page.relative_to(ROOT)}: {link}"
            for page, link, target, anchor in found
            if not target.exists() or (anchor and target.suffix == ".md" and anchor not in anchors(target))
        ]
        self.assertEqual(broken, [])

    def test_pages_named_in_sources_exist(self):
        missing = [
            f"{path.relative_to(ROOT)}: {page}"
            for path in source_files()
            for page in PAGE_PATH.findall(path.read_text(encoding="utf-8", errors="replace"))
            if not (ROOT / page).exists()
        ]
        self.assertEqual(missing, [])


if __name__ == "__main__":
    unittest.main()
