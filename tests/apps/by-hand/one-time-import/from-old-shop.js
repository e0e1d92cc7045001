const { Pool } = require('pg');

const db = new Pool({ connectionString: process.env.DATABASE_URL });

async function main() {
  await db.query('CREATE TABLE IF NOT EXISTS prices (item text PRIMARY KEY, cents int)');
  await db.query("INSERT INTO prices VALUES ('tea', 300) ON CONFLICT (item) DO UPDATE SET cents = 300");
  await db.end();
}
main();
