const { readdirSync, readFileSync } = require('node:fs');
const { Pool } = require('pg');

const db = new Pool({ connectionString: process.env.DATABASE_URL });

async function main() {
  await db.query('CREATE TABLE IF NOT EXISTS migrations (file text UNIQUE)');
  for (const file of readdirSync('migrations').sort()) {
    const added = await db.query('INSERT INTO migrations VALUES ($1) ON CONFLICT DO NOTHING', [file]);
    if (added.rowCount) await db.query(readFileSync(`migrations/${file}`, 'utf8'));
  }
  await db.end();
}
main();
