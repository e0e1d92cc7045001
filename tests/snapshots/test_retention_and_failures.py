"""Which copies of a site are kept, and what replacing its data does when a step fails."""

from __future__ import annotations

import errno
import os
from pathlib import Path
from typing import Any
from unittest import skipUnless

from msgspec.structs import replace
from twisted.internet.defer import Deferred
from twisted.trial.unittest import SynchronousTestCase

from ood.errors import ConflictError, DataLossRiskError, UnavailableError
from ood.model.data.snapshots import FAILED, MANUAL, REPLACED, UNSTARTED, UPDATE, DataGap, Snapshot
from ood.model.logins import Login
from ood.snapshots.copying.tree_copier import UnreadableFilesError
from ood.snapshots.core.retention import KEPT, default_rollback_snapshot, snapshots_to_keep
from ood.snapshots.replaceable_directory import ReplaceableDirectory
from ood.snapshots.restoring.recovery import RETRY_SECONDS
from tests.snapshots.support import NEW, OLD, Machine
from tests.snapshots.test_app_archives import SiteDataCase


def history(*kinds: str) -> list[Snapshot]:
    """Make a copy of each kind in turn, pruning after each; return what is left, newest first."""
    copies: list[Snapshot] = []
    for number, kind in enumerate(kinds):
        copies.insert(
            0, Snapshot(name=str(number), time="2026-01-02", release="", size=1, kind=kind)
        )
        copies = [copy for copy in copies if copy.name in snapshots_to_keep(copies)]
    return copies


class RetentionTests(SynchronousTestCase):
    def test_retries_never_push_out_the_copy_from_before_the_first_failure(self) -> None:
        copies = history(UPDATE, FAILED, *[FAILED, UNSTARTED] * 20)
        self.assertEqual(default_rollback_snapshot(copies).name, "1")
        self.assertIn("0", snapshots_to_keep(copies))
        self.assertIn("1", snapshots_to_keep(copies, disk_is_full=True))
        self.assertLessEqual(len(copies), sum(KEPT.values()))

    def test_retries_never_push_out_the_first_copy_that_has_what_earlier_ones_lack(self) -> None:
        gap = DataGap(app="shop", text="no dump")
        copies = [
            Snapshot(name=str(number), time="", release="", size=1, kind=FAILED, gaps=(gap,) * gaps)
            for number, gaps in enumerate((2, 2, 1, 0, 0, 0))
        ]
        self.assertEqual(snapshots_to_keep(copies[::-1], disk_is_full=True), {"0", "2", "3", "5"})

    def test_undos_never_push_out_the_data_from_before_the_first_restore(self) -> None:
        names = {copy.name for copy in history(UPDATE, *[REPLACED] * 40)}
        self.assertLessEqual({"0", "1", "40"}, names)
        self.assertEqual(len(names), KEPT[REPLACED] + 2)

    def test_updates_never_push_out_replaced_data(self) -> None:
        self.assertIn("0", snapshots_to_keep(history(REPLACED, *[UPDATE] * 20), disk_is_full=True))

    def test_command_on_other_data_does_not_end_a_series_of_failures(self) -> None:
        def copy(name: str, kind: str, *apps: str, partial: bool = False) -> Snapshot:
            return Snapshot(
                name=name, time="", release="", size=1, kind=kind, apps=apps, partial=partial
            )

        for between in (
            copy("load", REPLACED, "shop", partial=True),
            copy("restore", REPLACED, "api"),
            copy("update", UPDATE, "api"),
        ):
            retry, good = copy("retry", FAILED, "shop", "api"), copy("good", FAILED, "shop", "api")
            self.assertIs(default_rollback_snapshot([retry, between, good]), good)

    def test_retries_after_an_undo_never_push_out_the_copy_from_before_the_damage(self) -> None:
        copies = history(FAILED, REPLACED, REPLACED, *[FAILED] * 20)
        self.assertLessEqual({"0", "3"}, snapshots_to_keep(copies, disk_is_full=True))

    def test_manual_snapshot_stays_and_is_never_the_default_of_a_rollback(self) -> None:
        self.assertIn("0", snapshots_to_keep(history(MANUAL, *[UPDATE] * 9), disk_is_full=True))
        self.assertIsNone(default_rollback_snapshot(history(MANUAL)))
        self.assertEqual(default_rollback_snapshot(history(FAILED, MANUAL, FAILED)).name, "0")

    def test_incomplete_snapshot_never_pushes_out_the_last_whole_one(self) -> None:
        newest, *older = history(UPDATE, UPDATE, UPDATE)
        for flaw in ({"in_progress": True}, {"failures": (DataGap(app="shop", text="no dump"),)}):
            self.assertEqual(
                snapshots_to_keep([replace(newest, **flaw), *older], updates=1), {"1", "2"}
            )

    def test_snapshot_from_before_a_loss_does_not_give_way(self) -> None:
        *newer, oldest = history(UPDATE, UPDATE, UPDATE)
        copies = [*newer, replace(oldest, has_losses=True)]
        self.assertEqual(snapshots_to_keep(copies, updates=1, disk_is_full=True), {"0", "2"})

    def test_rollback_ends_a_series_of_failures(self) -> None:
        self.assertEqual(
            default_rollback_snapshot(history(FAILED, REPLACED, FAILED, FAILED)).name, "2"
        )


