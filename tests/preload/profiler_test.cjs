'use strict';
/** A recording credits each request's time to what it has waited for. */
const assert = require('node:assert');
const { execFile } = require('node:child_process');
const { EventEmitter, once } = require('node:events');
const http = require('node:http');
const net = require('node:net');
const { PerformanceObserver, constants } = require('node:perf_hooks');
const { test } = require('node:test');
const { setTimeout: sleep } = require('node:timers/promises');
const { runInThisContext } = require('node:vm');
const { record, stop } = require('../../ood/procmon/preload/profiler.cjs');

const MS = 300;

async function listen(t, server) {
  await once(server.listen(0, '127.0.0.1').unref(), 'listening');
  server.on('connection', (socket) => socket.unref());
  t.after(() => server.close());
  return server.address().port;
}

function get(port, path = '/') {
  return new Promise((resolve) => {
    http.get({ host: '127.0.0.1', port, path, agent: false }, (response) =>
      response.resume().on('end', resolve)
    );
  });
}

/** Request all routes at once during a recording; return it, and each route's trace. */
async function trace(t, handlers, pauseMsMax = 0) {
  const server = http.createServer(async (request, response) => {
    await handlers[request.url.slice(1)](response);
    response.end();
  });
  const port = await listen(t, server);
  const paths = Object.keys(handlers).map((name) => `/${name}`);
  const recorded = record({ seconds: 60, pauseMsMax, routes: paths.map((path) => `GET ${path}`) });
  await Promise.all(paths.map((path) => get(port, path)));
  stop();
  const recording = await recorded;
  return {
    recording,
    ...Object.fromEntries(recording.requests.map((one) => [one.path.slice(1), one])),
  };
}

const waits = (request) => request.waits.map(({ kind, peer, count }) => [kind, peer, count]);

test('concurrent requests each get their own waits', async (t) => {
  const api = await listen(
    t,
    http.createServer((_, response) => setTimeout(() => response.end(), MS))
  );
  const echo = await listen(
    t,
    net.createServer((socket) =>
      socket.on('data', () => setTimeout(() => socket.write('.'), MS / 10))
    )
  );
  const database = net.connect(echo, '127.0.0.1');
  t.after(() => database.destroy());
  const query = () => database.write('.') && once(database, 'data');
  await query();
  const events = new EventEmitter();
  const found = await trace(t, {
    poll: () => once(events, 'news'),
    stream: (response) =>
      response.writeHead(200, { 'Content-Type': 'text/event-stream' }) && get(api),
    fetch: async () => (await fetch(`http://127.0.0.1:${api}/?secret`)).text(),
    http: () => get(api).then(() => events.emit('news')),
    child: () => once(execFile('sleep', [String(MS / 1000)]), 'exit'),
    async loop() {
      for (let i = 0; i < 10; i++) await query();
    },
  });
  assert.deepStrictEqual(waits(found.fetch), [['http', `127.0.0.1:${api}`, 1]]);
  assert.deepStrictEqual(waits(found.http), waits(found.fetch));
  assert.deepStrictEqual(waits(found.loop), [['socket', `127.0.0.1:${echo}`, 10]]);
  assert.strictEqual(found.loop.waits[0].site.function, 'loop');
  assert.strictEqual(found.child.waits[0].kind, 'process');
  assert.deepStrictEqual(waits(found.poll), []);
  assert.strictEqual(found.stream, undefined);
  assert.doesNotMatch(JSON.stringify(found.recording), /secret/);
});

test('CPU time belongs to the request that uses it, and is a delay for the others', async (t) => {
  const events = new EventEmitter();
  const both = Promise.all([once(events, 'victim'), once(events, 'spin')]);
  const handlers = {
    victim: () => events.emit('victim') && both.then(() => sleep(10)),
    async spin() {
      events.emit('spin');
      await both;
      // A process is sampled only while it runs, and on a busy machine it mostly waits.
      const [start, end] = [process.cpuUsage(), Date.now() + MS];
      while (Date.now() < end || process.cpuUsage(start).user < MS * 1000) {
        for (let i = 0; i < 1e5; i++);
      }
    },
  };
  const { recording, spin, victim } = await trace(t, handlers, null);
  assert.ok(spin.cpuMs > MS - 2 && victim.delayMs > MS - 2, JSON.stringify([spin, victim]));
  const { nodes, samples } = recording.profile;
  const ids = nodes.filter((node) => node.callFrame.functionName === 'spin').map((node) => node.id);
  const owners = recording.owners.filter((_, index) => ids.includes(samples[index]));
  assert.strictEqual(owners[owners.length >> 1], spin.id);
});

/** Optimize a new loop, record it, and return the name of the function that gets its time. */
async function creditedForLoop(attempt) {
  const source = `(function hotLoop() { // V8 would reuse the code of an equal source: ${attempt}
    let sum = 0;
    const start = process.cpuUsage();
    while (process.cpuUsage(start).user < 80_000) for (let i = 0; i < 1e5; i++) sum += Math.sqrt(i);
    return sum;
  })`;
  const hotLoop = runInThisContext(source, { filename: __filename });
  hotLoop();
  const recorded = record({ seconds: 60, pauseMsMax: null, routes: null });
  let collected = false;
  const observer = new PerformanceObserver((list) => {
    collected ||= list
      .getEntries()
      .some(({ detail }) => detail.kind === constants.NODE_PERFORMANCE_GC_MAJOR);
  });
  observer.observe({ type: 'gc' });
  for (let tries = 0; !collected && tries < 500; tries++) await sleep(10);
  observer.disconnect();
  hotLoop();
  stop();
  const own = (await recorded).profile.nodes.filter(({ callFrame }) =>
    callFrame.url.endsWith('profiler_test.cjs')
  );
  return own.sort((a, b) => b.hitCount - a.hitCount)[0].callFrame.functionName;
}

test('a loop that was optimized before the recording is named', async () => {
  // On a busy machine, V8 now and then keeps the old code in spite of the collection.
  const names = [];
  while (names.length < 4 && !names.includes('hotLoop')) {
    names.push(await creditedForLoop(names.length));
  }
  assert.ok(names.includes('hotLoop'), names.join());
});

test('a recording ends by itself, and omits a profile that would pause for too long', async (t) => {
  const alive = setInterval(() => {}, 1000);
  t.after(() => clearInterval(alive));
  const before = Object.getOwnPropertyDescriptors(net.Socket.prototype);
  const { profile } = await record({ seconds: 0.01, pauseMsMax: 1, routes: [] });
  assert.strictEqual(profile, undefined);
  assert.deepStrictEqual(Object.getOwnPropertyDescriptors(net.Socket.prototype), before);
});

test('a stack overflow that the app catches does not end a traced process', async () => {
  // In a process of its own, because the test runner has async hooks, too.
  const script = `
    require(process.argv[1]).follow({});
    const recurse = async () => await recurse();
    recurse().catch(() => (process.exitCode = 42));`;
  const context = require.resolve('../../ood/procmon/preload/context.cjs');
  const [status] = await once(execFile(process.execPath, ['-e', script, context]), 'exit');
  assert.strictEqual(status, 42);
});
