"""Searches responses, backups, restored directories and the files of nodes for the markers of erased data."""

import contextlib
import json
import os
import re
import shutil

import markers
import tag_index
from annal_rpc import POSITION, STREAM, VERSION
from expect import require
from people import SHARED_TAGS
from testbed import Testbed


def judge(world, found, place, is_complete=False, unverified=()):
    """Fails if `found` has an erased marker. If the place is complete, it must have every readable marker.

    `unverified` has the streams whose snapshots a restore has named.
    """
    world.counts["searches"] += 1
    for marker, secret in world.secrets.items():
        what = f"the {secret.kind} of {secret.person.stream} (positions {[one.position for one in secret.events]})"
        is_named = secret.kind == "snapshot" and secret.person.stream in unverified
        if marker in found and secret.is_erased() and not is_named:
            world.report(f"{secret.kind} in {place}", f"{what} is still in {place}: {marker.decode()}")
        if is_complete and marker not in found and secret.must_be_readable():
            world.report(f"no {secret.kind} in {place}", f"{what} was not erased, but is missing from {place}")


def pages(bed, node, **params):
    page = {"next": 1, "end": False}
    while not page["end"]:
        page = bed.result(node, "read_all", **params, **{"from": page["next"]})
        yield page


def requests_about(person):
    for prefix in "", "$snapshot-", "$$":
        yield "read_stream", {"stream": prefix + person.stream}
    for method in "load", "snapshot_get", "stream_info":
        yield method, {"stream": person.stream}
    for one in person.events:
        yield "read_event", {"position": one.position}
        yield "read_event", {"id": one.id}
        yield "snapshot_get", {"stream": person.stream, "max_version": one.version}
    for group in person.groups:
        yield "group_get", {"group": group, "details": True}
        yield "read_stream", {"stream": f"$checkpoint-$group-{group}"}
    for consumer in person.consumers:
        yield "claim_get", {"consumer": consumer}
        yield "checkpoint_get", {"consumer": consumer}
        yield "read_stream", {"stream": f"$checkpoint-{consumer}", "direction": "backward"}


def untagged(world):
    return {one.position: one for person in world.people for one in person.events if "tags" in one.erased}


def search_responses(world, node, stage):
    """Error responses are searched too."""

    def search(name, response, **expectations):
        found = markers.markers_in(repr(response).encode())
        judge(world, found, f"the response to {name} ({stage})", **expectations)

    world.bed.result(node, "digest", consistency={"at_least": world.call("ping")["head"]})
    search("read_all", list(pages(world.bed, node, system=True)), is_complete=True)
    search("read_all with raw", list(pages(world.bed, node, system=True, raw=True)))
    search("read_all with text", list(pages(world.bed, node, system=True, text="~mk")))
    with node.connect() as connection:
        search("subscribe", connection.subscribe(query="all", after=0, system=True).until_caught_up(), is_complete=True)
    requests = [("group_list", {"details": True}), ("erasure_status", {}), ("erasure_list", {})]
    responses = {}
    for method, params in requests + [request for person in world.people for request in requests_about(person)]:
        responses.setdefault(method, []).append(world.bed.call(node, method, params))
    for method, all_of_them in responses.items():
        require(any("code" not in one for one in all_of_them) or method == "snapshot_get", f"{method}: {all_of_them}")
        search(method, all_of_them)
    for marker in (marker for marker, one in world.secrets.items() if one.kind == "mail" and one.is_erased()):
        if world.bed.result(node, "count", query=[{"tags": [f"mail:{marker.decode()}"]}])["count"]:
            world.report("derived tag", f"a query finds an event by its masked value {marker.decode()} ({stage})")
    for tag in SHARED_TAGS:
        found = {
            record[POSITION] for page in pages(world.bed, node, query=[{"tags": [tag]}]) for record in page["events"]
        }
        if linked := found & set(untagged(world)):
            world.report("query", f"a query for {tag} finds the erased positions {linked} ({stage})")


def search_index(world, directory, place):
    """An erased event keeps its position and timestamp, so the index must have neither."""
    index, erased = tag_index.read(directory), untagged(world)
    for tag, entry in index.items():
        if linked := set(entry.positions) & set(erased):
            world.report(f"index of {place}", f"the index of {place} lists the erased positions {linked} under {tag}")
    for one in erased.values():
        for tag in one.tags:
            if tag in index and one.created in index[tag].times:
                world.report(f"times of {place}", f"the index of {place} has the time of {one.position} under {tag}")
    return index


