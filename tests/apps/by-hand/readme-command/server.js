const serve = require('./serve');
const { Pool } = require('pg');

const db = new Pool({ connectionString: process.env.DATABASE_URL });
const settings = { wipes: Boolean(process.env.WIPE) };
const routes = {
  '/order': async () => (await db.query("INSERT INTO orders (item) VALUES ('tea')")).rowCount,
  '/orders': async () => (await db.query('SELECT item FROM orders ORDER BY id')).rows,
};

async function main() {
  if (settings.wipes) await db.query('DROP TABLE IF EXISTS orders');
  await db.query('CREATE TABLE IF NOT EXISTS orders (id serial PRIMARY KEY, item text)');
  serve(routes);
}
main();
