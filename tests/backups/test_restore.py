"""Restores of several sites, with a real restic."""

from __future__ import annotations

from pathlib import Path

from ood.errors import OodError
from ood.model.data.backups import RestoreOrder
from tests.backups.quick import KEY
from tests.backups.support import BackupCase, Machine

OLD, NEW = {"index.html": "old"}, {"index.html": "new"}


class RestoreTests(BackupCase):
    async def saved(self) -> Machine:
        """Return a machine with a backup of a site, its part, and another site."""
        here = self.machine()
        await here.sites.add("blog", OLD)
        await here.sites.add("shop", OLD)
        await here.sites.add("shop-api", OLD, part_of="shop")
        await here.make()
        return here

    async def test_repository_that_was_never_used_is_not_taken_for_an_unmounted_disk(self) -> None:
        with self.assertRaisesRegex(OodError, "create the first backup"):
            await self.machine().restore(place=str(Path(self.mktemp()).absolute()))

    async def test_plan_and_result_have_each_sites_time(self) -> None:
        here = await self.saved()
        here.sites.broken.add("blog")
        with self.assertRaises(OodError):
            await here.make(days=1)
        plan, restored = await here.backups.plan(RestoreOrder()), await here.restore()
        self.assertEqual({site.name: site.time for site in plan.sites}, restored.times)
        days = {name: time[:10] for name, time in restored.times.items()}
        self.assertEqual(
            days, {"blog": "2026-03-04", "shop": "2026-03-05", "shop-api": "2026-03-05"}
        )
        undone = [name for name, result in restored.results.items() if result.undo]
        self.assertCountEqual(undone, ["blog", "shop"])

    async def test_parts_stay_unless_they_are_gone(self) -> None:
        here = await self.saved()
        await here.sites.add("shop-api", NEW, part_of="shop")
        self.assertEqual((await here.restore("shop")).other_parts, {"shop": ("shop-api",)})
        self.assertEqual(here.sites.read("shop-api"), NEW)
        await here.forget("shop", "shop-api")
        self.assertEqual((await here.restore("shop")).sites, ("shop-api", "shop"))

    async def test_repeated_restore_leaves_restored_sites_alone(self) -> None:
        """The failed site is still found after the new machine has made a backup without it."""
        old, new = await self.saved(), self.machine()
        order = {"place": str(old.home / "backups" / "repository"), "key": KEY}
        new.sites.servers["blog"] = "mariadb-server"
        plan = await new.backups.plan(RestoreOrder(**order))
        self.assertEqual((plan.packages, new.store.document.apps), ((("mariadb-server",),), {}))
        self.assertEqual(list((await new.restore(**order)).failed), ["blog"])
        await new.sites.add("shop", NEW)
        await new.make(days=1)
        new.sites.servers.clear()
        restored = await new.restore(**order)
        self.assertEqual((restored.sites, restored.done), (("blog",), ("shop", "shop-api")))
        self.assertEqual((new.sites.read("blog"), new.sites.read("shop")), (OLD, NEW))
        await new.restore(**order, at="20260304-003000")
        self.assertEqual(new.sites.read("shop"), OLD)

    async def test_repeated_restore_replaces_nothing_while_nginx_is_still_to_come(self) -> None:
        old, new = await self.saved(), self.machine()
        order = {"place": str(old.home / "backups" / "repository"), "key": KEY}
        (leftovers := new.home / "surroundings/shop").mkdir(parents=True)
        await new.restore(**order)
        await new.sites.add("blog", NEW)
        self.assertEqual(((await new.restore(**order)).sites, new.sites.read("blog")), ((), NEW))
        leftovers.rmdir()
        await new.restore(**order)
        self.assertEqual(new.sites.read("blog"), OLD)

    async def test_outer_directories_are_restored_first(self) -> None:
        here = await self.saved()
        await here.sites.add("blog", NEW, cwd="/srv/shop/blog")
        await here.sites.add("shop", NEW, cwd="/srv/shop")
        self.assertEqual((await here.restore("blog", "shop")).sites, ("shop", "blog"))

    async def test_overwriting_is_confirmed_for_each_site(self) -> None:
        here = await self.saved()
        here.sites.unsafe = {"blog", "shop"}
        restored = await here.restore("blog", "shop", overwrite=("shop",))
        self.assertEqual((restored.sites, restored.unsafe), (("shop",), ("blog",)))
