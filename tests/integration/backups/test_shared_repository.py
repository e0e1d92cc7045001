"""Members with existing repositories agree on one, with restic and a real SFTP server."""

from __future__ import annotations

import os
from types import SimpleNamespace
from typing import cast

from twisted.internet.task import Clock

from ood.api.members import MemberRoutes
from ood.cluster.features.accounts.replica import record_join
from ood.cluster.features.backups import CHOICE, SharedRepository
from ood.cluster.features.dependencies import ClusterContext, FeatureDependencies
from ood.model.document import Document
from tests.backups.support import KEY, BackupCase, Machine, make_repository
from tests.support.cluster import Members, SharedValues
from tests.support.sshd import SshServer, is_missing


class SharedRepositoryTests(BackupCase):
    if is_missing():
        skip = "sshd or ssh is not installed (openssh-server)"

    def setUp(self) -> None:
        super().setUp()
        self.shared, self.server = SharedValues(), SshServer()
        self.addCleanup(self.server.stop)
        top = self.server.directory
        self.patch(os, "environ", {**os.environ, "PATH": f"{top}:{os.environ['PATH']}"})
        make_repository(top / "ood")
        self.place = f"sftp://other/{top}/ood"
        self.one, self.two = self.machine(), self.machine()

    async def member(self, name: str, machine: Machine) -> SharedRepository:
        home = SimpleNamespace(path=machine.home)
        deps = SimpleNamespace(
            store=machine.store, backups=machine.backups, home=home, clock=Clock()
        )
        cluster = ClusterContext(Members(name, {}), self.shared, MemberRoutes())
        machine.backups.peers = member = SharedRepository(cluster, cast(FeatureDependencies, deps))
        await member.follow_now(None)
        return member

    async def test_ssh_key_is_copied_only_on_request(self) -> None:
        await self.one.backups.use(self.place, KEY)
        await self.member("one", self.one)
        self.assertNotIn(b"PRIVATE KEY", self.shared.values[CHOICE])
        key, hidden = self.server.directory / "user", self.server.directory / "hidden"
        key.rename(hidden)
        two = await self.member("two", self.two)
        self.assertTrue(self.two.backups.status().same_machine)
        self.assertIn("two can't back up to", str(two.troubles()).replace("\\", ""))

        hidden.rename(key)
        await self.one.backups.use(self.place, "")
        key.unlink()
        self.assertEqual(await two.follow_now(None), {"error": ""})
        self.assertEqual((self.two.backups.status().place, two.troubles()), (self.place, []))
        await self.two.make()

    async def test_replaced_recovery_key_is_kept(self) -> None:
        await self.one.backups.use(self.place, KEY)
        await self.member("one", self.one)
        self.two.repositories.remember_key(self.place, "earlier")
        await self.member("two", self.two)
        keys = {file.read_text().strip() for file in (self.two.home / "backups/keys").iterdir()}
        self.assertEqual(keys, {KEY, "earlier"})

    async def test_joining_server_shares_only_its_key(self) -> None:
        await self.two.backups.use(self.place, KEY)
        (self.two.home / "cluster").mkdir()
        record_join(self.two.home / "cluster", Document(), Document())
        self.assertTrue((await self.member("two", self.two)).troubles())
        await self.member("one", self.one)
        self.assertTrue(self.one.backups.status().same_machine)
        self.assertEqual(self.one.repositories.key(self.place), KEY)
