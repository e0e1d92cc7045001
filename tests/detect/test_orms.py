"""What the providers find. The plans that follow from it are in ``tests/plans/orms``."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from twisted.trial.unittest import SynchronousTestCase

from ood.detect.core.project import Project
from ood.detect.orms.analysis import PROVIDERS, find_orms
from ood.detect.orms.facts import Orm
from ood.detect.orms.versions import version_of
from tests.detect.support import Tree, package
from tests.integration.databases.orms import ORMS


def orm_of(files: Mapping[str, Any], *dependencies: str, **values: Any) -> Orm:
    (orm,) = find_orms(Project(Tree({"package.json": package(*dependencies, **values), **files})))
    return orm


class VersionTests(SynchronousTestCase):
    def test_no_provider_has_commands_for_the_next_major_version(self) -> None:
        for provider in PROVIDERS.values():
            name, newest = next(iter(provider.packages.items()))
            files = ORMS.get(provider.name, {})
            for major, unknown in ((newest, ""), (newest + 1, f"{name} {newest + 1}")):
                orm = orm_of({**files, "package.json": {"dependencies": {name: f"^{major}.0.0"}}})
                self.assertEqual(orm.unknown_version, unknown)
            self.assertEqual({orm.migrate, orm.push, orm.generate, orm.seed}, {None})

    def test_lock_file_settles_an_open_range(self) -> None:
        for name, lock in (
            ("package-lock.json", {"packages": {"node_modules/knex": {"version": "4.1.0"}}}),
            ("pnpm-lock.yaml", "importers: {api: {dependencies: {knex: {version: 4.1.0(pg@8)}}}}"),
            ("yarn.lock", 'knex@latest:\n  version "4.1.0"\n'),
        ):
            for wanted in ("latest", "catalog:", ">=2", "^3 || ^4"):
                files = {"api/package.json": {"dependencies": {"knex": wanted}}}
                self.assertIsNone(version_of(Project(Tree(files), "api"), "knex"))
                locked = Project(Tree({**files, name: lock}), "api")
                self.assertEqual(version_of(locked, "knex"), (4, 1))


class ConfigurationTests(SynchronousTestCase):
    def test_only_a_whole_url_is_a_url_variable(self) -> None:
        for code, names in (
            ("f({ url: env('A'), shadowDatabaseUrl: env('B') })", ["A"]),
            ("f({ url: process.env['A'] ?? process.env.B! })", ["A", "B"]),
            ("const url = process.env.A; f({ url })", ["A"]),
            ("const { A } = process.env; f({ url: A })", ["A"]),
            ("f({ url: `file:${process.env.A}` })", []),
            ("const url = url || 1; f({ url })", []),
        ):
            found = orm_of({"prisma.config.ts": code}, "prisma").url_variables
            self.assertEqual([variable.value for variable in found], names, code)

    def test_prisma_requires_the_variables_that_it_always_reads(self) -> None:
        code = (
            "f({ url: env<Env>('A'), x: ci ? env('B') : 1, y: () => env('C'), z: process.env.D })"
        )
        found = orm_of({"prisma.config.ts": code}, "prisma").required_variables
        self.assertEqual([variable.value for variable in found], ["A"])

    def test_confirmation_of_drizzle_is_turned_off_and_nothing_else(self) -> None:
        for name, text in (
            ("drizzle.config.ts", "// größer, strict: true\nexport default { strict: VALUE }\n\n"),
            ("drizzle.config.json", '\n{"verbose": true, "strict": VALUE}\n'),
        ):
            prompt = orm_of({name: text.replace("VALUE", "true")}, "drizzle-kit").push_configuration
            self.assertEqual(prompt.edited(), text.replace("VALUE", "false"))
            self.assertIsNone(orm_of({name: prompt.edited()}, "drizzle-kit").push_configuration)

    def test_push_leaves_out_the_table_of_sessions_unless_the_schema_has_it(self) -> None:
        schema = "import { pgTable } from 'drizzle-orm/pg-core'; pgTable('NAME', {})"
        files = {
            "drizzle.config.ts": "export default { dialect: 'postgresql', strict: true }",
            "app.js": "const name = 'logins'; require('connect-pg-simple')({ tableName: name })",
        }
        for table, added in (("notes", ', "tablesFilter": ["!logins"]'), ("logins", "")):
            files["schema.ts"] = schema.replace("NAME", table)
            self.assertEqual(
                orm_of(files, "drizzle-kit", "connect-pg-simple").push_configuration.edited(),
                f"export default {{ dialect: 'postgresql'{added}, strict: false }}",
            )

    def test_missing_or_blank_section_for_production_means_development(self) -> None:
        for rest, expected in (
            ("", True),
            ("production: { dialect: '' }", True),
            ("production: { dialect: 'mysql' }", False),
            ("...others", False),
        ):
            files = {"config/config.js": f"module.exports = {{ development: {{}}, {rest} }}"}
            self.assertEqual(orm_of(files, "sequelize").is_for_development, expected, rest)

    def test_compiled_data_source_is_pending_until_the_build_has_written_it(self) -> None:
        files = {"src/db.ts": "export default new DataSource({})"}
        for built, path in (({}, "dist/db.js"), ({"dist/src/db.js": ""}, "dist/src/db.js")):
            migrate = orm_of(files | built, "typeorm", scripts={"build": "tsc"}).migrate
            self.assertEqual(migrate.line, f"typeorm -d {path} migration:run")
            self.assertEqual(migrate.pending, not built)

    def test_server_syncs_only_if_it_does_so_in_production(self) -> None:
        for name, path, code, syncs in (
            ("sequelize", "app.js", "db.sync().then(listen)", True),
            ("sequelize", "app.js", "/* db.sync() */ glob.sync('*'); 'db.sync()'", False),
            ("sequelize", "app.js", "if (isDev) { log(); db.sync() }", False),
            ("sequelize", "setup.js", "db.sync()", False),
            ("typeorm", "app.js", "forRoot({ synchronize: true })", True),
            ("typeorm", "app.js", "f({ synchronize: true }, { synchronize: false })", False),
            ("typeorm", "jest.setup.js", "f({ synchronize: true })", False),
            ("@mikro-orm/core", "app.js", "orm.getMigrator().up(); app.listen()", True),
            ("@mikro-orm/core", "up.js", "orm.getMigrator().up()", False),
        ):
            self.assertEqual(orm_of({path: code}, name).syncs_at, f"{path}:1" * syncs, code)


class ColumnTests(SynchronousTestCase):
    def test_only_stored_columns_without_a_migration_are_listed(self) -> None:
        migration = {"prisma/migrations/1/migration.sql": "CREATE TABLE users (full_name text);"}
        attributes = "fullName: T.TEXT, a: { type: T.STRING(9), field: 'shelf' }, b: T.VIRTUAL"
        for name, path, code in (
            ("sequelize", "user.js", f"sequelize.define('users', {{ {attributes} }})"),
            (
                "sequelize",
                "user.js",
                f"A.init({{ {attributes} }}, {{ sequelize, tableName: 'users' }})",
            ),
            (
                "sequelize-typescript",
                "user.ts",
                "@Table class users { @Column shelf: string; @Column(T.VIRTUAL) b: string }",
            ),
            (
                "typeorm",
                "user.ts",
                "@Entity('users') export class A { @Column() fullName: string; b: string;"
                " @Column('text', { name: 'shelf' }) a: string; @Column(() => C) c: C }",
            ),
            (
                "prisma",
                "prisma/schema.prisma",
                'model A {\n fullName String\n a Json @default("{}") @map("shelf")\n b A[]\n'
                ' c Int @ignore\n // d Int\n @@map("users")\n}',
            ),
        ):
            orm = orm_of({path: code, **migration}, name)
            self.assertEqual(orm.unmigrated, ("users.shelf",), code)
