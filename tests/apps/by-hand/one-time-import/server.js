const serve = require('./serve');
const { Pool } = require('pg');

const db = new Pool({ connectionString: process.env.DATABASE_URL });
const routes = {
  '/raise': async () => (await db.query('UPDATE prices SET cents = cents + 50')).rowCount,
  '/prices': async () => (await db.query('SELECT * FROM prices')).rows,
};

async function main() {
  await db.query('CREATE TABLE IF NOT EXISTS prices (item text PRIMARY KEY, cents int)');
  serve(routes);
}
main();
