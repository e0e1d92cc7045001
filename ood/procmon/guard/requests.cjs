'use strict';
/**
 * Every request passes here before the app sees it: Host check, headers of ood's own, counters.
 */
const http = require('http');
const { ANYBODY, PROXY, ownerOf, isLocal, isTold, setPeer, toldOf } = require('./forwarded.cjs');
const { Meter } = require('./meter.cjs');
const { Sessions } = require('./sessions.cjs');
const { isHttp2 } = require('./drain.cjs');

const { performance } = globalThis;

/** On a connection's handle: ood itself opened it into this process, its `X-Ood-Peer` is believed. */
const kTrusted = Symbol('ood.trusted');
/** On a socket: how many of its requests are unanswered. */
const kOpen = Symbol('ood.open'); // null: the socket is closed
/** On a socket: where its requests are counted. */
const kMeter = Symbol('ood.meter');
/** On a socket: how much had been written to it after its last answer. */
const kWritten = Symbol('ood.written');
/** On a response of this app's own: when its request came. */
const kBegan = Symbol('ood.began');
/** On a response: the request's target before the app could rewrite it. */
const kTarget = Symbol('ood.target');
/** On a response: its access log entry, if the log is on. */
const kLogEntry = Symbol('ood.logEntry');
/** On a socket: when its newest request came, to a tenth of a second. */
const kSince = Symbol('ood.since');
/** On a socket: when its first request came, and how many have come since. */
const kFirst = Symbol('ood.first');
const kCount = Symbol('ood.count');

/** Requests within less than a second are no rate yet. */
const RATE_MILLISECONDS_MIN = 1000;
/** A client that asks less often is no load, and ood ends connections that are idle for 75 s. */
const SILENT_MILLISECONDS = 15000;

/** As nginx has it, and ood's proxied path. */
const CLIENT_LEFT = 499;

const MISDIRECTED = 'HTTP/1.1 421 Misdirected Request\r\nConnection: close\r\nContent-Length: 0\r\n\r\n';

/** What is known about this process's requests. */
class Requests {
  constructor(node, servers, hosts, misrouted) {
    this.node = node;
    this.servers = servers;
    this.hosts = hosts;
    this.misrouted = misrouted;
    this.counts = { requests: 0, s2: 0, s3: 0, s4: 0, s5: 0, misdirected: 0 };
    this.inFlight = 0;
    this.handed = new Meter(); // of connections that clients opened
    this.piped = new Meter(); // of those that ood opened: ood counts these, too
    this.sessions = new Sessions();
    this.access = null; // who is told of requests for the access log
    this.idle = null; // who tells visits from health checks
    this.upgraded = new Map(); // socket -> what it was upgraded to
    this.answered = () => {}; // called with each answered request's socket
    this.now = performance.now(); // as of the last sample: to ask anew for each request would cost more
    this.watcher = null; // writes each request down
    this.goingAway = null; // while draining: whether a socket's answers should end it
    this.countKey = Object.getOwnPropertySymbols(new http.IncomingMessage()).find(
      (symbol) => symbol.description === 'kHeadersCount',
    );
    misrouted.upgraded = (socket, protocol) => this.noteUpgrade(socket, protocol);
    this.patchResponses();
    this.patchServer(http.Server.prototype);
  }

  /** @param {object} handle of a connection that ood opened */
  trust(handle) {
    handle[kTrusted] = true;
  }

  /** @returns {boolean} whether the socket is such a connection */
  trusts(socket) {
    const handle = socket._handle;
    return handle !== null && handle !== undefined && handle[kTrusted] === true;
  }

  /** @returns {boolean} whether a client connected to ood, and not ood, nor somebody to a server of the app's own */
  fromClient(socket) {
    return this.servers.open.has(socket.server) && !this.trusts(socket);
  }

  /** @returns {boolean} whether what the socket's client says as a proxy is made up */
  makesUp(socket) {
    return this.fromClient(socket) && !isLocal(socket, this.hosts);
  }

  /** @returns {{http: boolean, http2: boolean, head: number}} what a server speaks, and how long a head it takes */
  spoken(server) {
    const isHttp = server instanceof http.Server || (this.https !== undefined && server instanceof this.https.Server);
    return { http: isHttp, http2: isHttp2(server), head: server.maxHeaderSize || http.maxHeaderSize };
  }

  /** @param {object} server that takes connections from now on */
  watch(server) {
    // https costs several milliseconds to load; a TLS server's app has loaded most of it already.
    if (this.https === undefined && typeof server.setSecureContext === 'function') {
      this.https = require('https');
      this.patchServer(this.https.Server.prototype);
    }
  }

