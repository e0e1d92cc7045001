"""Backup creation, retention, verification and restore with a real restic."""

from __future__ import annotations

import contextlib
import errno
import os
import shutil
import socket
import subprocess
import threading
import unittest
from datetime import timedelta
from pathlib import Path

from msgspec.structs import replace
from twisted.internet import reactor
from twisted.internet.task import deferLater
from twisted.internet.threads import deferToThread

from ood.backups import process
from ood.backups.disks import TimedDiskAccess
from ood.backups.errors import (
    BackupError,
    BackupSpaceError,
    KeyNeededError,
    RepositoryTimeoutError,
    WrongKeyError,
)
from ood.backups.repositories import Repositories
from ood.backups.restic import Restic
from ood.common import stall_detector
from ood.control.dependencies import with_app_values
from ood.databases.clients import DatabaseError
from ood.errors import ConflictError, NotFoundError, OodError
from ood.model.apps.former_names import Rename
from ood.model.data.backups import FAILED, GOOD
from ood.model.data.snapshots import DataGap
from ood.problems import state_sources
from tests.backups.quick import KEY, make_repository
from tests.backups.support import BackupCase
from tests.support.sshd import SshServer, is_missing

LOCK_CHARACTERS = 64
"""Length of a lock's name once it is complete."""
SHOP = {"index.html": "a shop", "data/orders": "one\n"}


