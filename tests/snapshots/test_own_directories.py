"""Restoring sites that run in a directory of their own, which may not be theirs alone."""

from __future__ import annotations

import os
import shutil
import subprocess
from pathlib import Path

from msgspec.structs import replace
from twisted.trial.unittest import SkipTest

from ood.errors import ConflictError, DataLossRiskError, PartlySavedError, UnavailableError
from ood.events.consent import with_nothing_to_lose
from ood.model.apps.types import STATIC
from ood.snapshots.replaceable_directory import ReplaceableDirectory
from ood.system.accounts import find_account
from tests.snapshots.support import NEW, Machine
from tests.snapshots.test_app_archives import SiteDataCase


class DirectoryTests(SiteDataCase):
    def setUp(self) -> None:
        super().setUp()
        self.sites, self.cwd = self.machine.sites, self.top / "srv/blog"
        self.file = self.cwd / "rows.txt"
        self.machine.write(self.file, "saved")
        self.add("blog", self.cwd)
        self.done(self.sites.save("blog", self.saved))
        self.machine.write(self.file, "today")

    def add(self, name: str, cwd: Path, **values: object) -> None:
        port = 3001 + len(self.machine.store.document.apps)
        self.machine.make(name, release=None, source=None, cwd=str(cwd), port=port, **values)

    def undo(self, copy: str, *, overwrite: bool = False) -> None:
        self.done(self.sites.roll_back("blog", [("blog", copy)], overwrite=overwrite))

    def new_machine(self) -> Machine:
        shutil.rmtree(self.top / "srv")
        return Machine(self.top / "other")

    def test_directory_is_replaced_and_can_come_back(self) -> None:
        self.machine.write(self.cwd / "more/file", "today")
        restored = self.done(self.sites.load("blog", self.saved))
        self.assertEqual((os.listdir(self.cwd), self.file.read_text()), (["rows.txt"], "saved"))
        self.undo(restored.copy)
        self.assertEqual((self.cwd / "more/file").read_text(), "today")

    def test_backups_inside_the_directory_keep_their_content(self) -> None:
        place, store = self.cwd / "backups", self.machine.store
        settings = replace(store.document.settings, backup_to=str(place))
        store.update(lambda document: replace(document, settings=settings))
        self.machine.write(place / "snapshot", "of all sites")
        self.done(self.sites.load("blog", self.saved))
        self.assertEqual(self.file.read_text(), "saved")
        self.assertEqual((place / "snapshot").read_text(), "of all sites")

    def test_data_directory_is_emptied_if_the_site_had_none(self) -> None:
        """Otherwise its next release would get the newer data instead of the restored one."""
        data = self.machine.apps / "blog/data"
        shutil.rmtree(self.saved / "data")
        mode = data.stat().st_mode
        restored = self.done(self.sites.load("blog", self.saved))
        self.assertEqual((os.listdir(data), data.stat().st_mode), ([], mode))
        self.undo(restored.copy)
        self.assertIn("notes.txt", os.listdir(data))

    def test_missing_directory_is_created_for_the_sites_user(self) -> None:
        other = self.new_machine()
        self.assertEqual(self.done(other.sites.load("blog", self.saved)).undo, "")
        blog = other.store.document.app("blog")
        self.assertEqual((blog.cwd, blog.release), (str(self.cwd), None))
        self.assertEqual(self.file.read_text(), "saved")
        self.assertEqual(self.cwd.stat().st_uid, (other.apps / "blog/data").stat().st_uid)

    def test_static_site_comes_back_to_its_directory(self) -> None:
        self.add("docs", self.cwd, type=STATIC, user=None)
        self.done(self.sites.save("docs", self.top / "docs"))
        other = self.new_machine()
        self.done(other.sites.load("docs", self.top / "docs"))
        self.assertIsNone(other.store.document.app("docs").release)
        self.assertEqual(self.file.read_text(), "today")

    def test_directory_that_was_a_symlink_is_named_on_another_machine(self) -> None:
        (link := self.top / "srv/www").symlink_to(self.cwd)
        self.add("docs", link, type=STATIC, user=None)
        self.done(self.sites.save("docs", self.top / "docs"))
        restored = self.done(self.new_machine().sites.load("docs", self.top / "docs"))
        self.assertIn(f"{link} was a symlink to {self.cwd}", " ".join(restored.notes))

    def test_uploads_that_come_back_as_roots_with_a_static_site_are_named(self) -> None:
        if os.geteuid() != 0:
            raise SkipTest("needs root")
        uploads, owner = (
            self.cwd / "uploads",
            find_account(self.machine.store.document.app("blog").user, None),
        )
        uploads.mkdir()
        self.add("files", uploads, type=STATIC, user=None)
        os.chown(uploads, owner.uid, -1)
        self.done(self.sites.save("blog", self.top / "blog"))
        os.chown(uploads, 61_001, -1)  # a user that the other machine lacks
        self.done(self.sites.save("files", self.top / "files"))
        other = self.new_machine()
        occasion = other.sites.occasion("the restore", apps=("files", "blog"))
        self.done(other.sites.load("files", self.top / "files", occasion=occasion))
        [gap] = self.done(other.sites.load("blog", self.top / "blog", occasion=occasion)).gaps
        self.assertRegex(gap.hint, rf"^cd -P {uploads} && .* && chown -R \S+ \.$")

    def test_roots_directory_inside_a_users_is_refused_with_the_remedy(self) -> None:
        if os.geteuid() != 0:
            raise SkipTest("needs root")
        os.chown(self.cwd.parent, 61_001, -1)
        os.chown(self.cwd, 0, 0)
        refusal = self.assertRaises(ConflictError, ReplaceableDirectory, str(self.cwd))
        subprocess.run(["sh", "-c", refusal.remedies[0].command], check=True)
        with ReplaceableDirectory(str(self.cwd)):
            pass

    def test_failed_restore_leaves_no_directory(self) -> None:
        other = self.new_machine()
        other.databases.engine("lines").broken = True
        self.refused(other.sites.load("blog", self.saved), UnavailableError)
        self.assertFalse((self.top / "srv").exists())
        self.assertFalse(other.sites.has_traces("blog"))

    def test_others_files_are_replaced_only_after_a_confirmation_and_a_copy(self) -> None:
        other = Machine(self.top / "other")
        self.assertIn(
            str(self.cwd), self.refused(other.sites.load("blog", self.saved), DataLossRiskError)
        )
        self.refused(other.sites.rehearse("blog", self.saved), ConflictError)
        self.assertEqual((self.file.read_text(), other.sites.has_traces("blog")), ("today", False))
        restored = self.done(other.sites.load("blog", self.saved, overwrite=True))
        self.done(other.sites.roll_back("blog", [("blog", restored.copy)]))
        self.assertEqual(self.file.read_text(), "today")

    def test_deleted_site_finds_its_own_directory_again(self) -> None:
        self.sites.record_settings("blog", self.machine.store.document.app("blog"))
        self.machine.store.update(lambda document: document.without_app("blog"))
        restored = self.done(self.sites.load("blog", self.saved))
        self.assertEqual(self.file.read_text(), "saved")
        self.undo(restored.copy)
        self.assertEqual(self.file.read_text(), "today")

    def test_shared_nested_and_linked_directories_are_refused(self) -> None:
        (self.top / "link").symlink_to(self.cwd)
        for cwd in (self.cwd, self.cwd / "inner", self.cwd.parent, self.top / "link"):
            self.add("neighbour", cwd)
            self.assertIn(
                "neighbour", self.refused(self.sites.load("blog", self.saved), DataLossRiskError)
            )
            self.assertEqual(self.file.read_text(), "today")

    def test_neighbours_pause_while_their_files_are_replaced_after_a_confirmation(self) -> None:
        self.add("job", self.cwd)
        seen = set()
        self.machine.store.subscribe(lambda document: seen.add(document.app("job").running))
        restored = self.done(self.sites.load("blog", self.saved, overwrite=True))
        self.assertEqual(seen, {False, True})
        self.assertEqual(self.machine.store.document.app("job").running, True)
        self.assertTrue(restored.undo.endswith("--overwrite"))

    def test_program_in_the_data_directory_is_a_neighbour(self) -> None:
        inner = self.machine.apps / "blog/data/tool"
        self.machine.write(inner / "rows.txt", "today")
        self.add("tool", inner)
        self.assertIn("tool", self.refused(self.sites.load("blog", self.saved), DataLossRiskError))
        seen = set()
        self.machine.store.subscribe(lambda document: seen.add(document.app("tool").running))
        restored = self.done(self.sites.load("blog", self.saved, overwrite=True))
        self.assertEqual(seen, {False, True})
        self.undo(restored.copy, overwrite=True)
        self.assertEqual((inner / "rows.txt").read_text(), "today")

    def test_static_site_that_publishes_the_data_needs_no_confirmation(self) -> None:
        self.add("files", self.machine.apps / "blog/data", type=STATIC, user=None)
        self.assertEqual(self.sites.tenants("blog"), ["files"])
        self.done(self.sites.load("blog", self.saved))

    def test_apps_that_are_restored_together_may_share_a_directory(self) -> None:
        self.add("job", self.cwd)
        self.done(self.sites.save("job", self.top / "job"))
        other = self.new_machine()
        for _ in range(2):
            occasion = other.sites.occasion("the restore", apps=("blog", "job"))
            self.done(other.sites.load("blog", self.saved, occasion=occasion))
            self.done(other.sites.load("job", self.top / "job", occasion=occasion))
            self.assertEqual(self.file.read_text(), "saved", "it is replaced once")

    def test_inner_site_gets_its_own_saved_files_and_undo(self) -> None:
        inner = self.cwd / "apps/api/rows.txt"
        self.machine.write(inner, "saved later")
        self.add("api", inner.parent)
        self.done(self.sites.save("api", self.top / "api"))
        self.machine.write(inner, "today")
        occasion = self.sites.occasion("the restore", apps=("blog", "api"))
        self.done(self.sites.load("blog", self.saved, occasion=occasion))
        self.assertEqual((self.file.read_text(), inner.read_text()), ("saved", "today"))
        restored = self.done(self.sites.load("api", self.top / "api", occasion=occasion))
        self.assertEqual(inner.read_text(), "saved later")
        self.done(self.sites.roll_back("api", [("api", restored.copy)], overwrite=True))
        self.assertEqual(inner.read_text(), "today")

    def test_site_without_its_directory_is_saved_partly(self) -> None:
        shutil.rmtree(self.cwd)
        text = self.refused(self.sites.save("blog", self.top / "later"), PartlySavedError)
        self.assertIn(f"{self.cwd} is missing", text)
        self.done(self.sites.check(self.top / "later"))

    def test_read_only_directory_is_refused_with_the_remedy(self) -> None:
        mounting = ["mount", "-t", "tmpfs", "-o", "ro", "none", self.cwd.parent]
        if os.geteuid() != 0 or subprocess.run(mounting, check=False).returncode:
            raise SkipTest("this user can't mount")
        self.addCleanup(subprocess.check_call, ["umount", self.cwd.parent])
        text = self.refused(self.sites.load("blog", self.saved), ConflictError)
        self.assertIn(f"ReadWritePaths={self.cwd}", text)

    def test_directory_around_oods_home_is_never_replaced(self) -> None:
        self.add("blog", self.top)
        text = self.refused(self.sites.load("blog", self.saved, overwrite=True), ConflictError)
        self.assertIn("ood's own files", text)

    def test_directory_of_a_site_that_runs_a_release_now_is_copied_first(self) -> None:
        self.machine.make("blog", release=NEW, source=None, cwd=str(self.cwd), port=3002)
        restored = self.done(self.sites.load("blog", self.saved))
        self.assertIsNone(self.machine.store.document.app("blog").release)
        self.undo(restored.copy)
        self.assertEqual(self.machine.store.document.app("blog").release, NEW)
        self.assertEqual(self.file.read_text(), "today")

    def test_site_comes_back_as_what_it_was_and_keeps_its_guards(self) -> None:
        self.machine.make("blog", release=NEW, port=3002, allow=("10.0.0.0/8",))
        shutil.rmtree(self.cwd)
        with with_nothing_to_lose():  # it loses its source
            restored = self.done(self.sites.load("blog", self.saved))
        blog = self.machine.store.document.app("blog")
        self.assertEqual(
            (blog.cwd, blog.source, blog.allow), (str(self.cwd), None, ("10.0.0.0/8",))
        )
        self.undo(restored.copy)
        blog = self.machine.store.document.app("blog")
        self.assertEqual((blog.cwd, blog.source, blog.release), ("", "/srv/shop", NEW))

    def test_unload_leaves_the_machine_as_it_was(self) -> None:
        other = self.new_machine()
        occasion = other.sites.occasion("the move")
        self.done(other.sites.load("blog", self.saved, occasion=occasion))
        self.done(other.sites.unload("blog", "another occasion"))
        self.assertTrue(self.file.exists())
        self.done(other.sites.unload("blog", occasion.name))
        self.assertEqual((other.store.document.apps, other.databases.of("blog")), ({}, ()))
        self.assertFalse((self.top / "srv").exists())
