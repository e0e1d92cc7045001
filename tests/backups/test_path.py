"""Restoring one file or directory."""

from __future__ import annotations

import os
import shutil
import sqlite3
import unittest
from contextlib import closing
from pathlib import Path

from ood.errors import OodError
from ood.snapshots.service import backup_saver
from tests.backups.support import AppBackupCase, texts
from tests.snapshots.support import OLD


class PathTests(AppBackupCase):
    async def restore(self, path: str) -> bool:
        """Return whether the app was stopped meanwhile."""
        running = [True]
        self.real.store.subscribe(lambda document: running.append(document.app("shop").running))
        await self.here.restore("shop", path=path)
        self.assertTrue(running[-1])
        return not all(running)

    def kept(self) -> Path:
        (directory,) = (self.data / ".set-aside").iterdir()
        return directory

    async def test_deleted_upload_comes_back_after_its_directory_has_left_the_release(self) -> None:
        self.start()
        uploads = self.real.apps / f"shop/releases/{OLD}/up"
        self.real.write(uploads / "b", "b")
        self.real.write(uploads / "2026/[a]", "a")
        await self.back_up()
        uploads.rename(self.data / "up")
        uploads.symlink_to(self.data / "up")
        shutil.rmtree(self.data / "up/2026")
        self.write({"up/b": "newer"})
        self.assertFalse(await self.restore("up/2026/[a]"))
        self.assertEqual(texts(self.data / "up"), {"2026/[a]": "a", "b": "newer"})
        self.assertEqual((uploads / "2026/[a]").owner(), self.data.owner())
        self.assertFalse((self.data / ".set-aside").exists())

    async def test_directory_is_replaced_and_kept_but_excluded_paths_stay(self) -> None:
        self.start(backup_exclude=("{data}/up/thumbs",))
        self.write({"up/a": "a", "up/thumbs/a": "small"})
        await self.back_up()
        self.write({"up/a": "changed", "up/new": "new", "up/thumbs/a": "smaller"})
        before = texts(self.data / "up")
        self.assertTrue(await self.restore("{data}/up/"))
        self.assertEqual(texts(self.data / "up"), {"a": "a", "thumbs/a": "smaller"})
        self.assertEqual(texts(self.kept() / "up"), before)
        with self.assertRaisesRegex(OodError, "because of backupExclude"):
            await self.restore("{data}/up/thumbs/a")

    async def test_database_from_a_copied_backup_does_not_get_the_live_log(self) -> None:
        self.patch(backup_saver, "COPIED_FILES_MAX", 1000)
        self.start()
        await self.back_up()
        shutil.copy(self.data / "notes.db", self.top)
        with closing(sqlite3.connect(self.top / "notes.db", isolation_level=None)) as database:
            database.execute("PRAGMA journal_mode = WAL")
            database.execute("INSERT INTO notes VALUES ('only in the log')")
            self.real.give(*(shutil.copy(file, self.data) for file in self.top.glob("notes.db*")))
        with self.assertRaisesRegex(OodError, "is part of a database"):
            await self.restore("{data}/notes.db-wal")
        self.assertTrue(await self.restore(str(self.data / "notes.db")))
        self.assertEqual(self.real.state()["rows"], [OLD])
        with closing(sqlite3.connect(self.kept() / "notes.db")) as database:
            self.assertEqual(database.execute("SELECT count(*) FROM notes").fetchone(), (2,))

    async def test_links_lead_neither_reading_nor_writing_out_of_the_app(self) -> None:
        self.start()
        self.real.write(self.top / "neighbour/file", "foreign")
        (self.data / "link").symlink_to(self.top / "neighbour")
        await self.back_up()
        for path in ("{data}/link/file", "../../..", "."):
            with self.assertRaisesRegex(OodError, "inside the directories of shop"):
                await self.restore(path)
        (self.data / "link").unlink()
        for path in ("{data}/link", "{data}/link/file"):
            with self.assertRaisesRegex(OodError, "this backup of shop has no"):
                await self.restore(path)

    @unittest.skipUnless(os.geteuid() == 0, "only root has more rights than an app")
    async def test_what_the_app_may_not_write_stays_as_it_is(self) -> None:
        self.start()
        self.write({"roots/file": "saved"})
        await self.back_up()
        self.write({"roots/file": "present"})
        os.chown(self.data / "roots", 0, 0)
        state = self.real.state()
        with self.assertRaisesRegex(OodError, "shop can't write"):
            await self.restore("{data}/roots/file")
        self.assertEqual(
            (self.real.state(), texts(self.data / "roots")), (state, {"file": "present"})
        )