class BackupTests(BackupCase):
    async def test_back_and_forth(self) -> None:
        """A restore brings the site back unchanged and leaves no staging files."""
        here = self.machine()
        await here.sites.add("shop", SHOP)
        await here.sites.add("blog", {"index.html": "a blog"})
        await here.make()
        self.assertEqual(here.backups.status().state, GOOD)
        await here.sites.add("shop", {"data/orders": "one\ntwo\n"})
        here.now += timedelta(hours=9)
        restored = await here.restore("shop")
        # Check immediately, before the next nightly backup can start.
        self.assertEqual(list((here.home / "backups" / "work").rglob("*.html")), [])
        self.assertEqual(here.sites.read("shop"), SHOP)
        self.assertEqual((restored.sites, restored.replaced), (("shop",), ("shop",)))
        (saved,) = await here.backups.saved("", "")
        self.assertEqual([site.name for site in saved.sites], ["blog", "shop"])

    async def test_app_with_backups_off_is_left_out(self) -> None:
        here = self.machine()
        for name in ("shop", "staging"):
            await here.sites.add(name, SHOP)
        await here.store.update(
            lambda document: with_app_values(document, "staging", backups=False)
        )
        await here.make()
        (saved,) = await here.backups.saved("", "")
        self.assertEqual([site.name for site in saved.sites], ["shop"])
        self.assertEqual([*here.backups.status().apps], ["shop"])

    async def test_old_backups_follow_the_retention_settings(self) -> None:
        """All backups from the last day are kept; older ones follow the retention settings."""
        here = self.machine()
        await here.change({"backupDaily": 2, "backupWeekly": 0, "backupMonthly": 0})
        await here.make()
        await here.make(hours=1)
        self.assertEqual(len(await here.backups.saved("", "")), 2)
        await here.make(days=2)
        await here.make(days=2)
        names = [one.name for one in await here.backups.saved("", "")]
        self.assertEqual(names, ["20260308-013000", "20260306-013000"])

    async def test_backups_from_before_a_rename_expire_with_the_later_ones(self) -> None:
        here = self.machine()
        await here.change({"backupDaily": 2, "backupWeekly": 0, "backupMonthly": 0})
        await here.sites.add("shop", SHOP)
        await here.make()
        await here.make(days=2)
        here.renames.append(Rename("shop", "store"))  # and a new app takes the old name
        await here.sites.add("store", SHOP)
        await here.make(days=2)
        here.renames.clear()  # a new machine has only the repository
        listed = [[site.name for site in saved.sites] for saved in await here.backups.saved("", "")]
        self.assertEqual(listed, [["shop", "store"], ["store"]])

    async def test_new_site_does_not_displace_the_last_backup_of_a_deleted_namesake(self) -> None:
        here = self.machine()
        here.store.subscribe(here.backups.converge)
        await here.change({"backupDaily": 1, "backupWeekly": 0, "backupMonthly": 0})
        await here.sites.add("shop", SHOP)
        await here.make()
        await here.forget("shop")
        await here.sites.add("shop", {"data/orders": ""})
        await here.make(days=2)
        await here.make(days=2)
        await here.restore("shop", at="2026-03-04")
        self.assertEqual(here.sites.read("shop"), SHOP)
        await here.make(days=366)
        names = [saved.name for saved in await here.backups.saved("", "")]
        self.assertEqual([name for name in names if name.startswith("20260304")], [])

    async def test_backups_without_a_directory_never_displace_the_last_whole_one(self) -> None:
        here = self.machine()
        await here.change({"backupDaily": 1, "backupWeekly": 0, "backupMonthly": 0})
        await here.sites.add("shop", {"index.html": "whole"})
        await here.make()
        (here.sites.directory / "shop/index.html").unlink()
        for days in (2, 400):
            with self.assertRaises(BackupError):
                await here.make(days=days)
        await here.restore("shop", at="2026-03-04")
        self.assertEqual(here.sites.read("shop"), {"index.html": "whole"})

    async def test_recovery_key_restores_everything_on_a_new_machine(self) -> None:
        """The recovery key restores everything on a new machine, which takes over the backups."""
        old, new = self.machine(), self.machine()
        place = str(Path(self.mktemp()).absolute())
        await old.sites.add("shop", SHOP)
        await old.change({"acmeEmail": "me@shop.example", "httpPort": 8088})
        await old.change({"listen": "loopback", "trustedProxies": "127.0.0.1"})
        (old.home / "users.json").write_text('{"ann": {"password": "hash"}}')
        await old.backups.use(place, "")
        await old.make()
        (file,) = (old.home / "backups" / "keys").iterdir()
        self.assertEqual(file.stat().st_mode & 0o777, 0o600)
        key = file.read_text()
        with self.assertRaises(KeyNeededError):
            await new.restore(place=place)
        with self.assertRaises(WrongKeyError):
            await new.restore(place=place, key="ABCD")
        restored = await new.restore(place=place, key=key.lower().replace("-", " "))
        self.assertEqual((restored.sites, restored.failed), (("shop",), {}))
        self.assertEqual(new.sites.read("shop"), SHOP)
        settings = new.store.document.settings
        self.assertEqual((settings.acme_email, settings.http_port), ("me@shop.example", None))
        self.assertEqual((settings.backup_to, settings.listen), (place, "loopback"))
        self.assertIn("systemctl restart ood", restored.notes[-2])
        self.assertIn("Suspended the users ann", restored.notes[-1])
        self.assertEqual((new.home / "users.json").stat().st_mode & 0o777, 0o600)
        self.assertIn('"suspended": true', (new.home / "users.json").read_text())
        await new.make(hours=1)

    async def test_site_is_not_restored_during_a_deployment(self) -> None:
        """A site isn't restored under a deployment, whose migration may have run."""
        here = self.machine()
        await here.sites.add("shop", SHOP)
        await here.make()
        async with here.deployments.locked("shop"):
            with self.assertRaises(ConflictError):
                await here.restore("shop")

    async def test_site_is_tried_again_once_another_has_given_up_its_domain(self) -> None:
        here = self.machine()
        for name in ("api", "blog", "shop"):
            await here.sites.add(name, SHOP)
        await here.make()
        for name in ("api", "blog", "shop"):
            await here.store.update(lambda document, name=name: document.without_app(name))
        here.sites.needed = {"api": "blog", "blog": "shop"}
        restored = await here.restore()
        self.assertEqual((restored.sites, restored.failed), (("shop", "blog", "api"), {}))

    async def test_one_site_fails(self) -> None:
        """If one site fails, the others are saved but the backup is reported as failed."""
        here = self.machine()
        await here.sites.add("shop", SHOP)
        await here.sites.add("blog", SHOP)
        here.sites.broken.add("blog")
        with self.assertRaises(OodError) as caught:
            await here.make()
        self.assertIn("blog: can't read notes.txt", str(caught.exception))
        status = here.backups.status()
        self.assertEqual((status.state, status.good), (FAILED, None))
        await here.restore("shop")
        with self.assertRaises(NotFoundError):
            await here.restore("blog")

    async def test_pruned_after_failures(self) -> None:
        """A site that always fails keeps its last backup, and the others' old ones are removed."""
        here = self.machine()
        await here.change({"backupDaily": 1, "backupWeekly": 0, "backupMonthly": 0})
        await here.sites.add("shop", SHOP)
        await here.sites.add("blog", SHOP)
        await here.make()
        here.sites.broken.add("blog")
        with self.assertRaises(BackupError):
            await here.make(days=2)
        found = [[site.name for site in one.sites] for one in await here.backups.saved("", "")]
        self.assertEqual(found, [["shop"], ["blog"]])
        apps = here.backups.status().apps
        self.assertEqual(
            {name: (app.state, app.good[:10], app.error) for name, app in apps.items()},
            {
                "shop": (GOOD, "2026-03-06", ""),
                "blog": (FAILED, "2026-03-04", "can't read notes.txt"),
            },
        )
        (problem,) = state_sources.backup_troubles(here.backups.status())
        self.assertIn("Last good backup of blog: 2026-03-04 00:30 UTC.", problem.cause)

    async def test_disk_error_is_recorded_as_a_failure(self) -> None:
        """An error of the disk is a failure like any other: it is recorded, and so retried."""

        async def stale(*_: object) -> None:
            raise OSError(errno.ESTALE, "Stale file handle", "/mnt/nas/config")

        here = self.machine()
        self.patch(Repositories, "open", stale)
        for work in (here.backups.check, here.backups.make):
            await self.assertFailure(work(here.steps.append), BackupError)
            self.assertEqual(here.backups.status().state, FAILED)

    async def test_stale_lock_does_not_block_the_next_backup(self) -> None:
        """The stale lock of a killed restic does not block the next backup."""
        here = self.machine()
        await here.sites.add("shop", SHOP)
        await here.make()
        place = here.home / "backups" / "repository"
        environment = {
            **os.environ,
            "RESTIC_REPOSITORY": str(place),
            "RESTIC_PASSWORD_FILE": str(place / "recovery.key"),
        }
        killed = subprocess.Popen(
            ["restic", "backup", "--no-cache", "--quiet", "--stdin"],
            env=environment,
            stdin=subprocess.PIPE,
        )
        assert killed.stdin is not None
        self.addCleanup(killed.stdin.close)
        while not any(len(name) == LOCK_CHARACTERS for name in os.listdir(place / "locks")):
            await deferLater(reactor, 0.05)
        killed.kill()
        self.addCleanup(killed.wait)
        os.waitid(os.P_PID, killed.pid, os.WEXITED | os.WNOWAIT)  # nobody has reaped it yet
        half = place / "data" / "ab" / f"{'ab' * 32}-tmp-1"
        half.write_text("half of a file")
        await here.change({"backupDaily": 1, "backupWeekly": 0, "backupMonthly": 0})
        await here.make(days=1)
        self.assertEqual(os.listdir(place / "locks"), [])
        self.assertFalse(half.exists())

    async def test_status_does_not_quote_what_a_database_said_in_the_check(self) -> None:
        async def refuse(_directory: Path) -> None:
            raise DatabaseError("Duplicate entry 'ann@example.org'")

        here = self.machine()
        await here.sites.add("shop", SHOP)
        await here.make()
        self.patch(here.sites, "check", refuse)
        with self.assertRaisesRegex(OodError, "ann@example.org"):
            await here.backups.check(here.steps.append)
        status = here.backups.status()
        self.assertIn("shop can't be restored: a database can't be loaded", status.error)
        self.assertNotIn("ann@", str(status))

    async def test_check_detects_a_backup_that_cannot_be_restored(self) -> None:
        here = self.machine()
        await here.sites.add("shop", {"about": "without its page"})
        await here.make()
        with self.assertRaises(OodError):
            await here.backups.check(here.steps.append)
        status = here.backups.status()
        self.assertEqual((status.state, status.checked), (FAILED, None))
        self.assertIn("shop can't be restored: index.html is missing", status.error)
        await here.sites.add("shop", SHOP)
        await here.make(hours=1)
        self.assertEqual(here.backups.status().state, GOOD)

    async def test_backup_that_reuses_damaged_data_fails_until_it_has_a_new_place(self) -> None:
        here = self.machine()
        await here.sites.add("shop", {**SHOP, "photo": os.urandom(50_000).hex()})
        await here.make()
        packs = (here.home / "backups/repository/data").glob("*/*")
        pack = max(packs, key=lambda file: file.stat().st_size)
        pack.chmod(0o600)
        with pack.open("r+b") as file:
            file.seek(10_000)
            file.write(b"damaged!")
        with self.assertRaisesRegex(OodError, "is damaged"):
            await here.backups.check(here.steps.append)
        with self.assertRaisesRegex(OodError, "also failed its test.*ood backup --to REPOSITORY"):
            await here.make(hours=1)
        await here.backups.use(str(here.home / "elsewhere"), "")
        await here.make(hours=1)
        self.assertEqual(here.backups.status().state, GOOD)

    @unittest.skipIf(is_missing(), "sshd or ssh is not installed (openssh-server)")
    async def test_backups_work_over_sftp(self) -> None:
        """Backups work over SFTP, and a rejected login suggests ssh-copy-id."""
        here, server = self.machine(), SshServer()
        self.addCleanup(server.stop)
        self.patch(
            os, "environ", {**os.environ, "PATH": f"{server.directory}:{os.environ['PATH']}"}
        )
        with self.assertRaises(BackupError) as caught:
            await here.backups.use("sftp://locked/ood", "")
        self.assertIn("ssh-copy-id", caught.exception.hint, str(caught.exception))
        make_repository(server.directory / "ood")
        place = f"sftp://other/{server.directory}/ood"
        await here.backups.use(place, KEY)
        await here.sites.add("shop", SHOP)
        await here.make()
        self.assertFalse(here.backups.status().same_machine)
        await here.restore("shop")

    @unittest.skipUnless(os.geteuid() == 0, "others can't make a file that nobody can read")
    async def test_unreadable_file_fails_the_backup_by_name(self) -> None:
        """An unreadable file is named in the error, and the incomplete backup is not listed."""
        here = self.machine()
        directory = Path(self.mktemp()).absolute()
        directory.mkdir()
        (directory / "orders").touch()
        nobody_reads = "/proc/self/clear_refs"
        subprocess.run(["mount", "--bind", nobody_reads, directory / "orders"], check=True)
        self.addCleanup(subprocess.run, ["umount", directory / "orders"], check=True)
        restic = await here.repositories.open(str(here.home / "backups" / "repository"))
        saving = restic.save(directory, here.now, ("ood", "site=shop"), lambda _: None)
        with self.assertRaises(BackupError) as caught:
            await saving
        self.assertIn("orders", caught.exception.message)
        self.assertEqual(await here.backups.saved("", ""), [])

    def small_disk(self) -> Path:
        disk = Path(self.mktemp()).absolute()
        disk.mkdir()
        subprocess.run(["mount", "-t", "tmpfs", "-o", "size=60m", "tmpfs", disk], check=True)
        self.addCleanup(subprocess.run, ["umount", disk], check=True)
        make_repository(disk / "ood")
        return disk

    @unittest.skipUnless(os.geteuid() == 0, "only root can mount a small disk")
    async def test_site_that_does_not_fit_leaves_room_for_the_others(self) -> None:
        here, disk = self.machine(), self.small_disk()
        await here.backups.use(str(disk / "ood"), KEY)
        await here.sites.add("album", SHOP)
        await here.sites.add("blog", SHOP)
        used = used_bytes(disk)
        (here.sites.directory / "album" / "photos").write_bytes(os.urandom(80 << 20))
        with self.assertRaises(BackupSpaceError) as caught:
            await here.make()
        self.assertIn("album: ", caught.exception.message)
        self.assertLess(used_bytes(disk), used + (1 << 20))
        self.assertEqual(here.backups.status().state, FAILED)
        self.assertEqual((await here.restore()).sites, ("blog",))
        (here.sites.directory / "album" / "photos").unlink()
        await here.make(days=1)
        self.assertEqual(here.backups.status().state, GOOD)

    @unittest.skipUnless(os.geteuid() == 0, "only root can mount a small disk")
    async def test_disk_without_room_for_a_lock_is_named_as_full(self) -> None:
        here, disk = self.machine(), self.small_disk()
        await here.backups.use(str(disk / "ood"), KEY)
        (disk / "other").write_bytes(bytes(shutil.disk_usage(disk).free))
        with self.assertRaises(BackupSpaceError):
            await here.make()
        self.assertIn("no space left", here.backups.status().error)

    @unittest.skipUnless(os.geteuid() == 0, "only root can mount a small disk")
    async def test_unchanged_data_needs_no_space(self) -> None:
        """It is saved even if other files have taken a part of the disk's reserve."""
        here, disk = self.machine(), self.small_disk()
        await here.backups.use(str(disk / "ood"), KEY)
        await here.sites.add("album", SHOP)
        (here.sites.directory / "album" / "video").write_bytes(os.urandom(35 << 20))
        await here.make()
        (disk / "other").write_bytes(bytes(shutil.disk_usage(disk).free - (1 << 20)))
        await here.make(hours=1)
        self.assertEqual(here.backups.status().state, GOOD)

    async def test_backup_at_the_previous_place_does_not_count_for_a_new_one(self) -> None:
        here, place = self.machine(), Path(self.mktemp()).absolute()
        await here.make()
        make_repository(place)
        await here.change({"backupTo": str(place)})
        for status in (here.backups.status(), await here.backups.use(str(place), KEY)):
            self.assertEqual((status.state, status.good), ("waiting", None))

    async def test_failure_lasts_until_a_backup_succeeds_even_at_another_place(self) -> None:
        here, (first, second) = self.machine(), (Path(self.mktemp()).absolute() for _ in range(2))
        make_repository(first)
        make_repository(second)
        await here.backups.use(str(first), KEY)
        shutil.rmtree(first)
        with self.assertRaises(BackupError):
            await here.make()
        self.assertEqual((await here.backups.use(str(second), KEY)).state, FAILED)
        await here.make(hours=1)
        self.assertEqual(here.backups.status().state, GOOD)

    async def test_vanished_snapshot_is_not_reported_as_saved(self) -> None:
        here, save = self.machine(), Restic.save
        await here.sites.add("shop", SHOP)

        async def lose_snapshots(*arguments: object) -> None:
            await save(*arguments)
            for path in (here.home / "backups/repository/snapshots").iterdir():
                path.unlink()

        await here.make()
        self.patch(Restic, "save", lose_snapshots)
        with self.assertRaises(BackupError) as caught:
            await here.make(days=1)
        self.assertIsNone(here.backups.status().apps["shop"].good)
        self.assertIn("shop: its backup is missing from", caught.exception.message)

    async def test_gaps_are_named_until_a_backup_closes_them(self) -> None:
        here, gap = self.machine(), DataGap(app="shop", text="uploads is a link")
        await here.sites.add("shop", SHOP)
        here.sites.lacking["shop"] = (gap,)
        await here.make()
        self.assertEqual((await here.backups.check(here.steps.append)).gaps, (gap,))
        here.sites.lacking.clear()
        self.assertEqual(await here.backups.gaps(), [gap])
        await here.make(days=1)
        self.assertEqual(here.backups.status().gaps, ())
        self.assertEqual((await here.restore("shop", at="20260304-0030")).gaps, (gap,))

    async def test_a_registered_database_only_asks_for_a_backup(self) -> None:
        here, link = self.machine(), DataGap(app="shop", text="uploads is a link")
        await here.sites.add("shop", SHOP)
        database = DataGap(app="shop", text="a database that ood doesn't save", hint="add it")
        here.sites.lacking["shop"] = (database, link)
        await here.make()
        here.sites.lacking.clear()
        await here.backups.review_gaps("shop")
        hints = [gap.hint for gap in here.backups.status().gaps]
        self.assertEqual(hints, ["to save it now: ood backup", ""])

    async def test_data_that_a_machine_of_a_cluster_skips_is_not_called_saved(self) -> None:
        here = self.machine()
        await here.sites.add("shop", SHOP)
        away = replace(here.store.document.app("shop"), machines=("other",))
        await here.store.update(lambda document: document.with_app("shop", away))
        await here.make()
        (gap,) = here.backups.status().gaps
        self.assertEqual((gap.app, "PostgreSQL" in gap.text), ("shop", True))
        here.is_out = True
        with self.assertRaises(BackupError) as refusal:
            await here.make(days=1)
        self.assertIn("get them back: ood cluster", refusal.exception.hint)

    async def test_check_goes_on_after_a_damaged_site(self) -> None:
        here = self.machine()
        for name, files in (("album", {"a": ""}), ("blog", SHOP), ("shop", {"b": ""})):
            await here.sites.add(name, files)
        await here.make()
        with self.assertRaises(BackupError) as caught:
            await here.backups.check(here.steps.append)
        self.assertRegex(caught.exception.message, "of album .* of shop .* 1 of 3 apps passed")

    async def test_namesakes_keep_each_others_backups(self) -> None:
        """Both machines have this host name, and a third one ran an ood that wrote no ID."""
        first, second = self.machine(), self.machine()
        first.now = second.now = first.now.replace(year=2024)
        await second.join(first)
        scratch = first.home / "backups" / "work"
        scratch.mkdir()
        (second.home / "backups" / "work").symlink_to(scratch)  # real machines have equal paths
        await second.change({"backupDaily": 1, "backupWeekly": 0, "backupMonthly": 0})
        await first.sites.add("shop", {"index.html": "first"})
        await second.sites.add("shop", {"index.html": "second"})
        place = first.home / "backups" / "repository"
        restic = ["restic", "-q", "--no-cache", "-r", place, "-p", place / "recovery.key"]
        earlier = ["backup", "--tag=ood,site=shop", "--time=2023-01-01 02:00:00", "."]
        subprocess.run([*restic, *earlier], cwd=first.sites.directory / "shop", check=True)
        await first.make()
        await second.make(days=400)
        await second.make(days=2)
        await second.backups.check(second.steps.append)
        by_name = ["forget", "--host", os.uname().nodename, "--group-by=host", "--keep-last=1"]
        subprocess.run([*restic, *by_name], check=True)
        saved = await first.backups.saved("", "")
        self.assertEqual([backup.name[:6] for backup in saved], ["202504", "202403", "202301"])
        await first.restore("shop")
        self.assertEqual(first.sites.read("shop"), {"index.html": "first"})

    async def test_renamed_machine_still_prunes_its_backups(self) -> None:
        here, system = self.machine(), os.uname()
        await here.change({"backupDaily": 1, "backupWeekly": 0, "backupMonthly": 0})
        await here.make()
        self.patch(os, "uname", lambda: os.uname_result((system[0], "renamed", *system[2:])))
        await here.make(days=2)
        self.assertEqual([saved.machine for saved in await here.backups.saved("", "")], ["renamed"])

    async def test_silent_place_times_out(self) -> None:
        """The server accepts connections, and never answers."""
        here = self.machine()
        self.patch(stall_detector, "STALLED_SECONDS", 1.0)
        self.patch(process, "ACTIVITY_SECONDS", 0.2)
        server = socket.create_server(("127.0.0.1", 0))
        self.addCleanup(server.close)
        address = f"127.0.0.1:{server.getsockname()[1]}"
        # Without credentials, restic would ask a cloud's metadata service for some.
        wrapper = Path(self.mktemp()).absolute() / "restic"
        wrapper.parent.mkdir()
        credentials = "AWS_ACCESS_KEY_ID=test AWS_SECRET_ACCESS_KEY=test"
        wrapper.write_text(f'#!/bin/sh\n{credentials} exec {shutil.which("restic")} "$@"\n')
        wrapper.chmod(0o755)
        self.patch(os, "environ", {**os.environ, "PATH": f"{wrapper.parent}:{os.environ['PATH']}"})
        self.assertEqual(shutil.which("restic"), str(wrapper))
        sftp = [f"sftp://{address}/ood"] if shutil.which("ssh") else []
        for place in (f"s3:http://{address}/bucket", *sftp):
            with self.assertRaises(RepositoryTimeoutError):
                await here.backups.use(place, KEY)

    async def test_hanging_mount_times_out_and_recovers(self) -> None:
        self.patch(stall_detector, "STALLED_SECONDS", 0.1)
        mounts, answers = TimedDiskAccess(reactor, deferToThread), threading.Event()
        self.addCleanup(answers.set)
        for call in (answers.wait, self.fail):  # a second thread would hang as well
            with self.assertRaises(RepositoryTimeoutError):
                await mounts.access(Path("/mnt/nas"), call)
        answers.set()
        self.patch(stall_detector, "STALLED_SECONDS", 60.0)
        while True:
            with contextlib.suppress(RepositoryTimeoutError):
                return await mounts.access(Path("/mnt/nas"), lambda: None)
            await deferLater(reactor, 0.01)


def used_bytes(disk: Path) -> int:
    found = os.statvfs(disk)
    return (found.f_blocks - found.f_bfree) * found.f_frsize
