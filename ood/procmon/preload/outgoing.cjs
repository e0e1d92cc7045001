'use strict';
/** Observes a process's outgoing HTTP calls, and the round trips on its other connections. It reads no data. */
const { channel } = require('diagnostics_channel');
const net = require('net');
const { performance } = require('perf_hooks');
const { assign, current } = require('./context.cjs');
const { guarded } = require('./guarded.cjs');

/** A connection that is used again within this much idle time had a queue. */
const REUSE_MILLISECONDS = 2;
/** Data after a longer silence is a notification, not the rest of a reply. */
const REPLY_GAP_MILLISECONDS = 200;

/** @typedef {import('./trace.cjs').Trace} Trace */
/**
 * @typedef {object} RoundTrip
 * @property {Connection} connection
 * @property {number} sent
 * @property {number} busySince since when the connection has been in use without a break
 * @property {number} bytesRead by the socket before it
 * @property {Trace | undefined} sender
 */

class Connection {
  /** @param {any} socket */
  constructor(socket) {
    this.socket = socket;
    this.peer = '';
    this.port = 0;
    this.isHttp = false;
    this.idleAtRead = -Infinity;
    /** @type {RoundTrip | null} */
    this.trip = null;
  }

  /** @param {RoundTrip} trip */
  awaits(trip) {
    return (
      trip === this.trip &&
      trip.bytesRead === this.socket.bytesRead &&
      !this.socket.destroyed &&
      !this.isHttp
    );
  }

  get silence() {
    return performance.nodeTiming.idleTime - this.idleAtRead;
  }

  /** @param {Trace | undefined} sender */
  send(sender) {
    if (this.trip === null || !this.awaits(this.trip) || this.trip.sender !== sender) {
      const sent = performance.now();
      const busySince =
        this.trip !== null && this.silence < REUSE_MILLISECONDS ? this.trip.busySince : sent;
      this.trip = { connection: this, sent, busySince, bytesRead: this.socket.bytesRead, sender };
      this.idleAtRead = Infinity;
    }
    if (sender !== undefined) sender.sent = this.trip;
  }

  /** Return the round trip that arriving data belongs to. */
  receive() {
    if (this.silence > REPLY_GAP_MILLISECONDS) this.trip = null;
    this.idleAtRead = performance.nodeTiming.idleTime;
    return this.isHttp ? null : this.trip;
  }
}

class Outgoing {
  /**
   * @param {() => Trace | undefined} running returns the request whose code is running
   * @param {(trace: Trace) => void} settle accounts for a request's time until now
   */
  constructor(running, settle) {
    this.running = running;
    this.settle = settle;
    /** @type {WeakMap<object, Connection>} by socket and by handle */
    this.connections = new WeakMap();
    /** @type {WeakMap<object, Trace>} by the client's request */
    this.callers = new WeakMap();
    /** @type {(() => void)[]} */
    this.cleanups = [];
  }

  start() {
    this.subscribe('undici:request:create', ({ request }) =>
      this.beginCall(request, String(request.origin))
    );
    this.subscribe(
      'undici:client:sendHeaders',
      ({ socket }) => (this.connection(socket).isHttp = true)
    );
    this.subscribe('undici:request:headers', ({ request, response }) =>
      this.responded(request, response)
    );
    this.subscribe('undici:request:trailers', ({ request }) => this.endCall(request));
    this.subscribe('undici:request:error', ({ request }) => this.endCall(request));
    this.subscribe('http.client.request.start', ({ request }) => {
      this.beginCall(request, `http://${request.getHeader('host') ?? request.host}`);
      const end = guarded(() => this.endCall(request));
      request.once('close', end);
    });
    this.subscribe('http.client.response.finish', ({ request, response }) => {
      this.responded(request, response);
      // A response that the app never reads isn't closed.
      process.nextTick(guarded(() => response.complete && this.endCall(request)));
    });
    this.afterSocketMethod('connect', (socket, args) => {
      const [options] = Array.isArray(args[0])
        ? args[0]
        : /** @type {any} */ (net)._normalizeArgs(args);
      this.send(
        socket,
        options.path || options.host || 'localhost',
        options.path ? 0 : Number(options.port)
      );
    });
    this.afterSocketMethod('_writeGeneric', (socket) => {
      if (socket._httpMessage && !socket.server) this.connection(socket).isHttp = true;
      // A peer that has never sent anything, such as a log collector, isn't waited for.
      if (socket.server || socket._httpMessage || !socket.bytesRead) return;
      this.send(socket, socket._host || socket.remoteAddress || 'a Unix socket', socket.remotePort);
    });
  }

  stop() {
    for (const cleanup of this.cleanups.splice(0)) guarded(cleanup)();
  }

  /**
   * @param {string} name
   * @param {(message: any) => void} listener
   */
  subscribe(name, listener) {
    const source = channel(name);
    const subscriber = guarded(listener);
    source.subscribe(subscriber);
    this.cleanups.push(() => source.unsubscribe(subscriber));
  }

  /**
   * @param {string} name
   * @param {(socket: any, args: any[]) => void} listener
   */
  afterSocketMethod(name, listener) {
    const prototype = /** @type {any} */ (net.Socket.prototype);
    const original = prototype[name];
    let notify = guarded(listener);
    /** @type {(this: net.Socket, ...args: any[]) => unknown} */
    const observed = function (...args) {
      const result = Reflect.apply(original, this, args);
      notify(this, args);
      return result;
    };
    prototype[name] = observed;
    this.cleanups.push(() => {
      notify = () => {}; // in case another module has wrapped it since
      if (prototype[name] === observed) prototype[name] = original;
    });
  }

  /** @param {object} socket */
  connection(socket) {
    const connection = this.connections.get(socket) ?? new Connection(socket);
    this.connections.set(socket, connection);
    return connection;
  }

  /**
   * @param {any} socket
   * @param {string} host
   * @param {number | undefined} port
   */
  send(socket, host, port) {
    const connection = this.connection(socket);
    connection.peer ||= port ? `${host}:${port}` : host;
    connection.port ||= port || 0;
    connection.send(this.running());
    this.connections.set(socket._handle, connection);
    assign(socket._handle, current()); // a pooled connection works for its latest user
  }

  /**
   * @param {object} request
   * @param {string} origin
   */
  beginCall(request, origin) {
    const trace = this.running();
    if (trace === undefined) return;
    this.callers.set(request, trace);
    trace.beginCall(request, new URL(origin).host);
  }

  /**
   * @param {object} request
   * @param {{statusCode: number}} response
   */
  responded(request, { statusCode }) {
    const call = this.callers.get(request)?.calls.get(request);
    if (call !== undefined) call.failed = statusCode >= 500 || statusCode === 429;
  }

  /** @param {object} request */
  endCall(request) {
    const trace = this.callers.get(request);
    if (trace === undefined) return;
    this.settle(trace);
    trace.endCall(request);
  }
}

module.exports = { Outgoing };
