"""Foreseeing whether an external database accepts its dump, in a real PostgreSQL."""

from __future__ import annotations

from msgspec.structs import replace

from tests.databases.postgres_support import PostgresCase

CONTENT = """
CREATE TYPE mood AS ENUM ('good');
CREATE TABLE orders (id serial PRIMARY KEY, mood mood);
CREATE VIEW recent AS TABLE orders;
CREATE FUNCTION one() RETURNS int LANGUAGE sql AS 'SELECT 1';
"""
HOSTED = """
CREATE ROLE provider;
ALTER SCHEMA public OWNER TO provider;
GRANT ALL ON SCHEMA public TO shop;
CREATE EXTENSION citext SCHEMA public;
"""
FOREIGN_TABLE = "CREATE TABLE public.audit (); GRANT ALL ON public.audit TO shop;"


class RestoreObstacleTests(PostgresCase):
    async def setUp(self) -> None:  # type: ignore[override]
        await super().setUp()
        self.external = replace(self.shop, external=True)
        await self.sql(CONTENT)

    async def assert_restorable(self) -> None:
        await self.engine.check_privileges(self.external)
        await self.engine.load(self.external, await self.dumped(self.external))

    async def assert_refused(self, reason: str) -> None:
        self.assertIn(reason, await self.refusal(self.engine.check_privileges(self.external)))
        await self.refusal(self.engine.load(self.external, await self.dumped(self.external)))

    async def administer(self, statements: str) -> None:
        await self.superuser.run(statements, "shop")

    async def test_object_of_another_role_is_an_obstacle_unless_the_app_owns_its_schema(
        self,
    ) -> None:
        await self.administer(FOREIGN_TABLE)
        await self.assert_restorable()
        await self.administer(f"DROP TABLE public.audit; {HOSTED}")
        await self.assert_restorable()
        await self.administer(FOREIGN_TABLE)
        await self.assert_refused("the role shop doesn't own the table public.audit")
        await self.administer("ALTER TABLE public.audit OWNER TO shop;")
        await self.administer("ALTER FUNCTION public.one() OWNER TO provider;")
        await self.assert_refused("doesn't own the function public.one()")
        await self.administer("GRANT provider TO shop;")
        await self.assert_restorable()

    async def test_missing_privilege_to_create_is_an_obstacle(self) -> None:
        await self.administer(f"{HOSTED} REVOKE CREATE ON SCHEMA public FROM shop;")
        await self.assert_refused("can't create objects in the schema public")
        await self.administer(
            "GRANT CREATE ON SCHEMA public TO shop; CREATE SCHEMA sales AUTHORIZATION shop;"
            "ALTER DATABASE shop OWNER TO provider; GRANT CONNECT ON DATABASE shop TO shop;"
        )
        await self.assert_refused("can't create the schema sales")
