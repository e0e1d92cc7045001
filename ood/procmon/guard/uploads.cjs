'use strict';
/**
 * Uploads take as long as they move.
 *
 * Node ends each request that is not complete after five minutes, which a proxy that reads bodies first hides from apps
 * and visitors.  Here as in ood's proxied path (`ood/proxy/core/minrate.py`) a body is too slow by its bytes a second.
 */
const { connectionsOf, listsOf } = require('./drain.cjs');

/** Node's `requestTimeout` unless the app chose one, which then holds. */
const NODE_MILLISECONDS = 300000;
const WINDOW_MILLISECONDS = 60000;
const BYTES_PER_SECOND_MIN = 100;

const TEXT = 'The upload stopped or was too slow. Please try again.\n';
const TOO_SLOW = 'HTTP/1.1 408 Request Timeout\r\nConnection: close\r\nContent-Type: text/plain\r\n'
  + `Content-Length: ${TEXT.length}\r\n\r\n${TEXT}`;

const { performance, setInterval } = globalThis;

/** Ends request bodies that don't come. */
class Uploads {
  constructor(requests) {
    this.requests = requests;
    this.servers = new Set();
    this.seen = new WeakMap(); // by request: when it was looked at, and how much its socket had read by then
    this.timer = null;
  }

  /** @param {object} server that takes connections from now on */
  watch(server) {
    if (server.requestTimeout !== NODE_MILLISECONDS || connectionsOf(server) === null) return;
    server.requestTimeout = 0;
    this.servers.add(server);
    server.once('close', () => {
      this.servers.delete(server);
      server.requestTimeout = NODE_MILLISECONDS; // it may listen again
    });
    if (this.timer !== null) return;
    this.timer = setInterval(() => this.look(performance.now()), WINDOW_MILLISECONDS / 2);
    this.timer.unref();
  }

  /** @param {number} now on the clock of `performance.now()` */
  look(now) {
    if (this.requests.inFlight === 0) return;
    for (const list of listsOf(this.servers)) {
      for (const { socket } of list.all()) {
        if (socket && this.isLate(socket, now)) socket.end(TOO_SLOW, () => socket.destroy());
      }
    }
  }

  isLate(socket, now) {
    const response = socket._httpMessage;
    const request = response && response.req;
    if (!request || request.complete || response.headersSent || this.requests.trusts(socket)) return false;
    const before = this.seen.get(request);
    const waitsForApp = request.readableLength > 0 || (response._expect_continue && !response._sent100);
    if (before === undefined || waitsForApp) {
      this.seen.set(request, { at: now, read: socket.bytesRead });
      return false;
    }
    const elapsed = now - before.at;
    if (elapsed < WINDOW_MILLISECONDS) return false;
    this.seen.set(request, { at: now, read: socket.bytesRead });
    return (socket.bytesRead - before.read) * 1000 < elapsed * BYTES_PER_SECOND_MIN;
  }
}

module.exports = { Uploads };
