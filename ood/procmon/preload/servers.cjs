'use strict';
/** Replaces `listen()`: a server gets a handle that binds nothing, and receives connections that ood has accepted. */
const net = require('net');
const { setTimeout } = require('./guarded.cjs');

/** A server's id must fit into the second byte of a connection message. */
const MAX_SERVERS = 64;
const EADDRINUSE = -98;
const EMFILE = -24;
const BACKLOG = 511;
/** Results of `listen(0)` to remember; an app uses a free port right after finding it. */
const MAX_FREE_PORTS = 64;
/** Time for the proxy processes to learn of a change. */
const DISMISS_MILLISECONDS = 1000;

const WILDCARDS = new Set(['::', '0.0.0.0']);

class Servers {
  /**
   * `join()` returns this process's `Member`, joining on the first call. `isForked` says whether another Node process of
   * the app has started this one with an IPC channel. `onListen()` is called for each server that ood may connect to.
   */
  constructor(node, ports, join, isForked, onListen) {
    this.ports = ports;
    this.onListen = onListen;
    this.node = node;
    this.isForked = isForked;
    this.freePorts = [];
    this.join = join;
    this.byId = new Array(MAX_SERVERS).fill(null);
    this.nextId = 0;
    this.open = new Set(); // servers that listen or still have connections
  }

  install() {
    const servers = this;
    const { listen } = this.node;
    net.Server.prototype.listen = function listenOnOod(...args) {
      const [options, callback] = net._normalizeArgs(args);
      const noPort = args.length === 0 || typeof args[0] === 'function';
      const port = noPort ? 0 : portOf(options);
      if (port === 0 && !this._handle && !options.path) this.prependOnceListener('listening', rememberPort);
      if (port === 0 || this._handle) return Reflect.apply(listen, this, args);
      if (callback !== null) this.once('listening', callback);
      if (options.signal !== undefined) closeOnAbort(this, options.signal);
      if (servers.isInternal(port)) bindToLoopback(this, options, port);
      else servers.listen(this, options, port);
      return this;
    };
    function rememberPort() {
      const address = this.address();
      if (address && address.port) servers.freePorts = [address.port, ...servers.freePorts.slice(0, MAX_FREE_PORTS - 1)];
    }
  }

  /**
   * Whether a port is one that the app has picked for talking to itself, as Next.js 13.4 does. The app connects there at
   * once, also while it starts or drains, when ood has no port open for it.
   */
  isInternal(port) {
    if (!this.freePorts.includes(port)) return false;
    return this.byId.some(Boolean) || (this.isForked && !require('cluster').isWorker);
  }

  listen(server, options, port) {
    const host = options.host ? String(options.host) : null;
    const listener = new Listener(this, server, host, port);
    const error = this.claim(listener);
    if (error === 0) this.ports.open(listener);
    this.onListen();
    server._handle = listener.handle(error);
    if (typeof server._listeningId === 'number') server._listeningId++; // cancels the DNS lookup of an earlier listen()
    server._listen2(listener.address, port, listener.family === 'IPv6' ? 6 : 4, options.backlog || BACKLOG);
    if (error === 0) server.once('listening', () => setImmediate(() => listener.announce()));
  }

  /** Assign an id; return 0 or a negative errno. */
  claim(listener) {
    if (this.byId.some((other) => other !== null && other.conflictsWith(listener))) return EADDRINUSE;
    for (let step = 0; step < MAX_SERVERS; step++) {
      // Rotate ids, so that a connection in transit to a closed server doesn't reach its successor.
      const id = (this.nextId + step) % MAX_SERVERS;
      if (this.byId[id] !== null) continue;
      listener.id = id;
      this.byId[id] = listener;
      this.nextId = id + 1;
      return 0;
    }
    return EMFILE;
  }

  /** Pass a client's handle to a server; return whether it accepted. */
  connection(id, handle) {
    const listener = this.byId[id];
    if (!listener || !listener.announced) return false;
    const { server } = listener;
    const limit = server.maxConnections;
    if (limit !== undefined && limit !== null && server._connections >= limit) return false;
    server._handle.onconnection(0, handle);
    return true;
  }

