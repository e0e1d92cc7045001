'use strict';
/** Neither an unusual request nor a fault in ood's own code hurts the app. */
const assert = require('assert');
const { once } = require('events');
const path = require('path');
const { describe, it } = require('node:test');
const { FakeOod, GUARD, get } = require('./fake_ood.cjs');

const HOSTS = { own: ['a.test'], port: 1, log: true, diagnostics: true, idle: true };
const APP = `
const server = require('http').createServer((q, r) => {
  if (q.url === '/break') sabotage();
  if (q.url === '/hang') return console.log('hangs');
  r.writeHead(q.url === '/redirect' ? 302 : 200, { Location: 'http://localhost:3000/' }).end('ok');
}).listen(3000);
server.on('upgrade', (q, socket) => socket.end('HTTP/1.1 101 Yes\\r\\n\\r\\n'));
process.on('SIGTERM', () => process.exit(0));
const fail = () => { throw new Error('sabotage'); };`;

/** Make each method of a module's classes throw. */
const breaking = (name) => `
for (const { prototype } of Object.values(require('${path.dirname(GUARD)}/${name}.cjs'))) {
  for (const method of Object.getOwnPropertyNames(prototype ?? {})) prototype[method] = fail;
}`;
const OBSERVERS = ['access', 'backlog', 'flight', 'idle', 'samples', 'sessions', 'stats'];
const SABOTAGE = {
  ...Object.fromEntries(OBSERVERS.map((name) => [name, breaking(name)])),
  'the clock': 'performance.now = fail;',
  "the server's address": 'server.address = fail;',
};

const AGAIN = `(q, r) => server.emit('request', q, r)`;
/** The app's setup, the second request on a connection, and its status. */
const UNUSUAL = {
  'an unknown expectation': ['', get('/', 'a.test', 'Expect: other\r\n'), 417],
  'one request too many': ['server.maxRequestsPerSocket = 1;', get('/'), 503],
  'a request without a host': ['', 'GET / HTTP/1.1\r\n\r\n', 400],
  'a malformed request': ['', 'what?\r\n\r\n', 400],
  'a head that is too long': ['', get('/'.repeat(20000)), 431],
  'checkContinue, emitted again': [
    `server.on('checkContinue', ${AGAIN});`,
    get('/', 'a.test', 'Expect: 100-continue\r\n'),
    200,
  ],
  'checkExpectation, emitted again': [
    `server.on('checkExpectation', ${AGAIN});`,
    get('/', 'a.test', 'Expect: other\r\n'),
    200,
  ],
};

async function start(t, setup) {
  const ood = await FakeOod.start(t, HOSTS);
  const { app, member } = await ood.serve(APP + setup);
  return { ood, app, member, client: await ood.visit(member) };
}

async function statusOf({ socket, reader }, request) {
  socket.write(request);
  await reader.until(() => reader.text || reader.closed);
  assert.ok(reader.text, 'there is no response');
  return (await reader.answer()).status;
}

async function assertStopsCleanly({ app, member }) {
  member.tell({ ood: 'leave' });
  await member.until(() => member.count('left') || member.ended);
  app.child.kill();
  assert.deepStrictEqual([(await app.exit()).code, app.err], [0, '']);
}

describe('the preload module', { concurrency: 4 }, () => {
  for (const [name, [setup, request, status]] of Object.entries(UNUSUAL)) {
    it(`counts once: ${name}`, async (t) => {
      const worker = await start(t, setup);
      await statusOf(worker.client, get('/'));
      assert.strictEqual(await statusOf(worker.client, request), status);
      await assertStopsCleanly(worker);
      const { requests, inFlight, handed } = worker.member.messages.findLast((x) => x.handed);
      const expected = [0, 1, 0, 0, 0];
      expected[Math.floor(status / 100) - 1]++;
      assert.deepStrictEqual([requests, inFlight, handed.status], [2, 0, expected]);
    });
  }

  for (const [name, code] of Object.entries(SABOTAGE)) {
    it(`survives exceptions in ${name}`, async (t) => {
      const worker = await start(t, `function sabotage() { ${code} }`);
      const { ood, app, member, client } = worker;
      assert.strictEqual(await statusOf(client, get('/break')), 200);
      const heartbeats = () => member.count('stats') + member.count('alive');
      const before = heartbeats();
      for (const kind of ['watch', 'work', 'hosts']) member.tell({ ood: kind, on: true, ...HOSTS });
      assert.strictEqual(await statusOf(client, get('/redirect')), 302);
      const upgrade = get('/', 'a.test', 'Connection: upgrade\r\nUpgrade: x\r\n');
      assert.strictEqual(await statusOf(await ood.visit(member), upgrade), 101);
      client.socket.write(get('/hang'));
      await app.says(/hangs/);
      client.socket.destroy();
      await member.until(() => heartbeats() > before || member.ended);
      await assertStopsCleanly(worker);
    });
  }

  it('survives a reset after it has refused a tunnel', async (t) => {
    const worker = await start(t, `server.on('connect', fail);`);
    const { socket } = worker.client;
    socket.write('CONNECT b.test:1 HTTP/1.1\r\nHost: b.test\r\n\r\n');
    await once(socket.once('data', socket.resetAndDestroy), 'close');
    await assertStopsCleanly(worker);
  });

  it("doesn't hide the app's own exceptions", async (t) => {
    const { app, client } = await start(t, 'const sabotage = fail;');
    client.socket.write(get('/break'));
    assert.strictEqual((await app.exit()).code, 1);
  });
});
