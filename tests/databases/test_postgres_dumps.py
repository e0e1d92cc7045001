"""Dumps as people bring them, loaded into a real PostgreSQL."""

from __future__ import annotations

from pathlib import Path

from msgspec.structs import replace

from ood.databases.postgres.server import program_path
from tests.databases.postgres_support import PostgresCase
from tests.support.databases import server_directory

SAMPLES = Path(__file__).with_name("postgres_dumps")
CONTENT = '''
SET timezone = 'UTC';
SELECT md5(notes::text) FROM notes ORDER BY id;
TABLE "Odd; schema"."a ""table""";
TABLE visits;
SELECT count(*) FROM bodies;
TABLE totals;
SELECT nextval('notes_id_seq'), lo_get(4711), md5(obj_description('notes'::regclass));
SELECT md5(prosrc) FROM pg_proc WHERE proname = 'batch';
SELECT indexdef FROM pg_indexes WHERE schemaname = 'public' ORDER BY 1;
SELECT conname FROM pg_constraint WHERE contype = 'f';
SELECT rulename FROM pg_rules WHERE schemaname = 'public';
SELECT policyname, roles FROM pg_policies;
'''
NOTES = b"CREATE TABLE public.notes (body text);\n"
LOADED = {
    NOTES + b"INSERT INTO notes VALUES ('a\nGRANT b\nCOMMIT;\nc');": "a\nGRANT b\nCOMMIT;\nc",
    (NOTES + b"COPY notes FROM stdin;\nGRANT A\nB\n\\.\n").replace(b"\n", b"\r\n"): "GRANT A\nB",
    b"DROP TABLE notes;\nBEGIN;\n" + NOTES + b"INSERT INTO notes VALUES ('x');\nCOMMIT;": "x",
    b"CREATE DATABASE a;\n\\connect a\n"
    + NOTES
    + b"INSERT INTO notes VALUES (current_user);": "shop",
    NOTES + b"CREATE FUNCTION f() RETURNS text BEGIN ATOMIC SELECT CASE WHEN true THEN 1 END;\n"
    b"SELECT 'last'; END; INSERT INTO notes VALUES (f());": "last",
}
REFUSED = {
    b"-- PostgreSQL database dump\nSELECT pg_catalog.setval('public.s', 7, true);\n"
    b"-- PostgreSQL database dump complete\n": "--data-only",
    b"": "is empty",
    b"\n": "is empty",
    b"-- nothing\nSET client_encoding = 'UTF8';\n": "is empty",
    b"DROP TABLE notes;\n": "is empty",
    b"BEGIN;\n" + NOTES: "has no COMMIT",
    b"BEGIN;\n" + NOTES + b"ROLLBACK;": "without committing",
    NOTES + b"INSERT INTO notes VALUES ('a'), ('b')": "ends within a statement",
    NOTES + b"COPY notes FROM stdin;\na\n": "ends within the rows",
    NOTES + b"\\i /etc/passwd\n": "the psql command \\i",
    NOTES + b"INSERT INTO notes VALUES ('K\xe4se');": "encoding",
    NOTES + b"CREATE EXTENSION nonesuch;": "nonesuch, which isn't installed",
    NOTES + b"COPY notes FROM '/etc/passwd';": "needs an administrator",
    NOTES + b"\nINSERT INTO gone VALUES (1);": "line 3 of the dump (INSERT INTO gone)",
    b"-- MySQL dump 10.13\nCREATE TABLE `notes` (a int);": "MySQL",
    b"PGDMP\x01\x63\x00\x04\x08\x01" + bytes(100): "can't read",
}
REFUSED_SAMPLES = {
    "data": "--data-only",
    "globals": "no database",
    "two": "several databases: ",
    "toc": "directory format",
}


