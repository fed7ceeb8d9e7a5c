#!/usr/bin/env python3
"""Writes the seeds of fuzz_tag_rules: a rule, and a payload that it finds values in."""

import json
from pathlib import Path

PAYLOAD = {"id": 7, "a.b": True, "items": [{"sku": "ü"}, {"sku": None}], "annal.tags": "seat:1,seat:2"}
RULES = {
    "key": {"field": "data.id", "prefix": "id:", "types": ["Sold"], "categories": ["Sale"]},
    "quoted": {"field": 'metadata."a.b"', "prefix": ""},
    "array": {"field": "data.items[].sku", "prefix": "sku:", "optional": True},
    "listed": {"field": "annal.tags"},
}

if __name__ == "__main__":
    directory = Path(__file__).parent / "corpus" / "fuzz_tag_rules"
    directory.mkdir(exist_ok=True)
    for name, rule in RULES.items():
        (directory / name).write_text(f"{json.dumps([rule])}\0{json.dumps(PAYLOAD)}")
