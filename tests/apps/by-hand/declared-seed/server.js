const serve = require('./serve');
const { Pool } = require('pg');

const db = new Pool({ connectionString: process.env.DATABASE_URL });
serve({ '/users': async () => (await db.query('SELECT name FROM users')).rows });
