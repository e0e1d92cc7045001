"""Random commands on a static site and one that runs in its own directory."""

from __future__ import annotations

from tests.integration.promises import seeds


class PromiseTests(seeds.SeedCase):
    def test_promises_are_kept(self) -> None:
        self.assert_promises_kept(seeds.DIRECTORIES)
