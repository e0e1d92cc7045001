"""Erasing a deleted app's backups, with restic."""

from __future__ import annotations

import hashlib
import os
import shutil
import subprocess
from pathlib import Path

from ood.backups.errors import BackupError
from ood.backups.restic import Restic
from ood.model.apps.former_names import Rename
from ood.model.data.erasure import Erasure
from tests.backups.quick import KEY, make_repository
from tests.backups.support import BackupCase, Machine

SECRET = "the order of a client who has left"


def holds(repository: Path, text: str) -> bool:
    """Whether a snapshot contains ``text``, or a file of just that is stored, even if unused."""

    def restic(*words: str) -> bytes:
        command = ["restic", "--no-cache", "--no-lock", "-q", "-r", str(repository), *words]
        return subprocess.check_output(command, env={**os.environ, "RESTIC_PASSWORD": KEY})

    if hashlib.sha256(text.encode()).hexdigest().encode() in restic("list", "blobs"):
        return True
    snapshots = restic("list", "snapshots").decode().split()
    return any(text.encode() in restic("dump", snapshot, "/") for snapshot in snapshots)


class ErasureTests(BackupCase):
    async def setUp(self) -> None:
        super().setUp()
        self.here = self.machine()
        self.place = self.here.home / "backups/repository"
        await self.here.sites.add("blog", {"index.html": "post", "big": os.urandom(9000).hex()})
        await self.here.sites.add("shop", {"index.html": "post", "orders": SECRET})

    async def erase(self, name: str, machine: Machine | None = None) -> Erasure:
        return await (machine or self.here).backups.erase([name], lambda _: None)

    def assert_gone(self, *places: Path) -> None:
        for place in places:
            self.assertFalse(holds(place, SECRET))

    async def test_app_goes_from_every_repository_under_every_name(self) -> None:
        here, second = self.here, Path(self.mktemp()).absolute()
        await here.sites.add("api", {"index.html": f"{SECRET}, too"}, part_of="shop")
        await here.make()
        self.assertTrue(holds(self.place, SECRET))
        make_repository(second)
        await here.backups.use(str(second), KEY)
        here.renames.append(Rename("shop", "store"))
        await here.forget("api", "shop")
        await here.sites.add("store", {"index.html": SECRET})
        await here.make(days=1)
        await here.forget("store")
        result = await self.erase("store")
        self.assertEqual((result.apps, result.backups, result.remnants), (("store", "api"), 3, ()))
        self.assert_gone(self.place, second)
        new = self.machine()
        restored = await new.restore(place=str(self.place), key=KEY)
        self.assertEqual((restored.sites, restored.failed), (("blog",), {}))
        self.assertEqual(new.sites.read("blog"), here.sites.read("blog"))

    async def test_repeating_it_completes_an_interrupted_erasure(self) -> None:
        async def fail(_: Restic) -> None:
            raise BackupError("the connection was lost")

        await self.here.make()
        await self.here.forget("shop")
        patch = self.patch(Restic, "prune_all", fail)
        [remnant] = (await self.erase("shop")).remnants
        self.assertIn("the connection was lost", remnant.text)
        patch.restore()
        self.assertEqual((await self.erase("shop")).remnants, ())
        self.assert_gone(self.place)

    async def test_pruning_that_removes_nothing_is_noticed(self) -> None:
        await self.here.make()
        await self.here.forget("shop")
        self.patch(Restic, "prune_all", lambda restic: restic.snapshots())
        result = await self.erase("shop")
        self.assertEqual(result.repositories, ())
        self.assertIn("still has data of removed backups", result.remnants[0].text)

    async def test_namesake_on_another_server_stays_and_is_reported(self) -> None:
        other = self.machine()
        await other.sites.add("shop", {"index.html": "another shop"})
        await other.join(self.here)
        await other.make()
        await self.here.make()
        await self.here.forget("shop")
        [remnant] = (await self.erase("shop")).remnants
        self.assertIn("may be another app", remnant.text)
        self.assert_gone(self.place)
        await other.sites.add("shop", {"index.html": "defaced"})
        await other.restore("shop")
        self.assertEqual(other.sites.read("shop"), {"index.html": "another shop"})

    async def test_repositories_out_of_reach_are_reported(self) -> None:
        away = Path(self.mktemp()).absolute()
        make_repository(away)
        await self.here.backups.use(str(away), KEY)
        await self.here.backups.use(str(self.place), "")
        shutil.rmtree(away)
        (self.here.home / "backups/keys" / ("0" * 16)).write_text(KEY)
        await self.here.forget("shop")
        result = await self.erase("shop")
        self.assertEqual(result.repositories, (str(self.place),))
        self.assertIn(f"{away} may still have", result.remnants[0].text)
        self.assertIn("not its address", result.remnants[1].text)
        for remnant in result.remnants:
            subprocess.run(remnant.remedies[-1].command.split(), check=True)
        self.assertEqual((await self.erase("shop")).remnants, ())
