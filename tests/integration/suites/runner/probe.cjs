'use strict';
/** Loaded before a test, also by hand. Makes its process like an app's, and records what really happened. */
const { openSync, writeSync } = require('fs');
const net = require('net');

/** Return a part of ood's preload module. */
function preloaded(name) {
  const guard = Object.keys(require.cache).find((file) => file.endsWith('/guard.cjs'));
  return require(guard.replace(/guard.cjs$/, name));
}

/** Apply all patches of a listening process, without a server that the test might notice. */
function join(record) {
  const { prototype } = preloaded('servers.cjs').Servers;
  const { listen, connection } = prototype;
  prototype.listen = function () {
    this.join();
    record('joined');
  };
  net.createServer().listen(process.env.PORT);
  prototype.listen = listen;
  // The app looks slow, and ood would trace whichever test happens to be running.
  preloaded('diagnostics.cjs').answer = async () => {};
  prototype.connection = function (...args) {
    record('handoff');
    return connection.apply(this, args);
  };
}

/** Give servers fixed ports instead of port 0, which ood leaves alone. */
function useFixedPorts(nextPort, record) {
  const { listen } = net.Server.prototype;
  net.Server.prototype.listen = function (...args) {
    if (args.length === 0 || typeof args[0] === 'function') args.unshift(0);
    if (args[0] !== 0 && args[0]?.port !== 0) return listen.apply(this, args);
    const port = nextPort++;
    args[0] = args[0] === 0 ? port : { ...args[0], port };
    record('port');
    return listen.apply(this, args);
  };
}

if (process.env.SUITE_PROBE) {
  const { proof, firstPort, handoff } = JSON.parse(process.env.SUITE_PROBE);
  delete process.env.SUITE_PROBE;
  const descriptor = openSync(proof, 'a');
  const record = (event) => writeSync(descriptor, `${event}\n`);
  if (process.env.OOD_JOIN) join(record);
  // Otherwise, a process connects to its own servers directly.
  if (process.env.OOD_JOIN && handoff)
    preloaded('ownports.cjs').OwnPorts.prototype.listenerAt = () => {};
  if (firstPort) useFixedPorts(firstPort, record);
}
