'use strict';
/** Requests: which app each belongs to, its client address, and how misrouted ones are returned. */
const assert = require('assert');
const events = require('events');
const http = require('http');
const http2 = require('http2');
const net = require('net');
const test = require('node:test');
const tls = require('tls');
const { FakeOod, Reader, HELLO, get } = require('./fake_ood.cjs');

const OURS = { own: ['a.test', '*.wild.test'], foreign: ['b.test', '*.other.test'], default: false, port: 1 };
const ECHO = `
require('http').createServer((q, r) => {
  const { socket } = q;
  r.end(JSON.stringify({ url: q.url, headers: q.headers, raw: q.rawHeaders, distinct: q.headersDistinct,
    peer: [socket.remoteAddress, socket.remotePort, socket.remoteFamily] }));
}).listen(3000);`;

test('Host decides, on every request of a connection', async (t) => {
  const ood = await FakeOod.start(t, OURS);
  await ood.back(t, (q, r) => r.end(`back ${q.headers.host} ${q.url}`));
  const { member } = await ood.serve(HELLO);
  const client = await ood.visit(member);
  const ask = async (host, url = '/') => {
    client.socket.write(get(url, host));
    return (await client.reader.answer()).body;
  };
  for (const host of ['a.test', 'A.Test:8080', 'a.test.', 'x.wild.test', 'x.y.wild.test', 'a.test']) {
    assert.strictEqual(await ask(host), '/', host);
  }
  for (const host of ['b.test', 'wild.test', 'a.test.evil', '[::1]:80', '127.0.0.1']) {
    assert.strictEqual(await ask(host), `back ${host} /`);
  }
  assert.strictEqual(await ask('a.test', 'http://b.test/x'), 'back a.test http://b.test/x');
  // ood decides which app it belongs to and what that app sees
  assert.strictEqual(await ask('a.test', 'http://a.test/x'), 'back a.test http://a.test/x');
});

test('the most specific name decides: a foreign one is not ours because a wildcard of ours covers it', async (t) => {
  const names = { own: ['*.a.test', 'own.b.a.test'], foreign: ['x.a.test', '*.b.a.test'], default: true, port: 1 };
  const ood = await FakeOod.start(t, names);
  await ood.back(t, (q, r) => r.end('back'));
  const { member } = await ood.serve(HELLO);
  const client = await ood.visit(member);
  const expected = { 'y.a.test': '/', 'x.a.test': 'back', 'z.x.a.test': '/', 'y.b.a.test': 'back', 'own.b.a.test': '/' };
  for (const [host, answer] of Object.entries({ ...expected, 'else.test': '/' })) {
    client.socket.write(get('/', host));
    assert.strictEqual((await client.reader.answer()).body, answer, host);
  }
});

test('the default app takes every host but foreign ones; changes count at once', async (t) => {
  const ood = await FakeOod.start(t, { ...OURS, default: true });
  await ood.back(t, (q, r) => r.end('back'));
  const { member } = await ood.serve(HELLO);
  const client = await ood.visit(member);
  const ask = async (host) => {
    client.socket.write(get('/', host));
    return (await client.reader.answer()).body;
  };
  assert.strictEqual(await ask('unknown.test'), '/');
  assert.strictEqual(await ask('b.test'), 'back');
  assert.strictEqual(await ask('x.other.test'), 'back');
  member.tell({ ood: 'hosts', ...OURS, own: ['b.test'] });
  await member.sync();
  assert.strictEqual(await ask('unknown.test'), 'back');
  assert.strictEqual(await ask('b.test'), '/');
});

test("what came in on the app's own port is the app's", async (t) => {
  const ood = await FakeOod.start(t);
  ood.hosts = { ...OURS, port: ood.front.address().port };
  const { member } = await ood.serve(HELLO);
  const client = await ood.visit(member);
  client.socket.write(get('/mine', 'b.test') + get('/too', 'b.test'));
  assert.strictEqual((await client.reader.answer()).body, '/mine');
  assert.strictEqual((await client.reader.answer()).body, '/too');
});

