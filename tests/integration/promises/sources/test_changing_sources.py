"""Random changes of an app's source, between applies, updates and rollbacks."""

from __future__ import annotations

from tests.integration.promises import seeds
from tests.integration.promises.sources.playing import BETWEEN, SOURCES, SourcePlayer

ADDED = 14176
IMPORTED, IMPORTED_STEPS = 7, 19
"""Applies an export from before the first release, and a file whose archive has no release left."""
HAZARDOUS, HAZARDOUS_STEPS = 6, 14


class PromiseTests(seeds.SeedCase):
    player = SourcePlayer

    def test_promises_are_kept_for_an_app_added_in_its_directory(self) -> None:
        self.assert_promises_kept(ADDED)

    def test_promises_are_kept_for_an_imported_app(self) -> None:
        self.assert_promises_kept(IMPORTED, IMPORTED_STEPS)

    def test_script_loses_no_rule_and_no_write(self) -> None:
        self.assert_promises_kept(HAZARDOUS, HAZARDOUS_STEPS)

    def test_fixed_seed_has_every_action(self) -> None:
        steps = self.player.plan(ADDED).steps[: seeds.STEPS]
        self.assertEqual({step.moves[0].action for step in steps}, {*SOURCES, *BETWEEN})
