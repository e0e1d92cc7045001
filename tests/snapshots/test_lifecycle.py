"""The life of a snapshot: copied ahead, dumped in the background, expired, and giving way."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
from collections.abc import Sequence
from pathlib import Path
from unittest import skipUnless

import psutil
from twisted.internet.defer import Deferred
from twisted.trial.unittest import SynchronousTestCase
from zope.interface import implementer

from ood.databases.dumps.output import DumpOutput, IDumpStreamingEngine
from ood.errors import ConflictError, UnavailableError
from ood.model.data.snapshots import MANUAL, UPDATE
from ood.model.logins import Login
from ood.snapshots import store
from ood.snapshots.copying import tree_jobs
from ood.snapshots.copying.tree_copier import NoRoomError
from ood.snapshots.saved_app import FORMAT, PLAIN_FORMAT, SavedAppDirectory
from ood.snapshots.service import snapshot_taker
from ood.system import live_copy
from tests.snapshots.support import OLD, LineDatabases, Machine, StagingLineEngine
from tests.snapshots.test_app_archives import SiteDataCase
from tests.support.ood import is_alive, wait_until

MB = 1 << 20


class SnapshotCase(SiteDataCase):
    def setUp(self) -> None:
        super().setUp()
        self.use(self.machine)

    def use(self, machine: Machine) -> None:
        self.machine, self.sites, self.data = machine, machine.sites, machine.apps / "shop/data"
        self.make()

    def make(self, name: str = "shop", **values: object) -> None:
        """Set up an app without SQLite, whose copies take a process each."""
        shutil.rmtree(self.machine.apps / name, ignore_errors=True)
        self.machine.make(name, **values)
        (self.machine.apps / name / "data/notes.db").unlink()

    async def update(self, name: str = "shop", kind: str = UPDATE, *, wait: bool = True) -> Path:
        occasion = self.sites.occasion("the update", kind=kind)
        copy = await self.sites.take(name, occasion, whole=False, wait=wait)
        await self.sites.conclude(name, occasion)
        return self.machine.home / "copies" / name / copy.name


class FileTests(SnapshotCase):
    def check_difference_is_added(self) -> None:
        self.patch(live_copy, "CHANGING_SECONDS", 0)

        async def update() -> Path:
            async with self.sites.copying_ahead("shop"):
                (drafted,) = self.machine.home.glob("copies/shop/.draft*/release/server.js")
                os.link(drafted, self.top / "drafted")
                (self.data / "notes.txt").unlink()
                self.machine.write(self.data / "caf\udce9", "late")
                return await self.update()

        copy = self.done(update())
        self.assertTrue((copy / "release/server.js").samefile(self.top / "drafted"))
        self.assertEqual(os.listdir(copy / "data"), ["caf\udce9"])
        self.assertEqual(os.listdir(copy.parent), [copy.name])

    def test_snapshot_adds_the_difference_to_what_was_copied_ahead(self) -> None:
        self.check_difference_is_added()

    def test_child_process_gives_the_same_result(self) -> None:
        self.patch(tree_jobs, "SMALL_ENTRIES_MAX", 0)
        self.check_difference_is_added()
        self.done(self.sites.forget("shop", self.sites.list_snapshots("shop")[0].name))
        self.assertEqual(os.listdir(self.machine.home / "copies/shop"), [])

    def test_next_start_removes_drafts_and_incomplete_snapshots(self) -> None:
        copy = self.done(self.update())
        for name in (".draft-1", "1"):
            (copy.parent / name / "data").mkdir(parents=True)
        Machine(self.machine.home)
        self.assertEqual(os.listdir(copy.parent), [copy.name])

    def test_setting_limits_the_snapshots_of_updates(self) -> None:
        self.make(snapshots_kept=1)
        made = [self.done(self.update(kind=kind)) for kind in (MANUAL, UPDATE, UPDATE)]
        self.assertEqual([path.exists() for path in made], [True, False, True])

    def test_excluded_paths_are_left_out_unless_everything_is_asked_for(self) -> None:
        self.make(backup_exclude=("media", "{data}/cache.db"))
        for path in ("shared/film", "cache.db", "cache.db-wal"):
            self.machine.write(self.data / path, "large")
        (self.machine.apps / f"shop/releases/{OLD}/media").symlink_to("../../data/shared")
        copy = self.done(self.update())
        self.assertEqual(os.listdir(copy / "data"), ["notes.txt"])
        self.assertTrue((copy / "release/media").is_symlink())
        site = SavedAppDirectory(copy).read_info()
        self.assertLessEqual({"shared", "cache.db", "cache.db-wal"}, {*site.excluded["data"]})
        self.assertEqual((site.format, site.gaps), (FORMAT, ()))

        moved = copy.with_name(self.done(self.sites.take("shop", self.sites.occasion(""))).name)
        self.assertTrue((moved / "data/shared/film").exists())
        self.assertEqual(SavedAppDirectory(moved).read_info().format, PLAIN_FORMAT)


PARENT = """
import threading
from ood.common.progress import ProgressMeter
from ood.system.programs.child import run_in_child
from tests.snapshots.sleeper import run_sleep
run_in_child(run_sleep, threading.Event(), ProgressMeter(""))
"""


class ChildTests(SynchronousTestCase):
    def test_child_and_its_programs_die_with_the_service(self) -> None:
        with psutil.Popen([sys.executable, "-c", PARENT], cwd=Path(__file__).parents[2]) as parent:
            try:
                wait_until(lambda: len(parent.children(recursive=True)) == 2, "both run")
                descendants = parent.children(recursive=True)
            finally:
                parent.kill()
        wait_until(lambda: not any(map(is_alive, descendants)), "both have ended")


@implementer(IDumpStreamingEngine)
class SlowEngine(StagingLineEngine):
    """A background dump lasts until the test fires ``end``."""

    async def dump_into(self, login: Login, output: DumpOutput) -> Sequence[str]:
        await self.dump(login, output.file.parent)
        if output.options.fixed is not None:
            self.options, self.end = output.options, Deferred()
            output.options.fixed()
            await self.end
        return ()


class BackgroundDumpTests(SnapshotCase):
    def setUp(self) -> None:
        super().setUp()
        self.patch(snapshot_taker, "POSTGRES", "lines")
        home = self.machine.home
        self.use(Machine(home, LineDatabases(home / "databases", SlowEngine)))
        self.engine = self.machine.databases.engine("lines")
        self.copy = self.done(self.update(wait=False))
        self.addCleanup(self.sites.stopService)

    def listed(self, machine: Machine | None = None) -> tuple[bool, int]:
        newest = (machine or self.machine).sites.list_snapshots("shop")[0]
        return newest.in_progress, len(newest.failures)

    def test_snapshot_has_a_gap_on_disk_until_its_dump_has_finished(self) -> None:
        self.assertEqual(self.listed(), (True, 0))
        self.assertEqual(self.listed(Machine(self.machine.home)), (False, 1))
        self.engine.end.callback(None)
        self.assertEqual(self.listed(), (False, 0))

    def test_failed_dump_leaves_a_gap_and_is_reported(self) -> None:
        self.engine.end.errback(UnavailableError("the server is down"))
        self.assertEqual(self.listed(), (False, 1))
        self.assertIn("the server is down", self.machine.alerts[0])

    def test_stopping_does_not_wait_for_the_dump(self) -> None:
        self.successResultOf(self.sites.stopService())
        self.assertEqual(self.listed(), (False, 1))

    def test_rollback_waits_for_the_dump_and_protects_its_snapshot(self) -> None:
        database = self.machine.home / "databases/shop"
        database.write_text("ruined")
        rollback = Deferred.fromCoroutine(self.sites.roll_back("shop", [("shop", self.copy.name)]))
        self.assertNoResult(rollback)
        self.refused(self.sites.forget("shop", self.copy.name), ConflictError)
        self.engine.end.callback(None)
        self.assertEqual(self.successResultOf(rollback).gaps, ())
        self.assertEqual(database.read_text().split(), [OLD])

    def test_deleting_the_snapshot_ends_its_dump(self) -> None:
        self.done(self.sites.forget("shop", self.copy.name))
        self.done(self.sites.wait_for_dumps("shop"))
        self.assertEqual((self.copy.exists(), self.machine.alerts), (False, []))

    def test_updates_wait_once_a_dump_has_blocked_the_app(self) -> None:
        self.engine.options.blocking()
        self.assertTrue(self.machine.store.document.app("shop").wait_for_dump)
        self.engine.end.callback(None)
        self.done(self.update(wait=False))
        self.assertEqual(self.listed(), (False, 0))


@skipUnless(os.geteuid() == 0, "needs root to mount a disk")
class SmallDiskTests(SnapshotCase):
    def mount(self, *arguments: str | Path) -> None:
        self.patch(store, "ROOM_STEP_BYTES", 1)
        disk = self.top / "disk"
        disk.mkdir()
        subprocess.run(["mount", *arguments, disk], check=True)
        self.addCleanup(subprocess.run, ["umount", disk], check=True)
        disk.chmod(0o711)
        self.use(Machine(disk / "home"))

    def test_oldest_snapshots_of_any_app_give_way_but_not_the_needed_ones(self) -> None:
        self.mount("-t", "tmpfs", "-o", "size=15m", "tmpfs")
        self.make("blog")
        made = []
        for number, kind in enumerate((MANUAL, UPDATE, UPDATE, UPDATE)):
            self.machine.write(self.machine.apps / "blog/data/film", str(number) * 2 * MB)
            made.append(self.done(self.update("blog", kind)))
        self.machine.write(self.data / "film", "x" * (5 * MB // 2))
        self.done(self.update())
        self.assertEqual([path.exists() for path in made], [True, False, True, True])

        self.assertFalse(self.done(self.sites.make_room(10 * MB)))
        self.assertTrue(made[2].exists(), "removing it couldn't have helped")

        self.machine.write(self.data / "film", "y" * 3 * MB)
        self.refused(self.update(), NoRoomError)
        self.assertTrue(made[0].exists() and made[-1].exists())

    @skipUnless(
        shutil.which("mkfs.xfs")
        and os.path.exists("/dev/loop-control")
        and "xfs" in Path("/proc/filesystems").read_text(),
        "needs XFS and loop devices",
    )
    def test_with_reflinks_a_snapshot_may_exceed_the_free_space(self) -> None:
        image = self.top / "image"
        subprocess.run(["mkfs.xfs", "-q", "-d", f"file,name={image},size=300m"], check=True)
        self.mount("-o", "loop", image)
        self.machine.write(self.data / "film", "x" * MB)
        with (self.data / "film").open("r+b") as file:
            os.posix_fallocate(file.fileno(), 0, 150 * MB)
        self.assertEqual((self.done(self.update()) / "data/film").stat().st_size, 150 * MB)
