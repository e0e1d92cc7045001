const bcrypt = require('bcryptjs');
const { Pool } = require('pg');

const db = new Pool({ connectionString: process.env.DATABASE_URL });
const hash = bcrypt.hashSync('password', '$2a$04$abcdefghijklmnopqrstuu');

async function main() {
  await db.query('CREATE TABLE IF NOT EXISTS users (name text UNIQUE, hash text)');
  await db.query("INSERT INTO users VALUES ('admin', $1) ON CONFLICT DO NOTHING", [hash]);
  await db.end();
}
main();
