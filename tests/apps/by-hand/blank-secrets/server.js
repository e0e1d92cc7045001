const serve = require('./serve');

const secrets = [process.env.COOKIE_SECRET, process.env.JWT_SECRET];
serve({ '/': () => secrets.map((secret) => secret.length >= 32) });