test('every request goes back where ood wants to see them, but on the pipes', async (t) => {
  const ood = await FakeOod.start(t);
  ood.hosts = { ...OURS, port: ood.front.address().port };
  await ood.back(t, (q, r) => r.end('back'));
  const { member } = await ood.serve(HELLO);
  const client = await ood.visit(member);
  client.socket.write(get('/mine', 'a.test'));
  assert.strictEqual((await client.reader.answer()).body, '/mine');
  member.tell({ ood: 'hosts', ...ood.hosts, every: true });
  await member.sync();
  for (const host of ['a.test', 'b.test', 'a.test']) {
    client.socket.write(get('/mine', host));
    assert.strictEqual((await client.reader.answer()).body, 'back');
  }
  member.tell({ ood: 'hosts', ...ood.hosts });
  await member.sync();
  client.socket.write(get('/again', 'a.test'));
  assert.strictEqual((await client.reader.answer()).body, '/again');
});

test('a connection stays only for requests with which ood would have handed it over', async (t) => {
  const ood = await FakeOod.start(t, OURS);
  await ood.back(t, (q, r) => r.end('back'));
  const { member } = await ood.serve(HELLO);
  const client = await ood.visit(member);
  const { port } = ood.front.address();
  const told = async (hosts, ...expected) => {
    member.tell({ ood: 'hosts', ...OURS, ...hosts });
    await member.sync();
    for (const url of ['/x', '/ood/x']) client.socket.write(get(url));
    assert.deepStrictEqual([(await client.reader.answer()).body, (await client.reader.answer()).body], expected, JSON.stringify(hosts));
  };
  await told({ paths: ['/ood/'] }, '/x', 'back');
  await told({ schemes: ['https'] }, '/x', '/ood/x');
  await told({ schemes: ['http'] }, 'back', 'back');
  await told({ schemes: ['http'], paths: ['/ood/'], port }, '/x', '/ood/x');
  await told({ proxies: ['10.0.0.0/8', '::1'] }, '/x', '/ood/x');
  await told({ proxies: ['10.0.0.0/8', '127.0.0.0/8'], port }, 'back', 'back');
});

test('each client has a way back of its own', async (t) => {
  const ood = await FakeOod.start(t, OURS);
  await ood.back(t, (q, r) => r.end(String(q.socket.visitor.port)));
  const { member } = await ood.serve(HELLO);
  const clients = [await ood.visit(member), await ood.visit(member)];
  for (const client of [...clients, ...clients]) {
    client.socket.write(get('/', 'b.test'));
    assert.strictEqual((await client.reader.answer()).body, String(client.socket.localPort));
  }
});

test('a client that is to come by itself is let go', async (t) => {
  const ood = await FakeOod.start(t, OURS);
  await ood.back(t, (q, r) => r.writeHead(421).end());
  const { member } = await ood.serve(HELLO);
  const client = await ood.visit(member);
  client.socket.write(get('/', 'b.test'));
  await client.reader.until(() => client.reader.closed, 'the end');
  assert.match(client.reader.text, /^HTTP\/1.1 421 /);
});

test('on a further port of the app hosts do not matter, on a public one they do', async (t) => {
  const ood = await FakeOod.start(t);
  const { port } = ood.front.address();
  ood.hosts = { ...OURS, port: 1, every: true };
  await ood.back(t, (q, r) => r.end('back'));
  const { member } = await ood.serve(HELLO.replace('3000', String(port)));
  const client = await ood.visit(member);
  client.socket.write(get('/metrics', '127.0.0.1'));
  assert.strictEqual((await client.reader.answer()).body, '/metrics');
  member.tell({ ood: 'hosts', ...ood.hosts, public: [port] });
  await member.sync();
  client.socket.write(get('/metrics', '127.0.0.1'));
  assert.strictEqual((await client.reader.answer()).body, 'back');
});

test('connections on a further port are still served after their server has closed', async (t) => {
  const ood = await FakeOod.start(t, { ...OURS, port: 1 });
  const { member } = await ood.serve(`const server = require('http').createServer((q, r) => {
    server.close();
    r.end('mine');
  }).listen(${ood.front.address().port});`);
  const { socket, reader } = await ood.visit(member);
  socket.write(get('/', 'localhost').repeat(2));
  assert.deepStrictEqual([(await reader.answer()).body, (await reader.answer()).body], ['mine', 'mine']);
});

