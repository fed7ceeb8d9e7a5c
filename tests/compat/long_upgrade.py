"""Upgrades as test_upgrade.py has them, but longer: nodes are killed instead of stopped, in an
order by chance, and come back with the other version. ANNAL_COMPAT_SECONDS says how long (120)."""

from __future__ import annotations

import os
import random
import time
import unittest

from nodes import program
from release import Release, all_releases
from release_build import build_of
from upgrade import Upgrade

# Removed from the environment, because annald warns about ANNAL_ variables that it does not know.
SECONDS = float(os.environ.pop("ANNAL_COMPAT_SECONDS", "120"))


class LongUpgradeTest(unittest.TestCase):
    def test_killed_nodes_come_back_with_another_version(self) -> None:
        for release in all_releases():
            with self.subTest(release.name):
                self.check_upgrades(release, random.SystemRandom().getrandbits(32))

    def check_upgrades(self, release: Release, seed: int) -> None:
        print(f"    {release.name}: seed {seed}", flush=True)
        new = os.path.dirname(program("annald"))
        upgrade = Upgrade(release, build_of(release), new, seed)
        chance, wrong = random.Random(seed), ["it did not come to its end"]
        try:
            # After a kill, 0.2 rejects the tokens that had not reached its database. A clean stop writes them.
            for number in upgrade.cluster.nodes if release.name == "cc85f2b" else ():
                upgrade.replace(number, "old")
            deadline = time.monotonic() + SECONDS
            while time.monotonic() < deadline:
                self.one_step(upgrade, chance)
            for number in upgrade.cluster.nodes:
                upgrade.replace(number, "new", kill=True)
            upgrade.wait_for_new_level()
            upgrade.wait_for_churn()
            wrong = upgrade.end()
            print(f"    {release.name}: {upgrade.report()}", flush=True)
        finally:
            upgrade.close(failed=bool(wrong))
        if wrong:
            self.fail(upgrade.verdict(wrong))

    def one_step(self, upgrade: Upgrade, chance: random.Random) -> None:
        """One node of the release stays at least: with none, there may be no way back."""
        number = chance.choice(list(upgrade.versions))
        others = [version for other, version in upgrade.versions.items() if other != number]
        version = chance.choice(["old", "new"]) if "old" in others else "old"
        upgrade.replace(number, version, kill=chance.random() < 0.7)
        upgrade.lead(chance.choice(list(upgrade.versions)))
