"""Runs `annal tag add` beside appends, conditions, reads, erasures, deletions and backups, while leaders are killed.

Every response, member and restore is compared with tag_model.py. long_tagging.py has larger runs with fresh seeds.
"""

import json
import re
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import tag_model
from annal_rpc import DATA, ID, POSITION, STREAM, RpcError
from stored import contents
from tag_case import SHORT_LOG, TagCase, ask, by, pad, read
from tag_traffic import Traffic, rules_of


class RandomCase(TagCase):
    nodes = 3
    settings = SHORT_LOG

    def check(self, seed, runs, events_per_stream, is_long, first_masked_run=1):
        traffic = self.traffic = Traffic(list(self.cluster.nodes.values()), seed)
        self.backups, self.finished, self.is_long = [], [], is_long
        self.including_masked = [rules_of(run) for run in range(first_masked_run, runs, 2)]
        for stream in ["S-0", "D-0", "S-1", "D-1", "Old-1", "S-2", "D-2", "S-3"]:
            traffic.append(stream, events_per_stream)
        traffic.mask(events_per_stream)
        traffic.change_life("stream_tombstone", "Old-1")
        traffic.flip()
        follower, first = self.follow(), traffic.head()
        self.skip(0, 7200)  # the tombstoned events become garbage
        self.tag_beside_traffic(runs)
        for stream in [stream for stream, is_live in traffic.is_live.items() if not is_live]:
            traffic.flip(stream)
        end, log = traffic.head(), read(self.node, system=True)
        self.model = tag_model.Model(traffic.sent, traffic.lives, log, self.including_masked)
        self.assertFalse([record for record in log if record[STREAM] == "$taggings" and b"Zq" in record[DATA]])
        self.check_conditions({record[ID]: record[POSITION] for record in log})
        self.check_reads()
        self.check_finished_runs()
        self.wait_backed_up(follower)
        follower.stop()
        if is_long:
            for number, source in enumerate([None, self.path("copy"), follower.directory, *self.backups[-1:]], 4):
                self.join(number, source)
        for node in self.cluster.nodes.values():
            self.compare(node, end, end)
        if is_long:
            self.check_scrub(sum(record[STREAM] == "$erasures" for record in log), end)
        self.cluster.stop()
        for node in self.cluster.nodes.values():
            self.stop_and_verify(node)
        self.check_restore(end, follower.directory)
        self.check_restore(end, follower.directory, "--until", str(traffic.random.randint(first, end)))
        for backup in self.backups:
            self.check_restore(None, backup)

    # ---- the run ----

    def tag_beside_traffic(self, runs):
        traffic, done = self.traffic, threading.Event()
        pauses = {traffic.write: 0.15, traffic.probe: 0.03, traffic.look: 0.15, traffic.erase: 0.2, traffic.flip: 2}

        def repeat(step, pause):
            while not done.wait(traffic.random.uniform(0.3, 1.7) * pause):
                step()

        with ThreadPoolExecutor(8) as pool:
            clients = [pool.submit(repeat, *pair) for pair in {**pauses, self.back_up: 8}.items()]
            try:
                for traffic.run in range(runs):
                    before, killer = traffic.head(), pool.submit(self.kill_leaders)
                    options = ["--yes", "--allow-missed", "--timeout", "120s", "--batch", 200 if self.is_long else 60]
                    options += ["--include-masked", "--allow-placeholders"] * (
                        rules_of(traffic.run) in self.including_masked
                    )
                    self.assert_exit(self.tag(rules_of(traffic.run), *options), 0)
                    self.finished.append((rules_of(traffic.run), before, traffic.head()))
                    killer.result()
            finally:
                done.set()
        for client in clients:
            client.result()

    def wait_for_batches(self, count):
        """Gives up after a few seconds, because the run may be over."""
        wanted, deadline = self.batches() + count, time.monotonic() + 5
        while self.batches() < wanted and time.monotonic() < deadline:
            time.sleep(0.03)

    def batches(self):
        try:
            return self.traffic.call("stream_info", stream="$taggings")["version"]
        except RpcError as error:
            self.assertEqual(error.code, "STREAM_NOT_FOUND")
            return 0

    def kill_leaders(self):
        for must_catch_up in [self.traffic.run < 2, False] if self.is_long else [False]:
            self.wait_for_batches(self.traffic.random.randint(1, 2))
            victim = self.cluster.leader()
            victim.kill()
            if must_catch_up:
                self.copy(victim)
                self.wait_for_batches(2)
                pad(self.traffic.any_node, 40)
                time.sleep(3)  # for a flush, after which the others cut their logs
                pad(self.traffic.any_node, 20)
            victim.restart()
            ask(victim, "count", consistency="linearizable")

    def back_up(self):
        # A backup fails if its node is killed.
        if self.is_long and len(self.backups) < 2 and (result := self.annal("backup", "-")).code == 0:
            self.backups.append(self.file(result.raw, "full.annal"))

    # ---- the checks ----

    def check_conditions(self, places):
        self.assertTrue(self.traffic.probes)
        for probe, tag, after, before, later in self.traffic.probes:
            self.assertTrue(later or probe in places, "an acknowledged append is lost")
            # A rejected retry does not prove that the first attempt failed, so the log decides.
            heads = [places[probe] - 1] if probe in places else range(before, later + 1)
            conflicts = any(match > after for at in heads for match in self.model.matches(tag, at, at, at))
            self.assertEqual(conflicts, probe not in places, f"a condition on {tag} at {heads}")

    def check_reads(self):
        matches = self.model.matches
        for tag, count, at, got, later in self.traffic.reads:
            self.assertEqual(got, sorted(set(got)))
            self.assertLessEqual(set(matches(tag, at, at, later)), set(got), f"{tag} at {at}")
            self.assertLessEqual(set(got), set(matches(tag, at, later, at)), f"{tag} at {at}")
            at = count["head"]
            self.assertLessEqual(len(matches(tag, at, at, later)), count["count"], f"{tag} at {at}")
            self.assertLessEqual(count["count"], len(matches(tag, at, later, at)), f"{tag} at {at}")

    def check_finished_runs(self):
        for rules, before, later in self.finished:
            for position in self.traffic.sent:
                since = self.model.since[position]
                # Each erasure during the run may come before or after the event's batch.
                erasures = [at for at, _ in self.model.erasures[position] if before < at <= later]
                views = [self.model.taggable(rules, position, at) for at in (before, *erasures)]
                if position > before or None in views or len(since) == tag_model.TAGS_MAX:
                    continue
                for tag in set.intersection(*({*tag_model.derive_all(rules, view)} for view in views)):
                    self.assertLessEqual(since.get(tag, later + 1), later, f"the run left out position {position}")

    def compare(self, node, at, erased):
        model, draw = self.model, self.traffic.random
        got = {event[POSITION]: event[ID:] for event in read(node, query=[{"types": ["A", "B"]}])}
        for position in sorted({*got, *model.sent}):
            self.assertEqual(got.get(position), model.event(position, at, erased), f"{node.data}: {position} at {at}")
        tags = sorted(model.index, key=lambda tag: -len(model.index[tag]))
        for tag in tags[:8] + draw.sample(tags, 20):
            wanted, direction = model.matches(tag, at, at, erased), draw.choice(["forward", "backward"])
            found = [event[POSITION] for event in read(node, query=by(tag), direction=direction)]
            self.assertEqual(found, sorted(wanted, reverse=direction == "backward"), f"{node.data}: {tag}")
            self.assertEqual(ask(node, "count", query=by(tag))["count"], len(wanted), f"{node.data}: {tag}")

    def check_scrub(self, erasures, end):
        self.wait_scrubbed(erasures)
        gone = {
            json.loads(event["data"])["u"].encode()
            for position, event in self.traffic.sent.items()
            if all(self.model.has_lost(position, field, end) for field in (tag_model.DATA, tag_model.TAGS))
        }
        self.cluster.stop()
        for node in self.cluster.nodes.values():
            found = {value for _, part in contents(node.data) for value in re.findall(rb"Zq[0-9a-f]{12}", part)}
            self.assertTrue(found and gone)
            self.assertFalse(found & gone, f"node {node.number} keeps erased values")

    def check_restore(self, erased, *arguments):
        node, at = self.restored(*arguments)
        self.compare(node, at, erased or at)
        self.stop_and_verify(node)


class RandomTest(RandomCase):
    def test_one_run_with_a_failover(self):
        self.check(seed=1, runs=1, events_per_stream=60, is_long=False)

    def test_one_run_that_includes_masked_events(self):
        self.check(seed=2, runs=1, events_per_stream=60, is_long=False, first_masked_run=0)