class UndoTests(SiteDataCase):
    def setUp(self) -> None:
        super().setUp()
        self.sites, self.engine = self.machine.sites, self.machine.databases.engine("lines")
        self.old = self.machine.state()
        self.save()
        self.ruin()
        self.new = self.machine.state()

    def undo(self, copy: str) -> Any:
        return self.done(self.sites.roll_back("shop", [("shop", copy)]))

    def test_first_undo_still_brings_todays_data_back_after_many_restores(self) -> None:
        first = self.done(self.sites.load("shop", self.saved))
        self.assertEqual(first.undo, f"ood rollback shop --snapshot {first.copy}")
        for _ in range(KEPT[REPLACED] + 1):
            self.done(self.sites.load("shop", self.saved))
        self.undo(first.copy)
        self.assertEqual(self.machine.state(), self.new)

    @skipUnless(os.geteuid() == 0, "only root can read what the site can't")
    def test_copy_for_an_update_has_all_but_an_unreadable_file(self) -> None:
        stray = self.machine.apps / "shop/data/stray"
        stray.touch(0o600)
        self.refused(self.keep(), UnreadableFilesError)
        copy = self.done(self.sites.take("shop", self.sites.occasion("the update"), whole=False))
        stray.unlink()
        self.machine.make()
        (gap,) = self.undo(copy.name).gaps
        self.assertIn("stray is not readable", gap.text)
        self.assertEqual(self.machine.state(), self.new)

    def test_copy_for_an_update_has_all_but_a_database_that_is_down(self) -> None:
        def down(*_: object) -> None:
            raise UnavailableError("it doesn't run")

        outage = self.patch(self.engine, "dump", down)
        self.refused(self.keep(), UnavailableError)
        copy = self.done(self.sites.take("shop", self.sites.occasion("the update"), whole=False))
        outage.restore()
        self.machine.make()
        self.assertIn("couldn't be dumped: it doesn't run", self.undo(copy.name).gaps[0].text)
        self.assertEqual(self.machine.state(), {**self.new, "database": [OLD]})

    def test_only_the_first_copy_after_an_uncopied_migration_is_doubtful(self) -> None:
        self.done(self.keep())
        self.sites.mark_next_doubtful("shop")
        self.done(self.keep())
        self.done(self.keep())
        doubts = [copy.doubtful for copy in self.sites.list_snapshots("shop")]
        self.assertEqual(doubts, [False, True, False])

    def test_failed_load_neither_pauses_the_site_nor_leaves_a_copy(self) -> None:
        documents = []
        self.machine.store.subscribe(documents.append)
        self.engine.broken = True
        self.refused(self.sites.load("shop", self.saved), UnavailableError)
        self.assertTrue(all(document.apps["shop"].running for document in documents))
        self.assertEqual((self.machine.state(), self.sites.list_snapshots("shop")), (self.new, []))

    def test_site_stays_as_it_was_if_its_part_cannot_be_restored(self) -> None:
        self.machine.make("api", port=3002, part_of="shop")
        occasion = self.sites.occasion("the update")
        for name in ("shop", "api"):
            self.done(self.sites.take(name, occasion))
            (self.machine.home / "databases" / name).write_text("today\n")
        today = [self.machine.state(name) for name in ("shop", "api")]
        dump = self.machine.home / "copies/api" / occasion.name / "databases/0/dump"
        hidden, both = (
            dump.rename(self.top / "dump"),
            [("shop", occasion.name), ("api", occasion.name)],
        )
        self.refused(self.sites.roll_back("shop", both), UnavailableError)
        self.assertEqual([self.machine.state(name) for name in ("shop", "api")], today)
        hidden.rename(dump)
        undo = self.done(self.sites.roll_back("shop", both)).copy
        self.assertEqual(self.machine.state("api")["database"], [OLD])
        self.done(self.sites.roll_back("shop", [("shop", undo), ("api", undo)]))
        self.assertEqual([self.machine.state(name) for name in ("shop", "api")], today)

    def test_undo_of_a_loaded_dump_leaves_newer_files_alone(self) -> None:
        loaded = self.done(self.sites.load_dump("shop", "lines", self.saved / "databases/0"))
        self.assertEqual(self.machine.state(), {**self.new, "database": [OLD]})
        self.machine.write(self.machine.apps / "shop/data/notes.txt", "later")
        self.undo(loaded.copy)
        self.assertEqual(self.machine.state(), {**self.new, "notes": "later"})

    def test_removed_database_comes_back_with_its_variables(self) -> None:
        app = self.machine.make(release=NEW, env={"URL": "{lines.url}"})
        kept = self.done(self.sites.snapshot_database("shop", "lines"))
        self.done(self.machine.databases.remove("shop"))
        self.machine.store.update(lambda document: document.with_app("shop", replace(app, env={})))
        self.undo(kept.copy)
        self.assertEqual(self.machine.state()["database"], [NEW])
        self.assertEqual(self.machine.store.document.app("shop").env, app.env)

    def test_commands_say_what_their_copy_of_a_database_lacks(self) -> None:
        dump = self.engine.dump

        async def inexact(login: Login, directory: Path) -> list[str]:
            await dump(login, directory)
            return ["values are rounded"]

        self.patch(self.engine, "dump", inexact)
        for command in (
            self.sites.snapshot_database("shop", "lines"),
            self.sites.load_dump("shop", "lines", self.saved / "databases/0"),
            self.sites.load("shop", self.saved),
        ):
            self.assertIn("values are rounded", " ".join(self.done(command).notes))

    def test_undo_brings_back_what_a_deleted_site_had_left(self) -> None:
        self.machine.write(self.machine.apps / f"shop/releases/{NEW}/upload", "unshared")
        self.sites.record_settings("shop", self.machine.store.document.app("shop"))
        self.machine.store.update(lambda document: document.without_app("shop"))
        self.undo(self.done(self.sites.load("shop", self.saved)).copy)
        self.assertEqual(self.machine.state(), self.new)
        self.assertTrue((self.machine.apps / f"shop/releases/{NEW}/upload").exists())

    def break_dumps(self) -> None:
        async def damaged(_login: Login, _directory: Path) -> None:
            raise UnavailableError("a table is corrupt")

        self.patch(self.engine, "dump", damaged)

    def test_damaged_database_is_restored_and_stays_in_the_server(self) -> None:
        self.break_dumps()
        restored = self.done(self.sites.load("shop", self.saved))
        self.assertEqual(self.machine.state(), self.old)
        self.assertIn("remain on the database server as shop_old", " ".join(restored.notes))
        self.assertEqual((self.machine.home / "databases/shop_old").read_text(), f"{NEW}\n")

    def test_external_database_that_cannot_be_dumped_needs_a_confirmation(self) -> None:
        self.machine.databases.external = True
        self.break_dumps()
        self.assertIn(
            "would be lost", self.refused(self.sites.load("shop", self.saved), DataLossRiskError)
        )
        self.assertEqual(self.machine.state(), self.new)
        self.done(self.sites.load("shop", self.saved, overwrite=True))
        self.assertEqual(self.machine.state(), self.old)

    def test_dump_is_tried_here_before_it_overwrites_an_external_database(self) -> None:
        self.machine.databases.external, self.engine.broken = True, True
        self.refused(self.sites.load("shop", self.saved), UnavailableError)
        self.assertEqual(self.machine.state(), self.new)

    def test_remarks_on_a_load_in_place_reach_the_user(self) -> None:
        self.machine.databases.external, load = True, self.engine.load

        async def remarking(login: Login, directory: Path) -> list[str]:
            await load(login, directory)
            return ["a view is left out"]

        self.patch(self.engine, "load", remarking)
        restored = self.done(self.sites.load("shop", self.saved))
        self.assertIn("a view is left out", [gap.text for gap in restored.gaps])

    def test_move_never_continues_with_another_database_of_the_same_local_url(self) -> None:
        self.machine.databases.external, leaving = True, self.top / "leaving"
        self.done(self.sites.save("shop", leaving))
        other = Machine(self.top / "other")
        self.patch(other.databases, "of", lambda _: ())
        namesake = other.home / "databases/shop"
        namesake.write_text("outdated\n")
        error = self.refused(other.sites.rehearse("shop", leaving), ConflictError)
        self.assertIn("already has tables", error)
        namesake.write_text("")
        self.done(other.sites.rehearse("shop", leaving))

    def test_half_a_load_into_an_empty_external_database_is_not_kept(self) -> None:
        self.machine.databases.external, backup = True, self.top / "backup"
        self.done(self.sites.save("shop", backup))
        other, logins = Machine(self.top / "other"), []
        (database := other.home / "databases/shop").write_text("")

        async def keep(_app: str, login: Login) -> None:
            logins.append(login)

        async def forget(_app: str, _engine: str = "") -> None:
            logins.clear()

        async def half(_login: Login, _directory: Path) -> None:
            database.write_text("half\n")
            raise UnavailableError("the server's disk is full")

        self.patch(other.databases, "of", lambda _: tuple(logins))
        self.patch(other.databases, "keep", keep)
        self.patch(other.databases, "remove", forget)
        patch = self.patch(other.databases.engine("lines"), "load", half)
        self.refused(other.sites.load("shop", backup), UnavailableError)
        patch.restore()
        self.done(other.sites.load("shop", backup))
        self.assertEqual(database.read_text(), f"{NEW}\n")

    def test_undo_that_keeps_failing_ends_and_is_told(self) -> None:
        self.machine.databases.external = True
        load, attempts = self.engine.load, []

        async def failing(login: Login, directory: Path) -> None:
            self.engine.broken = login.external
            attempts.extend([login] if login.external else [])
            await load(login, directory)

        patch = self.patch(self.engine, "load", failing)
        self.assertIn(
            "can't undo", self.refused(self.sites.load("shop", self.saved), UnavailableError)
        )
        self.machine.clock.pump([3600] * 20)
        self.assertEqual(len(attempts), 2 + len(RETRY_SECONDS))
        (copy,), (alert,) = self.sites.list_snapshots("shop"), self.machine.alerts
        self.assertIn(f"ood rollback shop --snapshot {copy.name}", alert)
        self.assertEqual(self.machine.state()["running"], (False, None))
        self.assertIn(
            "may be incomplete", Machine(self.machine.home).sites.trouble("shop")[0].cause
        )
        self.refused(self.sites.save("shop", self.top / "backup"), ConflictError)
        patch.restore()
        self.engine.broken = False
        self.undo(copy.name)
        self.assertEqual(
            (self.machine.state()["database"], self.sites.trouble("shop")), ([NEW], ())
        )

    def test_half_replaced_site_is_neither_saved_nor_started(self) -> None:
        def broken(*_: object) -> None:
            raise OSError(errno.EIO, "Input/output error")

        patch = self.patch(ReplaceableDirectory, "replace", broken)
        self.refused(self.sites.load("shop", self.saved), UnavailableError)
        self.machine.clock.pump([3600] * 20)
        self.assertIn("ood start shop", self.machine.alerts[0])
        self.refused(self.sites.save("shop", self.top / "backup"), ConflictError)
        self.refused(self.sites.resumed("shop"), ConflictError)
        patch.restore()
        self.done(self.sites.resumed("shop"))
        self.assertEqual(self.machine.state(), self.old)

    def test_lost_journal_does_not_keep_a_site_locked(self) -> None:
        self.done(self.sites.pause("shop"))
        (self.machine.home / "copies/.replacing/shop.json").unlink()
        self.refused(self.sites.release("shop"), ConflictError)
        self.done(self.sites.settled("shop"))

    def test_start_waits_until_the_data_is_replaced(self) -> None:
        switch, switched = self.engine.switch, Deferred()

        async def slow(login: Login, *, keep_old: bool) -> str:
            await switched
            return await switch(login, keep_old=keep_old)

        self.patch(self.engine, "switch", slow)
        loading = Deferred.fromCoroutine(self.sites.load("shop", self.saved))
        starting = Deferred.fromCoroutine(self.sites.resumed("shop"))
        self.assertNoResult(starting)
        switched.callback(None)
        self.successResultOf(loading)
        self.successResultOf(starting)
