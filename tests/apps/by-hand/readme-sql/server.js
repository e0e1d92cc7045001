const serve = require('./serve');
const { Pool } = require('pg');

const db = new Pool({ connectionString: process.env.DATABASE_URL });
serve({ '/tables': async () => (await db.query('SELECT relname FROM pg_stat_user_tables')).rows });
