"""Prepares the input of the site generator, Zensical: `collect.py DIRECTORY`.

The pages keep their paths in the repository. Every file or directory that they link to becomes a page too, so the site
needs no other host. A link to a missing file is an error here, and Zensical checks the anchors.
"""

import json
import os
import re
import shutil
import sys
from pathlib import Path

import c_api
import mdformat  # type: ignore[import-not-found]
from navigation import navigation

ROOT = Path(__file__).resolve().parents[2]
FENCED = r"^ *```(?s:.*?)^ *```$"
LINK = re.compile(rf"{FENCED}|`[^`]+`|\]\((?P<path>[^)\s#:]+)(?P<anchor>#[^)\s]*)?\)", re.M)
NAMED_FILE = re.compile(rf"{FENCED}|(?<!\[)`(?P<path>(?:docs|examples)/[\w/-]+\.\w+)`", re.M)
IMAGES = (".png", ".svg")
NOT_SEARCHED = "---\nsearch: {exclude: true}\n---\n"
PYTHON_API = "# Python API\n\n::: annal\n\n## annal.testing\n\n::: annal.testing\n    options: {heading_level: 3}\n"
TYPESCRIPT_API = """# TypeScript API

| Import | Contents |
|---|---|
| [`@annal/client`](typescript/index/README.md) | `connect`, [`Client`](typescript/index/interfaces/Client.md), errors |
| [`@annal/client/testing`](typescript/testing/README.md) | Temporary nodes, and tests of decisions |
| [`@annal/client/emmett`](typescript/emmett/README.md) | The Emmett adapter |
"""


def page_of(source: Path) -> Path:
    if source.is_dir():
        return source / "README.md"
    return source if source.suffix in (".md", *IMAGES) else source.with_name(source.name + ".md")


def in_site_dialect(text: str) -> str:
    """Converts GitHub's Markdown. Zensical indents lists by four spaces, and shows the backslash of a pipe in code."""
    text = mdformat.text(text, extensions={"gfm", "mkdocs"}, options={"number": True})
    return re.sub(
        r"(?m)^ *\|.*", lambda row: re.sub(r"`[^`]+`", lambda code: code[0].replace(r"\|", "|"), row[0]), text
    )


def link_named_files(text: str) -> str:
    """The clients' READMEs are shipped without the manual, so they name its pages instead of linking to them."""
    return NAMED_FILE.sub(lambda found: f"[{found[0]}](../../{found['path']})" if found["path"] else found[0], text)


def markdown_of(source: Path, root: Path) -> str:
    name = source.relative_to(root)
    if source.is_dir():
        files = sorted(path.name for path in source.iterdir() if not path.name.startswith((".", "__pycache__")))
        return f"{NOT_SEARCHED}# {name}\n\n" + "".join(f"- [`{file}`]({file})\n" for file in files)
    text = source.read_text("utf-8")
    if source.suffix != ".md":
        return f"{NOT_SEARCHED}# {name}\n\n````{source.suffix[1:]}\n{text}\n````\n"
    if name.match("client/*/README.md"):
        text = link_named_files(text)
    return (NOT_SEARCHED if name.parts[0] == "tests" else "") + in_site_dialect(text)


def collect(root: Path, output: Path) -> None:
    """Writes the manual, and everything that its links reach."""
    sources = [*root.glob("*.md"), *root.glob("docs/**/*.md")]

    def follow(link: re.Match[str]) -> str:
        if not link["path"]:
            return link[0]
        if not (target := (page.parent / link["path"]).resolve()).exists():
            sys.exit(f"{page.relative_to(root)}: broken link: {link['path']} does not exist")
        sources.append(page_of(target) if page_of(target).exists() else target)
        return f"]({os.path.relpath(page_of(target), page.parent)}{link['anchor'] or ''})"

    for source in sources:
        page = page_of(source)
        copy = output / page.relative_to(root)
        if copy.exists():
            continue
        copy.parent.mkdir(parents=True, exist_ok=True)
        if source.suffix in IMAGES:
            shutil.copy(source, copy)
        elif source.is_dir() or source.suffix == ".md":
            copy.write_text(LINK.sub(follow, markdown_of(source, root)), "utf-8")
        else:
            copy.write_text(markdown_of(source, root), "utf-8")


def main(directory: Path) -> None:
    pages = directory / "pages"
    collect(ROOT, pages)
    for name, text in {
        "api/c.md": c_api.page((ROOT / "client/c/annal.h").read_text("utf-8")),
        "api/python.md": PYTHON_API,
        "api/typescript.md": TYPESCRIPT_API,
        "assets/logo.svg": (ROOT / "node/http/page/page.svg").read_text("utf-8"),
        "assets/site.css": (ROOT / "docs/site/site.css").read_text("utf-8"),
    }.items():
        (pages / name).parent.mkdir(exist_ok=True)
        (pages / name).write_text(text, "utf-8")
    settings = {"INHERIT": str(ROOT / "docs/site/mkdocs.yml"), "docs_dir": "pages", "nav": navigation(ROOT)}
    (directory / "mkdocs.yml").write_text(json.dumps(settings), "utf-8")


if __name__ == "__main__":
    main(Path(sys.argv[1]))
