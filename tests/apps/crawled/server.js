'use strict';
// Serves about 50 requests a second: /render is limited by the CPU, /query by a connection pool.
const http = require('node:http');
const { setTimeout: sleep } = require('node:timers/promises');

const RENDER_MS = 20;
const QUERY_MS = 100;
const POOL_SIZE = 5;

const pool = Array.from({ length: POOL_SIZE }, () => Promise.resolve());

function query() {
  const done = pool.shift().then(() => sleep(QUERY_MS));
  pool.push(done);
  return done;
}

async function render() {
  await sleep(2); // for the page's data
  const before = process.cpuUsage();
  for (let usedMs = 0; usedMs < RENDER_MS;) {
    const { user, system } = process.cpuUsage(before);
    usedMs = (user + system) / 1000;
  }
}

const server = http.createServer(async (request, response) => {
  if (request.url.startsWith('/render')) await render();
  if (request.url.startsWith('/query')) await query();
  response.end('first version');
});
server.keepAliveTimeout = 65_000;
server.listen(Number(process.env.PORT), process.env.HOST);
