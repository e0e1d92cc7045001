const { Pool } = require('pg');

const db = new Pool({ connectionString: process.env.DATABASE_URL });
const [file] = process.argv.slice(2);
if (!file) {
  console.error('which CSV file?');
  process.exit(64);
}

async function main() {
  for (const item of require('node:fs').readFileSync(file, 'utf8').split(',')) {
    await db.query('INSERT INTO orders (item) VALUES ($1)', [item]);
  }
  await db.end();
}
main();