  /**
   * An HTTP/2 server has an `emit` of its own; it may speak HTTP/1, too (`allowHTTP1`).
   *
   * @param {object} server of HTTP/2
   */
  watchHttp2(server) {
    const requests = this;
    const { emit } = server;
    server.emit = function emitChecked(event, first, second, third, fourth) {
      const here =
        event === 'stream' ? requests.stream(first, second, fourth)
          : !(first instanceof http.IncomingMessage) || requests.admits(event, first, second, third);
      return here ? emit.apply(this, arguments) : true;
    };
  }

  /**
   * Browsers send requests for every host that a certificate names over one HTTP/2 connection; 421 makes them open
   * another one, which ood routes.
   *
   * @returns {boolean} whether the app is to see it
   */
  stream(stream, headers, raw) {
    this.counts.requests++;
    const { socket } = stream.session;
    const host = headers[':authority'] || headers.host;
    if (!this.hosts.belongs(host, socket)) {
      this.counts.misdirected++;
      stream.respond({ ':status': 421 }, { endStream: true });
      return false;
    }
    if (!this.fromClient(socket) || (!this.makesUp(socket) && isTold(headers))) return true;
    for (const name of Object.keys(headers)) if (ownerOf(name) !== ANYBODY) delete headers[name];
    for (let i = raw.length - 2; i >= 0; i -= 2) if (ownerOf(raw[i]) !== ANYBODY) raw.splice(i, 2);
    const told = toldOf(socket, host || '');
    told.set(headers);
    told.append(raw);
    return true;
  }

  patchServer(prototype) {
    const requests = this;
    const { emit } = prototype;
    prototype.emit = function emitChecked(event, first, second, third) {
      return requests.admits(event, first, second, third) ? emit.apply(this, arguments) : true;
    };
  }

