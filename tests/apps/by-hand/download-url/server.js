const serve = require('./serve');
const { Pool } = require('pg');

const db = new Pool({ connectionString: process.env.DATABASE_URL });
serve({ '/sum': async () => (await db.query('SELECT 1 + 1 AS sum')).rows });
