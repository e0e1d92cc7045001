const serve = require('./serve');
const { Pool } = require('pg');

const { DATABASE_URL, DB_HOST, DB_NAME, DB_USER, DB_PASSWORD } = process.env;
if (DATABASE_URL && (DB_HOST || DB_NAME || DB_USER || DB_PASSWORD)) throw new Error('two logins');
const db = new Pool(DATABASE_URL
  ? { connectionString: DATABASE_URL }
  : { host: DB_HOST, database: DB_NAME, user: DB_USER, password: DB_PASSWORD });
serve({ '/sum': async () => (await db.query('SELECT 1 + 1 AS sum')).rows });
