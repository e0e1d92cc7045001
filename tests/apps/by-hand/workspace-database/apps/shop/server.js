const serve = require('../../serve');
const db = require('@shop/store');

serve({ '/sum': async () => (await db.query('SELECT 1 + 1 AS sum')).rows });
