"""Finds the commands in docs/operations, and in the reference pages that belong to it.

A command is a code block without a language, or inline code outside a table that starts with a program's name and
either is part of a numbered step or follows "run" or "use".
"""

import re
import textwrap
from dataclasses import dataclass
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
REFERENCE = "authentication", "backups", "deployment", "kubernetes", "membership", "older-upgrades", "scaling"
PARTS = re.compile(
    r"^ *```(?P<language>\w*)\n(?P<block>.*?)^ *```$|^#+ (?P<heading>[^\n]+)|^\|[^\n]*|`(?P<inline>[^`]+)`",
    re.DOTALL | re.MULTILINE,
)
PROGRAM = re.compile(r"(annald?|systemctl|touch|cat|cp|mv|rm|sed|chown|scp|ssh|curl|openssl|kill|make)\s")
HOSTS = re.compile(r"\bOn\s(each\shost|(?:`\w+\d`(?:,\s|\sand\s)?)+)")


@dataclass(frozen=True)
class Command:
    script: str
    hosts: tuple  # as named by the last "On `db1`" or "On each host" since the previous code block


def is_instruction(before):
    """Returns whether inline code that follows this text is meant to be run."""
    unindented = [line for line in f"{before}`".splitlines() if line[:1].strip()]
    return bool(re.search(r"\b(run|use)\s$", before, re.IGNORECASE) or re.match(r"\d+\. ", unindented[-1]))


def hosts_named_in(text):
    named = HOSTS.findall(text)
    return tuple(re.findall(r"\w+\d", named[-1]) or ("db1", "db2", "db3")) if named else ()


def read_sections():
    """Returns the commands of each section that has any, by a name such as "tls.md#Connect clients"."""
    sections = {}
    pages = {page.name: page for page in sorted((ROOT / "docs" / "operations").glob("*.md"))}
    pages |= {f"reference/{name}.md": ROOT / "docs" / "reference" / f"{name}.md" for name in REFERENCE}
    for name, page in pages.items():
        text, section, start = page.read_text("utf-8"), None, 0
        for part in PARTS.finditer(text):
            script = None
            if part["heading"]:
                section = f"{name}#{part['heading']}"
            elif part["block"] and part["language"] in ("", "sh", "bash", "shell", "console"):
                script = textwrap.dedent(part["block"])
            elif part["inline"] and PROGRAM.match(part["inline"]) and is_instruction(text[: part.start()]):
                script = " ".join(part["inline"].split())
            if script:
                sections.setdefault(section, []).append(Command(script, hosts_named_in(text[start : part.start()])))
            if part["heading"] or part["block"]:
                start = part.end()
    return sections


SECTIONS = read_sections()
