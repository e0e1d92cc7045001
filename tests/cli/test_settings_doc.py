"""docs/reference/settings.md matches the schema's tables."""

from __future__ import annotations

from pathlib import Path

from twisted.trial.unittest import SynchronousTestCase

from ood.cli.manual.settings_page import page

PAGE = Path(__file__).parents[2] / "docs/reference/settings.md"


class PageTests(SynchronousTestCase):
    def test_up_to_date(self) -> None:
        self.assertEqual(PAGE.read_text(), page())
