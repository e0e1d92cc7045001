'use strict';
/** Rebalancing: a process returns connections for a share of its load, and loses no request. */
const assert = require('assert');
const test = require('node:test');
const tls = require('tls');
const { FakeOod, get } = require('./fake_ood.cjs');
const { key, cert } = require('./certificate.cjs');

const SERVER = `
const http = require('http');
const server = http.createServer((q, r) => {
  if (q.url === '/slow') { process.once('SIGUSR2', () => r.end('slow')); console.log('asked'); } else r.end(String(process.pid));
});
server.on('upgrade', (q, s) => { s.write('HTTP/1.1 101 Go\\r\\n\\r\\n'); s.pipe(s); });
server.keepAliveTimeout = 60000;
server.listen(3000);`;

/** Open a connection and make `times` requests. */
async function ask(ood, member, times) {
  const client = await ood.visit(member);
  for (let i = 0; i < times; i++) await again(client);
  return client;
}

async function again(client) {
  client.socket.write(get('/'));
  return (await client.reader.answer()).body;
}

/** Wait for the next stats message, which covers all requests so far. */
async function settled(member) {
  await member.message('stats', member.count('stats') + 1);
}

test('the busiest that fit go, and go on elsewhere', async (t) => {
  const ood = await FakeOod.start(t);
  const old = await ood.serve(SERVER);
  const fresh = await ood.serve(SERVER);
  old.member.on('message', (message, handle) => {
    if (message.ood === 'back') fresh.member.give(0, handle);
  });
  const clients = [];
  const times = [100, 40, 1, 1, 1, 1, 30, 20, 0];
  for (const all of times) clients.push(await ask(ood, old.member, Math.min(all, 1)));
  for (const [i, all] of times.entries()) for (let n = 1; n < all; n++) await again(clients[i]);
  old.member.tell({ ood: 'return', share: 0.4 }); // of 194 requests: 78
  await old.member.message('back', 2);
  const moved = [];
  for (const client of clients) moved.push((await again(client)) === String(fresh.app.child.pid));
  assert.deepStrictEqual([moved[0], moved[1], moved[6], moved[8]], [false, true, true, false]);
  for (const { reader } of clients) assert.ok(!reader.closed);
});

test('one that brings everything stays: elsewhere it would be no better', async (t) => {
  const ood = await FakeOod.start(t);
  const { member } = await ood.serve(SERVER);
  const client = await ask(ood, member, 50);
  member.tell({ ood: 'return', share: 0.5 });
  await again(client);
  await settled(member);
  assert.strictEqual(member.count('back'), 0);
});

test('what has a request under way goes after its answer, what was upgraded stays', async (t) => {
  const ood = await FakeOod.start(t);
  const { app, member } = await ood.serve(SERVER);
  const [busy, upgraded] = [await ask(ood, member, 10), await ask(ood, member, 10)];
  upgraded.socket.write(get('/', 'a.test', 'Connection: Upgrade\r\nUpgrade: websocket\r\n'));
  await upgraded.reader.until(() => upgraded.reader.text.includes('\r\n\r\n'), '101');
  busy.socket.write(get('/slow'));
  await app.says(/asked/);
  member.tell({ ood: 'return', share: 1 });
  const other = await ood.visit(member); // handled after the message above
  await again(other);
  assert.strictEqual(member.count('back'), 0);
  app.child.kill('SIGUSR2');
  assert.strictEqual((await busy.reader.answer()).body, 'slow');
  await member.message('back');
  upgraded.reader.text = '';
  upgraded.socket.write('ping');
  await upgraded.reader.until(() => upgraded.reader.text === 'ping', 'the echo');
  assert.strictEqual(member.count('back'), 1);
  assert.ok(!busy.reader.closed);
});

test('TLS that is done in the process stays', async (t) => {
  const ood = await FakeOod.start(t);
  const { member } = await ood.serve(`
    require('https').createServer(${JSON.stringify({ key, cert })}, (q, r) => r.end('x')).listen(3000).keepAliveTimeout = 60000;`);
  const { Reader } = require('./fake_ood.cjs');
  const { socket } = await ood.visit(member);
  const secure = tls.connect({ socket, rejectUnauthorized: false });
  const client = { socket: secure, reader: new Reader(secure) };
  await again(client);
  member.tell({ ood: 'return', share: 1 });
  await again(client);
  await settled(member);
  assert.strictEqual(member.count('back'), 0);
});

test('a drain follows: everything else comes back, too', async (t) => {
  const ood = await FakeOod.start(t);
  const { member } = await ood.serve(SERVER);
  const clients = [];
  for (let i = 0; i < 20; i++) clients.push(await ask(ood, member, 2));
  member.tell({ ood: 'return', share: 0.5 });
  member.tell({ ood: 'drain' });
  assert.strictEqual((await member.message('drained')).left, 0);
  assert.strictEqual(member.count('back'), 20);
  for (const { reader } of clients) assert.ok(!reader.closed);
});
