"""A site with MongoDB: a backup and its test, a dump, and loads with and without a kill."""

from __future__ import annotations

from tests.integration.promises import seeds


class PromiseTests(seeds.SeedCase):
    def test_promises_are_kept(self) -> None:
        self.assert_promises_kept(seeds.MONGODB, seeds.MONGODB_STEPS)
