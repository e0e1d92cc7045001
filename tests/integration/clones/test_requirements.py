"""An app that needs PostGIS and a program, from its first deployment to its clones."""

from __future__ import annotations

from tests.integration.clones.support import FILES, ShopCase
from tests.support.ood import wait_until
from tests.support.postgis import NO_POSTGIS, OWN_SRID

MIGRATION = f"""CREATE EXTENSION IF NOT EXISTS postgis; {OWN_SRID};
CREATE TABLE places (at geography(point))"""
SPAWN = """setInterval(() =>
  require('child_process').execFile('/usr/bin/ood-absent', console.error), 500);"""


class RequirementTests(ShopCase):
    skip = ShopCase.skip or NO_POSTGIS

    def test_suggested_setting_works_and_reaches_an_empty_clone(self) -> None:
        project = '{"postgresExtensions": ["postgis"], "systemPackages": ["ood-absent"]}'
        own = {"ood.json": project, "server.js": SPAWN + FILES["server.js"]}
        self.commit({**FILES, **own, "migrations/2.sql": MIGRATION})
        options = ("--database", "postgres", "-s", "releaseCommand", "node migrate.js")
        refusal = self.refused("init", self.name, f"file://{self.source}", *options)
        self.assertRegex(refusal, "ood init .* -s postgresExtensions postgis")
        self.init(self.name, "-s", "postgresExtensions", "postgis", "-s", "systemPackages", "git")
        self.ood("start", self.name)
        wait_until(
            lambda: "git,PACKAGE" in self.service.run("why", self.name).stdout,
            "the missing program is explained",
        )

        self.set("postgresExtensions", "earthdistance")  # PostGIS stays, as if created by hand
        self.assertEqual(self.shop.do("sql", "SELECT earth()"), "6378168")
        clone = self.clone("--no-data")
        self.assertEqual(clone.do("sql", "SELECT earth(), count(*) FROM places"), "6378168|0")
