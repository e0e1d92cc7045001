const serve = require('./serve');

serve({ '/': () => [process.env.URL ?? null, process.env.DEFAULT_DOMAIN || 'localhost:4000'] });
