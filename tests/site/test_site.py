"""The site that `make site` has built, and how its build treats new pages and broken links."""

import functools
import json
import re
import subprocess
import sys
import tempfile
import unittest
from pathlib import Path
from urllib.parse import unquote, urlsplit

from collect import ROOT, collect
from navigation import sections

SITE = ROOT / "build/site"
OLD, NEW = (f"docs/guides/{name}.md" for name in ("old", "new"))  # pages of a temporary repository


@functools.cache
def read(path: Path) -> str:
    return path.read_text("utf-8")


class BuiltSiteTest(unittest.TestCase):
    def test_pages_load_only_files_of_the_site(self) -> None:
        resource = re.compile(r'<(?!a\b)\w+[^<>]* (?:src|href)="([^"]+)"')
        pages = [page for page in SITE.rglob("*.html") if page.name != "404.html"]
        self.assertGreater(len(pages), 100)
        for page in pages:
            for url in map(urlsplit, resource.findall(read(page))):
                self.assertTrue(not url.netloc and (page.parent / unquote(url.path)).is_file(), (page, url))
        for style in SITE.rglob("*.css"):
            self.assertIsNone(re.search(r"""(url\(|@import )["']?(https?:)?//""", read(style)), style)

    def test_every_page_of_the_manual_is_in_the_navigation_and_the_search_index(self) -> None:
        index = json.loads(read(SITE / "search.json"))
        searched = {entry["location"].partition("#")[0] for entry in index["items"]}
        menu = read(SITE / "index.html").partition("<article")[0].replace('"./', '"')
        for page in [*ROOT.glob("docs/*.md"), *ROOT.glob("docs/*/*.md")]:
            url = str(page.relative_to(ROOT).with_suffix(".html")).replace("README", "index")
            self.assertTrue(url in searched and f'href="{url}"' in menu, url)

    def test_the_api_pages_have_a_heading_for_each_function(self) -> None:
        for source, function, page in (
            ("c/annal.h", r"(?m)^ANNAL_API[^(]*\b(\w+)\(", "c.html"),
            ("python/annal/_client_blocking.py", r"(?m)^    def ([a-z]\w+)", "python.html"),
            (
                "../build/typescript/package/dist/client.d.ts",
                r"(?m)^    (?!constructor)(\w+)[(<]",
                "typescript/index/interfaces/Client.html",
            ),
        ):
            names = set(re.findall(function, read(ROOT / "client" / source)))
            headings = " ".join(re.findall(r"(?s)<h\d.*?</h\d>", read(SITE / "api" / page)))
            self.assertGreater(len(names), 20, source)
            self.assertEqual(names - set(re.findall(r"\w+", headings)), set(), source)


class BuildTest(unittest.TestCase):
    def repository(self, index: str) -> Path:
        root = Path(self.enterContext(tempfile.TemporaryDirectory())).resolve()
        (root / "docs/guides").mkdir(parents=True)
        for name in (OLD, NEW, "example.py"):
            (root / name).write_text("# Title\n")
        (root / "docs/README.md").write_text(f"# Manual\n\n## Guides\n\n{index}\n")
        return root

    def test_a_page_that_the_index_omits_comes_last_in_its_section(self) -> None:
        found = sections(self.repository("[Old](guides/old.md)"))
        self.assertEqual(found, {"Guides": [{"Old": OLD}, NEW]})

    def test_a_link_to_a_missing_file_fails_the_build(self) -> None:
        for link in ("../missing.py", "guides/missing.md", "missing.png"):
            root = self.repository(f"[Link]({link})")
            with self.assertRaisesRegex(SystemExit, link):
                collect(root, root / "pages")

    def test_a_link_to_a_missing_heading_fails_the_build(self) -> None:
        for link, status in ("../example.py", 0), ("guides/old.md#title", 0), ("guides/old.md#missing", 1):
            root = self.repository(f"[Link]({link})")
            collect(root, root / "pages")
            settings = {"INHERIT": str(ROOT / "docs/site/mkdocs.yml"), "docs_dir": "pages", "plugins": []}
            (root / "mkdocs.yml").write_text(json.dumps(settings))
            command = [sys.executable, "-m", "zensical", "build", "--strict"]
            done = subprocess.run(command, cwd=root, capture_output=True, check=False)
            self.assertEqual(done.returncode, status, (link, done.stderr))


if __name__ == "__main__":
    unittest.main()
