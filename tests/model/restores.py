"""Steps that make backups and lists of erasures, and restore them."""

import os
import pickle
import re
import shutil
from dataclasses import dataclass

import accounts
import erasures
import markers
from annal_rpc import STREAM
from cluster import NODES_MAX
from expect import expect, require
from testbed import Testbed


@dataclass
class Backup:
    path: str
    cluster: str  # the directory of the cluster that made it
    state: bytes  # the model at that time, pickled
    time: int
    position: int
    erasure_count: int


def new_path(session, kind):
    session.counts[kind] += 1
    return os.path.join(session.directory, f"{kind}-{session.counts[kind]}")


def download(bed, node, path):
    with open(path, "wb") as file:
        while not (response := bed.result(node, "backup_read", offset=file.tell()))["end"]:
            file.write(response["piece"])
    return response


def back_up(session):
    bed, state, node, path = session.bed, session.state, session.any_node(), new_path(session, "backups")
    bed.result(node, "digest", **session.at_head())
    session.note(f"node {node.number}: backup to {path}")
    if session.draw.chance(0.3):
        response = download(bed, node, path)
    else:
        response = bed.result(node, "backup", path=path, timeout_ms=60000)
    expect({"position": state.head}, response)
    bed.must_run("annal", "verify", path)
    session.search(node, path, is_complete=True)
    backup = Backup(path, bed.cluster.folder, pickle.dumps(state), bed.now(), state.head, len(state.erasures))
    session.backups.append(backup)
    return backup


def export_erasures(session):
    """Returns the path of a new list of erasures, and the number of erasures on it."""
    path, node = new_path(session, "lists"), session.any_node()
    session.bed.result(node, "digest", **session.at_head())
    with open(path, "wb") as file:
        file.write(session.bed.must_run("annal", "erasures", "--export", "--url", f"annal://{node.address}"))
    session.search(node, path)
    session.erasure_lists.append((path, len(session.state.erasures)))
    return session.erasure_lists[-1]


def newer_backup(session):
    """Returns the path of a new backup, and the number of erasures in it."""
    backup = back_up(session)
    return backup.path, backup.erasure_count


def choose_erasures(session):
    """Returns the path to pass as --erasures, or None, and the number of erasures that it knows."""
    kind = session.random.choice(("list", "list", "list", "old list", "backup", "none"))
    if kind == "none":
        return None, 0
    if kind == "backup":
        return newer_backup(session)
    if kind == "old list" and session.erasure_lists:
        return session.random.choice(session.erasure_lists)
    return export_erasures(session)


def check_cut_list(session, node, backup, path):
    """A list that lacks its last line must be rejected."""
    with open(path, "rb") as file:
        lines = file.readlines()
    with open(f"{path}.cut", "wb") as file:
        file.writelines(lines[:-1])
    target = f"{path}.restored"
    done = session.bed.run(
        "annald", "restore", backup.path, "--erasures", f"{path}.cut", "--data", target, "--config", node.conf
    )
    shutil.rmtree(target, ignore_errors=True)
    with session.checking(node, "restore", f"{path}.cut"):
        require(done.returncode != 0, "an incomplete list of erasures was accepted")


def start_restored(session, backup, path, count):
    """Replaces the session's cluster and model with those that a restore yields."""
    later = session.state.erasures[backup.erasure_count : count]
    # A newer backup knows the later account changes. A list of erasures does not.
    newest = pickle.loads(next((one for one in session.backups if one.path == path), backup).state)
    # A restored cluster may have collected the records whose hashes would prove its history. A mismatch still fails.
    trust = ("--trust-erasures",) if backup.cluster != session.bed.cluster.folder else ()
    session.bed = bed = Testbed(session.directory, session.bed.library, 1, session.bed.offsets_s[0])
    session.state, session.subscribers = pickle.loads(backup.state), []
    session.release_claims()
    node = bed.cluster.start()[1]
    bed.stop([node], kill=True)
    shutil.rmtree(node.data)
    if path and "lists-" in path:
        check_cut_list(session, node, backup, path)
    options = ("--erasures", path, "--allow-unverified", *trust) if path else ()
    options += ("--allow-state-loss", "--data", node.data, "--config", node.conf)
    output = bed.must_run("annald", "restore", backup.path, *options)
    losing = set(re.findall(r"^loses its only state: (.*)$", output.decode(), re.MULTILINE))
    standing = [stream for stream in session.state.streams.values() if erasures.has_only_snapshots(stream)]
    unverified = set(re.findall(r"^unverified snapshots: (.*)$", output.decode(), re.MULTILINE))
    found = markers.search(node.data)  # before the node runs: erased data must never have been written
    bed.must_run("annald", "verify", node.data)
    bed.start([node])
    added = bed.result(node, "read_all", system=True, consistency="linearizable", **{"from": backup.position + 1})
    records = [record for record in added["events"] if not record[STREAM].startswith("$truncated-")]
    changed = accounts.changed_streams(session.state, newest)
    erasure_count = sum(record[STREAM] == "$erasures" for record in records)
    erasures.restore(session.state, later, backup.time, records[:erasure_count], unverified)
    erasures.check_restored_states(standing, [effect for one in later for effect in one.effects], losing)
    accounts.restore(session.state, newest, changed, records[erasure_count:])
    session.search(node, node.data, is_complete=True, found=found)
    session.await_expiry()
    session.tick()
    session.compare_all()


def restore(session, backup=None, source=None, adopts=False):
    """Restores a backup as a new cluster. The run sometimes continues on that cluster."""
    backup = backup or session.random.choice(session.backups or [back_up(session)])
    path, count = source or choose_erasures(session)
    session.note(f"restoring {backup.path} with the erasures of {path}")
    session.counts["restores"] += 1
    old = (session.bed, session.state, session.subscribers)
    adopts = adopts or session.draw.chance(0.35) or max(session.bed.cluster.nodes) == NODES_MAX
    try:
        start_restored(session, backup, path, count)
    finally:
        new = (session.bed, session.state, session.subscribers)
        session.bed, session.state, session.subscribers = new if adopts else old
        bed, _, subscribers = old if adopts else new
        for subscriber in subscribers:
            subscriber.close()
        bed.close()
    session.note(f"the run continues on the {'restored' if adopts else 'original'} cluster")
    if adopts:
        # Later backups and all lists describe a history that this cluster does not share.
        session.backups = [one for one in session.backups if one.position <= backup.position]
        session.erasure_lists = []
        for number in (2, 3):
            session.bed.add(session.bed.cluster.add(number))
