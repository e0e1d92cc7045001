"""The service notices what otherwise only ``ood doctor`` would."""

from __future__ import annotations

from ood.common.paths import DOCUMENT_FILE, TOKEN_FILE
from tests.integration.alerts.watched import OVER, SITE, WatchedTests


class CheckupTests(WatchedTests):
    speed = 60

    def test_exposed_token_and_deleted_script_are_told_while_the_app_still_serves(self) -> None:
        self.start()
        self.service.add_script("shop", SITE)
        for script in (self.service.directory / "shop").glob("*.js"):
            script.unlink()
        (self.service.home / TOKEN_FILE).chmod(0o644)
        self.told("shop: ", "Its next start will fail")
        mail = self.told("other users can read")
        self.assertEqual(self.service.json("status", "shop")["condition"], "serving")
        self.assertEqual(self.service.run("doctor").stdout.count("other users can read"), 1)
        self.follow(mail)
        self.told(OVER, "other users can read")

    def test_configuration_that_an_edit_has_broken_is_told_and_resolves_nothing(self) -> None:
        self.start()
        self.service.add_script("shop", SITE)
        (self.service.directory / "shop/server.js").unlink()
        self.told("shop: ", "Its next start will fail")
        (self.service.home / DOCUMENT_FILE).write_text("{")
        self.told("config.json can't be used", "restore an earlier version")
        self.assertIn("Its next start will fail", str(self.service.json("problems")["problems"]))
