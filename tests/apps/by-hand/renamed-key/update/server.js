const serve = require('./serve');
const { createHmac } = require('node:crypto');

const key = process.env.APP_SECRET || process.env.VOUCHER_KEY;
serve({ '/': () => createHmac('sha256', key).update('voucher').digest('hex') });