  /** Close a server's connections, and again once the proxy processes have stopped sending it visitors. */
  dismiss(id) {
    const close = () => this.byId[id]?.server.closeAllConnections?.();
    close();
    setTimeout(close, DISMISS_MILLISECONDS).unref();
  }

  closeAll() {
    for (const listener of this.byId) if (listener !== null) listener.server.close();
  }
}

/** The guard's state for one listening server. */
class Listener {
  constructor(servers, server, host, port) {
    this.servers = servers;
    this.server = server;
    this.host = host;
    this.port = port;
    this.address = addressOf(host);
    this.family = this.address.includes(':') ? 'IPv6' : 'IPv4';
    this.id = -1;
    this.member = null;
    this.announced = false;
    this.referenced = true;
    this.closed = false;
  }

  conflictsWith(other) {
    if (this.port !== other.port) return false;
    return this.address === other.address || WILDCARDS.has(this.address) || WILDCARDS.has(other.address);
  }

  /** Create a TCP handle that is never bound, and whose `listen` returns `error`. */
  handle(error) {
    const { TCP, TCP_SERVER } = this.servers.node;
    const handle = new TCP(TCP_SERVER);
    const { close } = handle;
    handle.listen = () => error;
    handle.getsockname = (out) => {
      Object.assign(out, { address: this.address, family: this.family, port: this.port });
      return 0;
    };
    handle.ref = () => this.setRef(true);
    handle.unref = () => this.setRef(false);
    handle.hasRef = () => this.referenced && !this.closed;
    handle.close = (callback) => {
      this.close();
      return Reflect.apply(close, handle, [callback]);
    };
    return handle;
  }

  setRef(referenced) {
    if (this.referenced === referenced || this.closed) return;
    this.referenced = referenced;
    if (!this.announced) return;
    if (referenced) this.member.join.ref();
    else this.member.join.unref();
  }

  /** Take a connection from this process. */
  accept(handle) {
    this.server._handle.onconnection(0, handle);
  }

  /** Tell ood about the server, unless it has closed already, as probes for a free port do. */
  announce() {
    if (this.closed) return;
    this.announced = true;
    this.member = this.servers.join();
    if (this.referenced) this.member.join.ref();
    this.servers.open.add(this.server);
    this.server.once('close', () => this.forget());
    this.member.listening(this);
  }

  close() {
    if (this.closed) return;
    this.closed = true;
    if (this.id >= 0) this.servers.byId[this.id] = null;
    if (this.announced) {
      if (this.referenced) this.member.join.unref();
      this.member.closed(this);
    }
    this.servers.ports.close(this);
  }

  forget() {
    const listensAgain = this.servers.byId.some((listener) => listener !== null && listener.server === this.server);
    if (!listensAgain) this.servers.open.delete(this.server);
  }
}

/** Return the requested TCP port, or 0 if Node should handle (or reject) the call. */
function portOf(options) {
  if (options._handle || options.handle || (typeof options.fd === 'number' && options.fd >= 0)) return 0;
  if (net.BoundSocket !== undefined && options instanceof net.BoundSocket) return 0;
  const { signal } = options;
  if (signal !== undefined && (signal === null || typeof signal !== 'object' || !('aborted' in signal))) return 0;
  const { port } = options;
  if (typeof port !== 'number' && (typeof port !== 'string' || port.trim() === '')) return 0;
  const number = +port;
  return Number.isInteger(number) && number > 0 && number < 65536 ? number : 0;
}

/** Return the address that `server.address()` reports for `host`. */
function addressOf(host) {
  if (host === null) return '::';
  if (host === 'localhost') return '127.0.0.1';
  return net.isIP(host) ? host : '::';
}

/** Really listen, at once, and out of reach of visitors. */
function bindToLoopback(server, { host, backlog }, port) {
  const [address, family] = host === '::1' ? [host, 6] : ['127.0.0.1', 4];
  server._listen2(address, port, family, backlog || BACKLOG);
}

function closeOnAbort(server, signal) {
  const close = () => server.close();
  if (signal.aborted) {
    process.nextTick(close);
    return;
  }
  signal.addEventListener('abort', close, { once: true });
  server.once('close', () => signal.removeEventListener('abort', close));
}

module.exports = { Servers };
