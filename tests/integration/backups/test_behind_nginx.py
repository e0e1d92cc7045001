"""Backups of an app that nginx reaches through ood's shared port, in a real repository."""

from __future__ import annotations

import shutil

from twisted.internet import reactor
from twisted.internet.task import deferLater

from ood.cli.takeover.nginx import config
from ood.snapshots.saving.surroundings import Survey
from ood.system.live_copy import is_recent_timestamp
from tests.backups.support import AppBackupCase

BEHIND = {"listen": "loopback", "httpPort": 8080, "trustedProxies": "127.0.0.1"}


class BehindNginxTests(AppBackupCase):
    async def restore_from_earlier_version(self, settings: dict[str, object]) -> bool:
        """Return whether the app is private on a public server."""
        self.patch(Survey, "save", lambda *_: ())
        self.start(domains=("shop.example",))
        await self.here.change(settings)
        await self.back_up()
        await self.here.forget("shop")
        await self.here.change(dict.fromkeys(settings))
        await self.here.restore("shop")
        return self.here.store.document.app("shop").private

    async def test_app_from_an_earlier_version_behind_a_web_server_is_private(self) -> None:
        self.assertTrue(await self.restore_from_earlier_version(BEHIND))

    async def test_app_from_an_earlier_version_on_a_public_server_is_not(self) -> None:
        self.assertFalse(await self.restore_from_earlier_version({"httpPort": 8080}))

    async def test_served_directory_that_is_read_in_place_comes_back(self) -> None:
        file, main = self.top / "media/a/logo", self.top / "nginx/nginx.conf"
        site = f"""server_name shop.example; location /media/ {{ root {self.top}; }}
            location / {{ proxy_pass http://127.0.0.1:8080; }}"""
        for path, text in {file: "logo", main: f"http {{ server {{ {site} }} }}"}.items():
            path.parent.mkdir(parents=True)
            path.write_text(text)
        self.patch(config, "MAIN_FILE", str(main))
        self.start(domains=("shop.example",))
        await self.here.change(BEHIND)
        while is_recent_timestamp(file.stat().st_ctime):
            await deferLater(reactor, 0.01)
        await self.back_up()
        self.assertEqual((await self.here.backups.check(lambda _: None)).only_read, ())
        shutil.rmtree(self.top / "media")
        result = await self.here.restore("shop")
        self.assertEqual((file.read_text(), result.gaps, result.unrestored), ("logo", (), ()))
