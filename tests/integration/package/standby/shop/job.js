'use strict';
const { postgres, host } = require('./stores');

const job = process.argv[2];
const record = () => postgres.query('INSERT INTO runs (job) VALUES ($1)', [`${job} on ${host}`]);
if (job === 'worker') setInterval(() => record().catch(console.error), 1000);
else record().then(() => postgres.end());
