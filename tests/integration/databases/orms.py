"""Small sites that keep users with each ORM, laid out as the ORM's own guide has it."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any


def server(store: str) -> str:
    """Return a server for ``/users/NAME``; ``store`` defines ``add(name)`` and ``all()``."""
    return f"""{store}
require('http').createServer(async (request, response) => {{
  try {{
    const name = request.url.split('/')[2];
    if (name) await add(name);
    const rows = name === undefined ? [] : await all();
    response.end(JSON.stringify(rows.map((row) => row.name)));
  }} catch (error) {{
    console.error(error);
    response.writeHead(500).end(String(error));
  }}
}}).listen(process.env.PORT);
"""


def _package(packages: str, tools: str = "", **scripts: str) -> dict[str, Any]:
    def table(names: str) -> dict[str, str]:
        return dict(name.rsplit("@", 1) for name in names.split())

    return {
        "scripts": {"start": "node server.js", **scripts},
        "dependencies": table(packages),
        "devDependencies": table(tools),
    }


URL = "process.env.DATABASE_URL"
TABLE = 'CREATE TABLE "users" ("id" serial PRIMARY KEY, "name" text NOT NULL);'

DRIZZLE = {
    "package.json": _package(
        "drizzle-orm@0.45.4 pg@8.23.1",
        "drizzle-kit@0.31.11",
        **{"db:migrate": "drizzle-kit migrate", "db:push": "drizzle-kit push --force"},
    ),
    "drizzle.config.js": "module.exports = { dialect: 'postgresql', schema: './schema.js',"
    f" out: './drizzle', dbCredentials: {{ url: {URL} }} }}",
    "schema.js": "const { pgTable, serial, text } = require('drizzle-orm/pg-core');"
    "exports.users = pgTable('users', { id: serial().primaryKey(), name: text().notNull() })",
    "server.js": server(
        f"const db = require('drizzle-orm/node-postgres').drizzle({URL});"
        "const { users } = require('./schema');"
        "const add = (name) => db.insert(users).values({ name });"
        "const all = () => db.select().from(users);"
    ),
}
DRIZZLE_MIGRATIONS = {
    "drizzle/0000_users.sql": TABLE,
    "drizzle/meta/_journal.json": {
        "dialect": "postgresql",
        "entries": [{"idx": 0, "when": 1, "tag": "0000_users", "breakpoints": True}],
    },
}
PRISMA = {
    "package.json": _package(
        "@prisma/client@6.19.3 @prisma/adapter-pg@6.19.3 pg@8.23.1", "prisma@6.19.3"
    ),
    # With an adapter, Prisma needs no engines from outside the registry. The adapter can't read
    # the catalog's types "char" (18) and name (19), so they are declared as text (25).
    "prisma.config.ts": "import { PrismaPg } from '@prisma/adapter-pg'; import pg from 'pg';"
    "const { addFields } = pg.Result.prototype;"
    "pg.Result.prototype.addFields = function (fields) {"
    " for (const field of fields) if ([18, 19].includes(field.dataTypeID)) field.dataTypeID = 25;"
    " addFields.call(this, fields) };"
    "export default { experimental: { adapter: true }, engine: 'js',"
    f" adapter: async () => new PrismaPg({{ connectionString: {URL} }}) }}",
    "prisma/schema.prisma": 'generator client {\n provider = "prisma-client-js"\n'
    ' engineType = "client"\n}\n'
    'datasource db {\n provider = "postgresql"\n url = env("DATABASE_URL")\n}\n'
    "model users {\n id Int @id @default(autoincrement())\n name String\n}\n",
    "server.js": server(
        "const { PrismaPg } = require('@prisma/adapter-pg');"
        f"const adapter = new PrismaPg({{ connectionString: {URL} }});"
        "const db = new (require('@prisma/client').PrismaClient)({ adapter });"
        "const add = (name) => db.users.create({ data: { name } });"
        "const all = () => db.users.findMany();"
    ),
}
KNEX = {
    "package.json": _package(
        "knex@3.3.0 pg@8.23.1",
        migrate="knex --knexfile db/knexfile.js migrate:latest && knex seed:run",
    ),
    "db/knexfile.js": f"exports.production = {{ client: 'pg', connection: {URL} }}",
    "db/migrations/1_users.js": f"exports.up = (db) => db.raw('{TABLE}');exports.down = () => {{}}",
    "server.js": server(
        "const db = require('knex')(require('./db/knexfile').production);"
        "const add = (name) => db('users').insert({ name }), all = () => db('users');"
    ),
}
SEQUELIZE = {
    "package.json": _package("sequelize@6.37.8 mysql2@3.27.0"),
    "models/index.js": "const { Sequelize, TEXT } = require('sequelize');"
    f"const sequelize = new Sequelize({URL});"
    "const User = sequelize.define('users', { name: TEXT }, { timestamps: false });"
    "module.exports = { sequelize, User };",
    "server.js": server(
        "const { sequelize, User } = require('./models');\n"
        "if (process.env.NODE_ENV !== 'production') sequelize.sync({ alter: true });\n"
        "const add = (name) => User.create({ name }), all = () => User.findAll();"
    ),
}
SEQUELIZE_MIGRATIONS = {
    "config/config.json": {"production": {"use_env_variable": "DATABASE_URL", "dialect": "mysql"}},
    "migrations/1-users.js": "exports.up = (db, { INTEGER, TEXT }) => db.createTable('users',"
    " { id: { type: INTEGER, primaryKey: true, autoIncrement: true }, name: TEXT })",
}
TYPESCRIPT = "typescript@5.9.3 @types/node@20.19.43"
TYPEORM = {
    "package.json": _package(
        "typeorm@0.3.31 pg@8.23.1 reflect-metadata@0.2.2",
        f"{TYPESCRIPT} ts-node@10.9.2",
        build="tsc",
    ),
    "tsconfig.json": {
        "compilerOptions": {
            "outDir": "dist",
            "target": "es2021",
            "module": "commonjs",
            **dict.fromkeys(("experimentalDecorators", "emitDecoratorMetadata"), True),
            **dict.fromkeys(("skipLibCheck", "esModuleInterop"), True),
        }
    },
    "src/user.entity.ts": "import { Column, Entity, PrimaryGeneratedColumn } from 'typeorm';\n"
    "@Entity('users') export class User {\n"
    "  @PrimaryGeneratedColumn() id: number;\n  @Column() name: string;\n}",
    "server.js": server(
        "const { User } = require('./dist/user.entity');"
        f"const options = {{ type: 'postgres', url: {URL}, entities: [User] }};"
        "const ready = new (require('typeorm').DataSource)(options).initialize();"
        "const add = async (name) => (await ready).manager.save(User, { name });"
        "const all = async () => (await ready).manager.find(User);"
    ),
}
TYPEORM_SOURCE = {
    "src/data-source.ts": "import { DataSource } from 'typeorm';\n"
    "import { User } from './user.entity';\n"
    f"export default new DataSource({{ type: 'postgres', url: {URL}, entities: [User],"
    " migrations: ['src/migrations/*.ts'] });"
}
TYPEORM_MIGRATIONS = {
    "src/migrations/1700000000000-Users.ts": "export class Users1700000000000 {\n"
    f"  async up(runner) {{ await runner.query('{TABLE}') }}\n  async down() {{}}\n}}"
}
MIKRO_ORM = {
    "package.json": _package(
        "@mikro-orm/core@6.6.17 @mikro-orm/postgresql@6.6.17 @mikro-orm/migrations@6.6.17",
        "@mikro-orm/cli@6.6.17",
    ),
    "mikro-orm.config.js": "const { defineConfig, EntitySchema } ="
    " require('@mikro-orm/postgresql');"
    "const properties = { id: { type: 'number', primary: true }, name: { type: 'string' } };"
    f"module.exports = defineConfig({{ clientUrl: {URL},"
    " extensions: [require('@mikro-orm/migrations').Migrator],"
    " entities: [new EntitySchema({ name: 'users', properties })] });",
    "server.js": server(
        "const ready = require('@mikro-orm/core').MikroORM.init(require('./mikro-orm.config'));"
        "const add = async (name) => (await ready).em.fork().insert('users', { name });"
        "const all = async () => (await ready).em.fork().findAll('users');"
    ),
}
MIKRO_ORM_MIGRATIONS = {
    "migrations/Migration1.js": "exports.Migration1 = class extends"
    f" require('@mikro-orm/migrations').Migration {{ up() {{ this.addSql('{TABLE}') }} }}"
}
MIKRO_ORM_MODULES = {
    "package.json": {
        **_package(
            "@mikro-orm/core@6.6.17 @mikro-orm/postgresql@6.6.17 @mikro-orm/migrations@6.6.17",
            "@mikro-orm/cli@6.6.17 typescript@5.6.3 ts-node@10.9.2",
            build="tsc",
            start="node server.cjs",
        ),
        "type": "module",
    },
    "tsconfig.json": {
        "compilerOptions": {"module": "nodenext", "outDir": "dist", "noCheck": True},
        "include": ["src"],
    },
    "src/users.ts": "import { EntitySchema } from '@mikro-orm/core';"
    "const properties = { id: { type: 'number', primary: true }, name: { type: 'string' } };"
    "export const users = new EntitySchema({ name: 'users', properties });",
    "src/mikro-orm.config.ts": "import { defineConfig } from '@mikro-orm/postgresql';"
    "import { Migrator } from '@mikro-orm/migrations'; import { users } from './users.js';"
    f"export default defineConfig({{ clientUrl: {URL}, extensions: [Migrator], entities: [users],"
    " migrations: { path: 'dist/changes', pathTs: 'src/changes' } });",
    "src/changes/Migration1.ts": "import { Migration } from '@mikro-orm/migrations';"
    f"export class Migration1 extends Migration {{ up() {{ this.addSql('{TABLE}') }} }}",
    "server.cjs": server(
        "const ready = import('./dist/mikro-orm.config.js')"
        ".then((all) => require('@mikro-orm/core').MikroORM.init(all.default));"
        "const add = async (name) => (await ready).em.fork().insert('users', { name });"
        "const all = async () => (await ready).em.fork().findAll('users');"
    ),
}
KYSELY = {
    "package.json": _package("kysely@0.28.21 pg@8.23.1"),
    "db.js": "const { Kysely, PostgresDialect } = require('kysely');"
    f"const pool = new (require('pg').Pool)({{ connectionString: {URL} }});"
    "module.exports = new Kysely({ dialect: new PostgresDialect({ pool }) });",
    "migrations/1_users.js": "exports.up = (db) =>"
    f" require('kysely').sql.raw('{TABLE}').execute(db)",
    "server.js": server(
        "const db = require('./db');"
        "const add = (name) => db.insertInto('users').values({ name }).execute();"
        "const all = () => db.selectFrom('users').selectAll().execute();"
    ),
}
KYSELY_MIGRATOR = {
    "migrator.js": "const { Migrator, FileMigrationProvider } = require('kysely');"
    "const db = require('./db'), migrationFolder = __dirname + '/migrations';"
    "const provider = new FileMigrationProvider("
    "{ fs: require('fs/promises'), path: require('path'), migrationFolder });"
    "new Migrator({ db, provider }).migrateToLatest().then(() => db.destroy());"
}
KYSELY_CTL = {
    "package.json": _package("kysely@0.28.21 pg@8.23.1", "kysely-ctl@0.19.0"),
    "kysely.config.ts": "import kysely from './db.js';"
    "export default { kysely, migrations: { allowJS: true } };",
}
SQL_FILE = {
    "package.json": _package("mysql2@3.27.0"),
    "shop.sql": """
        CREATE SCHEMA IF NOT EXISTS `shop`; USE shop; CREATE USER me; -- it's mine
        CREATE TABLE `shop`.`users` (name varchar(9), UNIQUE INDEX name (name ASC) VISIBLE)
          COLLATE=utf8mb4_0900_ai_ci;
        DELIMITER ;;
        /*!50003 CREATE*/ /*!50017 DEFINER=`root`@`localhost`*/ /*!50003 TRIGGER tidy BEFORE INSERT
          ON users FOR EACH ROW BEGIN SET NEW.name = trim(NEW.name); END */;;
    """,
    "server.js": server(
        f"const db = require('mysql2/promise').createPool({URL});"
        "const add = (name) => db.query('INSERT INTO users VALUES (?)', [name]);"
        "const all = async () => (await db.query('SELECT * FROM users'))[0];"
    ),
}

ORMS: Mapping[str, Mapping[str, Any]] = {
    "drizzle-push": DRIZZLE,
    "drizzle": {**DRIZZLE, **DRIZZLE_MIGRATIONS},
    "prisma-push": PRISMA,
    "prisma": {**PRISMA, "prisma/migrations/1_users/migration.sql": TABLE},
    "knex": KNEX,
    "sequelize-models-mariadb": SEQUELIZE,
    "sequelize-mariadb": {**SEQUELIZE, **SEQUELIZE_MIGRATIONS},
    "typeorm-entities": TYPEORM,
    "typeorm-sync": {**TYPEORM, **TYPEORM_SOURCE},
    "typeorm": {**TYPEORM, **TYPEORM_SOURCE, **TYPEORM_MIGRATIONS},
    "mikro-orm-push": MIKRO_ORM,
    "mikro-orm": {**MIKRO_ORM, **MIKRO_ORM_MIGRATIONS},
    "mikro-orm-modules": MIKRO_ORM_MODULES,
    "kysely": {**KYSELY, **KYSELY_MIGRATOR},
    "kysely-ctl": {**KYSELY, **KYSELY_CTL},
    "sql-file-mariadb": SQL_FILE,
}
"""The files of each site; those with ``mariadb`` in their name use that server."""
