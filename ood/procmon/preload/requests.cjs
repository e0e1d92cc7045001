'use strict';
/**
 * Intercepts each request on a connection from ood before the app sees it, to check its host, set proxy headers and
 * count it.
 */
const http = require('http');
const { ANYONE, PROXY, ownerOf, isLocal, isTransparent, hasProxyHeaders, setPeer, proxyHeadersFor } = require('./forwarded.cjs');
const { correctRedirects } = require('./redirects.cjs');
const { FREEZE_MILLISECONDS, Failures, Meter } = require('./stats.cjs');
const { isOwn } = require('./ownports.cjs');
const { SentBytes } = require('./sent.cjs');
const { Sessions } = require('./sessions.cjs');
const { httpSockets, isHttp2, socketOf } = require('./internals.cjs');
const { guarded } = require('./guarded.cjs');

const { performance } = globalThis;

/** On a handle: a pipe from ood, whose `X-Ood-Peer` is trusted. */
const kTrusted = Symbol('ood.trusted');
/** On a socket: the number of requests in flight, or null once it is closed. */
const kInFlight = Symbol('ood.inFlight');
/** On a socket: its `Meter`. */
const kMeter = Symbol('ood.meter');
/** On a socket: `bytesWritten` at the end of the last response. */
const kWritten = Symbol('ood.written');
/** On a response: true while it counts as in flight, then false. */
const kCounted = Symbol('ood.counted');
/** On a response: when the app got the request. Unset for misrouted requests. */
const kBegan = Symbol('ood.began');
/** On a response: the request's target before the app could rewrite it. */
const kTarget = Symbol('ood.target');
/** On a response: its access log entry, if the log is on. */
const kLogEntry = Symbol('ood.logEntry');
/** On a socket: when the latest request arrived, to 100 ms. */
const kSince = Symbol('ood.since');
/** On a socket: when the first request arrived, and the number of requests so far. */
const kFirst = Symbol('ood.first');
const kCount = Symbol('ood.count');

/** Rates are averaged over at least this long. */
const RATE_MILLISECONDS_MIN = 1000;
/** Clients with longer pauses don't count as load, and ood would close their connections after 75 s idle. */
const SILENT_MILLISECONDS = 15000;

const BAD_REQUEST = 400;
/** nginx's status for a client that disconnected early; ood's proxy uses it too. */
const CLIENT_CLOSED = 499;
/** For a request that the app dropped without a response, which is what ood's proxy would send. */
const DROPPED = 502;
/** A client that leaves after this long has given up waiting; must match ood/traffic/traffic.py. */
const SLOW_MILLISECONDS = 2000;

const MISDIRECTED = 'HTTP/1.1 421 Misdirected Request\r\nConnection: close\r\nContent-Length: 0\r\n\r\n';

/** The methods that only observe. Their exceptions reach neither the request nor the app. */
const OBSERVERS = ['count', 'begin', 'beginUpgraded', 'unparsed', 'done', 'closed', 'countStream'];
const noop = () => {};

class Requests {
  constructor(node, servers, hosts, misrouted) {
    this.node = node;
    this.servers = servers;
    this.hosts = hosts;
    this.misrouted = misrouted;
    this.counts = { requests: 0, s2: 0, s3: 0, s4: 0, s5: 0, misdirected: 0 };
    this.inFlight = 0;
    this.handed = new Meter(); // requests on clients' own connections
    this.piped = new Meter(); // requests on pipes, which ood counts too
    this.sent = new SentBytes(isRelaying);
    this.failures = new Failures(); // of `handed`
    this.lateResponses = []; // those that took as long as a freeze, and have ended since `now`
    this.sessions = new Sessions();
    this.access = null; // an `Access` while the access log is on
    this.samples = null; // a `Samples` while diagnostics are on
    this.backlog = null; // a `Backlog` unless `concurrency` is off
    this.idle = null; // an `Idle` if the app may sleep
    this.upgraded = new Map(); // socket -> protocol
    this.onResponseEnd = () => {}; // called with the socket when a response or the connection ends
    this.now = performance.now(); // updated by `Stats`, to save a clock call per request
    this.journal = null; // a `Journal` while ood watches for crashes
    this.mustClose = null; // while draining: (socket) => whether to close it after the response
    this.headersCountKey = Object.getOwnPropertySymbols(new http.IncomingMessage()).find(
      (symbol) => symbol.description === 'kHeadersCount',
    );
    for (const name of OBSERVERS) this[name] = guarded(this[name].bind(this));
    misrouted.onUpgrade = (socket, protocol) => this.trackUpgrade(socket, protocol);
    this.patchResponses();
    correctRedirects(http.ServerResponse, this);
    this.patchServer(http.Server.prototype);
  }

