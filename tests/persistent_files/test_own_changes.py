"""An app finds its files as it left them: plain files, with all its changes."""

from __future__ import annotations

import os
import shutil
import sqlite3
from contextlib import closing
from itertools import count, product
from pathlib import Path

from msgspec.structs import replace
from twisted.internet import reactor
from twisted.internet.defer import maybeDeferred
from twisted.internet.task import Clock

from ood.persistent_files import parking
from ood.system import usertree
from ood.system.usertree import UserTree
from tests.persistent_files.test_handover import HandoverCase, put, save
from tests.support.app_data import make_app_data

PAGES = HOME, SAMPLE, HELP = "pages/home.md", "pages/sample.md", "pages/help/index.md"


class WikiCase(HandoverCase):
    """Each release ships the same pages, and nothing is written during its build."""

    year = 2200

    def build(self, *files: str) -> int:
        number = super().build(*files)
        for page in {*PAGES} - {*files}:
            put(self.path(number), page, text="committed")
            os.utime(self.path(number) / page, (number, number))
        return number

    def assert_plain(self, *releases: Path) -> None:
        paths = (path for release in releases for path in release.rglob("*"))
        self.assertEqual([path for path in paths if path.is_symlink()], [])


class MergeTests(WikiCase):
    def test_edit_deletion_and_rename_survive_updates_and_rollbacks(self) -> None:
        self.update()
        release = self.update()
        put(release, HOME)
        (release / SAMPLE).unlink()
        (release / "pages/help").rename(release / "pages/manual")
        for number in (self.build(), 2, 1, 3, self.build()):
            self.switch(number, self.assert_plain)
            self.assert_has(HOME)
            self.assert_has("pages/manual/index.md", text="committed")
            self.assert_lacks(SAMPLE, "pages/help")
            self.assertEqual(self.notes, "")

    def test_commit_reaches_pages_whose_content_the_app_has_not_changed(self) -> None:
        save(self.update() / HOME, "committed")
        self.update(HOME, SAMPLE)
        self.assert_has(HOME, SAMPLE, text="version 2")
        self.assertEqual(self.notes, "")

    def test_conflict_is_reported_and_both_versions_are_kept(self) -> None:
        put(self.update(), HOME)
        self.update(HOME)
        self.assert_has(HOME)
        self.assertIn(f"the committed {HOME} isn't in use", self.notes)
        (self.data / ".committed" / HOME).rename(self.current / HOME)
        self.assert_has(HOME, text="version 2")
        self.update(HOME)
        self.assert_has(HOME, text="version 3")

    def test_conflict_during_the_switch_is_reported(self) -> None:
        self.update()
        self.update(HOME, workers=lambda old, _: put(old, HOME))
        self.assert_has(HOME)
        self.assert_set_aside({HOME: "version 2"})

    def test_deleted_page_returns_when_a_commit_changes_it(self) -> None:
        (self.update() / SAMPLE).unlink()
        self.update()
        self.update(SAMPLE)
        self.assert_has(SAMPLE, text="version 3")
        self.assertRegex(self.notes, f"^the app deleted.*: {SAMPLE}$")

    def test_edited_page_stays_when_a_commit_deletes_it(self) -> None:
        put(self.update("pages/old.md"), "pages/old.md")
        self.update()
        self.assert_has("pages/old.md")
        self.assertRegex(self.notes, "^a commit deleted.*: pages/old.md$")

    def test_code_and_files_that_backups_lack_return(self) -> None:
        self.app = replace(self.app, backup_exclude=("videos",))
        shipped = ("server.js", "dist/logo.png", "videos/intro.mp4")
        release = self.update(*shipped)
        for path in shipped:
            (release / path).unlink()
        self.update(*shipped)
        self.assert_has(*shipped, text="version 2")
        self.assertEqual(self.notes, "")

    def test_rollback_does_not_bring_back_an_edit_that_was_undone(self) -> None:
        put(self.update(), HOME)
        save(self.update() / HOME, "committed")
        self.switch(1)
        self.assert_has(HOME, text="committed")


