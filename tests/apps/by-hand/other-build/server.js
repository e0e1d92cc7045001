const serve = require('./serve');

serve({ '/': () => require('./edition.json') });