  /** Mark a connection as a pipe from ood. */
  trust(handle) {
    handle[kTrusted] = true;
  }

  trusts(socket) {
    const handle = socket._handle;
    return handle !== null && handle !== undefined && handle[kTrusted] === true;
  }

  /** Whether a server that listens through ood has this socket, or has passed it on to another server. */
  fromOod(socket) {
    const { open } = this.servers;
    return open.has(socket.server) || open.has((socket._parent || socket)._server);
  }

  /** Whether ood handed this socket over; false for pipes, and for servers that bind a port themselves. */
  fromClient(socket) {
    return this.servers.open.has(socket.server) && !this.trusts(socket) && !isOwn(socket);
  }

  /** Whether proxy headers on this socket come from a client rather than from a proxy. */
  isUntrusted(socket) {
    return this.fromClient(socket) && !isLocal(socket, this.hosts);
  }

  /** Return a server's protocols and maximum header size, for the `listening` message. */
  capabilities(server) {
    const isHttp = server instanceof http.Server || (this.https !== undefined && server instanceof this.https.Server);
    return { http: isHttp, http2: isHttp2(server), head: server.maxHeaderSize || http.maxHeaderSize };
  }

  watch(server) {
    // Loading https takes several milliseconds, but an app with a TLS server has loaded most of it already.
    if (this.https === undefined && typeof server.setSecureContext === 'function') {
      this.https = require('https');
      this.patchServer(this.https.Server.prototype);
    }
  }

  /** Patch an HTTP/2 server, which doesn't inherit from `http.Server` but may speak HTTP/1 too (`allowHTTP1`). */
  watchHttp2(server) {
    const requests = this;
    const { emit } = server;
    server.emit = function emitChecked(event, first, second, third, fourth) {
      if (event === 'stream') requests.countStream(first);
      const admitted = event === 'stream' ? requests.admitsStream(first, second, fourth)
        : !(first instanceof http.IncomingMessage) || requests.admits(event, first, second, third);
      return admitted ? emit.apply(this, arguments) : true;
    };
  }

  /** Count an HTTP/2 request on a client's own connection. */
  countStream(stream) {
    const socket = socketOf(stream.session);
    if (!this.fromOod(socket) || this.trusts(socket)) return;
    this.sent.watch(socket, this.handed);
    this.handed.streams++;
  }

  admitsStream(stream, headers, raw) {
    try {
      return !Array.isArray(raw) || this.stream(stream, headers, raw);
    } catch {
      stream.destroy(); // unchecked, it could get round an access rule
      return false;
    }
  }

  /**
   * Check an HTTP/2 request; return whether to pass it to the app.
   *
   * Browsers use one connection for all hosts that a certificate names. A 421 makes them open another, which ood
   * routes.
   */
  stream(stream, headers, raw) {
    this.counts.requests++;
    const { socket } = stream.session;
    const host = headers[':authority'] || headers.host;
    if (!this.hosts.belongs(host, socket)) {
      this.counts.misdirected++;
      stream.on('error', noop).respond({ ':status': 421 }, { endStream: true });
      return false;
    }
    if (!this.fromClient(socket) || (!this.isUntrusted(socket) && hasProxyHeaders(headers))) return true;
    for (const name of Object.keys(headers)) if (ownerOf(name) !== ANYONE) delete headers[name];
    for (let i = raw.length - 2; i >= 0; i -= 2) if (ownerOf(raw[i]) !== ANYONE) raw.splice(i, 2);
    const proxyHeaders = proxyHeadersFor(socket, host || '');
    proxyHeaders.set(headers);
    proxyHeaders.append(raw);
    return true;
  }