test('ten thousand made-up hosts leave no trace', async (t) => {
  const ood = await FakeOod.start(t, { ...OURS, default: true });
  const { member } = await ood.serve(HELLO);
  const client = await ood.visit(member);
  for (let i = 0; i < 10000; i++) client.socket.write(get('/', `${i}.${'x'.repeat(200)}`));
  client.socket.write(get('/last', 'a.test'));
  await client.reader.until((reader) => client.reader.text.endsWith('/last'), 'the last answer');
});

/** @returns {string[]} the raw headers in which the guard identifies the client */
function toldBy(address, scheme, host, port = scheme === 'https' ? 443 : 80) {
  const node = address.includes(':') ? `"[${address}]"` : address;
  return ['X-Forwarded-For', address, 'X-Forwarded-Proto', scheme, 'X-Forwarded-Host', host, 'X-Forwarded-Port', String(port),
    'X-Real-IP', address, 'Forwarded', `for=${node};proto=${scheme};host=${/^$|:/.test(host) ? `"${host}"` : host}`];
}

test("headers of ood's own are removed, from clients without being believed", async (t) => {
  const ood = await FakeOod.start(t, OURS);
  const { member } = await ood.serve(ECHO);
  const client = await ood.visit(member);
  client.socket.write(get('/', 'a.test', 'X-OOD-Peer: 6.6.6.6 6\r\nX-Keep: 1\r\nx-ood-anything: 1\r\nX-Ood-Peer: 7.7.7.7 7\r\n'));
  const seen = JSON.parse((await client.reader.answer()).body);
  const told = toldBy('127.0.0.1', 'http', 'a.test');
  assert.deepStrictEqual(seen.raw, ['Host', 'a.test', 'X-Keep', '1', ...told]);
  const headers = { host: 'a.test', 'x-keep': '1' };
  for (let i = 0; i < told.length; i += 2) headers[told[i].toLowerCase()] = told[i + 1];
  assert.deepStrictEqual(seen.headers, headers);
  assert.deepStrictEqual(seen.distinct, Object.fromEntries(Object.entries(headers).map(([name, value]) => [name, [value]])));
  assert.deepStrictEqual(seen.peer, ['127.0.0.1', client.socket.localPort, 'IPv4']);
});

test('only ood says what proxies say: an app that trusts its proxy must not believe a client', async (t) => {
  const ood = await FakeOod.start(t, OURS);
  const own = `${ood.directory}/proxied`;
  const { member } = await ood.serve(`const app = (q, r) => r.end(JSON.stringify(q.rawHeaders.filter((_, i) => i % 2 === 0)));
    require('http').createServer(app).listen(${JSON.stringify(own)});
    require('http').createServer(app).listen(3000);`);
  const said = ['Forwarded', 'X-Forwarded-For', 'x-forwarded-proto', 'X-FORWARDED-HOST', 'X-Real-IP', 'X-Forwarded-Port',
    'X_Forwarded_For', 'x-real_ip', 'X-Forwarded-Prefix'];
  const head = get('/', 'a.test', `${said.map((name) => `${name}: 6.6.6.6\r\n`).join('')}Origin: o\r\nX-Forwarded: x\r\nx_ood_peer: 1\r\napi_key: k\r\nX_Kept: 1\r\n`);
  const client = await ood.visit(member);
  const { socket, reader } = await ood.pipe(t, member);
  const direct = net.connect(own); // the app's own proxy
  t.after(() => direct.destroy());
  const kept = ['Origin', 'X-Forwarded', 'api_key', 'X_Kept'];
  const told = toldBy('', '', '', '').filter((_, i) => i % 2 === 0);
  for (const [to, from, names] of [
    [client.socket, client.reader, [...kept, ...told]], [socket, reader, [...said, ...kept]],
    [direct, new Reader(direct), [...said, 'Origin', 'X-Forwarded', 'x_ood_peer', 'api_key', 'X_Kept']],
  ]) {
    to.write(head);
    assert.deepStrictEqual(JSON.parse((await from.answer()).body), ['Host', ...names]);
  }
});

