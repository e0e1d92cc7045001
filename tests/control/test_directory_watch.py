"""A served directory is read again while its site runs."""

from __future__ import annotations

from pathlib import Path

from twisted.internet.defer import maybeDeferred
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from ood.control.deploying.withheld import PAUSE_SECONDS, DirectoryWatch
from ood.control.machines import Machines
from ood.model.document import App
from ood.model.http.private_files import Withheld
from ood.store.config_file import FileStore
from ood.testing.releases import MemoryReleases
from tests.support.control import make_dependencies

STAFF = {"/staff": "staff/.htaccess"}


class DirectoryWatchTests(SynchronousTestCase):
    def closed_later(self, before: dict[str, str] | None, in_files: dict[str, str]) -> object:
        home, clock = Path(self.mktemp()), Clock()
        site = App(type="static", cwd="/srv/club", port=3001, running=True, closed_paths=before)
        home.mkdir()
        store, releases = FileStore(home, maybeDeferred), MemoryReleases(home)
        self.successResultOf(store.update(lambda document: document.with_app("club", site)))
        releases.in_files = Withheld(in_files)
        deps = make_dependencies(home, store, clock=clock, releases=releases)
        watch = DirectoryWatch(deps, Machines(deps))
        watch.startService()
        clock.advance(PAUSE_SECONDS)
        self.successResultOf(watch.stopService())
        return store.document.app("club").closed_paths

    def test_new_restriction_closes_its_path(self) -> None:
        self.assertEqual(self.closed_later({}, STAFF), STAFF)

    def test_missing_file_opens_nothing(self) -> None:
        self.assertEqual(self.closed_later(STAFF, {}), STAFF)

    def test_site_of_an_earlier_ood_is_left_to_its_administrator(self) -> None:
        self.assertIsNone(self.closed_later(None, STAFF))
