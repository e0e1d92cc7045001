"""Apps with Prisma's real CLI and client, from the npm registry."""

from __future__ import annotations

import os
import shutil
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from tests.integration.databases.orms import ORMS, server
from tests.integration.databases.test_changed_tables import ACCEPT, PSQL
from tests.integration.databases.test_tables import HOST, OrmCase
from tests.support.apps import require_node
from tests.support.prismaengines import NO_COMPILER, EngineMirror

MODEL = "model users {\n id Int @id @default(autoincrement())\n name String\n}\n"
GENERATOR = 'generator client {\n provider = "prisma-client-js"\n}\n'
DATASOURCE = 'datasource db {\n provider = "postgresql"\n url = env("SHOP")\n}\n'
SQLITE = 'datasource db {\n provider = "sqlite"\n}\n'
MODELS = "Object.keys(require('@prisma/client').Prisma.ModelName).map((name) => ({ name }))"
LISTS_MODELS = server(f"const all = () => {MODELS};")
"""A server that only works with a generated client."""


def manifest(version: str, **scripts: str) -> dict[str, Any]:
    return {
        "scripts": scripts,
        "dependencies": {"@prisma/client": version},
        "devDependencies": {"prisma": version},
    }


class LayoutTests(OrmCase):
    skip = OrmCase.skip or NO_COMPILER

    def deploy(self, files: Mapping[str, Any], *options: str) -> str:
        mirror = EngineMirror()
        self.addCleanup(mirror.close)
        output = self.init(files, "--env", f"PRISMA_ENGINES_MIRROR={mirror.url}", *options)
        self.ood("start", HOST)
        self.assertEqual(self.users(), ["users"])
        return output

    def test_version_5_generates_in_its_start_from_a_schema_in_src(self) -> None:
        start = "npx prisma generate --schema src/prisma/schema.prisma && node server.js"
        files = {
            "package.json": manifest("5.22.0", start=start),
            "src/prisma/schema.prisma": GENERATOR + DATASOURCE + MODEL,
            "server.js": LISTS_MODELS,
        }
        output = self.deploy(files, "--database", "postgres")
        self.assertIn("prisma db push --schema src/prisma/schema.prisma", output)

    def test_version_6_generates_and_pushes_in_its_start_from_a_schema_folder(self) -> None:
        start = "prisma generate && prisma db push && node server.js"
        files = {
            "package.json": manifest("6.19.3", start=start) | {"prisma": {"schema": "db"}},
            "db/base.prisma": GENERATOR + DATASOURCE,
            "db/models/users.prisma": MODEL,
            "server.js": LISTS_MODELS,
        }
        self.deploy(files, "--database", "postgres")

    def test_version_7_has_the_variables_of_its_configuration_at_install_and_start(self) -> None:
        start = "prisma migrate deploy && prisma generate && node server.js"
        files = {
            "package.json": manifest("7.10.1", postinstall="prisma generate", start=start),
            "prisma.config.ts": "import { defineConfig, env } from 'prisma/config';"
            "export default defineConfig({ datasource: { url: env('SHOP') } });",
            "prisma/schema.prisma": GENERATOR + SQLITE + MODEL,
            "server.js": LISTS_MODELS,
        }
        self.deploy(files, "--node", "system")

    def test_package_of_a_workspace_is_generated_and_migrated(self) -> None:
        web = {"name": "web", "scripts": {"start": "node server.js"}, "dependencies": {"db": "*"}}
        files = {
            "package.json": {"private": True, "workspaces": ["apps/*", "packages/*"]},
            "apps/web/package.json": web,
            "apps/web/server.js": server("const all = () => require('db');"),
            "packages/db/package.json": manifest("6.19.3") | {"name": "db", "exports": "./db.js"},
            "packages/db/db.js": f"module.exports = {MODELS};",
            "packages/db/prisma/schema.prisma": GENERATOR + DATASOURCE + MODEL,
            "packages/db/prisma/migrations/1_users/migration.sql": "",
        }
        self.assertIn("prisma migrate deploy", self.deploy(files, "--database", "postgres"))


class FailedMigrationTests(OrmCase):
    def test_printed_command_lets_the_corrected_migration_run(self) -> None:
        self.init(ORMS["prisma"], "--database", "postgres")
        self.ood("start", HOST)
        migration = "prisma/migrations/2_admin/migration.sql"
        self.write({migration: "INSERT INTO typo (name) VALUES ('admin');"})
        self.update(status=1)
        self.write({migration: "INSERT INTO users (name) VALUES ('admin');"})
        output = self.update(status=1)
        self.assertIn("P3009", output)
        self.follow(output, "deploy again")
        self.update()
        self.assertEqual(self.users(), ["admin"])


class ContractTests(OrmCase):
    """Version 8, which needs no engines."""

    def setUp(self) -> None:
        programs = os.path.dirname(require_node(24))
        self.environment = {**self.environment, "PATH": f"{programs}:{os.environ['PATH']}"}
        super().setUp()

    def init_contract(self, *left_out: str) -> str:
        app, ignore = Path(__file__).parents[2] / "apps/prisma8", shutil.ignore_patterns(*left_out)
        shutil.copytree(app, self.source, ignore=ignore, dirs_exist_ok=True)
        package = {
            "scripts": {"start": "node server.js"},
            "dependencies": {"@prisma/orm-postgres": "8.0.1"},
            "devDependencies": {"prisma": "8.0.1"},
            # Only the commands for Prisma's cloud need these, and not every mirror has them.
            "overrides": dict.fromkeys(("alchemy", "@distilled.cloud/s3"), "npm:ms@2.1.3"),
        }
        store = (
            "const { contractFromJson } = require('@prisma/orm-postgres/static');"
            "const { users } = require('@prisma/orm-postgres/runtime').default({"
            " contract: contractFromJson(require('./contract.json')), url: process.env.SHOP"
            "}).orm.public;"
            "const add = (name) => users.create({ name }), all = () => users.all();"
        )
        files = {"package.json": package, "server.js": server(store)}
        return self.init(files, "--database", "postgres")

    def test_update_drops_a_column_only_if_that_is_accepted(self) -> None:
        self.assertIn("prisma db update", self.init_contract("migrations"))
        self.ood("start", HOST)
        self.users("ada")
        before = (self.source / "contract.prisma").read_text()
        self.write(
            {"contract.prisma": before.replace(" name ", " shelf String?\n row Int?\n name ")}
        )
        self.update()
        self.write({"contract.prisma": before})
        output = self.update(status=1)
        self.assertIn("shelf", self.ood(*PSQL, "TABLE users"))
        self.follow(output, ACCEPT)
        self.assertNotIn("shelf", self.ood(*PSQL, "TABLE users"))
        self.assertEqual(self.users(), ["ada"])

    def test_contract_is_emitted_and_migrated(self) -> None:
        output = self.init_contract()
        self.assertIn("prisma db migrate", output)
        self.assertIn("created 1 table", output)
        self.ood("start", HOST)
        self.assert_user_survives_update()
