'use strict';
/** A process's idle time and background work. */
const assert = require('assert');
const net = require('net');
const test = require('node:test');
const { Idle } = require('../../ood/procmon/preload/idle.cjs');
const { FakeOod, HELLO, get } = require('./fake_ood.cjs');

const HOSTS = { own: ['a.test'], foreign: [], default: false, port: 1, idle: true, checks: 'monit/', health: '/up' };

const TRIES = 1000;

/** Poll until `right` accepts the report, since the app may still be starting. */
async function work(member, right) {
  for (let tries = 0; ; tries++) {
    assert.ok(tries < TRIES, 'it is never as wanted');
    const nth = member.count('work') + 1;
    member.tell({ ood: 'work' });
    const told = await member.message('work', nth);
    if (right(told)) return told;
    await new Promise((resolve) => setTimeout(resolve, 20));
  }
}

test('a site that only answers has no work, and health checks are no visits', async (t) => {
  const ood = await FakeOod.start(t, HOSTS);
  await ood.back(t, (q, r) => r.end());
  const { member } = await ood.serve(HELLO);
  const client = await ood.visit(member);
  const ask = async (path, headers, host = 'a.test') => {
    client.socket.write(get(path, host, headers));
    await client.reader.answer();
  };
  await ask('/');
  const { idle } = await work(member, (told) => told.idle > 50 && told.keeps.length === 0);
  await ask('/', 'User-Agent: Monit/5.33\r\n');
  await ask('/up?now');
  await ask('/up', '', 'b.test');
  assert.ok((await work(member, () => true)).idle >= idle);
  await ask('/');
  await work(member, (told) => told.idle < idle);
});

test('a connection to a database of the app is no work, whatever its port', async (t) => {
  const server = net.createServer((socket) => socket.resume());
  await new Promise((resolve) => server.listen(0, '127.0.0.1', resolve));
  const { port } = server.address();
  const socket = net.connect(port, '127.0.0.1');
  t.after(() => { socket.destroy(); server.close(); });
  await new Promise((resolve) => socket.once('connect', resolve));
  const idle = new Idle({ counts: {}, upgraded: new Set() }, { open: new Set() });
  const isWork = (databases) => idle.report({ databases }).keeps.includes(`a connection to 127.0.0.1:${port}`);
  assert.deepStrictEqual([isWork([]), isWork([port])], [true, false]);
});

test('only a GET or HEAD of a monitor is a health check', () => {
  const isCheck = (health, method, url, headers) => {
    const idle = new Idle();
    idle.update({ checks: 'monit/', health });
    idle.record({ method, url, headers });
    return idle.checks === 1;
  };
  assert.ok(isCheck('/up', 'HEAD', '/up', { 'user-agent': 'curl/8' }));
  assert.ok(isCheck('/up?deep=1', 'GET', '/up?deep=1', {}));
  assert.ok(isCheck('/', 'GET', '/', { 'user-agent': 'Monit/5' }));
  assert.ok(!isCheck('/', 'GET', '/', {}));
  assert.ok(!isCheck('/up', 'POST', '/up', { 'user-agent': 'Monit/5' }));
  for (const headers of [{ 'user-agent': 'Mozilla/5.0' }, { accept: 'text/html' }, { cookie: 'a=1' }]) {
    assert.ok(!isCheck('/up', 'GET', '/up', headers), JSON.stringify(headers));
  }
});

test('a WebSocket is a visit as long as it is open', async (t) => {
  const ood = await FakeOod.start(t, HOSTS);
  const { member } = await ood.serve(`
    require('http').createServer().on('upgrade', (q, s) => {
      s.on('end', () => s.end()).resume().write('HTTP/1.1 101 Yes\\r\\n\\r\\n');
    }).listen(3000);`);
  await work(member, (told) => told.idle > 100);
  const client = await ood.visit(member);
  client.socket.write(get('/', 'a.test', 'Connection: upgrade\r\nUpgrade: websocket\r\n'));
  await client.reader.until(() => client.reader.text.includes('101'));
  for (let count = 0; count < 5; count++) assert.ok((await work(member, () => true)).idle < 50);
  client.socket.destroy();
  await work(member, (told) => told.idle > 50);
});

test('timers, children and connections to elsewhere are work, unless they do not keep Node alive', async (t) => {
  const ood = await FakeOod.start(t, HOSTS);
  const server = net.createServer().listen(0, '127.0.0.1');
  await new Promise((resolve) => server.once('listening', resolve));
  t.after(() => server.close());
  const { port } = server.address();
  const { member } = await ood.serve(`${HELLO}
    setInterval(() => {}, 1e6);
    setInterval(() => {}, 1e6).unref();
    setTimeout(() => this.measureRoundTripTime(), 10000); // as MongoDB's driver does
    require('child_process').spawn('sleep', ['100']);
    const net = require('net');
    net.connect(${port}, '127.0.0.1');
    net.connect(${port}, '127.0.0.1').unref();`);
  const { keeps } = await work(member, (told) => told.keeps.length > 2);
  assert.ok(keeps.includes('the process sleep') && keeps.includes('a timer'), String(keeps));
  assert.ok(keeps.includes(`a connection to 127.0.0.1:${port}`), String(keeps));
  for (const app of ood.apps) process.kill(-app.child.pid, 'SIGKILL');
});
