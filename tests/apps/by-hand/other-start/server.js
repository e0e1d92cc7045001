const serve = require('./serve');

serve({ '/': () => process.argv.slice(2) });