class PlainFileTests(WikiCase):
    def test_workers_of_both_releases_see_plain_files_whether_shared_or_not(self) -> None:
        paths = ("pages/new.md", "pages/team/a.md", "uploads/yarn.lock", "uploads/a.png", "db.json")
        put(self.update(), *paths)
        (self.current / "uploads").chmod(0o755)
        for shared in ((), ("pages",), ()):
            self.app = replace(self.app, shared=shared)
            for number in (self.build(), self.count - 1, self.count):
                self.switch(number, self.assert_plain)
                self.assert_has(*paths)
                self.assert_has(*PAGES, text="committed")
                self.assertEqual((self.current / "uploads").stat().st_mode & 0o777, 0o755)
                self.assertEqual((self.data / "uploads/a.png").stat().st_nlink, 1)
        self.assert_set_aside({})

    def test_links_of_an_earlier_version_are_gone_before_new_workers_start(self) -> None:
        self.app = replace(self.app, env={"A": "{data}/pages", "B": "{data}/uploads"})
        put(self.update(), "pages/new.md", "uploads/a.png")
        self.update()
        for path in ("pages/new.md", "uploads"):  # settings name them, so they stay as it left them
            self.assertEqual((self.current / path).resolve(), self.data / path)
        self.app = replace(self.app, env={})
        for number in (self.build(), 1):
            self.switch(number, self.assert_plain)
            self.assert_has("pages/new.md", "uploads/a.png")

    def test_open_database_works_by_both_paths_while_its_directory_moves(self) -> None:
        connections = []

        def connect(*releases: Path) -> None:
            connections.append(sqlite3.connect(releases[-1] / "var/shop", isolation_level=None))
            self.addCleanup(connections[-1].close)
            connections[-1].executescript(
                "pragma journal_mode=wal; create table if not exists t(x)"
            )
            for connection in connections[-2:]:
                connection.execute("insert into t values (1)")

        (self.update() / "var").mkdir()
        connect(self.current)
        for fails in (False, True, False):
            self.assert_plain(self.update(workers=connect, fails=fails))
        with closing(sqlite3.connect(self.current / "var/shop")) as database:
            self.assertEqual(database.execute("select count(*) from t").fetchone(), (7,))


class ParkingTests(WikiCase):
    year = 2020

    def setUp(self) -> None:
        super().setUp()
        put(self.update(), "uploads/a.png")

    def test_directory_that_the_app_deleted_stays_deleted(self) -> None:
        shutil.rmtree(self.update() / "uploads")
        for number in (self.build(), 1):
            self.switch(number)
            self.assert_lacks("uploads")

    def test_directory_stays_parked_while_a_snapshot_reads_it(self) -> None:
        self.keeper = make_app_data(reactor, clock := Clock(), self.apps, maybeDeferred)
        with parking.lock_parked_files(self.apps / "shop"):
            self.assertTrue((self.update() / "uploads").is_symlink())
        clock.advance(60)
        self.assert_plain(self.current)

    def test_static_release_in_between_leaves_the_files_to_the_next_program(self) -> None:
        self.update()
        before = self.app
        self.app = replace(before, type="static", release=self.path(self.build()).name)
        self.successResultOf(self.keeper.gather("shop", self.app, before))
        self.remove(2)
        self.app = replace(self.app, type=before.type)
        self.update()
        self.assert_has("uploads/a.png")

    def test_crash_in_a_move_leaves_both_paths_working_and_is_repaired(self) -> None:
        exchange = usertree.exchange

        def crash(*arguments: object) -> bool:
            if next(calls) < moment:
                return exchange(*arguments)
            if is_swapped:
                exchange(*arguments)
            patches.extend(
                self.patch(UserTree, name, lambda *_: None) for name in ("finish_move", "remove")
            )
            raise RuntimeError

        for moment, is_swapped in product(range(2, 5), (False, True)):  # noqa: B007
            self.update()
            calls = count()
            patches = [self.patch(usertree, "exchange", crash)]
            self.assertRaises(self.failureException, self.update)
            for patch in patches:
                patch.restore()
            self.assertTrue((self.data / "uploads/a.png").samefile(self.current / "uploads/a.png"))
            self.successResultOf(self.keeper.gather("shop", self.app))
            self.assert_plain(self.current)
            self.update()
            self.assert_has("uploads/a.png")
