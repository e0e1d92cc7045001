"""Replaced data is set aside, and becomes the undo snapshot once the app runs again."""

from __future__ import annotations

import errno
import shutil
import sqlite3
from contextlib import closing
from pathlib import Path

from msgspec.structs import replace
from twisted.internet.defer import Deferred

from ood.errors import ConflictError, UnavailableError
from ood.model.data.persistent_files import STAGING
from ood.model.data.snapshots import ReplacementResult
from ood.model.document import Document
from ood.model.logins import Login
from ood.snapshots.restoring.recovery import PENDING_SECONDS
from tests.snapshots.support import NEW, OLD, Machine
from tests.snapshots.test_app_archives import SiteDataCase


class RollbackCase(SiteDataCase):
    def setUp(self) -> None:
        super().setUp()
        self.data = self.machine.apps / "shop/data"

    def snapshot(self, *excluded: str) -> str:
        store, sites = self.machine.store, self.machine.sites
        app = replace(store.document.app("shop"), backup_exclude=excluded)
        store.update(lambda document: document.with_app("shop", app))
        return self.done(sites.take("shop", sites.occasion("the update"), whole=False)).name

    def roll_back(self, snapshot: str) -> ReplacementResult:
        return self.done(self.machine.sites.roll_back("shop", [("shop", snapshot)]))


class UndoSnapshotTests(RollbackCase):
    def setUp(self) -> None:
        super().setUp()
        self.sites, self.engine = self.machine.sites, self.machine.databases.engine("lines")
        self.old, self.earlier = self.machine.state(), self.snapshot()
        self.ruin()
        self.new = self.machine.state()

    def roll_back_on_a_full_disk(self) -> ReplacementResult:
        async def full(*_: object) -> None:
            raise OSError(errno.ENOSPC, "No space left on device")

        self.full = self.patch(self.engine, "dump", full)
        return self.roll_back(self.earlier)

    def test_app_runs_while_its_previous_data_is_saved(self) -> None:
        dump, dumped = self.engine.dump, Deferred()

        async def slow(login: Login, directory: Path) -> None:
            await dumped
            await dump(login, directory)

        self.patch(self.engine, "dump", slow)
        command = Deferred.fromCoroutine(self.sites.roll_back("shop", [("shop", self.earlier)]))
        self.assertEqual(self.machine.state(), {**self.old, "left": [STAGING, *self.old["left"]]})
        self.machine.write(self.data / "notes.txt", "after the switch")
        dumped.callback(None)
        self.assertEqual(self.roll_back(self.successResultOf(command).copy).gaps, ())
        self.assertEqual(self.machine.state(), self.new)

    def test_undo_has_the_last_writes_even_in_a_log_of_sqlite(self) -> None:
        source = self.top / "notes.db"

        def write_while_stopping(document: Document) -> None:
            if not document.app("shop").running and not source.exists():
                self.machine.write(self.data / "notes.txt", "last")
                with closing(sqlite3.connect(source, isolation_level=None)) as database:
                    database.execute("PRAGMA journal_mode = WAL")
                    database.execute("CREATE TABLE notes AS SELECT 'last' AS text")
                    for file in self.top.glob("notes.db*"):
                        self.machine.give(shutil.copy(file, self.data))

        self.machine.store.subscribe(write_while_stopping)
        self.roll_back(self.roll_back(self.earlier).copy)
        self.assertEqual(self.machine.state(), {**self.new, "notes": "last", "rows": ["last"]})

    def test_pending_snapshot_is_reported_and_protected_until_there_is_room(self) -> None:
        replaced = self.roll_back_on_a_full_disk()
        self.assertIn(f"{replaced.copy} is pending", replaced.notes[0])
        self.assertIn("No space left", self.sites.trouble("shop")[0].cause)
        listed = self.sites.list_snapshots("shop")[0]
        self.assertEqual((listed.in_progress, listed.partial), (True, False))
        self.assertEqual(self.sites.releases_in_use("shop"), [NEW])
        self.refused(self.sites.roll_back("shop", [("shop", self.earlier)]), ConflictError)
        self.refused(self.sites.snapshot_database("shop", "lines"), ConflictError)
        self.done(self.sites.pause("shop"))
        self.done(self.sites.release("shop"))
        self.machine.clock.pump([PENDING_SECONDS] * 6)
        self.full.restore()
        self.machine.clock.advance(PENDING_SECONDS)
        self.assertEqual((self.machine.state(), self.sites.trouble("shop")), (self.old, ()))
        self.roll_back(replaced.copy)
        self.assertEqual(self.machine.state(), self.new)

    def test_undo_completes_its_pending_snapshot_first(self) -> None:
        undo = self.roll_back_on_a_full_disk().copy
        self.full.restore()
        self.roll_back(undo)
        self.assertEqual(self.machine.state(), self.new)

    def test_deleting_a_pending_snapshot_frees_what_was_set_aside(self) -> None:
        self.done(self.sites.forget("shop", self.roll_back_on_a_full_disk().copy))
        self.assertEqual((self.machine.state(), self.sites.trouble("shop")), (self.old, ()))
        self.assertFalse((self.engine.directory / "shop_old").exists())

    def test_server_that_goes_down_only_delays_the_snapshot(self) -> None:
        async def crash(*_: object) -> None:
            self.engine.broken = True
            raise UnavailableError("the connection is lost")

        crashing = self.patch(self.engine, "dump", crash)
        undo = self.roll_back(self.earlier).copy
        crashing.restore()
        self.save()  # backups go on
        self.machine = Machine(self.machine.home)
        self.assertEqual(self.machine.state(), self.old)
        self.roll_back(undo)
        self.assertEqual(self.machine.state(), self.new)