  patchServer(prototype) {
    const requests = this;
    const { emit } = prototype;
    prototype.emit = function emitChecked(event, first, second, third) {
      return requests.admits(event, first, second, third) ? emit.apply(this, arguments) : true;
    };
  }

  /** Return whether to pass a server's event on to the app. */
  admits(event, first, second, third) {
    switch (event) {
      case 'request':
      case 'checkContinue':
      case 'checkExpectation':
        return this.check(this.request, event, first, second);
      case 'upgrade':
      case 'connect':
        return this.check(this.upgrade, event, first, second, third);
      case 'clientError':
        this.unparsed(second);
        return true;
      default:
        return true;
    }
  }

  /** Call `method`, unless the request didn't come through ood: apps have private servers, and make requests up. */
  check(method, event, request, second, third) {
    const socket = request && request.socket;
    if (!socket || !second || !request.rawHeaders || !this.fromOod(socket)) return true;
    try {
      return method.call(this, event, request, second, third);
    } catch {
      socket.destroy(); // unchecked, it could get round an access rule
      return false;
    }
  }

  patchResponses() {
    const requests = this;
    const { prototype } = http.ServerResponse;
    const { detachSocket } = prototype;
    prototype.detachSocket = function detachCounted(socket) {
      detachSocket.call(this, socket);
      requests.done(this, socket);
    };
  }

  request(event, request, response) {
    if (response[kCounted] !== undefined) return true; // the app emits it again, as after 'checkContinue'
    const { socket } = request;
    this.count(request, response, socket);
    if (this.mustClose !== null && this.mustClose(socket)) response.shouldKeepAlive = false;
    if (this.belongs(request, socket)) {
      this.cleanHeaders(request, socket);
      this.addProxyHeaders(request, socket);
      this.begin(request, response, socket);
      return true;
    }
    this.counts.misdirected++;
    if (event === 'checkContinue') response.writeContinue();
    this.misrouted.relay(request, response);
    return false;
  }

  count(request, response, socket) {
    this.counts.requests++;
    if (socket[kInFlight] === undefined) this.track(socket);
    response[kCounted] = true;
    if (socket[kInFlight] !== null) {
      socket[kInFlight]++;
      socket[kCount]++;
      socket[kMeter].inFlight++;
      this.inFlight++;
    }
    socket[kSince] = this.now;
    if (this.journal !== null) this.journal.begin(socket, request);
  }

  upgrade(event, request, socket, head) {
    if (this.upgraded.has(socket)) return true; // the app emits it again
    this.counts.requests++;
    this.trackUpgrade(socket, String(request.headers.upgrade || event));
    if (this.belongs(request, socket)) {
      this.cleanHeaders(request, socket);
      this.addProxyHeaders(request, socket);
      this.beginUpgraded(request, socket);
      return true;
    }
    this.counts.misdirected++;
    this.sent.forget(socket);
    if (event === 'upgrade' && this.misrouted.canRelay(socket)) this.misrouted.tunnel(request, socket, head);
    else socket.on('error', noop).end(MISDIRECTED); // Node has removed its own listener
    return false;
  }

  trackUpgrade(socket, protocol) {
    this.upgraded.set(socket, protocol.toLowerCase());
    socket.once('close', guarded(() => {
      this.upgraded.delete(socket);
      this.onResponseEnd(socket);
    }));
  }

  belongs(request, socket) {
    if (this.trusts(socket)) return true;
    if (!this.hosts.belongs(request.headers.host, socket)) return false;
    return !this.hosts.mustProxy(request, socket) || !this.misrouted.canRelay(socket);
  }

  /** Add the proxy headers, unless a trusted proxy has set them already. */
  addProxyHeaders(request, socket) {
    const { headers } = request; // built lazily from rawHeaders, so read it before they change
    const isPipe = this.trusts(socket);
    if (isPipe ? isTransparent(socket) : !this.fromClient(socket)) return;
    if ((isPipe || isLocal(socket, this.hosts)) && hasProxyHeaders(headers)) return;
    const proxyHeaders = proxyHeadersFor(socket, headers.host || '');
    proxyHeaders.set(headers);
    const added = proxyHeaders.append(request.rawHeaders);
    if (this.headersCountKey !== undefined) request[this.headersCountKey] += added;
  }

