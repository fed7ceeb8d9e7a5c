"""Applies random masks and other erasures to a cluster and to a model, and compares every byte. SEED selects a run."""

import collections
import os
import pathlib
import random
import re
import subprocess

import mask_model as model
from annal_rpc import DATA, POSITION, ConnectionLost, RpcError, event, new_id
from cluster import program
from stored import contents
from test_backup import BackupCase, annald

SECRET = re.compile(rb"secret[0-9a-f]{32}")
EVENTS, PEOPLE, STEPS = 240, 60, 60
FOUND = 6


def stored_form(one):
    return [model.text(one["data"]).encode(), model.text(one["metadata"]).encode(), one["tags"]]


class MaskModelTest(BackupCase):
    settings = ("disk-free-bytes=1M", "uncompressed-bytes=0")

    def call(self, method, node=None, **params):
        """Repeats a request that an election has interrupted. Every write has an ID."""

        def attempt():
            try:
                return (node or self.cluster[self.rng.randint(1, 3)]).call(method, params)
            except ConnectionLost:
                return None
            except RpcError as error:
                if error.code in ("NO_LEADER", "NOT_LEADER", "OVERLOADED", "TIMEOUT"):
                    return None
                raise

        return self.until(attempt)

    def append_events(self, stream, count):
        for _ in range(count // 20):
            drawn = [
                {"data": model.draw_payload(self.rng), "metadata": model.draw_payload(self.rng), "tags": [self.tag()]}
                for _ in range(20)
            ]
            sent = [event(data=data, metadata=metadata, tags=tags) for data, metadata, tags in map(stored_form, drawn)]
            last = self.call("append", stream=stream, events=sent)["position"]
            self.events.update(enumerate(drawn, last - 19))
        self.written |= self.secrets()

    def tag(self):
        return f"person:{self.rng.randrange(PEOPLE)}"

    def secrets(self):
        return {found for one in self.events.values() for found in SECRET.findall(b" ".join(stored_form(one)[:2]))}

    def erase(self, request, after):
        if "tags" in request["fields"]:
            after = {position: one | {"tags": []} for position, one in after.items()}
        if "metadata" in request["fields"]:
            after = {position: one | {"metadata": model.EMPTY} for position, one in after.items()}
        result = self.call("erase", **request)
        self.assertEqual(result["events"], len(after))
        self.events |= after
        self.flagged |= after.keys()
        self.last = result["erasure"] or self.last
        return result

    def mask(self, request, chosen):
        mask = model.draw_mask(self.rng)
        fields = ["mask"] + ["tags"] * (self.rng.random() < 0.05)
        if all(path.startswith("data") for path in mask) and self.rng.random() < 0.1:
            fields.append("metadata")
        request |= {"fields": fields, "replacement": model.mask_text(mask).encode()}
        request |= {"allow_absent": True, "allow_tag_copies": True}  # random masks miss events, and meet any number
        try:
            after, counts = model.masked(chosen, mask)
        except model.Misfit as misfit:
            with self.assertRaises(RpcError) as caught:
                self.call("erase", **request, dry_run=self.rng.random() < 0.3)
            error = caught.exception.fields
            self.assertEqual((error["code"], error["position"]), ("INVALID_ARGUMENT", *misfit.args))
            self.assertNotIn("secret", error["message"])
            self.seen["rejections"] += 1
            return
        self.assertEqual(self.call("erase", **request, dry_run=True)["masked"], counts)
        self.assertEqual(self.erase(request, after)["masked"], counts)
        self.seen["masks"] += any(counts.values())

    def erase_randomly(self):
        for step in range(STEPS):
            tag = self.tag()
            chosen = {position: one for position, one in self.events.items() if tag in one["tags"]}
            request = {"query": [{"tags": [tag]}], "until": max(self.events), "id": new_id()}
            if chosen and self.rng.random() < 0.3:
                request = {"positions": [*chosen, min(chosen)], "id": new_id()}
            if self.rng.random() < 0.1:
                data = model.Member(None, "", model.Tree("{}", [model.Member("a", '"a":', model.OBJECT)]))
                request |= {"fields": ["data"], "replacement": model.text(data).encode()}
                self.erase(request, {position: one | {"data": data} for position, one in chosen.items()})
            else:
                self.mask(request, chosen)
            if step % 10 == 9:
                self.compare()

    def compare(self, node=None):
        page = self.call("read_all", node, limit=4096, max_bytes=8 << 20, marks=True, consistency="linearizable")
        found = {one[POSITION]: one[DATA:] for one in page["events"]}
        for position, one in self.events.items():
            self.assertEqual(found[position], stored_form(one), position)
        self.assertEqual(set(page["erased"]), self.flagged)

    def is_scrubbed(self):
        status = self.call("erasure_status", erasure=self.last, consistency="linearizable")["erasures"][0]
        return all(node["scrubbed"] for node in status["nodes"])

    def search(self, node):
        """The stopped node's files have the model's secrets, and no others."""
        found = {secret for _, part in contents(node.data) for secret in SECRET.findall(part)}
        self.assertEqual(found & self.written, self.secrets())
        for secrets, code in ((self.written - found, 0), (self.secrets(), FOUND)):
            self.assertEqual(annald("verify", node.data, "--find", min(secrets).decode())[0], code)

    def take_backup(self, name):
        self.cluster.wait_converged()
        self.backup(self.cluster.leader(), name)

    def test_every_copy_has_the_bytes_of_the_model(self):
        self.rng, self.seen = random.Random(int(os.environ.get("SEED", "1"))), collections.Counter()
        self.events, self.flagged, self.written, self.last = {}, set(), set(), 0
        self.append_events("Invoice-1", EVENTS)
        self.take_backup("old")
        self.until(lambda: self.cluster[1].call("stats")["compressed_position"] > 0)
        for name in ("early", "middle"):
            self.erase_randomly()
            leader = self.cluster.leader()
            leader.kill()
            leader.restart()
            self.compare(leader)
            self.take_backup(name)
        self.erase_randomly()
        self.compare(self.add(self.cluster, 4))
        self.erase_randomly()
        self.assertGreater(min(self.seen["masks"], self.seen["rejections"]), 10)

        self.take_backup("new")
        command = [program("annal"), "--url", self.cluster.url(), "erasures", "--export"]
        pathlib.Path(self.path("list")).write_bytes(subprocess.check_output(command))
        self.cluster.stop()  # a restarted node scrubs without a pause
        for node in self.cluster.nodes.values():
            node.restart()
        self.until(self.is_scrubbed, seconds=600)
        for node in self.cluster.nodes.values():
            self.compare(node)
        self.cluster.stop()
        for node in self.cluster.nodes.values():
            self.search(node)

        node = self.other_cluster()[1]
        for backup, *newer in (("old", "list"), ("middle", "list"), ("early", "new"), ("new",)):
            self.replace_data(node, self.path(backup), *(f"--erasures={self.path(name)}" for name in newer))
            self.search(node)
            node.restart()
            self.compare(node)
            node.stop()
