const { Pool } = require('pg');

const db = new Pool({ connectionString: process.env.DATABASE_URL });

async function main() {
  if (process.argv[2] === '--reset') await db.query('DROP TABLE IF EXISTS orders');
  await db.query('CREATE TABLE IF NOT EXISTS orders (id serial PRIMARY KEY, item text)');
  await db.query('ALTER TABLE orders ADD COLUMN IF NOT EXISTS paid boolean');
  await db.end();
}
main();
