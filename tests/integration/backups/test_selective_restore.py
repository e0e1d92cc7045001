"""Restoring only an app's databases, or only its files."""

from __future__ import annotations

import shlex
from functools import partial

from ood.errors import DataLossRiskError, InvalidError, NotFoundError
from tests.backups.quick import KEY, make_repository
from tests.backups.support import AppBackupCase
from tests.integration.backups.test_data_rollback import NotesCase
from tests.integration.deployments.test_releases import HOST, git
from tests.snapshots.support import NEW, OLD


class SelectiveRestoreTests(AppBackupCase):
    async def setUp(self) -> None:
        super().setUp()
        self.start()
        await self.back_up()
        self.change("newer")

    def change(self, text: str) -> None:
        self.write({"notes.txt": text})
        self.real.note(self.data / "notes.db", text)
        (self.real.home / "databases/shop").write_text(text)

    def assert_data(self, file: str, sqlite: str, server: str) -> None:
        state = self.real.state()
        found = state["notes"], state["rows"][-1], *state["database"]
        self.assertEqual(found, (file, sqlite, server))

    async def test_files_are_restored_and_undone_without_the_databases(self) -> None:
        result = await self.here.restore("shop", only="files")
        self.assert_data(OLD, "newer", "newer")
        self.change("newest")
        undone = await self.real.sites.roll_back("shop", [("shop", result.results["shop"].copy)])
        self.assert_data("newer", "newest", "newest")
        self.assertEqual((result.unrestored, undone.gaps), ((), ()))

    async def test_dumps_are_restored_and_undone_without_the_files(self) -> None:
        result = await self.here.restore("shop", only="database")
        self.assert_data("newer", "newer", OLD)
        self.assertIn("--path '{data}/notes.db'", result.unrestored[0].hint)
        self.change("newest")
        await self.real.sites.roll_back("shop", [("shop", result.results["shop"].copy)])
        self.assert_data("newest", "newest", "newer")

    async def test_sqlite_database_that_the_backup_lacks_is_reported(self) -> None:
        self.real.note(self.data / "added.db", "row")
        (gap,) = (await self.here.restore("shop", only="files")).unrestored
        self.assertIn("added.db", gap.text)

    async def test_other_release_needs_confirmation(self) -> None:
        self.real.make(release=NEW)
        for only in ("files", "database"):
            with self.assertRaises(DataLossRiskError):
                await self.here.restore("shop", only=only)
        await self.here.restore("shop", only="database", overwrite=("shop",))
        self.assert_data(NEW, NEW, OLD)
        self.assertEqual(self.real.state()["code"], NEW)

    async def test_one_existing_app_is_required(self) -> None:
        with self.assertRaises(InvalidError):
            await self.here.restore(only="files")
        await self.here.forget("shop")
        with self.assertRaises(NotFoundError):
            await self.here.restore("shop", only="files")


class CommandTests(NotesCase):
    def back_up(self) -> None:
        make_repository(place := self.service.home / "backups/repository")
        (place / "recovery.key").write_text(KEY)
        self.service.ood("backup")

    def test_directory_is_not_called_restored_while_its_data_is_behind_symlinks(self) -> None:
        ood = self.service.ood
        shell = partial(ood, "run", HOST, "--", "sh", "-c")
        restore = partial(self.service.run, "restore", HOST, "--yes", "--path")
        (self.site / "pages").mkdir()
        (self.site / "pages/about.md").write_text("committed")
        git(self.site, "add", ".")
        self.commit("v2")
        ood("update", HOST)
        shell("echo saved | tee pages/about.md pages/index.db")
        ood("deploy", HOST)
        self.back_up()
        shell("echo damaged | tee pages/about.md pages/index.db")

        self.assertIn("(--path): pages", restore("{data}/pages").stderr)
        partly = restore("pages")
        self.assertEqual(partly.returncode, 3, partly.stderr)
        self.assertRegex(partly.stdout + partly.stderr, "Not restored: .* pages/index.db;")
        self.assertEqual(shell("cat pages/*").split(), ["saved", "damaged"])
        for path in ("pages/index.db", "uploads", "{data}/uploads"):
            self.assertEqual(restore(path).returncode, 0, path)
        self.assertEqual(shell("cat pages/*").split(), ["saved", "saved"])

    def test_path_that_only_the_data_directory_has_is_found_there(self) -> None:
        shell = partial(self.service.ood, "run", HOST, "--", "sh", "-c")
        shell("mkdir ~/.tool; echo saved >~/.tool/settings")
        self.back_up()
        for path in (".tool/settings", "~/.tool/settings"):
            shell("echo damaged >~/.tool/settings")
            self.service.ood("restore", HOST, "--yes", "--path", path)
            self.assertEqual(shell("cat ~/.tool/settings"), "saved\n", path)

    def test_live_sqlite_database_and_uploads_are_restored_separately(self) -> None:
        ood = self.service.ood
        self.back_up()
        self.ask("/add")
        self.assertIn("--yes", self.service.run("restore", HOST, "--only", "files").stderr)
        self.assertIn("Restored the database", ood("restore", HOST, "--only", "database", "-y"))
        self.assertEqual(self.ask("/add"), "v1 4 5")
        self.commit("v2")
        ood("update", HOST)
        result = self.service.json("restore", HOST, "--only", "files", "-y", "--overwrite")
        self.assertEqual((self.ask("/add"), result["unrestored"]), ("v1 5 4", []))
        self.assertIn("its files", ood("snapshots", HOST))
        ood(*shlex.split(result["results"][HOST]["undo"].partition("ood ")[2]), "--yes")
        self.assertEqual(self.ask("/"), "v2 5 5")
