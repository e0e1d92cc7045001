"""Extra backups between the nightly ones, with a real repository."""

from __future__ import annotations

import os
import unittest
from typing import Any

from twisted.internet import reactor
from twisted.internet.defer import Deferred
from twisted.internet.task import deferLater

from ood.backups import restore, service
from ood.control.dependencies import with_app_values
from ood.databases.service import Databases
from ood.errors import OodError
from ood.model.data.backups import FAILED, GOOD
from ood.model.document import App, Document
from ood.snapshots.saving.database_dumper import DatabaseDumper
from ood.snapshots.service import backup_saver
from ood.system.live_copy import CHANGING_SECONDS
from tests.backups.support import AppBackupCase, BackupCase, Machine
from tests.support.databases import NO_POSTGRES, postgres, psql

FIVE_MINUTES = 300_000


async def listed(machine: Machine) -> list[list[str]]:
    return [[app.name for app in saved.sites] for saved in await machine.backups.saved("", "")]


class ExtraBackupTests(BackupCase):
    async def with_apps(self) -> Machine:
        here = self.machine()
        await here.sites.add("shop", {"orders": "1"}, backup_interval=FIVE_MINUTES)
        await here.sites.add("blog", {"posts": "1"})
        await here.make()
        return here

    async def test_app_is_saved_when_it_is_due_and_has_changed(self) -> None:
        here = await self.with_apps()
        (here.sites.directory / "shop/orders").write_text("2")
        await here.save_due(minutes=5)
        await here.save_due(minutes=5)
        self.assertEqual(await listed(here), [["shop"], ["blog", "shop"]])
        self.assertIsNone(here.backups.status().apps["shop"].off_site)
        self.patch(service, "is_remote_repository", lambda _: True)
        times = {name: app.off_site[11:16] for name, app in here.backups.status().apps.items()}
        self.assertEqual(times, {"shop": "00:40", "blog": "00:30"})
        await here.forget("shop", "blog")
        self.assertCountEqual((await here.restore()).sites, ("blog", "shop"))
        self.assertEqual(here.sites.read("shop"), {"orders": "2"})
        await here.make(days=2)
        self.assertEqual(await listed(here), [["blog", "shop"]] * 2)

    async def test_restored_app_counts_as_saved_off_site_until_it_is_deleted(self) -> None:
        here = await self.with_apps()
        self.patch(restore, "is_remote_repository", lambda _: True)
        await here.forget("shop")
        await here.restore("shop")
        self.assertIn("00:30", str(here.backups.status().apps["shop"].off_site))
        for document in (Document(apps={"shop": App()}), Document()):
            here.backups.converge(document)
        self.assertIsNone(here.backups.off_site("shop"))

    async def test_app_that_has_arrived_is_saved_before_its_interval_ends(self) -> None:
        here = await self.with_apps()
        here.backups.save_soon("blog")
        await here.save_due(seconds=30)
        self.assertEqual(await listed(here), [["blog"], ["blog", "shop"]])

    async def test_repeated_restore_ignores_extra_backups_made_meanwhile(self) -> None:
        async def load_except_shop(app: str, *arguments: Any, **options: Any) -> object:
            if app == "shop":
                raise OodError("can't load it")
            return await load(app, *arguments, **options)

        here = await self.with_apps()
        (here.sites.directory / "shop/orders").write_text("damaged")
        load = here.sites.load
        patch = self.patch(here.sites, "load", load_except_shop)
        self.assertEqual((await here.restore("blog", "shop")).sites, ("blog",))
        patch.restore()
        await here.save_due(minutes=5)
        self.assertEqual((await here.restore("blog", "shop")).sites, ("shop",))
        self.assertEqual(here.sites.read("shop"), {"orders": "1"})

    async def test_only_lasting_failures_at_a_chosen_interval_are_a_problem(self) -> None:
        here = await self.with_apps()
        here.sites.broken = {"shop", "blog"}
        for state in (GOOD, GOOD, FAILED):
            await here.save_due(hours=1)
            self.assertEqual(here.backups.status().state, state)
        self.assertEqual(here.backups.status().error, "shop: can't read notes.txt")
        here.sites.broken = {"blog"}
        await here.save_due(hours=1)
        self.assertEqual(here.backups.status().state, GOOD)
        self.assertFalse(here.events.after(0))


class RealDataTests(AppBackupCase):
    async def fingerprint(self) -> str:
        await deferLater(reactor, CHANGING_SECONDS)  # a tick of the kernel's clock
        (scratch := self.top / os.urandom(4).hex()).mkdir()
        return await self.real.sites.fingerprint("shop", scratch)

    async def test_dump_gives_way_to_a_deployment_and_is_repeated(self) -> None:
        async def slow_dump(*_: object) -> None:
            patch.restore()
            async with self.here.deployments.locked("shop"):
                await Deferred()

        self.start(backup_interval=FIVE_MINUTES)
        patch = self.patch(DatabaseDumper, "_dump", slow_dump)
        await self.here.save_due(minutes=5)
        self.assertEqual(await listed(self.here), [])
        await self.here.save_due(seconds=30)
        self.assertEqual(await listed(self.here), [["shop"]])

    async def test_upload_ends_when_another_operation_needs_the_lock(self) -> None:
        async def endless_upload(*_: object) -> None:
            available.append(backups.is_available)
            _ = backups.lock.run(lambda: None)
            available.append(backups.is_available)
            await Deferred()

        self.start(backup_interval=FIVE_MINUTES)
        backups, available = self.here.backups, list[bool]()
        self.patch(backup_saver.BackupSaver, "_store_files", endless_upload)
        await self.here.save_due(minutes=5)
        self.assertEqual(available, [True, False])
        self.assertFalse(backups.lock.locked)

    async def test_database_that_proves_nothing_counts_as_changed(self) -> None:
        self.start()
        self.patch(backup_saver, "SETTLED_SECONDS", 0)
        self.assertEqual(await self.fingerprint(), "")

    @unittest.skipIf(NO_POSTGRES, NO_POSTGRES)
    async def test_every_change_but_no_backup_alters_the_fingerprint(self) -> None:
        engine = postgres(self)
        databases = Databases(
            self.top / "logins.json",
            self.top,
            lambda: {"postgres": lambda: engine},
            lambda: self.real.store.document.apps,
        )
        self.start(databases)
        await engine.create(login := await engine.login("shop"))
        await databases.keep("shop", login)
        await psql(login, "CREATE UNLOGGED TABLE t (id serial); INSERT INTO t DEFAULT VALUES")
        self.assertEqual(await self.fingerprint(), "")  # the files are too new
        self.patch(backup_saver, "SETTLED_SECONDS", 0)
        for _ in range(3):  # autovacuum may write meanwhile
            before = await self.fingerprint()
            await self.back_up()
            if (after := await self.fingerprint()) == before:
                break
        self.assertEqual(after, before)
        seen = ["", after]
        for statement in ("UPDATE t SET id = 7", "SELECT nextval('t_id_seq')"):
            await psql(login, statement)
            seen.append(await self.fingerprint())
        old = (notes := self.data / "notes.txt").stat()
        notes.write_text("x" * old.st_size)
        os.utime(notes, ns=(old.st_atime_ns, old.st_mtime_ns))
        seen.append(await self.fingerprint())
        await self.real.store.update(lambda old: with_app_values(old, "shop", env={"A": "b"}))
        seen.append(await self.fingerprint())
        self.assertEqual(len({*seen}), len(seen), seen)