def search_stopped(world, node):
    world.bed.must_run("annald", "verify", node.data)
    judge(world, markers.search(node.data), "the files of a stopped node", is_complete=True)
    index = search_index(world, node.data, "a scrubbed node")
    for one in (one for person in world.people for one in person.readable() if "tags" not in one.erased):
        for tag in one.tags:
            require(tag in index and one.position in index[tag].positions, f"{one.position} is not listed under {tag}")


def search_files(world, node):
    found = set(markers.search(node.data)) | markers.markers_in(node.log_text().encode())
    judge(world, found, "the files of a scrubbed node")


def back_up(world, node):
    world.counts["backups"] += 1
    path = os.path.join(world.directory, f"backup-{world.counts['backups']}.annal")
    world.bed.result(node, "digest", consistency={"at_least": world.call("ping")["head"]})
    world.bed.result(node, "backup", path=path, timeout_ms=60000)
    return path


def search_restore(world, backup, place, *options, **expectations):
    """The restored node never runs, because erased data must not even be written."""
    directory = os.path.join(world.directory, "restored")
    world.counts["restores"] += 1
    conf = world.bed.up[0].conf
    accepts = ("--allow-unverified", "--allow-state-loss", "--accept-warnings")
    options = (*options, *accepts, "--data", directory, "--config", conf)
    printed = world.bed.must_run("annald", "restore", backup, *options)
    unverified = re.findall(r"^unverified snapshots: (.*)$", printed.decode(), re.MULTILINE)
    named = unverified + re.findall(r"^loses its only state: (.*)$", printed.decode(), re.MULTILINE)
    for person in (person for person in world.people if person.stream in named and person.first_kept == 1):
        world.report("unverified", f"{place} names {person.stream}, which has all its events")
    judge(world, markers.search(directory), place, unverified=unverified, **expectations)
    search_index(world, directory, place)
    world.bed.must_run("annald", "verify", directory)
    shutil.rmtree(directory)


def search_new_backup(world, node, stage):
    backup = back_up(world, node)
    judge(world, markers.search(backup), f"a new backup ({stage})", is_complete=True)
    search_restore(world, backup, f"the restore of a new backup ({stage})", is_complete=True)
    return backup


def search_export(world):
    """An import needs the flag of each erased event, or it would store an ordinary one."""
    text = world.bed.must_run("annal", "export", "--url", f"annal://{world.leader.address}")
    judge(world, markers.markers_in(text), "an export")
    lines = map(json.loads, text.splitlines())
    flagged = {(line["stream"], line["version"]) for line in lines if line.get("erased")}
    for person in (person for person in world.people if person.state == "live"):
        for one in (one for one in person.readable() if one.erased and (person.stream, one.version) not in flagged):
            world.report("export", f"an export shows the erased position {one.position} as an ordinary event")
    return text


def search_import(world, text):
    """Imports an export into a new store, where exactly its erased events and metadata documents must be marked."""
    path = os.path.join(world.directory, "export.ndjson")
    with open(path, "wb") as file:
        file.write(text)
    with contextlib.closing(Testbed(world.directory, world.bed.library, 1, world.bed.offsets_s[0])) as bed:
        node = bed.cluster.start()[1]
        bed.must_run("annal", "import", path, "--mark-erased", "--shift-times", "--url", f"annal://{node.address}")
        found = list(pages(bed, node, system=True, marks=True))
    erased = {position for page in found for position in page.get("erased", ())}
    records = (record for page in found for record in page["events"])
    marked = {(record[STREAM], record[VERSION]) for record in records if record[POSITION] in erased}
    flagged = {(line["stream"], line["version"]) for line in map(json.loads, text.splitlines()) if line.get("erased")}
    if marked != flagged:
        world.report("import", f"an import and its file disagree on whether these are erased: {marked ^ flagged}")
    stored = set(markers.search(node.data))
    require(stored >= markers.markers_in(text), "the files of the imported store lack markers of the export")
    judge(world, stored | markers.markers_in(repr(found).encode()), "an imported store")


def export_erasures(world):
    path = os.path.join(world.directory, "erasures.list")
    with open(path, "wb") as file:
        file.write(world.bed.must_run("annal", "erasures", "--export", "--url", f"annal://{world.leader.address}"))
    judge(world, markers.search(path), "the list of erasures")
    return path
