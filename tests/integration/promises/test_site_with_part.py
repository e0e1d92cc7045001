"""Random commands on a site with a part, beside sites with each database."""

from __future__ import annotations

from tests.integration.promises import seeds


class PromiseTests(seeds.SeedCase):
    def test_promises_are_kept(self) -> None:
        self.assert_promises_kept(seeds.PARTS)
