"""Random commands between SSH logins, uploads and mail logins."""

from __future__ import annotations

from tests.integration.promises import seeds


class PromiseTests(seeds.SeedCase):
    def test_promises_are_kept(self) -> None:
        self.assert_promises_kept(seeds.ACCESS)