  /** Return the target of a response's request as the client sent it. */
  target(response) {
    return response[kTarget] || response.req.url;
  }

  /** Return when the socket's latest request arrived, as a `performance.now()` time. */
  since(socket) {
    return socket[kSince] === undefined ? this.now : socket[kSince];
  }

  /** Return when the app got the socket's unanswered request, if it has one. */
  began(socket) {
    return socket._httpMessage ? socket._httpMessage[kBegan] : undefined;
  }

  /** Return a connection's average requests per millisecond, or 0 if it is mostly silent. */
  rate(socket) {
    const age = this.now - socket[kFirst];
    if (!(socket[kCount] * SILENT_MILLISECONDS >= age) || this.now - socket[kSince] > SILENT_MILLISECONDS) return 0;
    return socket[kCount] / Math.max(age, RATE_MILLISECONDS_MIN);
  }

  track(socket) {
    socket[kInFlight] = 0;
    socket[kCount] = 0;
    socket[kFirst] = this.now;
    socket[kMeter] = this.meterOf(socket);
    socket[kWritten] = 0;
    this.sent.watch(socket, socket[kMeter]);
    socket.once('close', () => this.closed(socket));
  }

  closed(socket) {
    this.inFlight -= socket[kInFlight];
    socket[kMeter].inFlight -= socket[kInFlight];
    socket[kInFlight] = null;
    this.onResponseEnd(socket);
    if (this.journal !== null) this.journal.end(socket);
    if (socket._httpMessage) this.aborted(socket._httpMessage, socket);
  }

  meterOf(socket) {
    return this.trusts(socket) ? this.piped : this.handed;
  }

  begin(request, response, socket) {
    if (this.idle !== null) this.idle.record(request);
    response[kBegan] = performance.now();
    response[kTarget] = request.url;
    if (socket[kMeter] !== this.handed) return;
    if (this.samples !== null && this.servers.open.has(socket.server)) this.samples.begin(request, response);
    if (this.access !== null) response[kLogEntry] = this.access.begin(request, socket);
  }

  beginUpgraded(request, socket) {
    const meter = this.meterOf(socket);
    meter.status[0]++;
    this.sent.watch(socket, meter);
    if (this.samples !== null && meter === this.handed) this.samples.beginUpgrade(request, socket, hasClientLeft);
    if (this.access === null || meter !== this.handed) return;
    const began = performance.now();
    const written = socket.bytesWritten;
    const entry = this.access.begin(request, socket);
    socket.once('close', guarded(() => {
      if (this.access === null) return;
      this.access.end(entry, 101, socket.bytesWritten - written, performance.now() - began);
    }));
  }

  /** Count a request that Node has answered without an event: for its `Expect`, no `Host`, or `maxRequestsPerSocket`. */
  beginUnannounced(response, socket) {
    if (!response.finished || !socket.parser || !this.fromOod(socket)) return;
    const { req: request } = response;
    this.count(request, response, socket);
    this.cleanHeaders(request, socket);
    this.addProxyHeaders(request, socket);
    this.begin(request, response, socket);
  }

  /** Count a request whose head is malformed, too long or too slow. */
  unparsed(socket) {
    if (!socket.writable || socket._httpMessage || !this.fromOod(socket)) return;
    this.counts.requests++;
    this.counts.s4++;
    this.meterOf(socket).count(BAD_REQUEST, 0);
  }

  /** Count a response whose connection closed early. */
  aborted(response, socket) {
    if (response[kBegan] === undefined) return;
    const unsent = response.req && response.req.complete && !hasClientLeft(socket) ? DROPPED : CLIENT_CLOSED;
    this.measure(response, socket, response.headersSent ? response.statusCode : unsent);
  }

  /** Send the last samples as the process exits. If it has crashed, the unanswered requests have failed. */
  sampleAtExit(code) {
    if (this.samples === null) return;
    for (const { _httpMessage: response } of code === 0 ? [] : httpSockets(this.servers.open)) {
      if (!response || response._headerSent) continue;
      this.samples.end(response, response[kTarget], DROPPED, response[kBegan], performance.now());
    }
    this.samples.flush();
  }

