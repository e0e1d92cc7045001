const serve = require('./serve');

serve({ '/': () => require('ms').patched });
