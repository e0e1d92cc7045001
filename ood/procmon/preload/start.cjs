'use strict';
/** Setup before the app runs. Many processes never listen, so the rest is loaded when the process joins. */
const { errorMonitor } = require('events');
const net = require('net');
const internals = require('./internals.cjs');
const { Servers } = require('./servers.cjs');

/** An app that gives up sooner reports the error itself, or works without the service. */
const REFUSALS = 3;
const LOOPBACK = /^(::ffff:)?127\.|^::1$/;

let threads = 0;

/** Whether the app has ever started a worker thread, other than Node's own for module hooks. */
function hasStartedThreads() {
  return threads > 0;
}

function start(env) {
  process.on('worker', (worker) => {
    if (!worker || worker.constructor.name !== 'InternalWorker') threads++;
  });
  const node = internals.load();
  let member = null;
  const port = Number(env.PORT);
  const stopWatching = watchConnections(port, (socket) => {
    // ood accepts connections on that port, so it looks taken. A probe sends nothing; a client of the site does.
    servers.probedPort = () => (socket.bytesWritten === 0 ? port : 0);
  });
  const join = () => {
    if (member === null) {
      stopWatching();
      member = new (require('./member.cjs').Member)(node, servers, env);
    }
    return member;
  };
  const servers = new Servers(node, join, env.OOD_GUARDED === '1' && process.connected === true);
  env.OOD_GUARDED = '1';
  servers.install();
  if (typeof process.send !== 'function' && require('worker_threads').isMainThread) {
    defineSend(() => join().ready());
  }
}

/**
 * Watch the app's outgoing connections; return a function that stops watching.
 *
 * Names a service that keeps refusing them, because many apps retry in silence for longer than ood waits for them to
 * listen. Calls `onOwnPort(socket)` if the app connects to its own `port`, usually to see whether it is free.
 */
function watchConnections(port, onOwnPort) {
  const { prototype } = net.Socket;
  const { connect } = prototype;
  const counts = new Map();
  const refused = (error) => {
    for (const { code, address, port: remotePort } of error.errors || [error]) {
      if (code !== 'ECONNREFUSED' || !remotePort) continue;
      const peer = `${address}:${remotePort}`;
      const count = (counts.get(peer) || 0) + 1;
      counts.set(peer, count);
      if (count === REFUSALS) process.stderr.write(`ood: it waits for a service: connect ECONNREFUSED ${peer}\n`);
    }
  };
  function connected() {
    if (this.remotePort === port && LOOPBACK.test(this.remoteAddress)) onOwnPort(this);
  }
  let watching = true;
  function connectWatched(...args) {
    if (watching) {
      this.off(errorMonitor, refused).off('connect', connected); // left from an earlier attempt
      this.once(errorMonitor, refused).prependOnceListener('connect', connected);
    }
    return Reflect.apply(connect, this, args);
  }
  prototype.connect = connectWatched;
  return () => {
    watching = false; // in case another module has wrapped it since
    if (prototype.connect === connectWatched) prototype.connect = connect;
  };
}

/**
 * Define `process.send` in a process without an IPC channel, such as one started by `npm start`. Apps written for other
 * process managers call `process.send('ready')` without checking that it exists.
 */
function defineSend(onReady) {
  process.send = function send(message, ...rest) {
    if (message === 'ready') onReady();
    const done = rest.find((argument) => typeof argument === 'function');
    if (done) process.nextTick(done, null);
    return true;
  };
}

module.exports = { hasStartedThreads, start };
