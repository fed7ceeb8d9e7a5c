"""Turns annal.h into a reference page, with a heading for each group of declarations."""

import re
from collections.abc import Iterator

COMMENT = re.compile(r"/\*.*?\*/", re.S)
SECTION = re.compile(r"/\* ---- (.+) ---- \*/")
FUNCTION = re.compile(r"^ANNAL_API [^;(]*?(\w+)\(", re.M)
OTHER_NAME = re.compile(r"^(?:(?:struct|enum) |#define |typedef [^;]*?(?=\w+\)?\((?!\*)))(\w+)", re.M)
BOILERPLATE = re.compile(r"^#ifdef __cplusplus\n.*\n|^#(?:ifndef|endif|include|define ANNAL_(?:H|API)\b).*\n", re.M)


def paragraphs(source: str) -> Iterator[str]:
    """Splits the source at the blank lines that are outside braces and comments."""
    pending = ""
    for part in source.split("\n\n"):
        pending += part + "\n\n"
        code = COMMENT.sub("", pending)
        if "/*" not in code and code.count("{") == code.count("}"):
            if pending.strip():
                yield pending.strip()
            pending = ""


def blocks(paragraph: str) -> Iterator[str]:
    """Yields top-level comments as prose, and the rest as code. A comment that is laid out with spaces stays code."""
    for part in filter(str.strip, re.split(r"(?ms)^(/\*.*?\*/)", paragraph)):
        text = re.sub(r"(?m)^ \* ?", "", part[2:-2]).strip()
        if part.startswith("/*") and not re.search(r"  |\t", text):
            yield re.sub(r"`[^`]+`|([][*_<])", lambda found: "\\" + found[1] if found[1] else found[0], text)
        else:
            yield f"```c\n{part.strip().expandtabs()}\n```"


def page(header: str) -> str:
    parts = ["# C API", "The declarations of `annal.h`. The [guide](../docs/guides/c-client.md) has examples."]
    parts.append("## Basics")
    for paragraph in paragraphs(BOILERPLATE.sub("", header)):
        if section := SECTION.fullmatch(paragraph):
            parts.append(f"## {section[1].capitalize()}")
            continue
        if names := OTHER_NAME.findall(paragraph) + FUNCTION.findall(paragraph):
            parts.append("### " + ", ".join(f"`{name}`" for name in names))
        parts += blocks(paragraph)
    return "\n\n".join(parts) + "\n"