test('on a pipe each request shows the address that ood says, and every host is right', async (t) => {
  const ood = await FakeOod.start(t, OURS);
  const { member } = await ood.serve(ECHO);
  const { socket, reader } = await ood.pipe(t, member);
  for (const [text, peer] of [['10.1.2.3 4567 80', ['10.1.2.3', 4567, 'IPv4']], ['2001:db8::7 80 443 https', ['2001:db8::7', 80, 'IPv6']]]) {
    socket.write(get('/', 'b.test', `X-Ood-Peer: ${text}\r\n`));
    const seen = JSON.parse((await reader.answer()).body);
    assert.deepStrictEqual(seen.peer, peer);
    const [address, , , scheme = 'http'] = text.split(' ');
    assert.deepStrictEqual(seen.raw, ['Host', 'b.test', ...toldBy(address, scheme, 'b.test')]);
  }
});

test('what ood itself tells on a pipe stays as it is', async (t) => {
  const ood = await FakeOod.start(t, OURS);
  const { member } = await ood.serve(ECHO);
  const { socket, reader } = await ood.pipe(t, member);
  socket.write(get('/', 'b.test', 'X-Forwarded-For: 10.9.9.9\r\nX-Ood-Peer: 10.9.9.9 1 80\r\n'));
  assert.deepStrictEqual(JSON.parse((await reader.answer()).body).raw, ['Host', 'b.test', 'X-Forwarded-For', '10.9.9.9']);
});

test("what a web server in front tells at the app's own port stays", async (t) => {
  const ood = await FakeOod.start(t);
  ood.hosts = { ...OURS, port: ood.front.address().port };
  const { member } = await ood.serve(ECHO);
  const client = await ood.visit(member);
  client.socket.write(get('/', 'a.test', 'X-Real-IP: 192.0.2.9\r\nX-Forwarded-Proto: https\r\nX-Ood-Peer: 6.6.6.6 6\r\n'));
  const { raw } = JSON.parse((await client.reader.answer()).body);
  assert.deepStrictEqual(raw, ['Host', 'a.test', 'X-Real-IP', '192.0.2.9', 'X-Forwarded-Proto', 'https']);
  client.socket.write(get('/', 'a.test:8080'));
  const { raw: own } = JSON.parse((await client.reader.answer()).body);
  assert.deepStrictEqual(own, ['Host', 'a.test:8080', ...toldBy('127.0.0.1', 'http', 'a.test:8080', 8080)]);
});

test("a local proxy's headers stay on a hard-coded port, unless that is a public one", async (t) => {
  const ood = await FakeOod.start(t);
  const { port } = ood.front.address();
  const { member } = await ood.serve(`require('http').createServer((q, r) => r.end(q.headers['x-real-ip'])).listen(${port});`);
  for (const [ports, seen] of [[[], '192.0.2.9'], [[port], '127.0.0.1']]) {
    member.tell({ ood: 'hosts', ...OURS, port: 1, public: ports });
    const client = await ood.visit(member);
    client.socket.write(get('/', 'a.test', 'X-Real-IP: 192.0.2.9\r\n'));
    assert.strictEqual((await client.reader.answer()).body, seen);
  }
});

test('no host can make up who asks', async (t) => {
  const ood = await FakeOod.start(t, { ...OURS, default: true });
  const { member } = await ood.serve(ECHO);
  const client = await ood.visit(member);
  client.socket.write(get('/', 'a";for="6.6.6.6'));
  const { headers } = JSON.parse((await client.reader.answer()).body);
  assert.strictEqual(headers.forwarded, 'for=127.0.0.1;proto=http;host="a\\";for=\\"6.6.6.6"');
});

test('an app that speaks HTTP/2 itself, and HTTP/1 beside it, is told as well', async (t) => {
  const ood = await FakeOod.start(t, OURS);
  const options = JSON.stringify({ ...require('./certificate.cjs'), allowHTTP1: true });
  const { member } = await ood.serve(`require('http2').createSecureServer(${options}, (q, r) =>
    r.end(JSON.stringify([q.headers, q.rawHeaders.length, q.httpVersion]))).listen(3000);`);
  for (const protocol of ['h2', 'http/1.1']) {
    const { socket: plain } = await ood.visit(member);
    const socket = tls.connect({ socket: plain, ALPNProtocols: [protocol], rejectUnauthorized: false });
    await events.once(socket, 'secureConnect');
    t.after(() => socket.destroy());
    const made = { 'X-Forwarded-For': '6.6.6.6', 'x_real-ip': '6.6.6.6', 'X-Ood-Peer': '6.6.6.6 6 6' };
    const [seen, length, version] = await (protocol === 'h2' ? asked2(socket, made) : asked1(socket, made));
    const told = { for: '127.0.0.1', proto: 'https', host: 'a.test', port: '443' };
    for (const [name, value] of Object.entries(told)) assert.strictEqual(seen[`x-forwarded-${name}`], value);
    assert.strictEqual(seen['x-real-ip'], '127.0.0.1');
    assert.ok(!('x_real-ip' in seen) && !('x-ood-peer' in seen));
    assert.strictEqual(length / 2, Object.keys(seen).length);
    assert.strictEqual(version, protocol === 'h2' ? '2.0' : '1.1');
  }
});

