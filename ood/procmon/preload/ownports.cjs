'use strict';
/**
 * Makes an app's ports behave as if it had bound them, although other workers and apps use the same numbers.
 * See "Ports" in docs/internals/join-protocol.md.
 */
const { readSync, writeSync } = require('fs');

/** @typedef {any} Handle one of Node's internal TCP or pipe handles */
/** @typedef {{ address: string, port: number, accept(handle: Handle): void }} Listener */

/** Time for ood to answer, which usually takes a millisecond. After it, the call goes ahead without an answer. */
const ANSWER_MILLISECONDS = 3000;
const BACKLOG = 511;
const ECONNREFUSED = -111;
const LOCALHOST = /^(::ffff:)?(127\.0\.0\.1|0\.0\.0\.0)$|^::1?$/;
/** Debian gives the machine's name this address, which no interface lists. */
const HOST_NAME_ADDRESS = '127.0.1.1';
const WILDCARDS = new Set(['::', '0.0.0.0']);

/** On a handle: a connection from this very process. */
const kOwn = Symbol('ood.own');

/**
 * Whether a server's socket comes from the same process, so that it is no visitor's.
 * @param {any} socket
 */
function isOwn(socket) {
  return (socket._parent || socket)._handle?.[kOwn] === true;
}

/**
 * Send a line, and block until ood replies or hangs up, as `bind()` would block. Return whether it has replied.
 * @param {Handle} pipe
 * @param {string} line
 */
function exchange(pipe, line) {
  for (let waited = 0; waited < ANSWER_MILLISECONDS; waited++) {
    try {
      if (waited === 0) writeSync(pipe.fd, `${line}\n`);
      return readSync(pipe.fd, Buffer.alloc(1)) > 0;
    } catch (error) {
      const isPending = /** @type {NodeJS.ErrnoException} */ (error).code === 'EAGAIN';
      if (!isPending || typeof SharedArrayBuffer !== 'function') break;
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 1);
    }
  }
  return false;
}

/**
 * Make `getsockname` or `getpeername` report the port that the app has asked for.
 * @param {Handle} handle
 * @param {string} method
 * @param {number} port
 */
function showPort(handle, method, port) {
  const original = handle[method];
  handle[method] = (/** @type {{ port: number }} */ out) => {
    const error = original.call(handle, out);
    if (!error) out.port = port;
    return error;
  };
}

/**
 * @param {Handle} handle
 * @param {string} method
 */
function nameOf(handle, method) {
  const name = { address: '', port: 0 };
  handle[method](name);
  return name;
}

/** A real socket on a random loopback port, which admits only this process's connections to one of its servers. */
class PrivateListener {
  /**
   * @param {any} node
   * @param {Listener} listener
   * @param {string} address
   */
  constructor(node, listener, address) {
    /** @type {Set<string>} the sources of connections that are on their way */
    this.expected = new Set();
    this.handle = new node.TCP(node.TCP_SERVER);
    this.handle.onconnection = (/** @type {number} */ error, /** @type {Handle} */ client) => {
      if (error) return;
      const peer = nameOf(client, 'getpeername');
      // A connection that was reset has no peer, and they arrive in order.
      if (peer.port === 0) this.expected.delete([...this.expected][0]);
      if (!this.expected.delete(`${peer.address} ${peer.port}`)) {
        client.close();
        return;
      }
      client[kOwn] = true;
      showPort(client, 'getsockname', listener.port);
      listener.accept(client);
    };
    const bind = address.includes(':') ? 'bind6' : 'bind';
    this.error = this.handle[bind](address, 0, 0) || this.handle.listen(BACKLOG);
    this.port = nameOf(this.handle, 'getsockname').port;
    this.handle.unref();
  }
}

class OwnPorts {
  /**
   * @param {any} node from `internals.load`
   * @param {NodeJS.ProcessEnv} env
   */
  constructor(node, env) {
    this.node = node;
    this.path = env.OOD_JOIN;
    this.hello = { ood: 'hello', v: 1, token: env.OOD_TOKEN, pid: process.pid };
    /** @type {Map<Listener, { reservation: Handle, sockets: Map<string, PrivateListener> }>} */
    this.listeners = new Map();
    /** @type {Set<number>} ports that ood has let this process connect to */
    this.allowed = new Set();
    /** @type {{ every: boolean, port?: number, public: Set<number> } | null} set when the process joins */
    this.hosts = null;
  }

