const serve = require('./serve');

let db;
if (process.env.DATABASE_URL) db = new (require('pg').Pool)({ connectionString: process.env.DATABASE_URL });
serve({ '/': () => (db ? 'in PostgreSQL' : 'in memory') });