async function asked1(socket, headers) {
  const text = Object.entries(headers).map(([name, value]) => `${name}: ${value}\r\n`).join('');
  socket.write(get('/', 'a.test', text));
  return JSON.parse((await new Reader(socket).answer()).body);
}

async function asked2(socket, headers) {
  const session = http2.connect('https://a.test', { createConnection: () => socket });
  let text = '';
  for await (const data of session.request({ ':path': '/', ':authority': 'a.test', ...headers })) text += data;
  session.destroy();
  return JSON.parse(text);
}

test('on a pipe each request shows whether its client came by HTTPS', async (t) => {
  const ood = await FakeOod.start(t, OURS);
  const { member } = await ood.serve(`require('http').createServer((q, r) => r.end(String(Boolean(q.socket.encrypted)))).listen(3000);`);
  const { socket, reader } = await ood.pipe(t, member);
  for (const [text, encrypted] of [['10.1.2.3 4567 443 https', 'true'], ['10.1.2.3 4567 80', 'false'], ['10.1.2.3 4567 443 https', 'true']]) {
    socket.write(get('/', 'a.test', `X-Ood-Peer: ${text}\r\n`));
    assert.strictEqual((await reader.answer()).body, encrypted);
  }
});

test("the app's own unix clients are not believed", async (t) => {
  const ood = await FakeOod.start(t, OURS);
  const own = `${ood.directory}/own`;
  await ood.serve(`${ECHO} require('http').createServer((q, r) => r.end(String(q.socket.remoteAddress) + q.headers['x-ood-peer']))
    .listen(${JSON.stringify(own)});`);
  const socket = net.connect(own);
  t.after(() => socket.destroy());
  socket.write(get('/', 'a.test', 'X-Ood-Peer: 6.6.6.6 6\r\n'));
  assert.strictEqual((await new Reader(socket).answer()).body, 'undefined6.6.6.6 6');
});

test("a stranger's request and answer are relayed whole", async (t) => {
  const ood = await FakeOod.start(t, OURS);
  const seen = [];
  await ood.back(t, (q, r) => {
    seen.push({ method: q.method, url: q.url, raw: q.rawHeaders, visitor: q.socket.visitor });
    r.sendDate = false;
    r.writeHead(201, 'Made', ['Set-Cookie', 'a=1', 'Set-Cookie', 'b=2', 'X-Case', 'Kept']);
    q.on('data', (data) => r.write(data)).on('end', () => r.end('!'));
  });
  const { member } = await ood.serve(HELLO);
  const client = await ood.visit(member);
  client.socket.write('POST /p?q=%20 HTTP/1.1\r\nHost: b.test\r\nConnection: keep-alive\r\nX-Ood-Token: t\r\nX-One: 1\r\n'
    + 'Transfer-Encoding: chunked\r\n\r\n3\r\nabc\r\n');
  await client.reader.until(() => client.reader.text.includes('abc'), 'the first half, streamed');
  client.socket.write('2\r\nde\r\n0\r\n\r\n');
  await client.reader.until(() => client.reader.text.includes('0\r\n\r\n'), 'the end');
  const [request] = seen;
  assert.deepStrictEqual([request.method, request.url], ['POST', '/p?q=%20']);
  const headers = request.raw.filter((name, i) => i % 2 === 0);
  assert.deepStrictEqual(headers, ['Host', 'Connection', 'X-Ood-Token', 'X-One', 'Transfer-Encoding']);
  assert.deepStrictEqual(request.visitor, { address: '127.0.0.1', family: 'IPv4', port: client.socket.localPort });
  const head = client.reader.text.split('\r\n\r\n')[0].split('\r\n');
  assert.deepStrictEqual(head.slice(0, 4), ['HTTP/1.1 201 Made', 'Set-Cookie: a=1', 'Set-Cookie: b=2', 'X-Case: Kept']);
  client.reader.text = '';
  client.socket.write(get('/own'));
  assert.strictEqual((await client.reader.answer()).body, '/own');
});

