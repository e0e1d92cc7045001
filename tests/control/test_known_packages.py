"""Which new apps start private."""

from __future__ import annotations

from typing import Any

from msgspec.structs import replace
from twisted.trial.unittest import SynchronousTestCase

from ood.control.apps.known_packages import privacy_settings
from ood.detect.runtime.facts import RuntimeFacts
from ood.model.document import App
from ood.recipes.exposure import has_login, probe_settings


def started(source: str | None, package: str = "", **given: Any) -> App:
    app = App(source=source, admin_probe=given.get("adminProbe", ""))
    return replace(app, **privacy_settings(app, RuntimeFacts(known_package=package), given))


class KnownPackageTests(SynchronousTestCase):
    def test_package_is_private_however_its_source_names_it(self) -> None:
        for source in (
            "npm:node-red",
            "npm:node-red@4.0.2",
            "npm:@actual-app/sync-server",
            "npm:uptime-kuma",
            "https://git.example/TryGhost/Ghost.git",
            "https://registry.example/node-red/-/node-red-4.0.2.tgz",
        ):
            self.assertTrue(started(source).private, source)

    def test_project_that_starts_it_gets_the_probe_for_publishing(self) -> None:
        app = started(None, "json-server")
        self.assertEqual((app.private, has_login(app)), (True, False))
        self.assertEqual(probe_settings(started("/srv/flows", "node-red")), ("GET /flows", "200"))

    def test_other_apps_are_public(self) -> None:
        for source in ("npm:http-server", "/srv/ghost/shop", "https://git.example/ghost/shop"):
            self.assertFalse(started(source).private, source)

    def test_administrator_may_decide_otherwise(self) -> None:
        self.assertFalse(started("npm:node-red", private=False).private)
        self.assertFalse(started("npm:node-red", adminProbe="off").private)
