'use strict';
/**
 * Relays requests for other apps, or for ood itself, back to ood, and the responses to the client.
 *
 * The client's socket is passed along, so that ood can ask the kernel for its address instead of trusting the worker.
 */
const http = require('http');
const net = require('net');
const { detach } = require('./handback.cjs');

/** Idle timeout of connections to ood. */
const KEEP_MILLISECONDS = 4000;
const FREE_PER_CLIENT = 8;
const FREE_CLIENTS = 100;

/** On a client's socket: a unique number. */
const kClientId = Symbol('ood.clientId');
/** The byte that carries the client's descriptor, before the first request. */
const GREETING = '\0';
const EXPECT = /^expect$/i;
const HOP_BY_HOP = /^(?:connection|keep-alive|proxy-connection|transfer-encoding|upgrade)$/i;
const STALE = new Set(['ECONNRESET', 'EPIPE']);
const MISDIRECTED = 421;
const noop = () => {};

class MisroutedRequests {
  constructor(node, path) {
    this.node = node;
    this.path = path;
    this.clients = 0;
    this.onUpgrade = noop; // called with the client's socket and the protocol when a tunnel opens
    this.agent = new http.Agent({ keepAlive: true, timeout: KEEP_MILLISECONDS, maxFreeSockets: FREE_PER_CLIENT });
    this.agent.createConnection = ({ client }) => this.connect(client);
  }

  /** Whether the socket can be passed to ood, which rules out TLS in this process. */
  canRelay(socket) {
    return socket._handle instanceof this.node.TCP;
  }

  /** Open a connection to ood for this client only. */
  connect(client) {
    const { Pipe, PIPE_IPC, WriteWrap } = this.node;
    const socket = new net.Socket({ handle: new Pipe(PIPE_IPC), manualStart: true });
    socket.connect(this.path, () => {
      const request = new WriteWrap();
      request.oncomplete = noop;
      if (!client._handle || socket._handle.writeLatin1String(request, GREETING, client._handle)) socket.destroy();
    });
    return socket;
  }

  relay(request, response) {
    const { socket } = request;
    if (socket.destroyed) return;
    if (!this.canRelay(socket)) {
      refuse(response, MISDIRECTED);
      return;
    }
    if (socket[kClientId] === undefined) socket[kClientId] = ++this.clients;
    this.trim();
    const headers = without(request.rawHeaders, EXPECT);
    if (request.headers.host === undefined) headers.push('Host', ''); // HTTP/1.0
    const options = {
      socketPath: this.path,
      method: request.method,
      path: request.url,
      headers,
      setHost: false,
      agent: this.agent,
      client: socket,
      host: String(socket[kClientId]), // gives each client its own pool
    };
    const exchange = { options, request, response, outgoing: null, mayRetry: true };
    response.on('close', () => {
      if (!response.writableFinished && exchange.outgoing !== null) exchange.outgoing.destroy();
    });
    try {
      this.send(exchange);
    } catch {
      refuse(response); // Node's client rejects some requests that its server accepts
    }
  }

  send(exchange) {
    const { options, request, response } = exchange;
    const outgoing = http.request(options);
    exchange.outgoing = outgoing;
    let responded = false;
    outgoing.on('response', (incoming) => {
      responded = true;
      relayResponse(incoming, response);
    });
    outgoing.on('upgrade', (incoming, upstream, head) => {
      exchange.outgoing = null; // the request no longer owns the connection
      this.completeUpgrade(request, incoming, upstream, head);
    });
    const bodiless = !('content-length' in request.headers) && !('transfer-encoding' in request.headers);
    outgoing.on('error', (error) => {
      if (responded) return; // ood responded without reading the whole body
      if (exchange.mayRetry && bodiless && outgoing.reusedSocket && STALE.has(error.code) && !response.destroyed) {
        exchange.mayRetry = false; // ood had just closed the idle connection
        this.send(exchange);
      } else {
        refuse(response);
      }
    });
    if (bodiless) outgoing.end();
    else request.pipe(outgoing);
  }

  /** Limit the number of idle connections over all clients. */
  trim() {
    const free = Object.values(this.agent.freeSockets);
    if (free.length > FREE_CLIENTS) for (const sockets of free) for (const socket of [...sockets]) socket.destroy();
  }

  /** Relay a request from an 'upgrade' event, and from then on all bytes in both directions. */
  tunnel(request, socket, head) {
    const { method, url, httpVersion, rawHeaders } = request;
    const upstream = this.connect(socket);
    splice(socket, upstream);
    upstream.write(formatHead(`${method} ${url} HTTP/${httpVersion}`, rawHeaders), 'latin1');
    upstream.write(head);
  }

  /**
   * Finish an upgrade that the other app accepted, but that arrived as a 'request' for lack of an 'upgrade' listener.
   */
  completeUpgrade({ headers, socket }, { statusMessage, rawHeaders }, upstream, head) {
    if (socket.destroyed || !socket.parser) {
      upstream.destroy();
      return;
    }
    const client = new net.Socket({ handle: detach(socket) });
    this.onUpgrade(client, String(headers.upgrade));
    splice(client, upstream);
    client.write(formatHead(`HTTP/1.1 101 ${statusMessage}`, rawHeaders), 'latin1');
    client.write(head);
  }
}

function formatHead(line, raw) {
  const lines = [line];
  for (let i = 0; i < raw.length; i += 2) lines.push(`${raw[i]}: ${raw[i + 1]}`);
  return `${lines.join('\r\n')}\r\n\r\n`;
}

/** Pipe two sockets into each other; when one closes, so does the other. */
function splice(a, b) {
  const close = () => {
    a.destroy();
    b.destroy();
  };
  for (const socket of [a, b]) socket.on('error', close).on('close', close);
  a.pipe(b);
  b.pipe(a);
}

function without(raw, pattern) {
  const headers = [];
  for (let i = 0; i < raw.length; i += 2) if (!pattern.test(raw[i])) headers.push(raw[i], raw[i + 1]);
  return headers;
}

function relayResponse(incoming, response) {
  response.sendDate = false;
  if (incoming.statusCode === MISDIRECTED) response.shouldKeepAlive = false; // make the client reconnect
  try {
    response.writeHead(incoming.statusCode, incoming.statusMessage, without(incoming.rawHeaders, HOP_BY_HOP));
  } catch {
    incoming.destroy();
    refuse(response);
    return;
  }
  incoming.on('error', () => response.destroy());
  incoming.on('aborted', () => response.destroy());
  incoming.pipe(response);
}

function refuse(response, status = 502) {
  if (response.headersSent || response.destroyed) {
    response.destroy(); // a truncated response must not look complete
    return;
  }
  response.writeHead(status, http.STATUS_CODES[status], { 'Content-Type': 'text/plain', Connection: 'close' });
  response.end('ood: the request could not be passed on to this host\n');
}

module.exports = { MisroutedRequests };
