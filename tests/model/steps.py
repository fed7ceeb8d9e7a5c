"""The steps that a seed draws from: random writes, faults, and scenarios that lead to rare combinations of both.

A step only drives the cluster. What is right is always decided by the model.
"""

import json
import os
import select
import signal
import time

import restores
from annal_rpc import STREAM
from cluster import NODES_MAX
from draw import TIME_STEP
from expect import require
from outcome import Outcome
from pidfd import pidfd_open, pidfd_send_signal
from rules import CONDITION_SCAN_MAX
from session import DAY_S, HOUR_S
from state import SECOND
from testbed import TRANSIENT

STEP_S = TIME_STEP // SECOND


# ---- writes ----


def random_writes(session, most=25):
    draw = session.draw
    for _ in range(session.random.randint(most // 3, most)):
        method, params = draw.any_write()
        racing = []
        if draw.chance(0.3):
            racing = session.random.sample(draw.stream_reads(params.get("stream") or draw.name()) + draw.log_reads(), 3)
        session.write(method, params, racing=racing)


def new_stream(session, category="Customer"):
    """Returns the name of a new stream that has a few events."""
    name = f"{category}-{1000 + session.counts['writes']}"
    for _ in range(2):
        session.write("append", {"stream": name, "events": [session.draw.event(), session.draw.event()]})
    return name


def fill(session, count, name=None, tags=((),)):
    """Appends many small events to a stream, and returns its name."""
    name = name or f"Bulk-{session.counts['writes']}"
    prefix = (session.bed.now() // 10**6).to_bytes(6, "big") + b"\x70\x00\x80" + session.random.randbytes(3)
    for start in range(0, count, 4096):
        events = [
            {"type": "Bulk", "data": b"", "id": prefix + index.to_bytes(4, "big"), "tags": tags[index % len(tags)]}
            for index in range(start, min(count, start + 4096))
        ]
        session.write("append", {"stream": name, "events": events})
    return name


def end(session, name):
    session.write("stream_tombstone", {"stream": name, "id": session.draw.new_id()})


def overflow_raft_log(session):
    """Sends rejected appends, which take room in the Raft log but store nothing, until the log has been cut."""
    for _ in range(5):
        events = [{"type": "Filler", "data": os.urandom(60000), "id": session.draw.new_id()} for _ in range(6)]
        params = {"stream": "Filler", "expected_version": "stream_exists", "events": events}
        session.apply(session.any_up(), "append", params, session.send(session.any_up(), "append", params))


def burst(session, count=150, query=None):
    """Pipelines appends to a stream with a count limit while all nodes are read, each at its own head."""
    bed, draw, node, name = session.bed, session.draw, session.any_node(), new_stream(session, "Sensor")
    session.write("retention_put", {"stream": name, "max_count": session.random.randint(1, 2), "id": draw.new_id()})
    query = [{"streams": [name]}, *(query or [])]
    requests = [("count", {"query": query}), ("read_all", {"query": query}), ("read_stream", {"stream": name})]
    sent, writes, observed = bed.now(), [], []
    for index in range(count):
        params = {"stream": name, "events": [{"type": "Changed", "data": b"", "id": draw.new_id()}]}
        writes.append((params, bed.begin(node, "append", params)))
        reader, (method, params) = session.any_node(), session.random.choice(requests)
        observed.append((reader, method, params, bed.begin(reader, method, {**params, **session.at_head()})))
        if index >= 2:
            writes[index - 2][1]()
    outcomes = [(params, Outcome(wait(), sent, bed.now(), is_resent=True)) for params, wait in writes]
    for params, outcome in outcomes:
        if outcome.response.get("code") in TRANSIENT:
            outcome.response, outcome.received = bed.call(node, "append", params), bed.now()
    observed = [(*read, wait()) for *read, wait in observed]
    for params, outcome in sorted(outcomes, key=lambda pair: pair[1].response.get("position", 0)):
        observed = session.check_observed(observed)
        session.apply(node, "append", params, outcome)
    require(not session.check_observed(observed), "a read saw a head that no write produced")


# ---- time and garbage collection ----


def jump_clock(session, steps=None):
    session.jump((steps or session.random.choice((1, 1, 2, 2, 5, 40))) * STEP_S)
    if session.draw.chance(0.5):  # imported events keep their times only while the log has no later record
        method, params = session.draw.history()
        if "code" not in session.write(method, params) and session.draw.chance(0.5):
            session.write(*session.draw.lifecycle("stream_truncate", params["stream"], before=1 << 40))
            session.write(method, params)
    session.tick()


def removed_records(session):
    return {node: session.bed.result(node, "stats")["removed_records"] for node in session.bed.up}


def collect_garbage(session, nodes=None, count=0, before=None):
    """Makes garbage collection due on some nodes, and waits until each has removed `count` records since `before`."""
    bed, nodes = session.bed, nodes or session.draw.sample(session.bed.up, 2)
    before = before or removed_records(session)
    for round_, _ in enumerate(bed.attempts(f"the nodes have removed {count} records", 0.1)):
        session.tick(nodes[0])
        for node in nodes:
            bed.result(node, "digest", **session.at_head())
            # A node pauses for longer if its clock moved during the previous pass.
            session.hurry(node, 5 * DAY_S if round_ % 4 == 0 else HOUR_S + 1)
        flushed = session.state.head
        for _ in bed.attempts("the nodes have flushed", 0.05):
            session.tick(nodes[0])
            if all(bed.result(node, "stats")["durable_position"] >= flushed for node in nodes):
                break
        removed = [total - before[node] for node, total in removed_records(session).items() if node in nodes]
        if round_ >= 2 and min(removed) >= count:
            break
    session.counts["records collected"] += sum(removed)


def scrub(session):
    session.write(*session.draw.erase())
    session.await_scrub(is_idle=session.draw.chance(0.2))


# ---- faults ----


def stop(session, nodes):
    kill = session.draw.chance(0.6)
    session.note(f"{'killing' if kill else 'stopping'} nodes {[node.number for node in nodes]}")
    session.bed.stop(nodes, kill)
    session.counts["restarts"] += len(nodes)


def start(session, nodes):
    session.note(f"starting nodes {[node.number for node in nodes]}")
    session.bed.start(nodes)


def inspect_stopped(session, node):
    """Verifies a stopped node's directory, and sometimes compacts it."""
    session.bed.must_run("annald", "verify", node.data)
    done = session.bed.run("annald", "restore", node.data, "--join", "--dry-run", "--node-id", "999")
    require(done.returncode == 0 or b"empty or catching up" in done.stderr, f"its copy is rejected: {done.stderr}")
    if session.draw.chance(0.5):
        session.note(f"node {node.number}: compacting")
        session.bed.must_run("annald", "compact", node.data)
        session.bed.must_run("annald", "verify", node.data)
        session.counts["compactions"] += 1


def restart(session):
    node = session.any_node()
    stop(session, [node])
    random_writes(session, 9)
    inspect_stopped(session, node)
    start(session, [node])


def interrupted_scrub(session):
    """Kills a node at some point between an erasure and the end of its scrub."""
    session.write(*session.draw.erase_stream(new_stream(session)))
    session.await_scrub(seconds=session.random.uniform(0.1, 4))
    node = session.any_node()
    stop(session, [node])
    inspect_stopped(session, node)
    start(session, [node])
    session.await_scrub()


def crash(session):
    """Kills the leader or all nodes, and erases what was just written as soon as there is a new leader."""
    bulk = fill(session, session.random.choice((1, 8192)))
    name = new_stream(session)
    nodes = list(session.bed.up) if session.draw.chance(0.6) else [session.bed.leader()]
    session.note(f"killing nodes {[node.number for node in nodes]}")
    session.bed.stop(nodes, kill=True)
    session.counts["restarts"] += len(nodes)
    start(session, nodes)
    session.write(*session.draw.erase_stream(name))
    end(session, bulk)


def kill_in_flight(session):
    """Kills the leader during a write, so that the outcome is unknown to the follower that forwarded it."""
    bed, draw = session.bed, session.draw
    for _ in range(3):
        session.tick()
        leader, delay_s = bed.leader(), session.random.uniform(0, 0.003)
        process = pidfd_open(leader.pid())
        bed.up.remove(leader)

        def kill(process=process, delay_s=delay_s):
            time.sleep(delay_s)
            pidfd_send_signal(process, signal.SIGKILL)

        session.note(f"killing node {leader.number} during the next write")
        session.write(*(draw.erase() if draw.chance(0.3) else draw.any_write()), fault=kill)
        select.select([process], [], [])  # its ports are free only when its last thread has exited
        os.close(process)
        session.counts["restarts"] += 1
        start(session, [leader])


def transfer(session):
    node = session.any_node()
    session.note(f"transferring leadership to node {node.number}")
    session.bed.begin(node, "cluster_transfer", {"id": node.number})()


def catch_up(session, node, **subscription):
    """Starts a node that has to catch up from its peers, with a subscriber that is connected before it does."""
    overflow_raft_log(session)
    peers, catch_ups = list(session.bed.up), node.log_text().count("to=pulling")
    session.bed.cluster.run("pause", *(str(peer.number) for peer in peers))
    try:
        start(session, [node])
        session.subscribe(node, 200, **subscription or {"query": "all", "after": 0})
    finally:
        session.bed.cluster.run("resume", *(str(peer.number) for peer in peers))
    if not subscription:
        random_writes(session, 6)
    session.bed.result(node, "digest", **session.at_head())
    session.counts["catch-ups"] += node.log_text().count("to=pulling") > catch_ups


def absence(session):
    """Keeps a node away while the others change, collect and erase data."""
    node = session.any_node()
    stop(session, [node])
    random_writes(session)
    if session.draw.chance(0.7):
        jump_clock(session)
        collect_garbage(session, session.bed.up)
    random_writes(session, 9)
    catch_up(session, node)


def replace(session):
    """Replaces a member with a new node, which is empty or starts from a backup."""
    bed, old, number = session.bed, session.any_node(), max(session.bed.cluster.nodes) + 1
    if number > NODES_MAX:
        return
    session.note(f"replacing node {old.number} with node {number}")
    new = bed.cluster.add(number)
    own_backups = [backup for backup in session.backups if backup.cluster == bed.cluster.folder]
    if own_backups and session.draw.chance(0.5):
        backup = session.random.choice(own_backups)
        session.note(f"node {number} starts from {backup.path}")
        new.kill()
        new.wipe()
        bed.must_run("annald", "restore", backup.path, "--join", "--data", new.data, "--config", new.conf)
        new.restart()
    bed.add(new)
    bed.remove(old)
    session.tick()
    with session.checking(old, "backup", "of a removed node"):
        path = restores.new_path(session, "removed")
        done = bed.run("annal", "backup", path, "--url", f"annal://{old.address}", "--timeout", "500", "-o", "json")
        is_stale = done.returncode == 0 and json.loads(done.stdout)["position"] < session.state.head
        require(not is_stale, f"it is stale: {done.stdout}")
    old.stop()
    session.counts["replacements"] += 1


# ---- scenarios ----


def retire(session, name):
    """Makes some or all events of a stream unreadable, in one of the ways that applications do."""
    draw, version = session.draw, session.state.stream(name).version
    session.write("snapshot_put", {**draw.snapshot_put(name)[1], "version": version - 1})
    method, more = session.random.choice(
        (
            ("stream_truncate", {"before": version}),
            ("stream_truncate", {"before": version}),
            ("retention_put", {"max_count": 1}),
            ("stream_delete", {}),
            ("stream_tombstone", {}),
        )
    )
    session.write(method, {"stream": name, "id": draw.new_id(), **more})


def late_erasure(session):
    """Erases streams whose events only some nodes, and an old backup, still have."""
    names = [new_stream(session), new_stream(session)]
    backup = restores.back_up(session)
    for name in names:
        retire(session, name)
    before = removed_records(session)
    jump_clock(session, 5)
    collect_garbage(session, [session.bed.leader()], 6, before)
    session.write(*session.draw.erase_stream(names[0]))
    session.compare(session.draw.stream_reads(names[0]))
    first = session.state.stream(names[1]).events[0]
    forms = [{"ids": [first.id]}, {"positions": [first.position]}, {"stream": names[1], "versions": [1, 2]}]
    forms += [{"query": [{"tags": [tag]}], "until": session.state.head} for tag in first.tags if ":" in tag]
    session.write("erase", {**session.random.choice(forms), "id": session.draw.new_id()})
    session.compare(session.draw.stream_reads(names[1]))
    session.await_scrub()
    restores.restore(session, backup, restores.export_erasures(session))


def unverified_restore(session):
    """Erases by prefix once a snapshot has been collected, and restores a backup that has it without its events."""
    name, draw = new_stream(session), session.draw
    first, version = session.state.stream(name).events[0], session.state.stream(name).version

    def collect():
        before = removed_records(session)
        jump_clock(session, 5)
        collect_garbage(session, session.bed.up, 2, before)

    session.write("snapshot_put", {**draw.snapshot_put(name)[1], "version": version})
    session.write("stream_truncate", {"stream": name, "id": draw.new_id(), "before": version})
    collect()
    backup = restores.back_up(session)
    end(session, name)
    collect()
    session.write("erase", {"query": [{"stream_prefix": name}], "until": first.position, "id": draw.new_id()})
    restores.restore(session, backup, restores.export_erasures(session))


def idle_collection(session):
    """Deletes a stream, and waits for every node to collect it although no client writes any more."""
    bed, name = session.bed, new_stream(session)
    retire(session, name)
    before, head = removed_records(session), session.state.head
    session.jump(5 * STEP_S)  # an expiry that follows advances the log's time by itself
    # To the leader, each hurry looks like a jump of its wall clock. The pause lets it read the other clocks again.
    for _ in bed.attempts("the idle nodes have collected garbage", 0.2):
        for node in bed.up:
            session.hurry(node, 61)
        page = bed.result(bed.leader(), "read_all", system=True, **{"from": session.state.head + 1})
        if page["head"] > head and all(total >= before[node] + 3 for node, total in removed_records(session).items()):
            break
    for record in page["events"]:
        require(record[STREAM] == "$clock", f"the cluster wrote a record that nobody asked for: {record}")
        session.state.next_position()
    session.tick()


def restore_twice(session):
    """Restores a backup with an older list of erasures, erases more, and restores it again with the new list."""
    name = new_stream(session)
    older_list = restores.export_erasures(session)
    session.write(*session.draw.erase_stream(new_stream(session)))
    backup = restores.back_up(session)
    random_writes(session, 9)
    restores.restore(session, backup, older_list, adopts=True)
    session.write(*session.draw.erase_stream(name))
    random_writes(session, 9)
    restores.restore(session, backup, restores.export_erasures(session))


def later_accounts(session):
    """Changes users and tokens before and after a backup, and restores it with the history of a newer one."""
    for _ in range(8):
        session.write(*session.draw.login_change())
    backup = restores.back_up(session)
    for _ in range(6):
        session.write(*session.draw.login_change())
    restores.restore(session, backup, restores.newer_backup(session))


def repeated_erasures(session):
    """Erases events by tag and then by stream, while the nodes are still removing the earlier erasures."""
    draw, names = session.draw, [new_stream(session) for _ in range(6)]
    first = len(session.state.erasures) + 1
    for name in names:
        event = {**draw.event(), "tags": [draw.new_tag()]}
        session.write("append", {"stream": name, "events": [event]})
        session.write("erase", {"query": [{"tags": event["tags"]}], "until": session.state.head, "id": draw.new_id()})
    for _ in session.bed.attempts(f"a node has removed erasure {first}", 0.001):
        status = session.bed.result(session.any_up(), "erasure_status", erasure=first, **session.at_head())
        if any(node["removed"] for node in status["erasures"][0]["nodes"]):
            break
    for name in reversed(names):
        session.write(*draw.erase_stream(name))
    session.await_scrub()


def busy_reads(session):
    """Runs a burst while each read takes long enough to overlap with several appends."""
    bulk = fill(session, 30000, tags=(["even"], ["odd"]))
    burst(session, 1500, [{"tags": ["even", "odd"]}])
    end(session, bulk)


def long_catch_up(session):
    """Lets a node catch up over many records, with events before and after them that its peers have removed."""
    node = session.any_node()
    session.bed.result(node, "digest", **session.at_head())
    stop(session, [node])
    names = [new_stream(session)]
    after = session.state.head
    bulk = fill(session, CONDITION_SCAN_MAX + 1)
    names.append(new_stream(session))
    for name in names:
        end(session, name)
    before = removed_records(session)
    session.jump(2 * STEP_S)
    collect_garbage(session, session.bed.up, 6, before)
    catch_up(session, node, query=[{"categories": ["Customer"]}], after=0)
    session.compare_subscriptions()
    for offset in (0, 1):  # one event more than a condition may scan, then exactly the limit
        condition = {"fail_if": [{"stream_prefix": "Nothing"}], "after": after + offset}
        session.write("append", {"stream": bulk, "events": [session.draw.event()], "condition": condition})
    session.compare([("digest", {})])
    end(session, bulk)


def catch_up_under_erasures(session):
    """Erases one event after the other until a node that was away has caught up."""
    node = session.any_node()
    stop(session, [node])
    bulk = fill(session, 100000)
    positions = [event.position for event in session.state.stream(bulk).events]
    session.write("erase", {"positions": positions[::2000], "id": session.draw.new_id()})
    overflow_raft_log(session)
    peer = session.any_up()
    start(session, [node])
    for _ in session.bed.attempts(f"node {node.number} has caught up"):
        if session.bed.result(node, "ping")["head"] >= positions[-1]:
            break
        session.write("erase", {"positions": [session.random.choice(positions)], "id": session.draw.new_id()}, peer)
    end(session, bulk)


def slow_collector(session):
    """Erases a stream that the leader has collected, while another node still has much garbage before it."""
    bulk, name = fill(session, 100000), new_stream(session)
    node = session.any_node()
    session.bed.result(node, "digest", **session.at_head())
    session.bed.stop([node], kill=False)
    for one in (bulk, name):
        end(session, one)
    before = removed_records(session)
    jump_clock(session, 2)
    collect_garbage(session, session.bed.up, 100003, before)
    start(session, [node])
    session.write(*session.draw.erase_stream(name))
    session.await_scrub()


WEIGHTS = {
    random_writes: 14, jump_clock: 5, collect_garbage: 4, scrub: 2, restart: 3, crash: 1.5, transfer: 1, absence: 3,
    replace: 1.5, burst: 1, restores.back_up: 2, restores.restore: 2, late_erasure: 1.5, repeated_erasures: 0.5,
    interrupted_scrub: 1, kill_in_flight: 2, restore_twice: 0.5, idle_collection: 0.5, later_accounts: 0.5,
}  # fmt: skip
# These write tens of thousands of events.
HEAVY_WEIGHTS = {busy_reads: 0.3, long_catch_up: 0.3, catch_up_under_erasures: 0.2, slow_collector: 0.3}
STEPS = {step.__name__: step for step in (*WEIGHTS, *HEAVY_WEIGHTS, unverified_restore)}


def finish(session):
    """Waits for the last scrub, stops the nodes, and checks their directories."""
    session.await_scrub()
    session.compare_all()
    nodes = list(session.bed.up)
    session.bed.stop(nodes, kill=False)
    for node in nodes:
        session.bed.must_run("annald", "verify", node.data)
        session.search(node, node.data, len(session.state.erasures), is_complete=True)
