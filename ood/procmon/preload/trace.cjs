'use strict';
/** Divides one request's time. Each pause between its callbacks is credited to the event that ended it. */
const { performance } = require('perf_hooks');

/** These limits must match ood/diagnostics/slowness/core/messages.py. */
const WAITS_MAX = 16;
const SPANS_MAX = 16;
const PEER_LENGTH = 200;

/** @typedef {import('./outgoing.cjs').RoundTrip} RoundTrip */
/** @typedef {import('./callsites.cjs').Frame} Frame */
/** @typedef {{kind: string, name: string, trace: Trace}} Job work in a thread or child process */
/**
 * The event that the event loop is handling.
 * @typedef {object} Wakeup
 * @property {number} earliest it can't have happened before; since then, the loop was busy
 * @property {RoundTrip | null} [trip]
 * @property {Job} [job]
 */

/** A request's time on one peer; the fields are described in ood/diagnostics/slowness/core/messages.py. */
class Wait {
  /**
   * @param {string} kind
   * @param {string} peer
   * @param {number} port
   * @param {boolean} shared
   */
  constructor(kind, peer, port, shared) {
    this.kind = kind;
    this.peer = peer.slice(0, PEER_LENGTH);
    this.port = port;
    this.shared = shared;
    this.ms = 0;
    this.count = 0;
    this.failed = 0;
    /** @type {Frame | null} */
    this.site = null;
    /** @type {[number, number, number][]} */
    this.spans = [];
  }
}

class Trace {
  /**
   * @param {import('./context.cjs').Context} context
   * @param {import('http').ServerResponse} response
   * @param {number} id
   * @param {import('./callsites.cjs').CallSites} sites
   */
  constructor(context, response, id, sites) {
    this.context = context;
    this.response = response;
    this.id = id;
    this.began = performance.now();
    this.accounted = this.began; // all time until then has been credited
    this.cpuMs = 0;
    this.delayMs = 0;
    this.idleMs = 0;
    /** @type {Map<string, Wait>} */
    this.waits = new Map();
    /** @type {Map<object, {wait: Wait, failed: boolean}>} HTTP calls in progress */
    this.calls = new Map();
    /** @type {{wait: Wait, idleMs: number} | null} the latest call, if it failed */
    this.failure = null;
    /** @type {RoundTrip | null} */
    this.sent = null;
    /** @type {object | null} the latest round trip or job that was counted */
    this.counted = null;
    this.sites = sites;
  }

  /**
   * @param {string} kind
   * @param {string} peer
   */
  wait(kind, peer, port = 0, shared = false) {
    const key = `${kind} ${port || peer} ${shared}`;
    const wait = this.waits.get(key) ?? new Wait(kind, peer, port, shared);
    if (this.waits.size < WAITS_MAX) this.waits.set(key, wait);
    return wait;
  }

  /**
   * @param {object} request
   * @param {string} host
   */
  beginCall(request, host) {
    const wait = this.wait('http', host);
    wait.count++;
    if (this.failure?.wait === wait) {
      wait.ms += this.idleMs - this.failure.idleMs; // the pause before a retry
      this.idleMs = this.failure.idleMs;
    }
    this.failure = null;
    this.calls.set(request, { wait, failed: true });
  }

  /** @param {object} request */
  endCall(request) {
    const call = this.calls.get(request);
    this.calls.delete(request);
    if (!call?.failed) return;
    call.wait.failed++;
    this.failure = { wait: call.wait, idleMs: this.idleMs };
  }

  /**
   * Account for the time since the request's code last ran.
   * @param {number} now
   * @param {Wakeup} wakeup
   */
  resume(now, { earliest, trip, job }) {
    const from = this.accounted;
    const until = Math.max(earliest, from);
    const { response, sent } = this;
    this.accounted = now;
    this.delayMs += now - until;
    if (!response.req.complete || response.writableNeedDrain) {
      this.idleMs += until - from; // the client is slow
    } else if (trip && trip.sent >= this.began) {
      this.creditTrip(trip, from, until);
    } else if (this.calls.size > 0) {
      const [oldest] = this.calls.values();
      this.credit(oldest.wait, until - from);
    } else if (job?.trace === this && !response.headersSent) {
      this.credit(this.wait(job.kind, job.name), until - from, job);
    } else if (until > from && sent?.connection.awaits(sent)) {
      this.creditTrip(sent, from, until);
    } else if (this.sites.pool) {
      this.credit(this.wait('pool', this.sites.pool), until - from);
    } else {
      this.idleMs += until - from;
    }
  }

  /**
   * @param {Wait} wait
   * @param {number} ms
   * @param {object} [operation] counts once, however many callbacks it has
   */
  credit(wait, ms, operation) {
    if (ms * wait.count >= wait.ms || wait.site === null)
      wait.site = this.sites.latest ?? wait.site;
    wait.ms += ms;
    if (operation === undefined || operation === this.counted) return;
    this.counted = operation;
    wait.count++;
  }

  /**
   * @param {RoundTrip} trip
   * @param {number} from
   * @param {number} until
   */
  creditTrip(trip, from, until) {
    const { peer, port, socket } = trip.connection;
    const [queued, sent] = [trip.busySince, trip.sent].map((time) =>
      Math.min(Math.max(time, from), until)
    );
    const wait = this.wait('socket', peer, port, trip.sender !== this);
    this.idleMs += queued - from;
    if (sent > queued) this.credit(this.wait('pool', peer, port, true), sent - queued);
    this.credit(wait, until - sent, trip);
    const last = wait.spans.at(-1);
    const localPort = socket.localPort ?? 0;
    if (last && last[0] === localPort && trip.sent - last[2] <= this.cpuMs + this.delayMs)
      last[2] = this.accounted;
    else if (wait.spans.length < SPANS_MAX) wait.spans.push([localPort, trip.sent, this.accounted]);
  }

  /** Whether the response is an event stream, or has begun and not ended. */
  get isStream() {
    const { _header: head, writableEnded } = /** @type {any} */ (this.response);
    return Boolean(head) && (!writableEnded || /\ncontent-type: *text\/event-stream/i.test(head));
  }

  report() {
    const { id, cpuMs, delayMs, idleMs } = this;
    const { method, path } = this.context;
    return { id, method, path, cpuMs, delayMs, idleMs, waits: [...this.waits.values()] };
  }
}

module.exports = { Trace };
