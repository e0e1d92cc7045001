'use strict';
// The hosts can't reach npm's registry, so the drivers come with their image.
const installed = require('node:module').createRequire('/usr/local/lib/');
const { Pool } = installed('pg');
const Redis = installed('ioredis');

const report = (error) => console.error(error.message);
exports.postgres = new Pool({ connectionString: process.env.DATABASE_URL }).on('error', report);
exports.redis = new Redis(process.env.REDIS_URL, { lazyConnect: true }).on('error', report);
exports.host = require('node:os').hostname();
