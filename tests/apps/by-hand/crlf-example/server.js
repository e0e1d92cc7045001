const serve = require('./serve');

serve({ '/': () => `${process.env.APP_URL}/confirm` });
