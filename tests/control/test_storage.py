"""An app's disk usage, measured by the real program."""

from __future__ import annotations

import os
import shutil
import tempfile
from pathlib import Path

from twisted.internet import reactor
from twisted.internet.task import Clock
from twisted.trial.unittest import TestCase

from ood.common.background import deferred
from ood.common.clock import MonotonicClock
from ood.common.home import StateDirectory
from ood.control.housekeeping.storage import FRESH_SECONDS, WAIT_SECONDS, StorageReports
from ood.model.data.backups import AppBackup, BackupStatus
from ood.model.data.storage import AppStorage
from ood.system.runner import Runner
from tests.snapshots.support import OLD, Machine
from tests.support.control import make_dependencies

MB = 1 << 20


def megabytes(storage: AppStorage) -> dict[str, int]:
    return {use.kind: use.bytes // MB for use in storage.uses}


class StorageTests(TestCase):
    def setUp(self) -> None:
        home = Path(tempfile.mkdtemp(prefix="ood-", dir="/tmp"))
        self.addCleanup(shutil.rmtree, home)
        home.chmod(0o711)
        self.machine = machine = Machine(home)
        machine.make()
        self.clock, self.locked = Clock(), set()
        self.backups: dict[str, AppBackup] = {}
        self.reports = StorageReports(
            StateDirectory(machine.home),
            make_dependencies(home, machine.store, clock=self.clock),
            Runner(reactor, MonotonicClock(reactor)),
            is_locked=self.locked.__contains__,
            backups=lambda: BackupStatus(state="off", place="", apps=self.backups),
        )
        self.reports.startService()
        self.addCleanup(self.reports.stopService)

    def write(self, path: str, size: int) -> Path:
        file = self.machine.home / path
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_bytes(os.urandom(size * MB))
        return file

    @deferred
    async def test_hard_links_count_once_and_symlinks_are_not_followed(self) -> None:
        upload = self.write("apps/shop/data/public/uploads/one", 2)
        self.write("apps/shop/data/caf\udce9/one", 1)
        upload.with_name("out").symlink_to(self.write("elsewhere/large", 1).parent)
        code = self.write(f"apps/shop/releases/{OLD}/node_modules/large.js", 1)
        saved = self.write("copies/shop/1/data/one", 2)
        os.link(code, saved.with_name("code"))
        os.link(saved, saved.with_name("again"))
        self.write("apps/shop/cache-1/npm/one", 1)
        self.write("logs/shop/out.log", 1)
        storage = await self.reports.of("shop")
        expected = {"data": 3, "releases": 1, "snapshots": 2, "caches": 1, "logs": 1}
        self.assertEqual(megabytes(storage), expected)
        self.assertEqual(list(storage.uses[0].largest), ["public/uploads", "caf\ufffd"])

    @deferred
    async def test_slow_measurement_is_answered_with_the_last_figures(self) -> None:
        first = await self.reports.of("shop")
        self.assertEqual(self.successResultOf(self.reports.of("shop")), first)
        self.clock.advance(FRESH_SECONDS)
        asked = self.reports.of("shop")
        self.clock.advance(WAIT_SECONDS)
        stale = self.successResultOf(asked)
        self.assertEqual((stale.uses, stale.measuring), (first.uses, True))

    def test_last_backup_omits_errors_that_may_name_the_repository(self) -> None:
        self.assertIsNone(self.reports.last_backup("shop").backup)
        good = "2026-01-02T03:04:05Z"
        self.backups["shop"] = AppBackup(state="failed", good=good, error="sftp:a", hint="ssh a")
        found = self.reports.last_backup("shop").backup
        self.assertEqual(found, AppBackup(state="failed", good=good))

    def test_nothing_is_measured_while_a_command_works_on_the_app(self) -> None:
        self.locked.add("shop")
        self.assertEqual(self.successResultOf(self.reports.of("shop")), AppStorage())
