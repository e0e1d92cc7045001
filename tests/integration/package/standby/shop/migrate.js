'use strict';
const { postgres } = require('./stores');

postgres.query(require('node:fs').readFileSync('schema.sql', 'utf8')).then(() => postgres.end());
