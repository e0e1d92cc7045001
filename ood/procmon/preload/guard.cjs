'use strict';
/**
 * The guard: preloaded into every Node process under ood (`NODE_OPTIONS=--require .../guard.cjs`). See
 * docs/internals/join-protocol.md.
 *
 * Use only old syntax here: this file has to run on the Node versions that it reports as unfit.
 */

/** Timeout for the report over the join socket. */
const REPORT_MILLISECONDS = 2000;

/** Tell ood that the guard can't work here; ood then restarts the worker with Node's cluster protocol. */
function reportUnfit(error, env) {
  const why = String((error && error.message) || error).slice(0, 500);
  if (typeof process.send === 'function' && !process.send.disabled && process.connected) {
    process.send({ cmd: 'NODE_OOD', ood: 'unfit', why }, undefined, {}, () => {});
    return;
  }
  const socket = require('net').connect(env.OOD_JOIN);
  socket.on('error', () => {});
  socket.setTimeout(REPORT_MILLISECONDS, () => socket.destroy());
  const hello = { ood: 'hello', v: 1, token: env.OOD_TOKEN, pid: process.pid, node: process.version };
  socket.end(`${JSON.stringify(hello)}\n${JSON.stringify({ ood: 'unfit', why })}\n`);
  socket.unref();
}

if (process.env.OOD_JOIN) {
  // By default, nodemon outlives a server that has crashed, and so ood wouldn't replace the worker.
  if (/\/nodemon(\.js)?$/.test(process.argv[1])) process.argv.splice(2, 0, '--exitcrash');
  try {
    require('./pglite.cjs');
    require('./start.cjs').start(process.env);
  } catch (error) {
    reportUnfit(error, process.env);
  }
}
