"""The controller's checks of an app's files."""

from __future__ import annotations

from pathlib import Path

from twisted.trial.unittest import SynchronousTestCase

from ood.control.settings.checks import check_index_page
from ood.errors import InvalidError
from ood.model.document import App


class IndexTests(SynchronousTestCase):
    """A new release of a static site."""

    def site(self, *names: str) -> App:
        directory = Path(self.mktemp()).absolute()
        directory.mkdir(parents=True)
        for name in names:
            (directory / name).write_text("")
        return App(type="static", cwd=str(directory), port=3001)

    def test_release_without_an_index_cannot_replace_one_that_has_it(self) -> None:
        before = self.site("index.html")
        for names in ((), ("about.html", "style.css")):
            error = self.assertRaises(InvalidError, check_index_page, before, self.site(*names))
            self.assertIn("there is no index.html in the new release", error.message)
            self.assertIn(", ".join(names), error.message)

    def test_index_in_capitals_counts_and_none_is_needed_at_first(self) -> None:
        """index.HTM counts as an index, and a site that never had one needs none."""
        check_index_page(self.site("index.html"), self.site("index.HTM"))
        check_index_page(self.site("data.json"), self.site("data.json"))
