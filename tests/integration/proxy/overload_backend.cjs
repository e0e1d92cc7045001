'use strict';
// Requests that are slow or stay open although the app isn't overloaded, and one that can overload it.
const http = require('node:http');
const { setTimeout: sleep } = require('node:timers/promises');

const held = [];
const pool = Array.from({ length: 5 }, () => Promise.resolve());

function query(ms) {
  const done = pool.shift().then(() => sleep(ms));
  pool.push(done);
  return done;
}

/** Resolve once `count` requests are open at the same time, which a limit would prevent. */
function gather(count) {
  return new Promise((resolve) => {
    if (held.push(resolve) === count) for (const release of held.splice(0)) release();
  });
}

const server = http.createServer(async (request, response) => {
  const [, kind, text] = request.url.split('/');
  const number = Number(text);
  if (kind === 'events') response.setHeader('Content-Type', 'text/event-stream').flushHeaders();
  if (kind === 'download') response.write(Buffer.alloc(1 << 20));
  if (kind === 'query') await query(number);
  else if (kind === 'api') await sleep(number);
  else if (kind === 'self') await fetch(`http://127.0.0.1:${process.env.PORT}/poll/${number}`);
  else if (number) await gather(number);
  response.end('done');
});
server.on('upgrade', async (request, socket) => {
  socket.on('error', () => {});
  socket.write(
    'HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n'
  );
  await gather(Number(request.url.split('/')[2]));
  socket.end('done');
});
server.listen(process.env.PORT);
