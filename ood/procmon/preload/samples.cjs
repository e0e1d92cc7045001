'use strict';
/** Reports handed-off requests for the statistics by route. Loaded only if the app has `diagnostics` on. */
const { ServerResponse } = require('http');
const { guarded, setImmediate, setTimeout } = require('./guarded.cjs');

/** These must match ood/traffic/routes/sampler.py and samples.py, which explain them. */
const SAMPLE_MILLISECONDS = 5;
const BURST_MILLISECONDS = 10000;
const HALVING_MILLISECONDS = 250;
const SLOW_MILLISECONDS = 250;
const TEXT_LENGTH = 256;
/** Maximum delay of a sample. */
const FLUSH_MILLISECONDS = 250;
/** Batch size in ASCII characters, well below the 64 KiB limit of a message. */
const BATCH_LENGTH = 24 * 1024;
/** Batches are dropped while more than this is waiting for ood to read it; at twice as much, heartbeats would be. */
const MAX_BACKLOG_BYTES = 32 * 1024;
/** Such a body fits into the socket's buffer, so its end stands for its head, which saves reading the clock. */
const SHORT_BODY_BYTES = 8192;
const EVENT_STREAM = /\ncontent-type: *text\/event-stream/i;

/** On a response: when its head was sent, or 0 until then. Unset if it isn't sampled. */
const kHeadSent = Symbol('ood.headSent');
/** On a response: when the app began and ceased to wait for the request's body. */
const kUpload = Symbol('ood.upload');

// Apps may replace these with fakes.
const { performance } = globalThis;
const { random } = Math;

/**
 * @typedef {import('http').ServerResponse & {
 *   _header?: string, _contentLength?: number | null,
 *   [kHeadSent]?: number, [kUpload]?: { began: number, ended: number }
 * }} Response
 * @typedef {{ backlog: number, sendText(message: string): void }} Channel
 */

class Budget {
  spentUntil = 0;

  /**
   * Return the inverse of the chance with which a request was chosen; 0 to skip it.
   * @param {number} now
   */
  weight(now) {
    const debt = this.spentUntil - now - BURST_MILLISECONDS;
    const weight = debt > 0 ? 1 << (debt / HALVING_MILLISECONDS) : 1;
    if (weight > 1 && random() * weight >= 1) return 0;
    this.spentUntil = Math.max(this.spentUntil, now) + SAMPLE_MILLISECONDS;
    return weight;
  }
}

class Samples {
  failed = new Budget();
  slow = new Budget();
  ordinary = new Budget();
  batch = '';

  /** @param {Channel} join */
  constructor(join) {
    this.join = join;
    timeHeads();
  }

  /**
   * @param {import('http').IncomingMessage} request
   * @param {Response} response
   */
  begin({ method }, response) {
    response[kHeadSent] = 0;
    // By then, Node has parsed a body that came with the head.
    if (method !== 'GET') setImmediate(() => timeUpload(response));
  }

  /**
   * @param {Response} response
   * @param {string} target as the client sent it
   * @param {number} status
   * @param {number} began
   * @param {number} now
   */
  end(response, target, status, began, now) {
    if (response[kHeadSent] === undefined) return;
    try {
      const headSent = response[kHeadSent] || now;
      response[kHeadSent] = undefined;
      const isSlow =
        now - began >= SLOW_MILLISECONDS && waited(response, began, headSent) >= SLOW_MILLISECONDS;
      const weight = (status >= 500 ? this.failed : isSlow ? this.slow : this.ordinary).weight(now);
      if (weight === 0 || !(status >= 200 && status <= 999)) return;
      const ms = waited(response, began, headSent);
      const { method, headers } = response.req;
      // A web server in front of the app's own port appends its client; otherwise ood has set the header.
      const forwarded = String(headers['x-forwarded-for'] || headers['x-real-ip'] || '');
      const client = text(forwarded.slice(forwarded.lastIndexOf(',') + 1).trim());
      const path = text(target.split('?', 1)[0]);
      const agent = text(headers['user-agent']);
      this.add(
        JSON.stringify([
          text(method),
          path,
          status | 0,
          Math.round(ms * 100) / 100,
          client,
          agent,
          weight,
        ])
      );
    } catch {
      // The app has replaced parts of the request.
    }
  }

  /** @param {string} sample */
  add(sample) {
    if (this.batch === '') setTimeout(() => this.flush(), FLUSH_MILLISECONDS).unref();
    this.batch += this.batch === '' ? sample : `,${sample}`;
    if (this.batch.length > BATCH_LENGTH) this.flush();
  }

  flush() {
    if (this.batch !== '' && this.join.backlog <= MAX_BACKLOG_BYTES) {
      this.join.sendText(`{"ood":"samples","samples":[${this.batch}]}`);
    }
    this.batch = '';
  }
}

const timeHead = guarded((/** @type {Response} */ response) => {
  response[kHeadSent] = performance.now();
});

/** Record when heads are sent. `writeHead` only stores them. */
function timeHeads() {
  const prototype = /** @type {{ _send?: (...args: unknown[]) => unknown }} */ (
    ServerResponse.prototype
  );
  const send = prototype._send;
  if (send === undefined) return;
  /** @this {Response} */
  prototype._send = function sendTimed(data, encoding, callback, length) {
    const isShort = (this._contentLength ?? Infinity) <= SHORT_BODY_BYTES;
    if (!isShort && this[kHeadSent] === 0) timeHead(this);
    return send.call(this, data, encoding, callback, length);
  };
}

/** @param {Response} response */
function timeUpload(response) {
  if (response[kHeadSent] !== 0 || response.req.complete) return;
  const upload = { began: performance.now(), ended: 0 };
  response[kUpload] = upload;
  const onEnd = guarded(() => {
    if (response[kHeadSent] === 0) upload.ended = performance.now();
  });
  response.req.prependOnceListener('end', onEnd);
}

/**
 * Return the milliseconds for which the client waited for the app.
 * @param {Response} response
 * @param {number} began
 * @param {number} headSent
 */
function waited(response, began, headSent) {
  let ms = headSent - began;
  const upload = response[kUpload];
  // An app that never read the body didn't wait for it.
  if (
    upload !== undefined &&
    (upload.ended > 0 || response.req.readableDidRead || !response.req.complete)
  ) {
    ms -= (upload.ended || headSent) - upload.began;
  }
  // The head of an event stream may come with the first event.
  return ms >= SLOW_MILLISECONDS && EVENT_STREAM.test(response._header || '') ? 0 : Math.max(ms, 0);
}

/** @param {unknown} value */
function text(value) {
  return typeof value === 'string' ? value.slice(0, TEXT_LENGTH).replace(/[^ -~]/g, '*') : '';
}

module.exports = { Samples };
