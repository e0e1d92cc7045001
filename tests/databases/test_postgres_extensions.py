"""Extensions that need the superuser, with a real PostgreSQL and PostGIS."""

from __future__ import annotations

from msgspec.structs import replace

from tests.databases.postgres_support import PostgresCase
from tests.support.postgis import NO_POSTGIS, OWN_SRID

PLACES = f"""{OWN_SRID};
CREATE TABLE places (at geometry(point, 990001));
INSERT INTO places VALUES (ST_Point(1, 2, 990001));"""
READ = "SELECT ST_AsText(ST_Transform(at, 4326)) FROM places"
SCHEMAS = (
    "SELECT oid, nspname, nspowner, nspacl FROM pg_namespace WHERE nspname !~ '^pg_' ORDER BY 1"
)
LOOKALIKE = "CREATE FUNCTION cube_is_point(cube, int DEFAULT 0) RETURNS bool RETURN true;"
"""If earthdistance's script could see this, one of its calls would be ambiguous."""


class ExtensionTests(PostgresCase):
    skip = PostgresCase.skip or NO_POSTGIS

    async def create(self, *names: str) -> None:
        await self.engine.create_extensions(self.shop, names, {})

    async def test_postgis_and_added_reference_systems_survive_a_copy(self) -> None:
        before = await self.dumped()
        await self.create("postgis")
        await self.sql(PLACES)
        await self.create("postgis", "postgis_topology", "postgis_raster")
        await self.sql("SELECT CreateTopology('roads')")
        saved, copy = await self.dumped(), await self.site("copy")
        await self.restore(saved, copy)
        await self.engine.compare(copy, saved)
        self.assertEqual(await self.sql(READ, copy), "POINT(1 2)")
        await self.sql(OWN_SRID.replace("990001", "990002"), copy)
        await self.restore(before)
        self.assertEqual(await self.sql(PLACES + READ), "POINT(1 2)")

    async def test_script_does_not_see_the_apps_functions(self) -> None:
        await self.sql(f"CREATE EXTENSION cube; {LOOKALIKE}")
        await self.sql("CREATE SCHEMA own; ALTER DATABASE shop SET search_path = own, public")
        schemas = await self.sql(SCHEMAS)
        plain = self.superuser.run("CREATE EXTENSION earthdistance SCHEMA public;", "shop")
        self.assertIn("is not unique", await self.refusal(plain))
        await self.create("earthdistance")
        self.assertEqual(await self.sql("SELECT earth()"), "6378168")
        self.assertEqual(await self.sql(SCHEMAS), schemas)
        self.assertEqual(await self.sql("SHOW search_path"), "own, public")

    async def test_apps_function_within_a_required_extension_is_refused(self) -> None:
        await self.sql(f"CREATE EXTENSION cube; {LOOKALIKE}")
        await self.sql("ALTER EXTENSION cube ADD FUNCTION cube_is_point(cube, int)")
        schemas = await self.sql(SCHEMAS)
        self.assertIn("has added its own", await self.refusal(self.create("earthdistance")))
        self.assertEqual(await self.sql(SCHEMAS), schemas)

    async def test_dump_of_an_external_database_gets_the_allowed_extensions(self) -> None:
        await self.create("earthdistance")
        saved, copy = await self.dumped(replace(self.shop, external=True)), await self.site("copy")
        self.assertIn("postgresExtensions", await self.refusal(self.restore(saved, copy)))
        await self.engine.allow_extensions(copy, saved, ["earthdistance", "dblink"])
        await self.restore(saved, copy)
        await self.engine.compare(copy, saved)
        self.assertEqual([*await self.engine.admin_extensions(copy)], ["cube", "earthdistance"])