class ExcludedPathTests(RollbackCase):
    def release(self, name: str) -> Path:
        return self.machine.apps / "shop/releases" / name

    def share(self, path: str) -> None:
        """Update the app, and move a path from its release to the data directory."""
        self.machine.make(release=NEW)
        (self.release(OLD) / path).rename(self.data / path)
        for release in (OLD, NEW):
            (self.release(release) / path).symlink_to(self.data / path)

    def assert_stays(self, snapshot: str, restored: Path, live: Path) -> None:
        """Check that a rollback and its undo keep a file's newest content, and don't save it."""
        self.machine.write(live, "live")
        undo = self.roll_back(snapshot).copy
        self.assertEqual(restored.read_text(), "live")
        restored.write_text("later")
        self.roll_back(undo)
        self.assertEqual(live.read_text(), "later")
        self.assertEqual([*(self.machine.home / "copies").rglob(live.name)], [])

    def test_path_in_the_data_directory_stays_even_if_it_is_newer_than_the_snapshot(self) -> None:
        file = self.data / "media/videos/film"
        self.assert_stays(self.snapshot("{data}/media/videos"), file, file)

    def test_path_in_the_apps_own_directory_stays(self) -> None:
        self.machine.write(self.top / "www/server.js", "")
        self.machine.make(release=None, source=None, cwd=str(self.top / "www"))
        file = self.top / "www/videos/film"
        self.assert_stays(self.snapshot("videos"), file, file)

    def test_path_in_the_release_follows_the_app_to_the_restored_one(self) -> None:
        snapshot = self.snapshot("videos")
        self.machine.make(release=NEW)
        self.assert_stays(snapshot, *(self.release(name) / "videos/film" for name in (OLD, NEW)))

    def test_path_that_an_update_has_shared_stays_where_the_app_finds_it(self) -> None:
        self.machine.write(self.release(OLD) / "media/logo", "")
        snapshot = self.snapshot("media/videos")
        self.share("media")
        files = (self.release(name) / "media/videos/film" for name in (OLD, NEW))
        self.assert_stays(snapshot, *files)

    def test_log_of_sqlite_stays_with_its_database(self) -> None:
        self.machine.note(self.release(OLD) / "cache.db", "")
        snapshot = self.snapshot("cache.db")
        self.share("cache.db")
        self.assert_stays(snapshot, self.release(OLD) / "cache.db-wal", self.data / "cache.db-wal")

    def test_each_release_keeps_its_own_packages(self) -> None:
        snapshot = self.snapshot("node_modules")
        self.machine.make(release=NEW)
        self.roll_back(snapshot)
        for name in (OLD, NEW):
            self.assertEqual((self.release(name) / "node_modules/left/index.js").read_text(), name)

    def test_undo_has_a_path_that_was_excluded_only_after_the_snapshot(self) -> None:
        snapshot = self.snapshot()
        self.snapshot("{data}/videos")
        self.machine.write(self.data / "videos/film", "live")
        self.roll_back(self.roll_back(snapshot).copy)
        self.assertEqual((self.data / "videos/film").read_text(), "live")