  install() {
    const ports = this;
    const { prototype } = this.node.TCP;
    for (const [method, loopback] of [
      ['connect', '127.0.0.1'],
      ['connect6', '::1'],
    ]) {
      const connect = prototype[method];
      /** @type {(this: Handle, request: any, address: string, port: number) => number} */
      prototype[method] = function connectToOwn(request, address, port) {
        const listener = ports.listenerAt(address, port);
        if (listener === undefined) {
          const isClosed = LOCALHOST.test(address) && ports.isClosed(port);
          return isClosed ? ECONNREFUSED : connect.call(this, request, address, port);
        }
        const target = ports.privateListener(listener, loopback);
        const error = target.error || connect.call(this, request, loopback, target.port);
        if (error) return error;
        const source = nameOf(this, 'getsockname');
        target.expected.add(`${source.address} ${source.port}`);
        showPort(this, 'getpeername', port);
        return 0;
      };
    }
  }

  /**
   * Have ood open a server's port for the app's other processes.
   * @param {Listener} listener
   */
  open(listener) {
    const { pipe } = this.ask({ reserve: listener.port });
    this.listeners.set(listener, { reservation: pipe, sockets: new Map() });
  }

  /**
   * Free a port, which the app may have tested for another program.
   * @param {Listener} listener
   */
  close(listener) {
    const entry = this.listeners.get(listener);
    if (entry === undefined) return;
    this.listeners.delete(listener);
    for (const { handle } of entry.sockets.values()) handle.close();
    exchange(entry.reservation, '');
    entry.reservation.close();
  }

  /** @param {object} question */
  ask(question) {
    const pipe = new this.node.Pipe(this.node.PIPE_IPC);
    const request = Object.assign(new this.node.PipeConnectWrap(), { oncomplete() {} });
    pipe.connect(request, this.path); // a Unix socket connects at once, or not at all
    pipe.unref();
    return { pipe, isYes: exchange(pipe, JSON.stringify({ ...this.hello, ...question })) };
  }

  /**
   * Whether a port is open only for other workers' sake. Apps connect there to see whether it is free.
   * @param {number} port
   */
  isClosed(port) {
    if (this.allowed.has(port)) return false;
    const { pipe, isYes } = this.ask({ probe: port });
    pipe.close();
    if (!isYes) this.allowed.add(port);
    return isYes;
  }

  /**
   * @param {string} address
   * @param {number} port
   */
  listenerAt(address, port) {
    const onPort = [...this.listeners.keys()].filter((listener) => listener.port === port);
    const { hosts } = this;
    // With rules such as routes, ood answers some of the requests on the app's own port.
    if (onPort.length === 0 || (hosts && hosts.every && hosts.port === port)) return undefined;
    const accepts = (/** @type {Listener} */ listener) =>
      LOCALHOST.test(address)
        ? LOCALHOST.test(listener.address)
        : WILDCARDS.has(listener.address) && !(hosts && hosts.public.has(port)) && isLocal(address);
    return onPort.find((listener) => listener.address === address) || onPort.find(accepts);
  }

  /**
   * @param {Listener} listener
   * @param {string} address
   */
  privateListener(listener, address) {
    const sockets = this.listeners.get(listener)?.sockets;
    const found = sockets?.get(address) || new PrivateListener(this.node, listener, address);
    if (found.error) found.handle.close();
    else sockets?.set(address, found);
    return found;
  }
}

/**
 * Whether an address is one of this machine's.
 * @param {string} address
 */
function isLocal(address) {
  if (address === HOST_NAME_ADDRESS) return true;
  try {
    const interfaces = Object.values(require('os').networkInterfaces()).flat();
    return interfaces.some((entry) => entry?.address === address);
  } catch {
    return false; // out of descriptors, so the connection fails anyway
  }
}

module.exports = { OwnPorts, isOwn };