  /** @returns {boolean} whether the app is to see an event of its server */
  admits(event, first, second, third) {
    switch (event) {
      case 'request':
      case 'checkContinue':
      case 'checkExpectation':
        return !first || !first.socket || this.request(event, first, second);
      case 'upgrade':
      case 'connect':
        return !first || !first.socket || this.upgrade(event, first, second, third);
      default:
        return true;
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

  /** @returns {boolean} whether the app is to see it */
  request(event, request, response) {
    const { socket } = request;
    this.counts.requests++;
    if (socket[kOpen] === undefined) this.follow(socket);
    if (socket[kOpen] !== null) {
      socket[kOpen]++;
      socket[kCount]++;
      socket[kMeter].inFlight++;
      this.inFlight++;
    }
    socket[kSince] = this.now;
    if (this.watcher !== null) this.watcher.begin(socket, request);
    if (this.goingAway !== null && this.goingAway(socket)) response.shouldKeepAlive = false;
    if (this.belongs(request, socket)) {
      this.cleanHeaders(request, socket);
      this.tell(request, socket);
      this.begin(request, response, socket);
      return true;
    }
    this.counts.misdirected++;
    if (event === 'checkContinue') response.writeContinue();
    this.misrouted.relay(request, response);
    return false;
  }

  /** @returns {boolean} whether the app is to see it */
  upgrade(event, request, socket, head) {
    this.counts.requests++;
    this.noteUpgrade(socket, String(request.headers.upgrade || event));
    if (this.belongs(request, socket)) {
      this.cleanHeaders(request, socket);
      this.tell(request, socket);
      this.beginUpgraded(request, socket);
      return true;
    }
    this.counts.misdirected++;
    if (event === 'upgrade' && this.misrouted.knows(socket)) this.misrouted.tunnel(request, socket, head);
    else socket.end(MISDIRECTED);
    return false;
  }

  noteUpgrade(socket, protocol) {
    this.upgraded.set(socket, protocol.toLowerCase());
    socket.once('close', () => {
      this.upgraded.delete(socket);
      this.answered(socket);
    });
  }

  belongs(request, socket) {
    if (this.trusts(socket)) return true;
    if (!this.hosts.belongs(request.headers.host, socket)) return false;
    return !this.hosts.isForOod(request, socket) || !this.misrouted.knows(socket);
  }

  /** Tell the app who asks, as a proxy does; on a pipe ood may have said so already. */
  tell(request, socket) {
    const { headers } = request; // Node makes them of the raw ones when they are asked for first
    if (!this.trusts(socket) && !this.fromClient(socket)) return;
    if (!this.makesUp(socket) && isTold(headers)) return;
    const told = toldOf(socket, headers.host || '');
    told.set(headers);
    const added = told.append(request.rawHeaders);
    if (this.countKey !== undefined) request[this.countKey] += added;
  }

  /** Return the target of a response's request as the client sent it. */
  target(response) {
    return response[kTarget] || response.req.url;
  }

  /** @returns {number} when the socket's request came, on the clock of `performance.now()` */
  since(socket) {
    return socket[kSince] === undefined ? this.now : socket[kSince];
  }

  /** @returns {number} how many requests a millisecond a client sends, on average; 0 if it is silent */
  rate(socket) {
    const age = this.now - socket[kFirst];
    if (!(socket[kCount] * SILENT_MILLISECONDS >= age) || this.now - socket[kSince] > SILENT_MILLISECONDS) return 0;
    return socket[kCount] / Math.max(age, RATE_MILLISECONDS_MIN);
  }

  follow(socket) {
    socket[kOpen] = 0;
    socket[kCount] = 0;
    socket[kFirst] = this.now;
    socket[kMeter] = this.meterOf(socket);
    socket[kWritten] = 0;
    socket.once('close', () => {
      this.inFlight -= socket[kOpen];
      socket[kMeter].inFlight -= socket[kOpen];
      socket[kOpen] = null;
      if (socket._httpMessage) this.unfinished(socket._httpMessage, socket);
      if (this.watcher !== null) this.watcher.end(socket);
      this.answered(socket);
    });
  }

  meterOf(socket) {
    return this.trusts(socket) ? this.piped : this.handed;
  }

  /** The app gets a request. */
  begin(request, response, socket) {
    if (this.idle !== null) this.idle.note(request);
    response[kBegan] = performance.now();
    response[kTarget] = request.url;
    if (this.access !== null && socket[kMeter] === this.handed) response[kLogEntry] = this.access.begin(request, socket);
  }

  beginUpgraded(request, socket) {
    const meter = this.meterOf(socket);
    meter.status[0]++;
    if (this.access === null || meter !== this.handed) return;
    const began = performance.now();
    const written = socket.bytesWritten;
    const entry = this.access.begin(request, socket);
    socket.once('close', () => {
      if (this.access === null) return;
      this.access.end(entry, 101, socket.bytesWritten - written, performance.now() - began);
    });
  }

  /** The client left before its answer was complete. */
  unfinished(response, socket) {
    if (response[kBegan] !== undefined) this.measure(response, socket, response.headersSent ? response.statusCode : CLIENT_LEFT);
  }

  done(response, socket) {
    if (typeof socket[kOpen] !== 'number') return;
    socket[kOpen]--;
    socket[kMeter].inFlight--;
    this.inFlight--;
    if (this.watcher !== null) this.watcher.end(socket);
    const status = response.statusCode;
    if (status < 300) this.counts.s2++;
    else if (status < 400) this.counts.s3++;
    else if (status < 500) this.counts.s4++;
    else this.counts.s5++;
    this.measure(response, socket, status);
    this.answered(socket);
  }

  measure(response, socket, status) {
    const began = response[kBegan];
    const written = socket.bytesWritten;
    const bytes = written - socket[kWritten];
    socket[kWritten] = written;
    if (began === undefined) return; // it was another app's
    const ms = performance.now() - began;
    socket[kMeter].count(status, ms, bytes);
    this.sessions.note(response);
    const entry = response[kLogEntry];
    if (this.access === null || entry === undefined) return;
    this.access.end(entry, status, bodyBytes(response, bytes), ms);
  }

  /**
   * Remove `X-Ood-*`; believe `X-Ood-Peer` where it comes from ood.  What only a proxy may say goes unless ood said it:
   * an app that trusts its proxy would believe a client.
   */
  cleanHeaders(request, socket) {
    const raw = request.rawHeaders;
    if (this.trusts(socket) && raw.length > 1 && raw[raw.length - 2] === 'X-Ood-Peer') {
      const value = raw.pop();
      raw.pop();
      if (this.countKey !== undefined) request[this.countKey] -= 2;
      delete request.headers['x-ood-peer'];
      setPeer(socket, value);
      return;
    }
    for (let i = raw.length - 2; i >= 0; i -= 2) {
      const owner = ownerOf(raw[i]);
      if (owner === ANYBODY || (owner === PROXY && !this.makesUp(socket))) continue;
      const [name, value] = raw.splice(i, 2);
      const key = name.toLowerCase();
      if (this.countKey !== undefined) request[this.countKey] -= 2;
      delete request.headers[key];
      if (key === 'x-ood-peer' && this.trusts(socket)) setPeer(socket, value);
    }
  }
}

/** @returns {number} those of an answer's bytes that are not its head */
function bodyBytes(response, bytes) {
  const head = typeof response._header === 'string' ? response._header.length : 0;
  return Math.max(bytes - head, 0);
}

module.exports = { Requests };
