'use strict';
/** Setup before the app runs. Many processes never listen, so the rest is loaded when the process joins. */
const { errorMonitor } = require('events');
const net = require('net');
const { guarded } = require('./guarded.cjs');
const internals = require('./internals.cjs');
const { OwnPorts } = require('./ownports.cjs');
const { provideSend } = require('./send.cjs');
const { Servers } = require('./servers.cjs');

/** An app that gives up sooner reports the error itself, or works without the service. */
const REFUSALS = 3;

let threads = 0;

/** Whether the app has ever started a worker thread, other than Node's own for module hooks. */
function hasStartedThreads() {
  return threads > 0;
}

/** Whether a module of the app was preloaded before the guard, which then can't know what it has begun. */
function hasAppCodeRun() {
  return Object.keys(require.cache).some((file) => !file.startsWith(`${__dirname}/`));
}

function start(env) {
  process.on('worker', (worker) => {
    if (!worker || worker.constructor.name !== 'InternalWorker') threads++;
  });
  const node = internals.load();
  let member = null;
  const ports = new OwnPorts(node, env);
  if (env.OOD_PROBATION && !hasAppCodeRun()) require('./probation.cjs').begin();
  const stopWatching = watchConnections();
  const join = () => {
    if (member === null) {
      stopWatching();
      delete env.OOD_PROBATION; // it isn't meant for the app's later children
      member = new (require('./member.cjs').Member)(node, servers, env);
      ports.hosts = member.hosts;
    }
    return member;
  };
  const isForked = Boolean(env.OOD_GUARDED) && require('worker_threads').isMainThread && process.connected === true;
  const servers = new Servers(node, ports, join, isForked, provideSend(env, () => join().ready()));
  ports.install();
  servers.install();
}

/**
 * Watch the app's outgoing connections; return a function that stops watching.
 *
 * Names a service that keeps refusing them, because many apps retry in silence for longer than ood waits for them to
 * listen.
 */
function watchConnections() {
  const { prototype } = net.Socket;
  const { connect } = prototype;
  const counts = new Map();
  const refused = guarded((error) => {
    for (const { code, address, port: remotePort } of error.errors || [error]) {
      if (code !== 'ECONNREFUSED' || !remotePort) continue;
      const peer = `${address}:${remotePort}`;
      const count = (counts.get(peer) || 0) + 1;
      counts.set(peer, count);
      if (count === REFUSALS) process.stderr.write(`ood: it waits for a service: connect ECONNREFUSED ${peer}\n`);
    }
  });
  let watching = true;
  function connectWatched(...args) {
    if (watching) {
      this.off(errorMonitor, refused); // left from an earlier attempt
      this.once(errorMonitor, refused);
    }
    return Reflect.apply(connect, this, args);
  }
  prototype.connect = connectWatched;
  return () => {
    watching = false; // in case another module has wrapped it since
    if (prototype.connect === connectWatched) prototype.connect = connect;
  };
}

module.exports = { hasStartedThreads, start };
