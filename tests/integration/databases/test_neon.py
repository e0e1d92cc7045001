"""Apps with Neon's real driver, from the npm registry, on ood's PostgreSQL."""

from __future__ import annotations

from tests.integration.databases.orms import DRIZZLE, TABLE, server
from tests.integration.databases.test_tables import HOST, OrmCase

NEON = "@neondatabase/serverless"
QUERIES = """import assert from 'node:assert';
import { neon, neonConfig, Pool } from '@neondatabase/serverless';
const sql = neon(process.env.DATABASE_URL), long = 'ü'.repeat(200000);
const rows = await sql`SELECT ${1}::int AS a, ${{ b: 2 }}::json AS b, ${long} AS c, NULL AS d`;
assert.deepStrictEqual(rows, [{ a: 1, b: { b: 2 }, c: long, d: null }]);
const failing = [sql`INSERT INTO users (name) VALUES ('lost')`, sql`SELECT 1 / 0`];
await assert.rejects(sql.transaction(failing), { code: '22012' });
const options = { isolationLevel: 'RepeatableRead' };
const [[level]] = await sql.transaction([sql`SHOW transaction_isolation`], options);
assert.equal(level.transaction_isolation, 'repeatable read');
await assert.rejects(sql`SELECT pg_terminate_backend(pg_backend_pid())`);
await sql`BEGIN`;
await sql`INSERT INTO users (name) VALUES ('bob')`;

neonConfig.fetchFunction = async () => assert.fail('own fetch');
await assert.rejects(neon('postgres://a:b@db.neon.example/c')`SELECT 1`, /own fetch/);
neonConfig.webSocketConstructor = class {};
const pool = new Pool({ connectionString: process.env.DATABASE_URL, ssl: true });
assert.equal((await pool.query('SELECT $1 AS a', [long])).rows[0].a, long);
await pool.end();
"""


class NeonTests(OrmCase):
    def assert_queries_work(self) -> None:
        self.assert_user_survives_update()
        self.ood("run", HOST, "--", "node", "queries.mjs")
        self.assertEqual(self.users(), ["ada", "bob"])

    def test_drizzle_pushes_its_schema_and_queries_by_both_protocols(self) -> None:
        store = (
            "const open = (id) => require(`drizzle-orm/${id}`).drizzle(process.env.DATABASE_URL);"
            "const [pool, http] = ['neon-serverless', 'neon-http'].map(open);"
            "const { users } = require('./schema');"
            "const add = (name) => pool.transaction((tx) => tx.insert(users).values({ name }));"
            "const all = () => http.select().from(users);"
        )
        packages = {"dependencies": {"drizzle-orm": "0.45.4", NEON: "0.10.4"}}
        files = {"package.json": DRIZZLE["package.json"] | packages, "server.js": server(store)}
        output = self.init(DRIZZLE | files | {"queries.mjs": QUERIES}, "--database", "postgres")
        self.assertIn("created 1 table", output)
        self.ood("start", HOST)
        self.assert_queries_work()

    def test_database_that_is_added_later_is_reached(self) -> None:
        store = (
            f"const sql = () => require('{NEON}').neon(process.env.DATABASE_URL);"
            "const add = (name) => sql()`INSERT INTO users (name) VALUES (${name})`;"
            "const all = () => sql().query('SELECT * FROM users');"
        )
        package = {"dependencies": {NEON: "1.2.2"}}
        self.init({"package.json": package, "server.js": server(store), "queries.mjs": QUERIES})
        self.ood("database", "add", HOST, "postgres")
        self.ood("run", HOST, "--", "psql", "-Xc", TABLE)
        self.ood("start", HOST)
        self.assert_queries_work()
