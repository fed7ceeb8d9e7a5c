"""Derives the site's navigation from the manual's index, docs/README.md."""

import posixpath
import re
from pathlib import Path

Entry = str | dict[str, str]  # a path, or a title and a path

API_PAGES: list[Entry] = [{"Python": "api/python.md"}, {"TypeScript": "api/typescript.md"}, {"C": "api/c.md"}]
PROJECT_PAGES: list[Entry] = ["CONTRIBUTING.md", "SECURITY.md", "CHANGELOG.md"]


def sections(root: Path) -> dict[str, list[Entry]]:
    """Returns the pages of each section. A page that the index omits comes last in its directory's section."""
    found: dict[str, list[Entry]] = {}
    of_directory: dict[str, str] = {}
    listed = {"docs/README.md"}
    for section in (root / "docs/README.md").read_text("utf-8").split("\n## ")[1:]:
        heading, _, table = section.partition("\n")
        for title, link in re.findall(r"\[([^]]+)\]\(([^):#]+\.md)\)", table):
            path = posixpath.normpath(f"docs/{link}")
            if path not in listed:
                listed.add(path)
                of_directory.setdefault(posixpath.dirname(path), heading)
                found.setdefault(heading, []).append({title: path})
    for page in sorted([*root.glob("docs/*.md"), *root.glob("docs/*/*.md")]):
        if (path := str(page.relative_to(root))) not in listed:
            found.setdefault(of_directory.get(posixpath.dirname(path), "Other"), []).append(path)
    return found


def navigation(root: Path) -> list[object]:
    parts = {"Home": "README.md", "Contents": "docs/README.md", **sections(root)}
    parts |= {"Client APIs": API_PAGES, "Project": PROJECT_PAGES}
    return [{title: pages} for title, pages in parts.items()]
