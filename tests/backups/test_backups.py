"""Backup creation, retention, verification and restore with a real restic."""

from __future__ import annotations

import errno
import os
import subprocess
import unittest
from datetime import timedelta
from pathlib import Path

from twisted.internet import reactor
from twisted.internet.task import deferLater

from ood.backups.errors import BackupError, KeyNeededError, NoRoomError, WrongKeyError
from ood.backups.repositories import Repositories
from ood.errors import ConflictError, NotFoundError, OodError
from ood.model.backups import FAILED, GOOD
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

    async def test_kept(self) -> None:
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

    async def test_new_machine(self) -> None:
        """The recovery key restores everything on a new machine, which takes over the backups."""
        old, new = self.machine(), self.machine()
        place = str(Path(self.mktemp()).absolute())
        await old.sites.add("shop", SHOP)
        await old.change({"acmeEmail": "me@shop.example", "httpPort": 8088})
        (old.home / "users.json").write_text("{}")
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
        self.assertEqual(settings.backup_to, place)
        self.assertEqual((new.home / "users.json").stat().st_mode & 0o777, 0o600)
        await new.make(hours=1)

    async def test_during_deployment(self) -> None:
        """A site isn't restored under a deployment, whose migration may have run."""
        here = self.machine()
        await here.sites.add("shop", SHOP)
        await here.make()
        async with here.deployments.locked("shop"):
            with self.assertRaises(ConflictError):
                await here.restore("shop")

    async def test_routes(self) -> None:
        """Sites are restored in the dependency order of their routes."""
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

    async def test_stale_mount(self) -> None:
        """An error of the disk is a failure like any other: it is recorded, and so retried."""

        async def stale(*_: object) -> None:
            raise OSError(errno.ESTALE, "Stale file handle", "/mnt/nas/config")

        here = self.machine()
        self.patch(Repositories, "open", stale)
        for work in (here.backups.check, here.backups.make):
            await self.assertFailure(work(here.steps.append), BackupError)
            self.assertEqual(here.backups.status().state, FAILED)

    async def test_killed_restic(self) -> None:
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
        killed.wait()
        half = place / "data" / "ab" / f"{'ab' * 32}-tmp-1"
        half.write_text("half of a file")
        await here.make(days=1)
        self.assertEqual(os.listdir(place / "locks"), [])
        self.assertFalse(half.exists())

    async def test_check(self) -> None:
        """The check detects a backup that can't be restored."""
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
        await here.backups.check(here.steps.append)
        self.assertEqual(here.backups.status().state, GOOD)

    @unittest.skipIf(is_missing(), "sshd or ssh is not installed (openssh-server)")
    async def test_sftp(self) -> None:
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
    async def test_unreadable(self) -> None:
        """An unreadable file is named in the error, and the incomplete backup is not listed."""
        here = self.machine()
        directory = Path(self.mktemp()).absolute()
        directory.mkdir()
        (directory / "orders").touch()
        nobody_reads = "/proc/self/clear_refs"
        subprocess.run(["mount", "--bind", nobody_reads, directory / "orders"], check=True)
        self.addCleanup(subprocess.run, ["umount", directory / "orders"], check=True)
        restic = await here.repositories.open(str(here.home / "backups" / "repository"))
        saving = restic.save(directory, "here", "2026-03-04 00:30:00", ("ood",), lambda _: None)
        with self.assertRaises(BackupError) as caught:
            await saving
        self.assertIn("orders", caught.exception.message)
        self.assertEqual(await here.backups.saved("", ""), [])

    @unittest.skipUnless(os.geteuid() == 0, "only root can mount a small disk")
    async def test_full_disk(self) -> None:
        """A backup aborts before filling the disk, cleans up, and succeeds once the data fits."""
        here = self.machine()
        disk = Path(self.mktemp()).absolute()
        disk.mkdir()
        subprocess.run(["mount", "-t", "tmpfs", "-o", "size=64m", "tmpfs", disk], check=True)
        self.addCleanup(subprocess.run, ["umount", disk], check=True)
        make_repository(disk / "ood")
        await here.backups.use(str(disk / "ood"), KEY)
        await here.sites.add("blog", SHOP)
        await here.make()
        used = used_bytes(disk)
        await here.sites.add("shop", SHOP)
        (here.sites.directory / "shop" / "photos").write_bytes(os.urandom(80 << 20))
        with self.assertRaises(NoRoomError):
            await here.make(days=1)
        self.assertLess(used_bytes(disk), used + (1 << 20))
        self.assertEqual(here.backups.status().state, FAILED)
        (here.sites.directory / "shop" / "photos").unlink()
        await here.make(days=1)
        self.assertEqual(here.backups.status().state, GOOD)


def used_bytes(disk: Path) -> int:
    found = os.statvfs(disk)
    return (found.f_blocks - found.f_bfree) * found.f_frsize