test('Expect: 100-continue of a stranger is answered, also where the app looks at it itself', async (t) => {
  const ood = await FakeOod.start(t, OURS);
  await ood.back(t, (q, r) => q.on('data', (data) => r.end(`${q.headers.expect} ${data}`)));
  const { member } = await ood.serve(`
    const server = require('http').createServer((q, r) => r.end()).listen(3000);
    server.on('checkContinue', (q, r) => { r.writeHead(417); r.end(); });`);
  const client = await ood.visit(member);
  client.socket.write('POST / HTTP/1.1\r\nHost: b.test\r\nContent-Length: 2\r\nExpect: 100-continue\r\n\r\n');
  await client.reader.until(() => client.reader.text === 'HTTP/1.1 100 Continue\r\n\r\n', '100');
  client.reader.text = '';
  client.socket.write('hi');
  await client.reader.until(() => client.reader.text.includes('undefined hi'), 'the answer');
});

test('back-pressure holds both ways', async (t) => {
  const ood = await FakeOod.start(t, OURS);
  let sent = 0;
  await ood.back(t, (q, r) => {
    const chunk = Buffer.alloc(65536, 'x');
    const more = () => {
      while (sent < 64 * 1024 * 1024) {
        sent += chunk.length;
        if (!r.write(chunk)) return r.once('drain', more);
      }
      return r.end();
    };
    more();
  });
  const { app, member } = await ood.serve(HELLO);
  const client = await ood.visit(member);
  client.socket.pause();
  client.socket.write(get('/', 'b.test'));
  await member.message('stats', 2);
  await member.until((m) => m.messages.filter((x) => x.ood === 'stats').pop().inFlight === 1);
  const before = sent;
  assert.ok(before < 32 * 1024 * 1024, `${before} bytes went to a client that does not read`);
  client.socket.resume();
  await client.reader.until(() => client.reader.text.length > 64 * 1024 * 1024, 'all of it');
  assert.strictEqual(app.status, null);
});

test('a client that goes away cancels its request to ood', async (t) => {
  const ood = await FakeOod.start(t, OURS);
  const asked = new events.EventEmitter();
  await ood.back(t, (q) => {
    asked.emit('request');
    q.socket.on('close', () => asked.emit('close'));
  });
  const { app, member } = await ood.serve(HELLO);
  const client = await ood.visit(member);
  client.socket.write(get('/', 'b.test'));
  await events.once(asked, 'request');
  client.socket.destroy();
  await events.once(asked, 'close');
  assert.strictEqual(app.status, null);
  await member.until((m) => m.messages.some((x) => x.ood === 'stats' && x.misdirected === 1 && x.inFlight === 0));
});

test('a way back that is shut gives 502, one that breaks cuts the answer', async (t) => {
  const ood = await FakeOod.start(t, OURS);
  const { app, member } = await ood.serve(HELLO);
  const client = await ood.visit(member);
  client.socket.write(get('/', 'b.test'));
  await client.reader.until(() => client.reader.text.startsWith('HTTP/1.1 502'), '502');
  await ood.back(t, (q, r) => {
    r.writeHead(200, { 'Content-Length': 100 });
    r.write('half');
    setImmediate(() => q.socket.destroy());
  });
  const other = await ood.visit(member);
  other.socket.write(get('/', 'b.test'));
  await other.reader.until(() => other.reader.closed, 'the cut');
  assert.strictEqual(app.err, '');
});

test('an idle connection that ood closed in the meantime is not an error', async (t) => {
  const ood = await FakeOod.start(t, OURS);
  const server = await ood.back(t, (q, r) => r.end('back'));
  const { member } = await ood.serve(HELLO);
  const client = await ood.visit(member);
  for (let i = 0; i < 20; i++) {
    client.socket.write(get('/', 'b.test'));
    assert.strictEqual((await client.reader.answer()).body, 'back');
    server.closeIdleConnections();
  }
});

