'use strict';
/**
 * Lets uploads take any time, as long as they make progress.
 *
 * Node aborts requests that are incomplete after five minutes, which apps behind a buffering proxy never notice. Like
 * ood's proxy (`ood/proxy/core/minrate.py`), the guard enforces a minimum rate instead.
 */
const { httpSockets, parsersOf } = require('./internals.cjs');
const { setInterval } = require('./guarded.cjs');

/** Node's default `requestTimeout`. Any other value is the app's choice, and is left alone. */
const DEFAULT_TIMEOUT_MILLISECONDS = 300000;
const WINDOW_MILLISECONDS = 60000;
const BYTES_PER_SECOND_MIN = 100;

const TEXT = 'The upload stopped or was too slow. Please try again.\n';
const TOO_SLOW = 'HTTP/1.1 408 Request Timeout\r\nConnection: close\r\nContent-Type: text/plain\r\n'
  + `Content-Length: ${TEXT.length}\r\n\r\n${TEXT}`;

const { performance } = globalThis;

class Uploads {
  constructor(requests) {
    this.requests = requests;
    this.servers = new Set();
    this.seen = new WeakMap(); // request -> time of the last check, and `bytesRead` then
    this.timer = null;
  }

  watch(server) {
    if (server.requestTimeout !== DEFAULT_TIMEOUT_MILLISECONDS || parsersOf(server) === null) return;
    server.requestTimeout = 0;
    this.servers.add(server);
    server.once('close', () => {
      this.servers.delete(server);
      server.requestTimeout = DEFAULT_TIMEOUT_MILLISECONDS; // it may listen again
    });
    if (this.timer !== null) return;
    this.timer = setInterval(() => this.check(performance.now()), WINDOW_MILLISECONDS / 2);
    this.timer.unref();
  }

  /** Abort uploads that are too slow; `now` is a `performance.now()` time. */
  check(now) {
    if (this.requests.inFlight === 0) return;
    for (const socket of httpSockets(this.servers)) {
      if (this.isTooSlow(socket, now)) socket.end(TOO_SLOW, () => socket.destroy());
    }
  }

  isTooSlow(socket, now) {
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
