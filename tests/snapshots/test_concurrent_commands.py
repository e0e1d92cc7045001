"""Commands that change a site while its data is being replaced."""

from __future__ import annotations

import shutil
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import Any

from msgspec.structs import replace
from twisted.internet.defer import Deferred

from ood.errors import UnavailableError
from ood.model.document import App
from ood.model.http.rules import PathRule
from ood.model.logins import Login
from ood.snapshots.replaceable_directory import ReplaceableDirectory
from ood.snapshots.restoring.data_replacer import _with_changes as with_changes
from tests.snapshots.support import NEW, OLD
from tests.snapshots.test_app_archives import SiteDataCase


class OverlapTests(SiteDataCase):
    def restore(
        self, command: Callable[[], object], *, fails: bool = False, during: str = "stage"
    ) -> None:
        """Restore the site, and run ``command`` when its database's engine is first used."""
        self.save()
        self.ruin()
        engine: Any = self.machine.databases.engine("lines")
        engine.broken, step, commands = fails, getattr(engine, during), [command]

        async def slow(login: Login, directory: Path) -> object:
            if commands:
                commands.pop()()
            return await step(login, directory)

        self.patch(engine, during, slow)
        loading = Deferred.fromCoroutine(self.machine.sites.load("shop", self.saved))
        if fails:
            self.failureResultOf(loading, UnavailableError)
        else:
            self.successResultOf(loading)

    def change(self, **values: object) -> None:
        self.machine.store.update(
            lambda document: document.with_app("shop", replace(document.app("shop"), **values))
        )

    def delete(self) -> None:
        self.machine.store.update(lambda document: document.without_app("shop"))

    def test_workers_started_meanwhile_do_not_write_to_replaced_files(self) -> None:
        running, exchange = set(), ReplaceableDirectory.replace

        def exchanged(directory: ReplaceableDirectory, spared: Iterable[str]) -> None:
            running.add(self.machine.store.document.app("shop").running)
            exchange(directory, spared)

        self.patch(ReplaceableDirectory, "replace", exchanged)
        self.restore(lambda: self.change(running=True), during="dump")
        self.assertEqual(running, {False})
        self.assertEqual(self.machine.state()["running"], (True, None))

    def test_site_stopped_meanwhile_stays_stopped(self) -> None:
        """A site that was stopped while its files were being prepared stays stopped."""
        self.restore(lambda: self.change(running=False))
        state = self.machine.state()
        self.assertEqual((state["release"], state["running"]), (OLD, (False, None)))

    def test_stopped_and_undone(self) -> None:
        """It also stays stopped if the restore fails before it has paused the site."""

        def stop() -> None:
            self.change(running=False)
            raise UnavailableError("the server is down")

        self.restore(stop, fails=True)
        self.assertEqual(self.machine.state()["running"], (False, None))

    def test_setting_changed_meanwhile_stays(self) -> None:
        self.restore(lambda: self.change(env={"KEY": "new"}))
        shop = self.machine.store.document.app("shop")
        self.assertEqual((shop.env, shop.release), ({"KEY": "new"}, OLD))
        self.assertEqual((shop.running, shop.maintenance), (True, None))

    def test_guards_set_meanwhile_win_over_those_of_the_restored_release(self) -> None:
        """Both releases bring guards of their own, under the same keys."""
        closed, limited = PathRule(deny=("192.0.2.0/24",)), PathRule(rate_limit="1/s")
        origins = {"allow": "ood.json", "rules./login": "ood.json"}
        before = App(cwd="/srv/shop", port=3000, script="server.js")
        wanted = replace(before, allow=("0.0.0.0/0",), rules={"/login": limited}, origins=origins)
        present = replace(before, allow=("10.0.0.0/8",), rules={"/admin": closed})
        shop = with_changes("shop", wanted, before, present)
        self.assertEqual(shop.allow, ("10.0.0.0/8",))
        self.assertEqual(shop.rules, {"/login": limited, "/admin": closed})
        self.assertEqual(shop.origins, {"rules./login": "ood.json"})

    def test_configured_and_undone(self) -> None:
        """It also stays if the restore fails."""
        self.restore(lambda: self.change(env={"KEY": "new"}), fails=True)
        shop = self.machine.store.document.app("shop")
        self.assertEqual((shop.env, shop.release), ({"KEY": "new"}, NEW))
        self.assertEqual((shop.running, shop.maintenance), (True, None))

    def test_site_deleted_meanwhile_stays_deleted(self) -> None:
        self.restore(self.delete, fails=True)
        self.assertEqual(self.machine.store.document.apps, {})

    def test_site_purged_meanwhile_does_not_block_its_name(self) -> None:
        """A site whose files were removed meanwhile doesn't block its name."""
        self.restore(
            lambda: (self.delete(), shutil.rmtree(self.machine.apps / "shop")), during="dump"
        )
        self.assertEqual(self.machine.store.document.apps, {})
        self.done(self.machine.sites.settled("shop"))