class DumpTests(PostgresCase):
    async def test_dumps_of_other_versions_and_options_load_exactly(self) -> None:
        await self.superuser.run("CREATE ROLE reader;")
        await self.sql((SAMPLES / "source.sql").read_text())
        expected = await self.sql(CONTENT)
        dumps = {
            path.name: path.read_bytes()
            for path in sorted(SAMPLES.glob("[0-9]*"))
            if "refused" not in path.name
        }
        dumps["through a terminal"] = dumps["12-inserts.sql"].replace(b"\n", b"\r\n")
        for name, dump in dumps.items():
            if dump.startswith(b"PGDMP\1\x10") and "/15/" in program_path("pg_restore"):
                refusal = await self.refusal(self.restore(self.directory(dump)))
                self.assertIn("install postgresql-client-17", refusal)
            else:
                self.assertEqual(await self.restore(self.directory(dump)), [], name)
                self.assertEqual(await self.sql(CONTENT), expected, name)
        properties = "SHOW work_mem; SHOW search_path;"
        self.assertEqual(await self.sql(properties), '9MB\npublic, "Odd; schema"')

    async def test_texts_and_bodies_stay_as_they_are(self) -> None:
        for login in (self.shop, replace(self.shop, external=True)):
            for dump, rows in LOADED.items():
                await self.engine.load(login, self.directory(dump))
                self.assertEqual(await self.sql("TABLE notes"), rows)
            await self.engine.load(login, self.directory((SAMPLES / "adminer.sql").read_bytes()))
            self.assertEqual(await self.sql("TABLE bodies"), "it's\nCOMMIT;\\\nKäse")

    async def test_privileges_of_missing_roles_are_named(self) -> None:
        (remark,) = await self.restore(self.directory((SAMPLES / "12-inserts.sql").read_bytes()))
        self.assertIn("no role reader", remark)

    async def test_refusal_names_its_cause_and_changes_nothing(self) -> None:
        await self.sql("CREATE TABLE orders AS SELECT 1")
        dumps = dict(REFUSED)
        for path in SAMPLES.glob("*-refused-*"):
            dumps[path.read_bytes()] = REFUSED_SAMPLES[path.stem.rpartition("-")[2]]
        for name in ("12-inserts.sql", "12-custom.dump", "15-tar.tar", "adminer.sql"):
            whole = (SAMPLES / name).read_bytes()
            end = whole.rindex(b";\n") + 2 if name.endswith(".sql") else len(whole) // 2
            dumps[whole[:end]] = "incomplete"
        for dump, cause in dumps.items():
            self.assertIn(cause, await self.refusal(self.restore(self.directory(dump))), dump[:200])
        self.assertEqual(await self.sql("TABLE orders"), "1")
        self.assertEqual(await self.databases(), ["shop"])

    async def test_commands_never_run_even_if_strings_are_misread(self) -> None:
        """The second dump changes the meaning of backslashes where the lexer can't see it."""
        directory = server_directory(self)
        directory.chmod(0o777)
        command = f"\\! touch {directory}/ran\n".encode()
        hidden = b"SELECT set_config('standard_conforming_strings', 'off', false);\n"
        for dump in (command, hidden + b"SELECT '\\'';\n" + command + b"SELECT ';"):
            await self.refusal(self.engine.load(self.shop, self.directory(NOTES + dump)))
        self.assertEqual(list(directory.iterdir()), [])


class ExternalTests(PostgresCase):
    async def test_nothing_in_a_dump_ends_the_transaction(self) -> None:
        await self.sql("CREATE TABLE orders AS SELECT 1; SELECT lo_from_bytea(7, 'picture')")
        hidden = b"SELECT set_config('standard_conforming_strings', 'off', false);\n"
        for ending in (
            b"BEGIN; SELECT pg_catalog.lo_create('7'); COMMIT;",
            b"/* a */ end;",
            b"DO $$ BEGIN COMMIT; END $$;",
            hidden + b"SELECT '\\''; COMMIT; SELECT ''; --';\n",
        ):
            dump = self.directory(NOTES + ending + b"SELECT 1 / 0;")
            await self.refusal(self.engine.load(replace(self.shop, external=True), dump))
            content = await self.sql("TABLE orders; SELECT encode(lo_get(7), 'escape')")
            self.assertEqual(content, "1\npicture")

    async def test_load_names_what_it_leaves_out(self) -> None:
        dump = self.directory(NOTES + b"CREATE POLICY hidden ON notes TO stranger USING (false);")
        (remark,) = await self.engine.load(replace(self.shop, external=True), dump)
        self.assertIn("stranger", remark)

    async def test_load_replaces_all_but_the_administrators_extensions(self) -> None:
        external = replace(self.shop, external=True)
        await self.superuser.run("CREATE EXTENSION pgstattuple SCHEMA public;", "shop")
        await self.sql((SAMPLES / "source.sql").read_text().replace("TO reader", "TO PUBLIC"))
        await self.sql("CREATE PUBLICATION feed FOR TABLE notes")
        saved = await self.dumped(external)
        await self.sql("CREATE TABLE late (); SELECT lo_put(4711, 9, ' more'), lo_create(1)")
        await self.engine.load(external, saved)
        await self.engine.compare(external, saved)
        self.assertEqual(await self.sql("SELECT pubname FROM pg_publication_tables"), "feed")
        usage = "SELECT has_schema_privilege('public', 'public', 'USAGE')"
        self.assertEqual(await self.sql(usage), "t")
