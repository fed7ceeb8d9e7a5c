"""Masks during an upgrade from the last two releases that lack them."""

from __future__ import annotations

import test_masks


class MaskUpgradeTest(test_masks.MaskTest):
    def test_a_mask_waits_for_the_upgrade_from_0_5(self) -> None:
        self.upgrade_and_mask("cc4166f")

    def test_a_mask_waits_for_the_upgrade_from_0_6(self) -> None:
        self.upgrade_and_mask("c9de892")
