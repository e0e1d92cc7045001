"""Random commands on a site with a large BLOB, and one that becomes a release."""

from __future__ import annotations

from tests.integration.promises import seeds


class PromiseTests(seeds.SeedCase):
    def test_promises_are_kept(self) -> None:
        self.assert_promises_kept(seeds.MARIADB)
