"""The undo test's history with JSON payloads of every shape, and random tag rules for them."""

import json

from annal_rpc import event
from state import SECOND
from undo_workload import Workload

TYPES = ("Sold", "Refunded", "Noted")
USABLE = ['"c1"', '"c2"', '"c\\u0031"', '"Zoë \\"\\ud83d\\ude00"', "7", '"7"', "-0", "1" * 30, "true", "false"]
ODD = ["null", '""', "1.5", "1e3", "{}", "[]", '["c1"]', '"$json"', '"a\\u0000"', '"\\ud83d"']
ODD += [json.dumps("x" * size) for size in (253, 254)]
NOT_OBJECTS = [b"", b"null", b'"c1"', b"[1, 2]", b"text", b'{"id": "c1"', b'{"id": "c1"} x', b'{"id": "\xff"}']
FIELDS = ["data.id", "data.customer.id", 'data."a.b"', "data.items[].sku", "data.seats[]", "metadata.id"]
ODD_FIELDS = ["data", "data[]", "data.seats", "data.id[]", "data.customer", "data.misspelled"]


class TagWorkload(Workload):
    """Events of the type Sold have a usable value in every field."""

    def payload(self, is_regular):
        def value():
            return self.random.choice(USABLE if is_regular or self.random.random() < 0.7 else ODD)

        def array(form):
            return "[" + " , ".join(form % value() for _ in range(self.random.randint(is_regular, 3))) + "]"

        if not is_regular and self.random.random() < 0.15:
            return self.random.choice(NOT_OBJECTS)
        members = [
            ("id", value()), ("i\\u0064", value()), ("a.b", value()), ("a", '{"b": "wrong", "id": "wrong"}'),
            ("customer", '{"id":' + value() + "}" if is_regular or self.random.random() < 0.8 else value()),
            ("items", array('{"sku": %s}')), ("seats", array("%s")),
            ("annal.tags", self.random.choice(['"k:1,k:2"', '["k:3"]', "null", *([] if is_regular else ["1.5"])])),
            ("secret", f'"secret{self.random.randbytes(8).hex()}"'),
        ]  # fmt: skip
        members = self.random.sample(members, len(members) - (0 if is_regular else self.random.randint(0, 5)))
        text = "{" + ",\r\n".join(f'"{key}" : {text}' for key, text in members) + "}"
        return (self.random.choice(("", "", " ", "\ufeff")) + text).encode()

    def append(self, name=None, event_id=None, **more):
        name, event_id = name or self.random.choice(self.names[:-1]), event_id or self.new_id()
        kind = self.random.choice(TYPES)
        data, metadata = self.payload(kind == "Sold"), self.payload(kind == "Sold")
        many = [f"own:{number}" for number in range(3 if kind == "Sold" else self.random.randint(29, 32))]
        tags = self.random.choice(([], [], ["p:c1", "k:3"], many))
        new = event(kind, data, event_id, metadata=metadata, tags=tags)
        if response := self.request("append", stream=name, events=[new], **more):
            self.apply("append", name, response["position"], response["created"], event_id, data)
        return response

    def import_events(self):
        """Events with a given timestamp have a date in their seal."""
        for _ in range(10):
            self.append(self.name_in("live"), created=self.bed.now() - SECOND)

    def erase(self):
        events = [(name, each) for name in self.names for each in self.actual.streams[name].readable()]
        if not events:
            return
        name, erased = self.random.choice(events)
        choices = [{}, {"fields": ["tags"]}, {"fields": ["metadata"]}, {"fields": ["data"]}]
        options = self.random.choice([*choices, {"replacement": b'{"id": "nobody"}'}])
        if self.request("erase", stream=name, versions=[erased.version], **options):
            self.apply("erase", name, erased.version)

    def rule(self):
        path = self.random.choice([*FIELDS * 3, *ODD_FIELDS, *["annal.tags"] * 3])
        rule = {"field": path}
        if path != "annal.tags":
            rule["prefix"] = self.random.choice(("p:", "p:", "ü:", ""))
        choices = {
            "types": [["Sold"]] * 6 + [["Sold", "Noted"], ["Refunded"], ["Sold", "Misspelled"]],
            "categories": [["Cart"], ["Account", "Cart"]] * 4 + [["Cart", "Misspelled"]],
            "optional": [True, True, False],
        }
        return rule | {key: self.random.choice(some) for key, some in choices.items() if self.random.random() < 0.6}
