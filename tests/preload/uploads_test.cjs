'use strict';
/** A request body may take any time as long as it makes progress. */
const assert = require('assert');
const events = require('events');
const http = require('http');
const net = require('net');
const test = require('node:test');
const { FakeOod, get } = require('./fake_ood.cjs');
const { Uploads } = require('../../ood/procmon/preload/uploads.cjs');

const HEAD = 'POST / HTTP/1.1\r\nHost: a.test\r\nContent-Length: 1000000\r\n\r\n';
const MINUTE = 60000;

/** Start a server whose upload check the test triggers, and send the beginning of an upload. */
async function upload(t, onRequest, head = HEAD) {
  const server = http.createServer(onRequest).listen(0);
  await events.once(server, 'listening');
  const uploads = new Uploads({ inFlight: 1, trusts: () => false });
  uploads.watch(server);
  const arrived = events.once(server, head.includes('Expect') ? 'checkContinue' : 'request');
  const client = net.connect(server.address().port);
  t.after(() => {
    client.destroy();
    server.close();
    server.closeAllConnections();
  });
  client.answer = '';
  client.on('data', (data) => {
    client.answer += data;
  });
  client.write(head);
  const [request, response] = await arrived;
  return { uploads, client, request, response };
}

/** Send `size` more bytes of the body, and wait until the server has read them. */
async function more(client, request, size) {
  const read = request.socket.bytesRead + size;
  client.write('x'.repeat(size));
  while (request.socket.bytesRead < read) await new Promise(setImmediate);
}

test('a body that moves may take an hour, one that drips ends with 408', async (t) => {
  const { uploads, client, request } = await upload(t, (q) => q.resume().on('error', () => {}));
  for (let minute = 0; minute < 60; minute++) {
    uploads.check(minute * MINUTE);
    await more(client, request, 6000);
  }
  uploads.check(60 * MINUTE);
  assert.strictEqual(client.answer, '');
  await more(client, request, 5999);
  uploads.check(61 * MINUTE);
  await events.once(client, 'close');
  assert.match(client.answer, /^HTTP\/1.1 408 Request Timeout\r\n[^]*too slow/);
});

test('an app that does not read, or has begun to answer, is not the client\'s fault', async (t) => {
  const lazy = await upload(t, () => {});
  await more(lazy.client, lazy.request, 10);
  const answering = await upload(t, (q, r) => q.resume().on('error', () => {}) && r.write('begun'));
  const asked = await upload(t, () => {}, HEAD.replace('\r\n\r\n', '\r\nExpect: 100-continue\r\n\r\n'));
  for (const one of [lazy, answering, asked]) {
    for (const minute of [0, 1, 2, 3]) one.uploads.check(minute * MINUTE);
    await new Promise(setImmediate);
    assert.ok(!one.client.answer.includes('408'), one.client.answer);
  }
});

test('a server that listens again still has a limit', async (t) => {
  const server = http.createServer().listen(0, '127.0.0.1');
  await events.once(server, 'listening');
  const uploads = new Uploads({ inFlight: 0 });
  uploads.watch(server);
  await events.once(server.close(), 'close');
  await events.once(server.listen(0, '127.0.0.1'), 'listening');
  t.after(() => server.close());
  uploads.watch(server);
  assert.deepStrictEqual([...uploads.servers], [server]);
});

test("Node's own limit is off, one that the app chose holds", async (t) => {
  const ood = await FakeOod.start(t);
  for (const [chosen, expected] of [['', 0], ['server.requestTimeout = 1234;', 1234]]) {
    const { member } = await ood.serve(`const server = require('http').createServer((q, r) => r.end(String(server.requestTimeout)));
      ${chosen} server.listen(3000);`);
    const client = await ood.visit(member);
    client.socket.write(get('/', 'a.test'));
    assert.strictEqual((await client.reader.answer()).body, String(expected));
  }
});