  done(response, socket) {
    if (response[kCounted] === undefined) this.beginUnannounced(response, socket);
    if (response[kCounted] !== true || !(socket[kInFlight] > 0)) return;
    response[kCounted] = false;
    socket[kInFlight]--;
    socket[kMeter].inFlight--;
    this.inFlight--;
    this.onResponseEnd(socket);
    if (this.journal !== null) this.journal.end(socket);
    const status = response.statusCode;
    if (status < 300) this.counts.s2++;
    else if (status < 400) this.counts.s3++;
    else if (status < 500) this.counts.s4++;
    else this.counts.s5++;
    this.measure(response, socket, status);
  }

  measure(response, socket, status) {
    const began = response[kBegan];
    const written = socket.bytesWritten;
    const bytes = written > socket[kWritten] ? written - socket[kWritten] : 0;
    socket[kWritten] = written;
    this.sent.count(socket, began === undefined);
    if (began === undefined) return; // misrouted
    const now = performance.now();
    const ms = now - began;
    if (this.samples !== null) this.samples.end(response, response[kTarget], status, began, now);
    socket[kMeter].count(status, ms);
    if (this.backlog !== null && socket[kMeter] === this.handed) this.backlog.answered(response, socket, began, now);
    if (status >= 500 || ms >= FREEZE_MILLISECONDS) this.measureNotable(response, socket, status, ms);
    this.sessions.record(response);
    const entry = response[kLogEntry];
    if (this.access === null || entry === undefined) return;
    this.access.end(entry, status, bodyBytes(response, bytes), ms);
  }

  measureNotable(response, socket, status, ms) {
    if (ms >= FREEZE_MILLISECONDS) this.lateResponses.push(response);
    const isCounted = status >= 500 || (ms >= SLOW_MILLISECONDS && status >= 100);
    if (isCounted && socket[kMeter] === this.handed) this.failures.count(response[kTarget], status);
  }

  /** Return the responses, open or just ended, whose requests the app got between two times. */
  begunBetween(from, until) {
    const open = [...httpSockets(this.servers.open)].map((socket) => socket._httpMessage);
    return [...this.lateResponses, ...open].filter((one) => one && one[kBegan] >= from && one[kBegan] <= until);
  }

  /**
   * Remove `X-Ood-*`, applying `X-Ood-Peer` if it comes from ood. Also remove proxy headers that a client sent: an app
   * that trusts its proxy would believe them.
   */
  cleanHeaders(request, socket) {
    const raw = request.rawHeaders;
    if (this.trusts(socket) && raw.length > 1 && raw[raw.length - 2] === 'X-Ood-Peer') {
      const value = raw.pop();
      raw.pop();
      if (this.headersCountKey !== undefined) request[this.headersCountKey] -= 2;
      delete request.headers['x-ood-peer'];
      setPeer(socket, value);
      return;
    }
    for (let i = raw.length - 2; i >= 0; i -= 2) {
      const owner = ownerOf(raw[i]);
      if (owner === ANYONE || (owner === PROXY && !this.isUntrusted(socket))) continue;
      const [name, value] = raw.splice(i, 2);
      const key = name.toLowerCase();
      if (this.headersCountKey !== undefined) request[this.headersCountKey] -= 2;
      delete request.headers[key];
      if (key === 'x-ood-peer' && this.trusts(socket)) setPeer(socket, value);
    }
  }
}

/** Whether a socket's current response is to a misrouted request. */
function isRelaying({ _httpMessage: response }) {
  return Boolean(response) && response[kCounted] === true && response[kBegan] === undefined;
}

/** Whether the client has closed or reset a closed connection, or sent what isn't HTTP. */
function hasClientLeft(socket) {
  const { ended, errored } = socket._readableState || {};
  if (ended !== false) return true;
  return Boolean(errored) && (errored.syscall === 'read' || errored.syscall === 'write' || /^HPE_/.test(errored.code));
}

function bodyBytes(response, bytes) {
  const head = typeof response._header === 'string' ? response._header.length : 0;
  return Math.max(bytes - head, 0);
}

module.exports = { Requests };
