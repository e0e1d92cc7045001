const serve = require('./serve');
const { Pool } = require('pg');

const db = new Pool({ connectionString: process.env.DATABASE_URL });
const routes = {
  '/order': async () => (await db.query("INSERT INTO orders (item) VALUES ('tea')")).rowCount,
  '/orders': async () => (await db.query('SELECT item FROM orders ORDER BY id')).rows,
  '/quiz': () => "What does this do? INSERT INTO planets (name) VALUES ('Mars')",
};

async function main() {
  await db.query('CREATE TABLE IF NOT EXISTS orders (id serial PRIMARY KEY, item text)');
  serve(routes);
}
main();