test("a stranger's upgrade succeeds also where the app knows none", async (t) => {
  const ood = await FakeOod.start(t, OURS);
  const server = await ood.back(t, (q, r) => r.end('no'));
  server.on('upgrade', (q, socket) => {
    if (q.url === '/no') {
      socket.end('HTTP/1.1 403 No\r\nContent-Length: 2\r\n\r\nno');
      return;
    }
    socket.write('HTTP/1.1 101 Go\r\nConnection: Upgrade\r\nUpgrade: echo\r\n\r\nhello');
    socket.pipe(socket);
  });
  const { member } = await ood.serve(HELLO);
  const client = await ood.visit(member);
  const upgrade = 'Connection: Upgrade\r\nUpgrade: echo\r\n';
  client.socket.write(get('/no', 'b.test', upgrade));
  assert.strictEqual((await client.reader.answer()).status, 403);
  client.socket.write(get('/', 'b.test', upgrade));
  await client.reader.until(() => client.reader.text.endsWith('hello'), 'the first bytes');
  assert.match(client.reader.text, /^HTTP\/1.1 101 Go\r\nConnection: Upgrade\r\nUpgrade: echo\r\n\r\n/);
  client.socket.write(', there');
  await client.reader.until(() => client.reader.text.endsWith('hello, there'), 'the echo');
  member.tell({ ood: 'drain' });
  assert.strictEqual((await member.message('drained')).left, 1);
  client.socket.end();
  assert.strictEqual((await member.message('drained', 2)).left, 0);
});

test("a stranger's upgrade is relayed byte by byte, its CONNECT refused", async (t) => {
  const ood = await FakeOod.start(t, OURS);
  const server = await ood.back(t, () => {});
  server.on('upgrade', (q, socket, head) => {
    const { connection, upgrade } = q.headers;
    assert.deepStrictEqual([connection, upgrade], ['x, upgrade', 'websocket']);
    socket.write(`HTTP/1.1 101 Go\r\nX-Peer: ${q.socket.visitor.port}\r\n\r\n${head}`);
    socket.pipe(socket);
  });
  const { member } = await ood.serve(`
    const server = require('http').createServer((q, r) => r.end('x')).listen(3000);
    for (const event of ['upgrade', 'connect']) server.on(event, (q, s) => s.end('HTTP/1.1 200 mine\\r\\n\\r\\n'));`);
  const client = await ood.visit(member);
  client.socket.write(`${get('/ws', 'b.test', 'Connection: x, upgrade\r\nUpgrade: websocket\r\nX-Ood-Peer: 6.6.6.6 6\r\n')}early`);
  await client.reader.until(() => client.reader.text.includes('early'), 'the echo of the first bytes');
  assert.match(client.reader.text, new RegExp(`^HTTP/1.1 101 Go\r\nX-Peer: ${client.socket.localPort}\r\n`));
  client.socket.write('later');
  await client.reader.until(() => client.reader.text.includes('later'), 'the echo');
  client.socket.end();
  await client.reader.until(() => client.reader.closed, 'the end');
  for (const [host, expected] of [['b.test', /^HTTP\/1.1 421 /], ['a.test', /^HTTP\/1.1 200 mine/]]) {
    const other = await ood.visit(member);
    other.socket.write(`CONNECT ${host}:443 HTTP/1.1\r\nHost: ${host}:443\r\n\r\n`);
    await other.reader.until(() => expected.test(other.reader.text), String(expected));
  }
});

test("a redirect to the worker's own address names the visitor's host; others stay as they are", async (t) => {
  const ood = await FakeOod.start(t, OURS);
  const { member } = await ood.serve(`
require('http').createServer((q, r) => {
  r.writeHead(302, { Location: q.url.slice(2), 'Content-Length': 0 }).end();
}).listen(3000);`);
  const client = await ood.visit(member);
  const corrected = {
    'https://localhost:3000/a?b': 'http://a.test:8080/a?b',
    'http://0.0.0.0:3000': 'http://a.test:8080',
    'http://[::1]:3000/': 'http://a.test:8080/',
  };
  const others = ['http://localhost:30001/', 'http://localhost:3000@b.test/', '/in?next=http://localhost:3000/'];
  for (const location of [...Object.keys(corrected), ...others]) {
    client.socket.write(get(`/?${location}`, 'a.test:8080'));
    const { head } = await client.reader.answer();
    assert.strictEqual(/\r\nLocation: (.*)/.exec(head)[1], corrected[location] || location);
  }
});
