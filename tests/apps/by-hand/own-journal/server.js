const serve = require('./serve');
const { Pool } = require('pg');

const db = new Pool({ connectionString: process.env.DATABASE_URL });
const routes = {
  '/order': async () => (await db.query("INSERT INTO orders (item) VALUES ('tea')")).rowCount,
  '/orders': async () => (await db.query('SELECT * FROM orders ORDER BY id')).rows,
};
serve(routes);
