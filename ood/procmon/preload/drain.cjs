'use strict';
/**
 * Draining: moves a stopping worker's connections elsewhere without cutting any.
 *
 * Idle plain HTTP connections go back to ood, and idle pipes are closed. Connections with TLS in this process can't
 * move: their responses get `Connection: close`, and idle ones are closed after a while.
 */
const { afterTurn, isQuiet } = require('./handback.cjs');
const { httpSockets, isHttp2, parsersOf } = require('./internals.cjs');
const { clearInterval, setInterval } = require('./guarded.cjs');
const { isOwn } = require('./ownports.cjs');

/** Sweeps catch connections that arrived late, or became idle without a response. */
const SWEEP_MILLISECONDS = 20;
/** An idle connection that can't move is closed after Node's default keepAliveTimeout, even if the app set more. */
const IDLE_MILLISECONDS = 5000;

const { performance } = globalThis;

class Drain {
  constructor(servers, requests, join, handBack) {
    this.servers = servers;
    this.requests = requests;
    this.join = join;
    this.handBack = handBack;
    this.active = false;
    this.reported = -1; // `left` in the last report
    this.idleSince = new WeakMap();
    this.watched = new WeakSet(); // HTTP/2 servers
    this.sessions = new Set(); // their sessions
    this.sweepSoon = afterTurn(() => this.sweep());
  }

  watch(server) {
    if (!isHttp2(server) || this.watched.has(server)) return;
    this.watched.add(server);
    this.requests.watchHttp2(server);
    server.on('session', (session) => {
      this.sessions.add(session);
      session.once('close', () => this.sessions.delete(session));
      if (this.active) session.close();
    });
  }

  start() {
    this.reported = -1; // a new ood may ask again
    if (this.active) return;
    this.active = true;
    this.requests.mustClose = (socket) => !this.handBack.movable(socket);
    this.requests.onResponseEnd = () => this.sweepSoon();
    this.timer = setInterval(() => this.sweep(), SWEEP_MILLISECONDS);
    this.timer.unref();
    for (const session of this.sessions) session.close();
    this.disableKeepAlive();
    this.sweep();
  }

  /** Add `Connection: close` to pending responses on connections that can't move. */
  disableKeepAlive() {
    for (const socket of httpSockets(this.servers.open)) {
      const response = socket._httpMessage;
      if (response && !this.handBack.movable(socket)) response.shouldKeepAlive = false;
    }
  }

  sweep() {
    for (const socket of httpSockets(this.servers.open, 'idle')) this.release(socket);
    for (const socket of httpSockets(this.servers.open)) if (this.isUnused(socket)) this.release(socket);
    this.report();
  }

  /** Whether nothing was ever read. ood writes to a new pipe at once, so there a request is probably in transit. */
  isUnused(socket) {
    if (socket.bytesRead > 0) return false;
    return !this.requests.trusts(socket) || this.idleTooLong(socket);
  }

  /** Hand back or close a connection if it is idle. */
  release(socket) {
    if (!isQuiet(socket)) return;
    if (this.handBack.movable(socket)) {
      this.handBack.send(socket, () => this.sweepSoon());
    } else if (isOwn(socket)) {
      if (this.requests.inFlight === 0) socket.destroy(); // until then, a handler may be writing to it
    } else if (this.requests.trusts(socket) || this.idleTooLong(socket)) {
      socket.destroy();
    }
  }

  idleTooLong(socket) {
    const now = performance.now();
    const since = this.idleSince.get(socket);
    if (since === undefined || since.read !== socket.bytesRead) {
      this.idleSince.set(socket, { at: now, read: socket.bytesRead });
      return false;
    }
    return now - since.at >= IDLE_MILLISECONDS;
  }

  /** Send `drained` when only long-lived connections remain, and again whenever their number changes. */
  report() {
    if (this.handBack.inTransit > 0) return;
    const { upgraded } = this.requests;
    let total = 0;
    let left = upgraded.size + eventStreams(this.servers).length;
    for (const server of this.servers.open) {
      total += server._connections;
      if (!this.isDrainable(server)) left += server._connections;
    }
    if (total > left) {
      this.reported = -1;
    } else if (left !== this.reported) {
      this.reported = left;
      this.join.send({ ood: 'drained', left });
    }
    if (total === 0 && this.servers.open.size === 0) clearInterval(this.timer);
  }

  /** Whether the guard can tell when this server's connections are idle. */
  isDrainable(server) {
    return parsersOf(server) !== null || isHttp2(server);
  }
}

const EVENT_STREAM = /\r\ncontent-type: *text\/event-stream/i;

/** Return the sockets with server-sent events. These responses never end, and their clients reconnect. */
function eventStreams(servers) {
  const found = [];
  for (const socket of httpSockets(servers.open)) {
    const header = socket._httpMessage && socket._httpMessage._header;
    if (typeof header === 'string' && EVENT_STREAM.test(header)) found.push(socket);
  }
  return found;
}

module.exports = { Drain, eventStreams };
