"""Upgrades as test_upgrade.py has them, but longer: nodes are killed instead of stopped, in an
order by chance, and come back with the other version. ANNAL_COMPAT_SECONDS says how long (120)."""

from __future__ import annotations

import os
import random
import time
import unittest

from upgrade import Upgrade

# Removed from the environment, because annald warns about ANNAL_ variables that it does not know.
SECONDS = float(os.environ.pop("ANNAL_COMPAT_SECONDS", "120"))


class LongUpgradeTest(unittest.TestCase):
    def test_killed_nodes_come_back_with_another_version(self) -> None:
        seed = random.SystemRandom().getrandbits(32)
        print(f"    seed {seed}", flush=True)
        chance = random.Random(seed)
        with Upgrade(seed) as upgrade:
            deadline = time.monotonic() + SECONDS
            while time.monotonic() < deadline:
                self.one_step(upgrade, chance)
            for number in upgrade.cluster.nodes:
                upgrade.replace(number, "new", kill=True)
            upgrade.wait_for_new_level()
            upgrade.wait_for_churn()

    def one_step(self, upgrade: Upgrade, chance: random.Random) -> None:
        """One node of the release stays at least: with none, there may be no way back."""
        number = chance.choice(list(upgrade.versions))
        others = [version for other, version in upgrade.versions.items() if other != number]
        version = chance.choice(["old", "new"]) if "old" in others else "old"
        upgrade.replace(number, version, kill=chance.random() < 0.7)
        upgrade.lead(chance.choice(list(upgrade.versions)))
