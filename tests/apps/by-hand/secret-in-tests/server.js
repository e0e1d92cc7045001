const serve = require('./serve');

serve({});
